// A connector of ABI 2.0. Never change this file: it stands for the plugins that were shipped once.
// It connects every node except refused@h, reports the local node, and has a diagnosis that echoes its context.
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "libcluster_plugin.h"

typedef struct {
    const libcluster_host *host;
    const void *ctx;
    char context[4096];
    uint64_t heartbeat_ms;
    pthread_t thread;
    atomic_int is_stopped, has_ended;
} instance;

static void diagnose(instance *self) {
    const char *checks = strstr(self->context, "\"diagnose\":{\"node\":{\"name\":\"refused@h\"")
                             ? "[{\"name\":\"wire\",\"result\":\"fail\",\"message\":\"it is cut\",\"help\":\"solder it\"}]"
                             : "[{\"name\":\"wire\",\"result\":\"pass\",\"message\":\"it is whole\"}]";
    self->host->exited(self->ctx, LIBCLUSTER_FINISHED, libcluster_reason_of(checks, NULL));
}

static void serve(instance *self) {
    self->host->local(self->ctx, libcluster_text("{\"up\":true,\"name\":\"me@h\",\"incarnation\":5,\"outlives_host\":true}"));
    self->host->availability(self->ctx, LIBCLUSTER_YES, libcluster_reason_of(NULL, NULL));
    for (uint64_t ms = 0; !self->is_stopped; ms += 10) {
        if (self->heartbeat_ms != 0 && ms % self->heartbeat_ms < 10) self->host->heartbeat(self->ctx);
        nanosleep(&(struct timespec){0, 10000000}, NULL);
    }
    self->host->exited(self->ctx, LIBCLUSTER_STOPPED, libcluster_reason_of(NULL, NULL));
}

static void *run(void *it) {
    instance *self = it;
    (strstr(self->context, "\"diagnose\":") ? diagnose : serve)(self);
    self->has_ended = 1;
    return NULL;
}

static uint32_t describe(libcluster_sink sink) {
    sink.write(sink.ctx, libcluster_text("[{\"kind\":\"connector\",\"name\":\"wire\",\"schema\":{\"type\":\"object\"},\"diagnoses\":true,"
                                         "\"connections_persist\":true,\"uses_addresses\":true,\"tracks_local_node\":true}]"));
    return LIBCLUSTER_OK;
}

static uint32_t validate(uint32_t kind, libcluster_bytes name, libcluster_bytes config, libcluster_bytes local,
                         libcluster_sink sink) {
    sink.write(sink.ctx, libcluster_text(config.ptr[0] == '{' ? "[]" : "[{\"path\":\"\",\"message\":\"is no table\"}]"));
    return LIBCLUSTER_OK;
}

static uint32_t start(const libcluster_start *args, const void **out, libcluster_sink sink) {
    if (args->config.ptr[0] != '{') {
        validate(args->kind, args->name, args->config, args->context, sink);
        return LIBCLUSTER_INVALID;
    }
    instance *self = calloc(1, sizeof *self);
    snprintf(self->context, sizeof self->context, "%.*s", (int)args->context.len, args->context.ptr);
    self->host = args->host, self->ctx = args->host_ctx, self->heartbeat_ms = libcluster_heartbeat_ms(args->context);
    *out = self;
    return pthread_create(&self->thread, NULL, run, self) == 0 ? LIBCLUSTER_OK : LIBCLUSTER_EXHAUSTED;
}

static void stop(const void *it, uint32_t reason, uint64_t deadline_ms) { ((instance *)it)->is_stopped = 1; }

static uint32_t submit(const void *it, uint64_t op, uint32_t kind, libcluster_bytes record, uint64_t deadline_ms) {
    const instance *self = it;
    // The name follows the lengths of the record and of the name.
    int is_refused = record.len >= 6 + 9 && memcmp(record.ptr + 6, "refused@h", 9) == 0;
    if (kind == LIBCLUSTER_LIST)
        self->host->completed(self->ctx, op, LIBCLUSTER_UNSUPPORTED, libcluster_reason_of(NULL, NULL));
    else if (kind == LIBCLUSTER_CONNECT && is_refused)
        self->host->completed(self->ctx, op, LIBCLUSTER_UNREACHABLE, libcluster_reason_of("no wire", "lay one"));
    else
        self->host->completed(self->ctx, op, LIBCLUSTER_DONE, libcluster_reason_of(NULL, NULL));
    return LIBCLUSTER_OK;
}

static uint32_t destroy(const void *it) {
    if (!((instance *)it)->has_ended) return LIBCLUSTER_BUSY;
    pthread_join(((instance *)it)->thread, NULL);
    free((instance *)it);
    return LIBCLUSTER_OK;
}

static const libcluster_table TABLE = {LIBCLUSTER_FUNCTIONS, NULL, describe, validate, start, libcluster_no_update, stop,
                                       submit, libcluster_no_cancel, destroy};
LIBCLUSTER_EXPORT const libcluster_entry libcluster_plugin_v2__wire = {
    LIBCLUSTER_HANDSHAKE("wire", "1.0.0", "c:wire"), &TABLE};

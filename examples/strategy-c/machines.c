// Strategy `machines`: its nodes are the words in a file, which is read every second.
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include "libcluster_plugin.h"

typedef struct {
    const libcluster_host *host;
    const void *ctx;
    char path[4096];
    pthread_t thread;
    uint64_t heartbeat_ms;
    atomic_int is_stopped, has_ended;
} instance;

// Reads the string "file" from the config. Without a JSON library, escapes are not supported.
static int parse(libcluster_bytes config, char path[4096]) {
    char text[16384] = "", end = 0;
    if (config.len < sizeof text) memcpy(text, config.ptr, config.len);
    const char *key = strstr(text, "\"file\"");
    return key != NULL && sscanf(key + 6, " : \"%4095[^\"\\]%c", path, &end) == 2 && end == '"';
}

static void report(instance *self) {
    FILE *file = fopen(self->path, "r");
    if (file == NULL) { // the reported nodes stay members, and a denial also keeps a new node unready
        libcluster_reason reason = libcluster_reason_of(strerror(errno), "set file to the path of a readable file");
        return self->host->status(self->ctx, errno == EACCES ? LIBCLUSTER_DENIED : LIBCLUSTER_DEGRADED, reason, libcluster_text(""));
    }
    uint8_t records[LIBCLUSTER_CHUNK_BYTES_MAX];
    char name[512];
    size_t used = 0;
    self->host->report_begin(self->ctx, LIBCLUSTER_RESET, LIBCLUSTER_COMPLETE, LIBCLUSTER_TTL_NONE);
    while (fscanf(file, "%511s", name) == 1) {
        size_t next = libcluster_node(records, sizeof records, used, name, strlen(name));
        if (next == 0) { // full
            self->host->report_chunk(self->ctx, LIBCLUSTER_UPSERTS, (libcluster_bytes){records, used});
            next = libcluster_node(records, sizeof records, 0, name, strlen(name));
        }
        used = next;
    }
    fclose(file);
    self->host->report_chunk(self->ctx, LIBCLUSTER_UPSERTS, (libcluster_bytes){records, used});
    if (self->host->report_commit(self->ctx) == LIBCLUSTER_OK) // cluster-host shows why it rejects a report
        self->host->status(self->ctx, LIBCLUSTER_RUNNING, libcluster_reason_of("", ""), libcluster_text(""));
}

static void *run(void *arg) {
    instance *self = arg;
    for (uint64_t ms = 0; !self->is_stopped; ms += 25) {
        if (self->heartbeat_ms != 0 && ms % self->heartbeat_ms < 25) self->host->heartbeat(self->ctx);
        if (ms % 1000 == 0) report(self);
        nanosleep(&(struct timespec){0, 25000000}, NULL);
    }
    self->host->exited(self->ctx, LIBCLUSTER_STOPPED, libcluster_reason_of("", ""));
    self->has_ended = 1;
    return NULL;
}

static uint32_t describe(libcluster_sink sink) {
    sink.write(sink.ctx, libcluster_text("[{\"kind\":\"strategy\",\"name\":\"machines\",\"schema\":{\"type\":\"object\","
                                         "\"properties\":{\"file\":{\"type\":\"string\"}},\"required\":[\"file\"]}}]"));
    return LIBCLUSTER_OK;
}

static uint32_t validate(uint32_t kind, libcluster_bytes name, libcluster_bytes config, libcluster_bytes local,
                         libcluster_sink sink) {
    char path[4096];
    sink.write(sink.ctx, libcluster_text(parse(config, path) ? "[]" : "[{\"path\":\"file\",\"message\":\"is missing\"}]"));
    return LIBCLUSTER_OK;
}

static uint32_t start(const libcluster_start *args, const void **out, libcluster_sink sink) {
    instance *self = calloc(1, sizeof *self);
    if (self == NULL) return LIBCLUSTER_EXHAUSTED;
    self->host = args->host, self->ctx = args->host_ctx, self->heartbeat_ms = libcluster_heartbeat_ms(args->context), *out = self;
    int is_valid = parse(args->config, self->path);
    if (is_valid && pthread_create(&self->thread, NULL, run, self) == 0) return LIBCLUSTER_OK;
    free(self);
    if (!is_valid) validate(args->kind, args->name, args->config, args->context, sink);
    return is_valid ? LIBCLUSTER_EXHAUSTED : LIBCLUSTER_INVALID;
}

static void stop(const void *it, uint32_t reason, uint64_t deadline_ms) { ((instance *)it)->is_stopped = 1; }

static uint32_t destroy(const void *it) {
    if (!((instance *)it)->has_ended) return LIBCLUSTER_BUSY;
    pthread_join(((instance *)it)->thread, NULL);
    free((instance *)it);
    return LIBCLUSTER_OK;
}

static const libcluster_table TABLE = {LIBCLUSTER_DEFAULTS,  .describe = describe, .validate = validate,
                                       .start = start,       .stop = stop,         .destroy = destroy};
LIBCLUSTER_EXPORT const libcluster_entry libcluster_plugin_v2__strategy_c = {
    LIBCLUSTER_HANDSHAKE("strategy-c", "0.1.0", "s:machines"), &TABLE};

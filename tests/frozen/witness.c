// A plugin of ABI 2.0. Never change this file: it stands for the plugins that were shipped once.
// It reports each kind of record, and returns the JSON that it receives as an attribute and in the log.
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <time.h>

#include "libcluster_plugin.h"

static const libcluster_host *host;
static const void *ctx;
static char context[4096];
static uint64_t heartbeat_ms;
static pthread_t thread;
static atomic_int is_stopped, has_ended;

// Sends one record. `entries` has keys and values, and ends with NULL.
static void send(uint32_t section, const char *name, const char *const *entries) {
    uint8_t record[8192];
    size_t used = libcluster_node(record, sizeof record, 0, name, strlen(name));
    for (; *entries; entries += 2) used = libcluster_attribute(record, sizeof record, 0, used, entries[0], entries[1]);
    host->report_chunk(ctx, section, (libcluster_bytes){record, used});
}
#define SEND(section, name, ...) send(section, name, (const char *const[]){__VA_ARGS__})

static void *run(void *unused) {
    host->report_begin(ctx, LIBCLUSTER_RESET, LIBCLUSTER_COMPLETE, 3600000);
    SEND(LIBCLUSTER_UPSERTS, "echo@h", "context", context, NULL);
    SEND(LIBCLUSTER_UPSERTS, "full@h", ".address", "h:1", ".address", "h:2", ".incarnation", "7", ".later", "x", "zone", "eu", NULL);
    SEND(LIBCLUSTER_UPSERTS, "leaving@h", ".leaving", "", NULL);
    SEND(LIBCLUSTER_UPSERTS, "failing@h", ".not_ready", "", ".failure", "no disk", NULL);
    SEND(LIBCLUSTER_UPSERTS, "silent@h", NULL);
    SEND(LIBCLUSTER_UPSERTS, "removed@h", NULL);
    host->report_commit(ctx);
    host->report_begin(ctx, LIBCLUSTER_APPLY, LIBCLUSTER_PARTIAL, LIBCLUSTER_TTL_NONE);
    SEND(LIBCLUSTER_SILENT, "silent@h", NULL);
    SEND(LIBCLUSTER_REMOVALS, "removed@h", NULL);
    host->report_commit(ctx);
    host->status(ctx, LIBCLUSTER_DEGRADED, libcluster_reason_of("all is sent", "do nothing"), libcluster_text("{\"reports\":2}"));
    for (uint64_t ms = 0; !is_stopped; ms += 10) {
        if (heartbeat_ms != 0 && ms % heartbeat_ms < 10) host->heartbeat(ctx);
        nanosleep(&(struct timespec){0, 10000000}, NULL);
    }
    host->exited(ctx, LIBCLUSTER_STOPPED, libcluster_reason_of(NULL, NULL));
    has_ended = 1;
    return NULL;
}

static uint32_t describe(libcluster_sink sink) {
    sink.write(sink.ctx, libcluster_text("[{\"kind\":\"strategy\",\"name\":\"witness\",\"description\":\"Stays as it is.\","
                                         "\"schema\":{\"type\":\"object\"},\"announces_local_node\":true,\"later\":1}]"));
    return LIBCLUSTER_OK;
}

// Only the config {} is valid.
static uint32_t validate(uint32_t kind, libcluster_bytes name, libcluster_bytes config, libcluster_bytes local,
                         libcluster_sink sink) {
    int is_valid = config.len == 2 && config.ptr[0] == '{';
    sink.write(sink.ctx, libcluster_text(is_valid ? "[]" : "[{\"path\":\"x\",\"message\":\"is too much\",\"later\":1}]"));
    return LIBCLUSTER_OK;
}

static uint32_t start(const libcluster_start *args, const void **instance, libcluster_sink sink) {
    if (args->config.ptr[0] != '{') {
        validate(args->kind, args->name, args->config, args->context, sink);
        return LIBCLUSTER_INVALID;
    }
    snprintf(context, sizeof context, "%.*s", (int)args->context.len, args->context.ptr);
    host = args->host, ctx = args->host_ctx, heartbeat_ms = libcluster_heartbeat_ms(args->context);
    is_stopped = 0;
    has_ended = 0;
    *instance = context;
    return pthread_create(&thread, NULL, run, NULL) == 0 ? LIBCLUSTER_OK : LIBCLUSTER_EXHAUSTED;
}

static void update(const void *instance, libcluster_bytes local) {
    host->log(ctx, LIBCLUSTER_INFO, libcluster_text("witness"), local);
}

static void stop(const void *instance, uint32_t reason, uint64_t deadline_ms) { is_stopped = 1; }

static uint32_t destroy(const void *instance) {
    if (!has_ended) return LIBCLUSTER_BUSY;
    pthread_join(thread, NULL);
    return LIBCLUSTER_OK;
}

static const libcluster_table TABLE = {LIBCLUSTER_FUNCTIONS, NULL, describe, validate, start, update, stop,
                                       libcluster_no_submit, libcluster_no_cancel, destroy};
LIBCLUSTER_EXPORT const libcluster_entry libcluster_plugin_v2__witness = {
    LIBCLUSTER_HANDSHAKE("witness", "1.0.0", "s:witness"), &TABLE};

// A strategy and a connector that abuse one of the daemon's functions, named by the variable ABUSE.
//
// The strategy first reports the node `first@10.0.0.1`. Both ignore every error, as a buggy plugin would.
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "libcluster_plugin.h"

#define TEXT libcluster_text
#define NO_REASON libcluster_reason_of("", "")

typedef struct {
    const libcluster_host *host;
    const void *ctx;
    int is_strategy;
    atomic_int is_stopped, has_ended;
    atomic_ulong operation; // the last one that was submitted, until it's completed
    pthread_t thread;
    uint8_t records[LIBCLUSTER_CHUNK_BYTES_MAX + 1];
} instance;

static int is(const char *abuse) { return strcmp(getenv("ABUSE"), abuse) == 0; }

// Returns a gigabyte that takes no memory until it's copied. Each text begins differently.
static libcluster_bytes huge(long round) {
    static char *text;
    if (text == NULL) text = calloc(1, 1 << 30), memset(text, 'x', 1 << 20);
    text[sprintf(text, "huge %ld", round)] = ' ';
    return (libcluster_bytes){(uint8_t *)text, 1 << 30};
}

static libcluster_reason huge_reason(long round) { return (libcluster_reason){huge(round), huge(round)}; }

// Returns `count` records with consecutive numbers, each with an attribute of `padding` bytes.
static libcluster_bytes page(instance *self, long first, int count, int padding) {
    char name[64], value[16000] = {0};
    memset(value, 'x', padding);
    size_t used = 0;
    for (long number = first; number < first + count; number++) {
        size_t record = used;
        used = libcluster_node(self->records, sizeof self->records, used, name, sprintf(name, "n%ld@10.0.0.1", number));
        if (padding > 0) used = libcluster_attribute(self->records, sizeof self->records, record, used, "a", value);
    }
    return (libcluster_bytes){self->records, used};
}

static void report(instance *self, uint32_t kind, long first, int pages, int count, int padding) {
    self->host->report_begin(self->ctx, kind, LIBCLUSTER_PARTIAL, LIBCLUSTER_TTL_NONE);
    for (int at = 0; at < pages; at++)
        self->host->report_chunk(self->ctx, LIBCLUSTER_UPSERTS, page(self, first + at * count, count, padding));
    self->host->report_commit(self->ctx);
}

static void abuse_as_strategy(instance *self, long round) {
    const libcluster_host *host = self->host;
    const void *ctx = self->ctx;
    if (is("log")) host->log(ctx, LIBCLUSTER_WARN, huge(round), huge(round));
    if (is("hidden log") && round <= 2000)
        host->log(ctx, round < 2000 ? LIBCLUSTER_DEBUG : LIBCLUSTER_ERROR, libcluster_text("c"), libcluster_text("a step"));
    if (is("print")) puts("a line from a library");
    if (is("status")) host->status(ctx, LIBCLUSTER_DEGRADED, huge_reason(round), huge(round));
    if (is("exited")) host->exited(ctx, LIBCLUSTER_FAILED, huge_reason(round));
    if (is("small reports")) report(self, LIBCLUSTER_APPLY, 0, 1, 1, 0);
    if (is("long lists")) report(self, LIBCLUSTER_RESET, round, 40, 6000, 0);
    if (is("long changes")) report(self, LIBCLUSTER_APPLY, 0, 40, 6000, 0);
    if (is("large changes")) report(self, LIBCLUSTER_APPLY, 0, 125, 250, 1000);

    if (round == 0 || is("oversized chunk") || is("malformed list"))
        host->report_begin(ctx, LIBCLUSTER_RESET, LIBCLUSTER_COMPLETE, LIBCLUSTER_TTL_NONE);
    if (is("endless pages")) host->report_chunk(ctx, LIBCLUSTER_UPSERTS, page(self, 0, 900, 0));
    if (is("endless bytes")) host->report_chunk(ctx, LIBCLUSTER_REMOVALS, page(self, 0, 16, 15000));
    if (is("oversized chunk")) host->report_chunk(ctx, LIBCLUSTER_UPSERTS, huge(round)), host->report_commit(ctx);
    if (is("malformed list")) host->report_chunk(ctx, LIBCLUSTER_UPSERTS, TEXT("junk")), host->report_commit(ctx);
}

static void abuse_as_connector(instance *self, long round) {
    const libcluster_host *host = self->host;
    const void *ctx = self->ctx;
    char name[64];
    sprintf(name, "stranger%ld@10.0.0.2", round);
    if (is("availability")) host->availability(ctx, LIBCLUSTER_NO, huge_reason(round));
    if (is("local")) host->local(ctx, round % 2 ? huge(round) : TEXT("{\"up\":false,\"reason\":\"down\"}"));
    if (is("connection")) host->connection(ctx, 1, TEXT(name), LIBCLUSTER_YES, huge_reason(round));
    if (is("completed")) host->completed(ctx, round % 8, LIBCLUSTER_UNREACHABLE, huge_reason(round));

    if (round == 0 || is("long connections")) host->connections_begin(ctx, 1);
    if (is("endless connections")) host->connections_chunk(ctx, page(self, 0, 900, 0));
    if (is("long connections")) {
        for (int at = 0; at < 40; at++) host->connections_chunk(ctx, page(self, (round * 40 + at) * 6000, 6000, 0));
        host->connections_commit(ctx);
    }
}

static void *run(void *argument) {
    instance *self = argument;
    int is_abusive = self->is_strategy == (strcmp(getenv("ABUSER"), "strategy") == 0);
    if (self->is_strategy) {
        size_t used = libcluster_node(self->records, sizeof self->records, 0, "first@10.0.0.1", 14);
        self->host->report_begin(self->ctx, LIBCLUSTER_RESET, LIBCLUSTER_COMPLETE, LIBCLUSTER_TTL_NONE);
        self->host->report_chunk(self->ctx, LIBCLUSTER_UPSERTS, (libcluster_bytes){self->records, used});
        self->host->report_commit(self->ctx);
    }

    for (long round = 0; !self->is_stopped; round++) {
        // On its own, this is the abuse of `heartbeat`.
        self->host->heartbeat(self->ctx);
        uint64_t operation = atomic_exchange(&self->operation, 0);
        if (operation != 0 && !is("completed")) self->host->completed(self->ctx, operation, LIBCLUSTER_DONE, NO_REASON);

        if (!is_abusive) usleep(20000);
        else if (self->is_strategy) abuse_as_strategy(self, round);
        else abuse_as_connector(self, round);
        if (is_abusive && is("exited")) break;
    }
    self->host->exited(self->ctx, LIBCLUSTER_STOPPED, NO_REASON);
    self->has_ended = 1;
    return NULL;
}

static uint32_t describe(libcluster_sink sink) {
    sink.write(sink.ctx, TEXT("[{\"kind\":\"strategy\",\"name\":\"abusive\"},{\"kind\":\"connector\",\"name\":\"abusive\"}]"));
    if (is("describe")) sink.write(sink.ctx, huge(0));
    return LIBCLUSTER_OK;
}

static uint32_t validate(uint32_t kind, libcluster_bytes name, libcluster_bytes config, libcluster_bytes local,
                         libcluster_sink sink) {
    sink.write(sink.ctx, is("validate") ? huge(0) : TEXT("[]"));
    return LIBCLUSTER_OK;
}

static uint32_t start(const libcluster_start *args, const void **out, libcluster_sink sink) {
    if (is("start")) return sink.write(sink.ctx, huge(0)), LIBCLUSTER_EXHAUSTED;
    instance *self = calloc(1, sizeof *self);
    self->host = args->host, self->ctx = args->host_ctx, self->is_strategy = args->kind == LIBCLUSTER_STRATEGY;
    *out = self;
    return pthread_create(&self->thread, NULL, run, self) == 0 ? LIBCLUSTER_OK : LIBCLUSTER_EXHAUSTED;
}

static uint32_t submit(const void *self, uint64_t op, uint32_t kind, libcluster_bytes record, uint64_t deadline_ms) {
    ((instance *)self)->operation = op;
    return LIBCLUSTER_OK;
}

static void stop(const void *self, uint32_t reason, uint64_t deadline_ms) { ((instance *)self)->is_stopped = 1; }

static uint32_t destroy(const void *argument) {
    instance *self = (instance *)argument;
    if (!self->has_ended) return LIBCLUSTER_BUSY;
    pthread_join(self->thread, NULL);
    free(self);
    return LIBCLUSTER_OK;
}

static const libcluster_table TABLE = {
    .functions = LIBCLUSTER_FUNCTIONS, .describe = describe, .validate = validate, .start = start, .stop = stop,
    .update = libcluster_no_update, .submit = submit, .cancel = libcluster_no_cancel, .destroy = destroy};
LIBCLUSTER_EXPORT const libcluster_entry libcluster_plugin_v2__abusive = {
    LIBCLUSTER_HANDSHAKE("abusive", "0.1.0", "s:abusive c:abusive"), &TABLE};

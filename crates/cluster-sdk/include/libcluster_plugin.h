/* libcluster_plugin.h: plugins for cluster-host in C, or in any language that can export C symbols.
 *
 * It also compiles as C++20. No exception may leave a function of the plugin.
 *
 * This is the same ABI, version 2.0, as in the Rust crate cluster-sdk. A test compares both. Only 64-bit little-endian
 * targets are supported.
 *
 * A plugin is a shared library that exports one symbol: libcluster_plugin_v2__ followed by the name of the plugin.
 *
 *     LIBCLUSTER_EXPORT const libcluster_entry libcluster_plugin_v2__mine = {
 *         LIBCLUSTER_HANDSHAKE("mine", "1.0.0", "s:mine"), &table };
 *
 * cluster-host reads the handshake from the file before it loads the library, so the handshake must be constant.
 *
 * Rules:
 * - Bytes are valid only during the call, and have no NUL at their end.
 * - Strings are UTF-8. Configs, contexts, answers and counters are JSON.
 * - Ignore unknown JSON keys, unknown codes, and functions at the end of the tables. Later versions may add them.
 * - `cluster-host plugins test FILE` checks a plugin against these rules.
 * - Any thread may call the functions of a plugin. They must return soon: start a thread for the work.
 * - Any thread of an instance may call the host, from `start` until `exited`. `host_ctx` is valid until `destroy` returns
 *   LIBCLUSTER_OK.
 * - Do not exit, abort, fork or install signal handlers.
 */
#ifndef LIBCLUSTER_PLUGIN_H
#define LIBCLUSTER_PLUGIN_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#if UINTPTR_MAX != UINT64_MAX || __BYTE_ORDER__ != __ORDER_LITTLE_ENDIAN__
#error "libcluster_plugin.h is for 64-bit little-endian targets"
#endif

#define LIBCLUSTER_ABI_MAJOR 2
#define LIBCLUSTER_ABI_MINOR 1
#define LIBCLUSTER_INTERFACE_C 2
/* The plugin does not abort the process. */
#define LIBCLUSTER_FLAG_PANIC_UNWIND 1
#define LIBCLUSTER_HANDSHAKE_BYTES 840
#define LIBCLUSTER_CHUNK_BYTES_MAX (256 * 1024)
#define LIBCLUSTER_LOCAL_BYTES_MAX (16 * 1024)
/* Time to live without an end. */
#define LIBCLUSTER_TTL_NONE UINT64_MAX

/* Result of a call. Unknown codes are failures. */
enum {
    LIBCLUSTER_OK = 0,
    LIBCLUSTER_UNKNOWN = 1,      /* no such strategy or connector, or no support for the call */
    LIBCLUSTER_INVALID = 2,      /* the config is not valid */
    LIBCLUSTER_MALFORMED = 3,    /* the bytes are not valid */
    LIBCLUSTER_PANICKED = 4,
    LIBCLUSTER_BUSY = 5,         /* the thread of the instance still runs */
    LIBCLUSTER_TOO_MANY = 6,     /* more nodes than the host allows */
    LIBCLUSTER_TOO_LARGE = 7,
    LIBCLUSTER_OUT_OF_ORDER = 8, /* a chunk or a commit has no begin */
    LIBCLUSTER_STOPPING = 9,     /* the instance has ended, or is stopping */
    LIBCLUSTER_EXHAUSTED = 10    /* the system has no resources, such as a thread */
};
enum { LIBCLUSTER_STRATEGY = 1, LIBCLUSTER_CONNECTOR = 2, LIBCLUSTER_PROPERTIES = 3 };
enum { LIBCLUSTER_RESET = 0, LIBCLUSTER_APPLY = 1 };
enum { LIBCLUSTER_COMPLETE = 0, LIBCLUSTER_PARTIAL = 1 };
enum {
    LIBCLUSTER_UPSERTS = 0,
    LIBCLUSTER_REMOVALS = 1, /* nodes that have left */
    LIBCLUSTER_PART = 2,     /* name of the part of the source, such as a namespace */
    LIBCLUSTER_SILENT = 3    /* nodes that the strategy has lost without a leave message */
};
enum { LIBCLUSTER_STARTING = 0, LIBCLUSTER_RUNNING = 1, LIBCLUSTER_DEGRADED = 2, LIBCLUSTER_DENIED = 3 };
enum { LIBCLUSTER_ERROR = 1, LIBCLUSTER_WARN = 2, LIBCLUSTER_INFO = 3, LIBCLUSTER_DEBUG = 4, LIBCLUSTER_TRACE = 5 };
enum { LIBCLUSTER_CONNECT = 1, LIBCLUSTER_DISCONNECT = 2, LIBCLUSTER_LIST = 3, LIBCLUSTER_DISCONNECT_IF_DEAD = 4 };
enum {
    LIBCLUSTER_DONE = 0,
    LIBCLUSTER_UNREACHABLE = 1,
    LIBCLUSTER_NOT_PART_OF_NETWORK = 2,
    LIBCLUSTER_UNSUPPORTED = 3,
    LIBCLUSTER_RETAINED = 4
};
enum { LIBCLUSTER_LEAVE = 0, LIBCLUSTER_RESTART = 1 };
enum { LIBCLUSTER_FINISHED = 0, LIBCLUSTER_FAILED = 1, LIBCLUSTER_EXIT_PANICKED = 2, LIBCLUSTER_STOPPED = 3 };
enum { LIBCLUSTER_NO = 0, LIBCLUSTER_YES = 1 };

/* Borrowed bytes. */
typedef struct {
    const uint8_t *ptr;
    size_t len;
} libcluster_bytes;

/* Reason for a state or a failure, UTF-8: what happened, and how to fix it. Either may be empty. */
typedef struct {
    libcluster_bytes message, help;
} libcluster_reason;

/* Destination of an answer. `write` may be called several times before the function returns. */
typedef struct {
    void *ctx;
    void (*write)(void *ctx, libcluster_bytes bytes);
} libcluster_sink;

/* Functions of the host. Bit n of `functions` is set if function n exists. */
typedef struct {
    uint64_t functions;
    const void *reserved;
    /* Sends a keep-alive, which shows that the thread of the instance is not blocked.
     * If the context of `start` has heartbeat_ms, the thread of the instance must call this at that interval, from its
     * start on. Otherwise, its process is killed. See libcluster_heartbeat_ms. */
    void (*heartbeat)(const void *ctx);
    void (*log)(const void *ctx, uint32_t level, libcluster_bytes target, libcluster_bytes message);
    /* A report: begin, chunks of complete records, commit. The commit returns whether the host accepts it. */
    uint32_t (*report_begin)(const void *ctx, uint32_t kind, uint32_t completeness, uint64_t ttl_ms);
    uint32_t (*report_chunk)(const void *ctx, uint32_t section, libcluster_bytes records);
    uint32_t (*report_commit)(const void *ctx);
    /* The counters are a JSON object of numbers, such as {}. */
    void (*status)(const void *ctx, uint32_t health, libcluster_reason reason, libcluster_bytes counters);
    /* For connectors: result of an operation, change of a connection, all connections, and whether any can be opened. */
    void (*completed)(const void *ctx, uint64_t op, uint32_t outcome, libcluster_reason reason);
    void (*connection)(const void *ctx, uint64_t generation, libcluster_bytes node, uint32_t up, libcluster_reason reason);
    uint32_t (*connections_begin)(const void *ctx, uint64_t generation);
    uint32_t (*connections_chunk)(const void *ctx, libcluster_bytes records);
    uint32_t (*connections_commit)(const void *ctx);
    void (*availability)(const void *ctx, uint32_t available, libcluster_reason reason);
    /* For connectors: state of the local node, as JSON with `up`, and `name`, `incarnation`, `outlives_host`, `frozen` or `reason`,
     * `help`. */
    void (*local)(const void *ctx, libcluster_bytes node);
    /* The instance has ended. This must be its last call. */
    void (*exited)(const void *ctx, uint32_t kind, libcluster_reason reason);
} libcluster_host;

/* Arguments of `start`. Only `host` and `host_ctx` stay valid after the call. */
typedef struct {
    uint32_t kind;
    libcluster_bytes name;
    libcluster_bytes config;  /* JSON */
    libcluster_bytes context; /* JSON with topology, local and log_level, and heartbeat_ms and diagnose if they apply */
    const libcluster_host *host;
    const void *host_ctx;
} libcluster_start;

static inline void libcluster_no_update(const void *instance, libcluster_bytes local) { (void)instance, (void)local; }
static inline uint32_t libcluster_no_submit(const void *instance, uint64_t op, uint32_t kind, libcluster_bytes record,
                                            uint64_t deadline_ms) {
    (void)instance, (void)op, (void)kind, (void)record, (void)deadline_ms;
    return LIBCLUSTER_UNKNOWN;
}
static inline void libcluster_no_cancel(const void *instance, uint64_t op) { (void)instance, (void)op; }

#ifdef __cplusplus
#define LIBCLUSTER_OR_(value) = value
#else
#define LIBCLUSTER_OR_(value)
#endif

/* Functions of a plugin. None may be NULL. LIBCLUSTER_DEFAULTS sets the functions that strategies do not need:
 *
 *     static const libcluster_table table = {
 *         LIBCLUSTER_DEFAULTS, .describe = describe, .validate = validate, .start = start, .stop = stop, .destroy = destroy };
 */
typedef struct libcluster_table {
    uint64_t functions; /* LIBCLUSTER_FUNCTIONS */
    const void *reserved LIBCLUSTER_OR_(nullptr);
    /* Writes a JSON list of objects with kind ("strategy", "connector"), name, description and schema. Connectors also have
     * the booleans connections_persist, uses_addresses, tracks_local_node and disconnects_dead_nodes. Only with the last one
     * do they receive LIBCLUSTER_DISCONNECT_IF_DEAD. The list uses_attributes names the attributes that they connect by.
     * Unless keeps_unreachable is true, they receive LIBCLUSTER_DISCONNECT when the failure detector loses a machine.
     * With is_erlang, they only dial members that take Erlang connections. Strategies may have announces_local_node.
     *
     * If "diagnoses" is true, the instance may be started with the key diagnose in its context. It contains the node (name,
     * addresses, attributes), if there is one. The instance must not announce, report or connect. It exits with FINISHED, and
     * the message of its reason is a JSON list of objects with name, result ("pass", "warn", "fail", "skipped"), message and
     * help. */
    uint32_t (*describe)(libcluster_sink sink);
    /* Writes the errors of a config, as a JSON list of objects with path and message. If the code is not OK, writes an
     * error message. If kind is LIBCLUSTER_PROPERTIES, it may write a strategy's properties instead, as a JSON object with
     * the keys in docs/internals/abi.md. Any other answer stands for the defaults. */
    uint32_t (*validate)(uint32_t kind, libcluster_bytes name, libcluster_bytes config, libcluster_bytes local,
                         libcluster_sink sink);
    /* Starts an instance on its own thread. For INVALID, writes the same list as validate. */
    uint32_t (*start)(const libcluster_start *args, const void **instance, libcluster_sink sink);
    /* Reports a change of the local node, as JSON. */
    void (*update)(const void *instance, libcluster_bytes local) LIBCLUSTER_OR_(libcluster_no_update);
    /* Requests the end of the instance. `exited` must follow within the deadline. */
    void (*stop)(const void *instance, uint32_t reason, uint64_t deadline_ms);
    /* Starts an operation of a connector. `completed` must follow. Strategies return UNKNOWN. */
    uint32_t (*submit)(const void *instance, uint64_t op, uint32_t kind, libcluster_bytes record, uint64_t deadline_ms)
        LIBCLUSTER_OR_(libcluster_no_submit);
    void (*cancel)(const void *instance, uint64_t op) LIBCLUSTER_OR_(libcluster_no_cancel);
    /* Frees the instance, or returns BUSY if its thread still runs. */
    uint32_t (*destroy)(const void *instance);
} libcluster_table;
#define LIBCLUSTER_FUNCTIONS 0xff

#ifdef __cplusplus
/* C++ requires designated initializers in the order of the members, so there the defaults belong to the members. */
#define LIBCLUSTER_DEFAULTS .functions = LIBCLUSTER_FUNCTIONS
#else
#define LIBCLUSTER_DEFAULTS                                                                                                \
    .functions = LIBCLUSTER_FUNCTIONS, .update = libcluster_no_update,                                                     \
    .submit = libcluster_no_submit, .cancel = libcluster_no_cancel
#endif

/* Description of the plugin. The exports are "s:NAME" for a strategy and "c:NAME" for a connector, separated by spaces. */
typedef struct {
    char magic[16];
    uint32_t handshake_bytes, abi_major, abi_minor, interface, flags, features_needed;
    uint64_t cpu_features;
    char sdk[24], compiler[48], target[64], plugin[64], version[80], exports[512];
} libcluster_handshake;

typedef struct {
    libcluster_handshake handshake;
    const libcluster_table *table;
} libcluster_entry;

#if defined(__APPLE__) && defined(__x86_64__)
#define LIBCLUSTER_TARGET "x86_64-apple-darwin"
#elif defined(__APPLE__) && defined(__aarch64__)
#define LIBCLUSTER_TARGET "aarch64-apple-darwin"
#elif defined(__x86_64__)
#define LIBCLUSTER_TARGET "x86_64-unknown-linux-gnu"
#elif defined(__aarch64__)
#define LIBCLUSTER_TARGET "aarch64-unknown-linux-gnu"
#else
#error "libcluster_plugin.h does not know this target"
#endif

/* If you compile for a newer CPU than the baseline (-march), set cpu_features: see CPU_FEATURES in
 * crates/cluster-sdk/src/interface/handshake.rs. */
#define LIBCLUSTER_HANDSHAKE(NAME, VERSION, EXPORTS)                                                                       \
    {                                                                                                                     \
        {'l', 'i', 'b', 'c', 'l', 'u', 's', 't', 'e', 'r', '-', 'r', 's', 0, 1, '\n'}, LIBCLUSTER_HANDSHAKE_BYTES,         \
            LIBCLUSTER_ABI_MAJOR, LIBCLUSTER_ABI_MINOR, LIBCLUSTER_INTERFACE_C, LIBCLUSTER_FLAG_PANIC_UNWIND, 0, 0, "c",   \
            "cc", LIBCLUSTER_TARGET, NAME, VERSION, EXPORTS                                                                 \
    }
#ifdef __cplusplus
/* In C++, a constant is private to its file unless it's declared extern. */
#define LIBCLUSTER_EXPORT extern "C" __attribute__((visibility("default"), used))
#else
#define LIBCLUSTER_EXPORT __attribute__((visibility("default"), used))
#endif

static inline libcluster_bytes libcluster_text(const char *text) {
    libcluster_bytes bytes = {(const uint8_t *)text, strlen(text)};
    return bytes;
}

/* Returns a reason. Both strings may be NULL. */
static inline libcluster_reason libcluster_reason_of(const char *message, const char *help) {
    libcluster_reason reason = {libcluster_text(message ? message : ""), libcluster_text(help ? help : "")};
    return reason;
}

/* Returns heartbeat_ms of a context, or 0. It is always the first key. */
static inline uint64_t libcluster_heartbeat_ms(libcluster_bytes context) {
    static const char key[] = "{\"heartbeat_ms\":";
    uint64_t ms = 0;
    if (context.len < sizeof key || memcmp(context.ptr, key, sizeof key - 1) != 0) return 0;
    for (size_t at = sizeof key - 1; at < context.len && context.ptr[at] >= '0' && context.ptr[at] <= '9'; at++)
        ms = 10 * ms + (uint64_t)(context.ptr[at] - '0');
    return ms;
}

/* Records of nodes. Begin a record with libcluster_node, and add attributes with libcluster_attribute. The key ".address" adds
 * an address. Both functions return the number of used bytes, or 0 if the buffer is too small. A chunk has at most
 * LIBCLUSTER_CHUNK_BYTES_MAX bytes. */
static inline size_t libcluster_put_(uint8_t *buffer, size_t size, size_t used, const char *text, size_t len) {
    if (len > UINT16_MAX || used + 2 + len > size) return 0;
    buffer[used] = (uint8_t)len;
    buffer[used + 1] = (uint8_t)(len >> 8);
    memcpy(buffer + used + 2, text, len);
    return used + 2 + len;
}

static inline void libcluster_length_(uint8_t *buffer, size_t record, size_t used) {
    uint32_t len = (uint32_t)(used - record - 4);
    memcpy(buffer + record, &len, sizeof len);
}

static inline size_t libcluster_node(uint8_t *buffer, size_t size, size_t used, const char *name, size_t len) {
    size_t end = used + 4 <= size ? libcluster_put_(buffer, size, used + 4, name, len) : 0;
    if (end != 0) libcluster_length_(buffer, used, end);
    return end;
}

/* `record` is the start of the record: the value of `used` before libcluster_node. */
static inline size_t libcluster_attribute(uint8_t *buffer, size_t size, size_t record, size_t used, const char *key,
                                          const char *value) {
    size_t end = libcluster_put_(buffer, size, used, key, strlen(key));
    if (end != 0) end = libcluster_put_(buffer, size, end, value, strlen(value));
    if (end != 0) libcluster_length_(buffer, record, end);
    return end;
}

#endif

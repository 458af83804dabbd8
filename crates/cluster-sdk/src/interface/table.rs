//! The host and plugin function tables, and their parameter types.
//!
//! Every type here can be expressed in C. `abi_stable` describes them for the layout check.

#![allow(
    unsafe_code,
    non_local_definitions,
    non_camel_case_types,
    unused_qualifications,
    clippy::mem_forget,
    clippy::ptr_as_ptr,
    clippy::multiple_unsafe_ops_per_block,
    clippy::needless_lifetimes,
    reason = "emitted by the macros of abi_stable"
)]

use std::{ffi::c_void, fmt, ptr};

use abi_stable::StableAbi;
use serde::{Deserialize, Serialize};
use tracing::Level;

/// The maximum size of a chunk of records, in bytes. A record never spans two chunks.
pub const CHUNK_BYTES_MAX: usize = 256 * 1024;
/// The maximum size of the JSON passed to [`HostTable::local`], in bytes. Anything larger is ignored.
pub const LOCAL_BYTES_MAX: usize = 16 * 1024;
/// The maximum size of an answer from `describe`, `validate` or `start`. A longer one is an error.
pub(crate) const ANSWER_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The `ttl_ms` to pass to [`HostTable::report_begin`] for nodes that never expire.
pub const TTL_NONE: u64 = u64::MAX;

/// A byte slice, borrowed for the duration of a call.
///
/// # Examples
///
/// ```
/// use cluster_sdk::abi::table::Bytes;
///
/// assert_eq!(Bytes::new("as they are".as_bytes()).len(), 11);
/// assert!(Bytes::EMPTY.is_empty() && Bytes::new(&[]).is_empty());
/// ```
#[repr(C)]
#[derive(Clone, Copy, StableAbi)]
pub struct Bytes {
    ptr: *const u8,
    len: usize,
}

/// The reason for a state or failure, as UTF-8 borrowed for the duration of a call.
#[repr(C)]
#[derive(Debug, Clone, Copy, StableAbi)]
pub struct RawReason {
    /// What happened and why. Empty if there is no reason.
    pub message: Bytes,
    /// How to fix the problem. Empty if there is no suggestion.
    pub help: Bytes,
}

/// The host's opaque context, passed to every function in its [`HostTable`].
#[repr(transparent)]
#[derive(Debug, Clone, Copy, StableAbi)]
pub struct HostCtx(pub(crate) *const c_void);

/// An opaque handle to a running strategy or connector, passed to the functions in its [`PluginTable`].
#[repr(transparent)]
#[derive(Debug, Clone, Copy, StableAbi)]
pub struct Instance(pub(crate) *const c_void);

/// Where a function writes its answer. It may call `write` several times before returning.
#[repr(C)]
#[derive(Debug, Clone, Copy, StableAbi)]
pub struct Sink {
    pub(crate) ctx: *mut c_void,
    pub(crate) write: unsafe extern "C" fn(ctx: *mut c_void, bytes: Bytes),
}

/// The arguments to [`PluginTable::start`].
#[repr(C)]
#[derive(Clone, Copy, StableAbi)]
pub struct StartArgs {
    /// Whether to start a strategy or a connector.
    pub kind: ExportCode,
    /// The name of the strategy or connector.
    pub name: Bytes,
    /// The config, as JSON.
    pub config: Bytes,
    /// A JSON object with `topology`, `local` and `log_level`. Ignore unknown keys.
    ///
    /// If `heartbeat_ms` is set, the worker thread must call `heartbeat` before doing any work, and then at
    /// that interval.
    pub context: Bytes,
    /// The host's functions.
    pub host: HostTable_Ref,
    /// The host's context, which stays valid until `destroy` returns [`Code::OK`].
    pub host_ctx: HostCtx,
}

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident { $($(#[$code_doc:meta])* $code:ident = $value:literal),+ $(,)? })+) => {$(
        $(#[$doc])*
        #[repr(transparent)]
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, StableAbi)]
        pub struct $name(pub u32);
        impl $name { $($(#[$code_doc])* pub const $code: Self = Self($value);)+ }
    )+
        /// The name and value of every code, for the golden test.
        #[doc(hidden)]
        pub const CODES: &[(&str, &str, u32)] = &[$($((stringify!($name), stringify!($code), $value)),+),+];
    };
}

codes! {
    /// The result of a call. Unknown codes count as failures.
    Code {
        /// The call succeeded.
        OK = 0,
        /// There is no such strategy or connector, or the instance does not support the call.
        UNKNOWN = 1,
        /// The config is invalid.
        INVALID = 2,
        /// The bytes are malformed.
        MALFORMED = 3,
        /// The called code panicked.
        PANICKED = 4,
        /// The instance's thread is still running and using the host context.
        BUSY = 5,
        /// There are more nodes than the host allows.
        TOO_MANY = 6,
        /// There are more bytes than the host allows.
        TOO_LARGE = 7,
        /// A chunk or commit arrived without a preceding begin.
        OUT_OF_ORDER = 8,
        /// The instance is stopping or has exited.
        STOPPING = 9,
        /// The system ran out of a resource, such as threads.
        EXHAUSTED = 10,
    }
    /// The kind of export.
    ExportCode {
        /// A strategy.
        STRATEGY = 1,
        /// A connector.
        CONNECTOR = 2,
        /// Asks [`PluginTable::validate`] for a strategy's [properties](crate::StrategyProperties) instead of its errors.
        /// Since ABI 2.1.
        PROPERTIES = 3,
    }
    /// The kind of report.
    ReportCode {
        /// A list that replaces all earlier reports.
        RESET = 0,
        /// Changes to the earlier reports.
        APPLY = 1,
    }
    /// Whether a list is complete.
    CompletenessCode {
        /// Nodes that are not in the list do not exist.
        COMPLETE = 0,
        /// Nodes that are not in the list may exist.
        PARTIAL = 1,
    }
    /// A section of a report.
    SectionCode {
        /// Added or changed nodes.
        UPSERTS = 0,
        /// Nodes that have left.
        REMOVALS = 1,
        /// The name of the part of the source that the report covers, as UTF-8. Without this section, the report covers
        /// the whole source.
        PART = 2,
        /// Nodes that the strategy lost track of without getting a leave message.
        SILENT = 3,
    }
    /// A topology's health, according to its strategy or connector.
    HealthCode {
        /// Nothing has been reported yet.
        STARTING = 0,
        /// The strategy or connector is working.
        RUNNING = 1,
        /// There is a problem.
        DEGRADED = 2,
        /// The source denies access.
        DENIED = 3,
    }
    /// The level of a log line.
    LevelCode {
        /// Error.
        ERROR = 1,
        /// Warning.
        WARN = 2,
        /// Information.
        INFO = 3,
        /// Details for debugging.
        DEBUG = 4,
        /// All details.
        TRACE = 5,
    }
    /// A connector operation.
    OperationCode {
        /// Connect to a node.
        CONNECT = 1,
        /// Disconnect from a node.
        DISCONNECT = 2,
        /// List the connections.
        LIST = 3,
        /// Disconnect from a node if its machine is dead. Since ABI 2.1, and only for a connector that describes itself
        /// with `disconnects_dead_nodes`.
        DISCONNECT_IF_DEAD = 4,
    }
    /// The result of an operation.
    OutcomeCode {
        /// The operation succeeded.
        DONE = 0,
        /// The operation failed.
        UNREACHABLE = 1,
        /// The local node is not part of a network.
        NOT_PART_OF_NETWORK = 2,
        /// The connector does not support the operation.
        UNSUPPORTED = 3,
        /// The connector chose to keep the connection open.
        RETAINED = 4,
    }
    /// Why an instance is being stopped.
    StopCode {
        /// The local node is leaving the cluster.
        LEAVE = 0,
        /// Another instance will take over, and the local node stays in the cluster.
        RESTART = 1,
    }
    /// How an instance exited.
    ExitCode {
        /// The instance finished its work.
        FINISHED = 0,
        /// The instance returned an error.
        FAILED = 1,
        /// The instance panicked.
        PANICKED = 2,
        /// The host stopped the instance.
        STOPPED = 3,
    }
    /// A boolean.
    Flag {
        /// False.
        NO = 0,
        /// True.
        YES = 1,
    }
}

/// The functions that the host provides. Any of the instance's threads may call them until `exited`
/// returns. They never unwind.
#[repr(C)]
#[derive(StableAbi)]
#[sabi(kind(Prefix(prefix_ref = HostTable_Ref, prefix_fields = HostTable_Prefix)))]
#[allow(missing_debug_implementations, reason = "a table of functions")]
pub struct HostTable {
    /// Sends a keep-alive to show that the instance's thread isn't blocked. See `heartbeat_ms` in
    /// [`StartArgs::context`].
    pub heartbeat: unsafe extern "C" fn(ctx: HostCtx),
    /// Logs a line of UTF-8 text.
    pub log: unsafe extern "C" fn(ctx: HostCtx, level: LevelCode, target: Bytes, message: Bytes),
    /// Begins a report, discarding any uncommitted one. `ttl_ms` is the time to live for its nodes, or [`TTL_NONE`].
    pub report_begin: unsafe extern "C" fn(
        ctx: HostCtx,
        kind: ReportCode,
        completeness: CompletenessCode,
        ttl_ms: u64,
    ) -> Code,
    /// Adds whole records to the report, up to [`CHUNK_BYTES_MAX`] bytes per call.
    pub report_chunk: unsafe extern "C" fn(ctx: HostCtx, section: SectionCode, records: Bytes) -> Code,
    /// Commits the report, which the host then accepts or rejects.
    pub report_commit: unsafe extern "C" fn(ctx: HostCtx) -> Code,
    /// Reports the status. The counters are a JSON object of totals, such as `{"rounds": 3}`.
    pub status: unsafe extern "C" fn(ctx: HostCtx, health: HealthCode, reason: RawReason, counters: Bytes),
    /// Reports the result of an operation. `op` is the ID that was passed to [`PluginTable::submit`].
    pub completed: unsafe extern "C" fn(ctx: HostCtx, op: u64, outcome: OutcomeCode, reason: RawReason),
    /// Reports a connection that opened or closed without the host asking. Older generations are ignored.
    pub connection:
        unsafe extern "C" fn(ctx: HostCtx, generation: u64, node: Bytes, up: Flag, reason: RawReason),
    /// Begins the complete list of connections.
    pub connections_begin: unsafe extern "C" fn(ctx: HostCtx, generation: u64) -> Code,
    /// Adds whole records with node names to the list, up to [`CHUNK_BYTES_MAX`] bytes per call.
    pub connections_chunk: unsafe extern "C" fn(ctx: HostCtx, records: Bytes) -> Code,
    /// Commits the list of connections.
    pub connections_commit: unsafe extern "C" fn(ctx: HostCtx) -> Code,
    /// Reports whether the connector can connect to nodes at all.
    pub availability: unsafe extern "C" fn(ctx: HostCtx, available: Flag, reason: RawReason),
    /// Reports the local node's state, as JSON of at most [`LOCAL_BYTES_MAX`] bytes. If `up` is true, the object also
    /// has `name`, `incarnation`, `outlives_host` and optionally `frozen`. Otherwise, it has `reason` and `help`.
    pub local: unsafe extern "C" fn(ctx: HostCtx, node: Bytes),
    /// Reports that the instance has exited. It must not call the host after this.
    #[sabi(last_prefix_field)]
    pub exited: unsafe extern "C" fn(ctx: HostCtx, kind: ExitCode, reason: RawReason),
}

/// The functions that a plugin provides. They may be called from any thread, return promptly, and never unwind.
#[repr(C)]
#[derive(StableAbi)]
#[sabi(kind(Prefix(prefix_ref = PluginTable_Ref, prefix_fields = PluginTable_Prefix)))]
#[allow(missing_debug_implementations, reason = "a table of functions")]
pub struct PluginTable {
    /// Writes a JSON list of objects with `kind`, `name`, `description`, `schema` and `diagnoses`. Connectors
    /// also have `connections_persist`, `uses_addresses`, `tracks_local_node`, `disconnects_dead_nodes`,
    /// `keeps_unreachable` and `is_erlang`, and the list `uses_attributes`. Strategies may have `announces_local_node`.
    pub describe: unsafe extern "C" fn(sink: Sink) -> Code,
    /// Writes the errors in a config, as a JSON list of objects with `path` and `message`. If it returns anything but
    /// [`Code::OK`], it writes an error message instead.
    pub validate:
        unsafe extern "C" fn(kind: ExportCode, name: Bytes, config: Bytes, local: Bytes, sink: Sink) -> Code,
    /// Starts an instance on its own thread. For [`Code::INVALID`], it writes the same list as `validate`.
    /// For other failures, it writes an error message.
    pub start: unsafe extern "C" fn(args: *const StartArgs, out: *mut Instance, sink: Sink) -> Code,
    /// Tells the instance that the local node has changed. The JSON has the same format as `local` in the context.
    pub update: unsafe extern "C" fn(instance: Instance, local: Bytes),
    /// Asks the instance to stop. It calls `exited` within `deadline_ms` from now.
    pub stop: unsafe extern "C" fn(instance: Instance, reason: StopCode, deadline_ms: u64),
    /// Starts a connector operation. `op` is its ID, and `record` is the encoded node. Unless the operation is
    /// cancelled, the instance calls `completed` within `deadline_ms` from now.
    pub submit: unsafe extern "C" fn(
        instance: Instance,
        op: u64,
        kind: OperationCode,
        record: Bytes,
        deadline_ms: u64,
    ) -> Code,
    /// Cancels an operation.
    pub cancel: unsafe extern "C" fn(instance: Instance, op: u64),
    /// Frees an instance, or returns [`Code::BUSY`] if its thread is still running.
    #[sabi(last_prefix_field)]
    pub destroy: unsafe extern "C" fn(instance: Instance) -> Code,
}

impl LevelCode {
    /// Returns the code for a level.
    pub(crate) fn from_level(level: Level) -> Self {
        match level {
            Level::ERROR => Self::ERROR,
            Level::WARN => Self::WARN,
            Level::INFO => Self::INFO,
            Level::DEBUG => Self::DEBUG,
            Level::TRACE => Self::TRACE,
        }
    }

    /// Returns the level for this code. Unknown codes map to `TRACE`.
    pub(crate) fn level(self) -> Level {
        match self {
            Self::ERROR => Level::ERROR,
            Self::WARN => Level::WARN,
            Self::INFO => Level::INFO,
            Self::DEBUG => Level::DEBUG,
            _ => Level::TRACE,
        }
    }
}

impl Bytes {
    /// An empty slice.
    pub const EMPTY: Self = Self { ptr: ptr::null(), len: 0 };

    /// Borrows bytes. They must outlive the call that receives them.
    #[must_use]
    pub const fn new(bytes: &[u8]) -> Self {
        Self { ptr: bytes.as_ptr(), len: bytes.len() }
    }

    /// Returns the number of bytes.
    #[must_use]
    pub const fn len(self) -> usize {
        self.len
    }

    /// Whether there are no bytes.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.len == 0
    }

    /// Returns the bytes.
    ///
    /// # Safety
    /// The bytes must be valid and unchanged for `'a`.
    #[must_use]
    pub const unsafe fn as_slice<'a>(self) -> &'a [u8] {
        if self.ptr.is_null() || self.len == 0 {
            return &[];
        }
        // SAFETY: the caller guarantees that the bytes are valid, and the pointer is not null.
        unsafe { std::slice::from_raw_parts(self.ptr, self.len) }
    }
}

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.len)
    }
}

impl fmt::Debug for StartArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StartArgs").field("kind", &self.kind).finish_non_exhaustive()
    }
}

impl Sink {
    /// Creates a sink that appends to `buffer`, which must outlive the sink.
    pub(crate) const fn new(buffer: &mut Vec<u8>) -> Self {
        unsafe extern "C" fn write(ctx: *mut c_void, bytes: Bytes) {
            // SAFETY: `ctx` is the buffer passed to `Sink::new`, which outlives the sink. Until then, only
            // the writer uses it.
            let buffer = unsafe { &mut *ctx.cast::<Vec<u8>>() };
            // SAFETY: the bytes are valid during this call.
            let bytes = unsafe { bytes.as_slice() };
            // One byte too many shows that the answer is cut off.
            let room = (ANSWER_BYTES_MAX + 1).saturating_sub(buffer.len());
            buffer.extend_from_slice(bytes.get(..room).unwrap_or(bytes));
        }
        Self { ctx: ptr::from_mut(buffer).cast(), write }
    }

    /// Appends to the answer.
    ///
    /// # Safety
    /// The call that owns the sink must not have returned.
    pub(crate) unsafe fn write(self, bytes: &[u8]) {
        // SAFETY: the sink is valid. The bytes outlive the call.
        unsafe { (self.write)(self.ctx, Bytes::new(bytes)) }
    }
}

//! Function tables of the host and of plugins, and the types of their parameters.
//!
//! All types can be written in C. `abi_stable` describes them for the layout check.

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

/// Maximum size of one chunk of records in bytes. A chunk contains only complete records.
pub const CHUNK_BYTES_MAX: usize = 256 * 1024;
/// Maximum size of the JSON of [`HostTable::local`] in bytes. A larger one is ignored.
pub const LOCAL_BYTES_MAX: usize = 16 * 1024;
/// Maximum size of the answer of `describe`, `validate` and `start`. The rest is cut off.
const ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Value of `ttl_ms` in [`HostTable::report_begin`] for nodes that never expire.
pub const TTL_NONE: u64 = u64::MAX;

/// Bytes that are borrowed during a call.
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

/// Reason for a state or a failure, in UTF-8, borrowed during a call.
#[repr(C)]
#[derive(Debug, Clone, Copy, StableAbi)]
pub struct RawReason {
    /// Description with the cause. Empty if there is no reason.
    pub message: Bytes,
    /// How to fix the problem. Empty if there is no suggestion.
    pub help: Bytes,
}

/// Context of the host. The functions of its [`HostTable`] receive it.
#[repr(transparent)]
#[derive(Debug, Clone, Copy, StableAbi)]
pub struct HostCtx(pub(crate) *const c_void);

/// Running strategy or connector. The functions of its [`PluginTable`] receive it.
#[repr(transparent)]
#[derive(Debug, Clone, Copy, StableAbi)]
pub struct Instance(pub(crate) *const c_void);

/// Destination of an answer. `write` may be called several times before the function returns.
#[repr(C)]
#[derive(Debug, Clone, Copy, StableAbi)]
pub struct Sink {
    pub(crate) ctx: *mut c_void,
    pub(crate) write: unsafe extern "C" fn(ctx: *mut c_void, bytes: Bytes),
}

/// Arguments of [`PluginTable::start`].
#[repr(C)]
#[derive(Clone, Copy, StableAbi)]
pub struct StartArgs {
    /// Whether to start a strategy or a connector.
    pub kind: ExportCode,
    /// Name of the strategy or connector.
    pub name: Bytes,
    /// Config as JSON.
    pub config: Bytes,
    /// JSON with `topology`, `local` and `log_level`. If `heartbeat_ms` is set, the working thread must call
    /// `heartbeat` at this interval, first before any work. Ignore unknown keys.
    pub context: Bytes,
    /// Functions of the host.
    pub host: HostTable_Ref,
    /// Context of the host. It is valid until `destroy` returns [`Code::OK`].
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
        /// Names and values of all codes, for the golden test.
        #[doc(hidden)]
        pub const CODES: &[(&str, &str, u32)] = &[$($((stringify!($name), stringify!($code), $value)),+),+];
    };
}

codes! {
    /// Result of a call. Unknown codes are failures.
    Code {
        /// The call succeeded.
        OK = 0,
        /// There is no such strategy or connector, or the instance does not support the call.
        UNKNOWN = 1,
        /// The config is not valid.
        INVALID = 2,
        /// The bytes are not valid.
        MALFORMED = 3,
        /// The called code panicked.
        PANICKED = 4,
        /// The thread of the instance still runs, and uses the host context.
        BUSY = 5,
        /// There are more nodes than the host allows.
        TOO_MANY = 6,
        /// There are more bytes than the host allows.
        TOO_LARGE = 7,
        /// A chunk or a commit has no begin.
        OUT_OF_ORDER = 8,
        /// The instance has ended, or is stopping.
        STOPPING = 9,
        /// The system has no resources, such as a thread.
        EXHAUSTED = 10,
    }
    /// Kind of an export.
    ExportCode {
        /// Strategy.
        STRATEGY = 1,
        /// Connector.
        CONNECTOR = 2,
    }
    /// Kind of a report.
    ReportCode {
        /// List that replaces all earlier reports.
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
    /// Part of a report.
    SectionCode {
        /// Added or changed nodes.
        UPSERTS = 0,
        /// Nodes that have left.
        REMOVALS = 1,
        /// Name of the part of the source that the report describes, as UTF-8. Without it, the report
        /// describes the source.
        PART = 2,
        /// Nodes that the strategy has lost without a leave message.
        SILENT = 3,
    }
    /// Health of a topology, according to its strategy or connector.
    HealthCode {
        /// There was no report yet.
        STARTING = 0,
        /// The strategy or connector works.
        RUNNING = 1,
        /// There is a problem.
        DEGRADED = 2,
        /// The source denies access.
        DENIED = 3,
    }
    /// Level of a log line.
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
    /// Operation of a connector.
    OperationCode {
        /// Connect to a node.
        CONNECT = 1,
        /// Disconnect from a node.
        DISCONNECT = 2,
        /// List the connections.
        LIST = 3,
    }
    /// Result of an operation.
    OutcomeCode {
        /// The operation succeeded.
        DONE = 0,
        /// The operation failed.
        UNREACHABLE = 1,
        /// The local node is not part of a network.
        NOT_PART_OF_NETWORK = 2,
        /// The connector does not support the operation.
        UNSUPPORTED = 3,
        /// The connector deliberately did not disconnect the node.
        RETAINED = 4,
    }
    /// Reason for a stop.
    StopCode {
        /// The local node leaves the cluster.
        LEAVE = 0,
        /// Another instance follows, and the local node stays in the cluster.
        RESTART = 1,
    }
    /// Kind of the end of an instance.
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
    /// Boolean.
    Flag {
        /// False.
        NO = 0,
        /// True.
        YES = 1,
    }
}

/// Functions of the host. All threads of the instance may call them until `exited` returns. They never
/// unwind.
#[repr(C)]
#[derive(StableAbi)]
#[sabi(kind(Prefix(prefix_ref = HostTable_Ref, prefix_fields = HostTable_Prefix)))]
#[allow(missing_debug_implementations, reason = "a table of functions")]
pub struct HostTable {
    /// Sends a keep-alive, which shows that the thread of the instance is not blocked: see
    /// `heartbeat_ms` in [`StartArgs::context`].
    pub heartbeat: unsafe extern "C" fn(ctx: HostCtx),
    /// Logs a line in UTF-8.
    pub log: unsafe extern "C" fn(ctx: HostCtx, level: LevelCode, target: Bytes, message: Bytes),
    /// Begins a report. `ttl_ms` is the time to live of its nodes, or [`TTL_NONE`]. An earlier report without
    /// a commit is discarded.
    pub report_begin: unsafe extern "C" fn(
        ctx: HostCtx,
        kind: ReportCode,
        completeness: CompletenessCode,
        ttl_ms: u64,
    ) -> Code,
    /// Adds complete records to the report, at most [`CHUNK_BYTES_MAX`] bytes.
    pub report_chunk: unsafe extern "C" fn(ctx: HostCtx, section: SectionCode, records: Bytes) -> Code,
    /// Ends the report. The host accepts or rejects it now.
    pub report_commit: unsafe extern "C" fn(ctx: HostCtx) -> Code,
    /// Reports the status. The counters are a JSON object of totals, such as `{"rounds": 3}`.
    pub status: unsafe extern "C" fn(ctx: HostCtx, health: HealthCode, reason: RawReason, counters: Bytes),
    /// Reports the result of the operation with the ID `op` of [`PluginTable::submit`].
    pub completed: unsafe extern "C" fn(ctx: HostCtx, op: u64, outcome: OutcomeCode, reason: RawReason),
    /// Reports a connection that was opened or closed without a request. Earlier generations are ignored.
    pub connection:
        unsafe extern "C" fn(ctx: HostCtx, generation: u64, node: Bytes, up: Flag, reason: RawReason),
    /// Begins the complete list of connections.
    pub connections_begin: unsafe extern "C" fn(ctx: HostCtx, generation: u64) -> Code,
    /// Adds complete records with names to the list, at most [`CHUNK_BYTES_MAX`] bytes.
    pub connections_chunk: unsafe extern "C" fn(ctx: HostCtx, records: Bytes) -> Code,
    /// Ends the list of connections.
    pub connections_commit: unsafe extern "C" fn(ctx: HostCtx) -> Code,
    /// Reports whether the connector can connect to nodes at all.
    pub availability: unsafe extern "C" fn(ctx: HostCtx, available: Flag, reason: RawReason),
    /// Reports the state of the local node, as JSON of at most [`LOCAL_BYTES_MAX`] bytes. If `up` is true,
    /// `name`, `incarnation` and `outlives_host` follow. If it is false, `reason` and `help` follow.
    pub local: unsafe extern "C" fn(ctx: HostCtx, node: Bytes),
    /// Reports the end of the instance. The instance must not call the host after this.
    #[sabi(last_prefix_field)]
    pub exited: unsafe extern "C" fn(ctx: HostCtx, kind: ExitCode, reason: RawReason),
}

/// Functions of a plugin. Any thread may call them. They return soon, and never unwind.
#[repr(C)]
#[derive(StableAbi)]
#[sabi(kind(Prefix(prefix_ref = PluginTable_Ref, prefix_fields = PluginTable_Prefix)))]
#[allow(missing_debug_implementations, reason = "a table of functions")]
pub struct PluginTable {
    /// Writes a JSON list of objects with `kind`, `name`, `description`, `schema` and `diagnoses`. Connectors
    /// also have `connections_persist`, `uses_addresses` and `tracks_local_node`. Strategies may have
    /// `announces_local_node`.
    pub describe: unsafe extern "C" fn(sink: Sink) -> Code,
    /// Writes the errors of a config, as a JSON list of objects with `path` and `message`. If the code is not
    /// [`Code::OK`], it writes an error message.
    pub validate:
        unsafe extern "C" fn(kind: ExportCode, name: Bytes, config: Bytes, local: Bytes, sink: Sink) -> Code,
    /// Starts an instance on its own thread. For [`Code::INVALID`], it writes the same list as `validate`.
    /// For other failures, it writes an error message.
    pub start: unsafe extern "C" fn(args: *const StartArgs, out: *mut Instance, sink: Sink) -> Code,
    /// Reports a change of the local node, as JSON with the format of `local` in the context.
    pub update: unsafe extern "C" fn(instance: Instance, local: Bytes),
    /// Requests the end of the instance. `exited` follows within `deadline_ms` from now.
    pub stop: unsafe extern "C" fn(instance: Instance, reason: StopCode, deadline_ms: u64),
    /// Starts an operation of a connector. `op` is its ID, and the record is the encoded node. `completed`
    /// follows within `deadline_ms` from now, unless the operation is cancelled.
    pub submit: unsafe extern "C" fn(
        instance: Instance,
        op: u64,
        kind: OperationCode,
        record: Bytes,
        deadline_ms: u64,
    ) -> Code,
    /// Cancels an operation.
    pub cancel: unsafe extern "C" fn(instance: Instance, op: u64),
    /// Frees an instance. If its thread still runs, it returns [`Code::BUSY`].
    #[sabi(last_prefix_field)]
    pub destroy: unsafe extern "C" fn(instance: Instance) -> Code,
}

impl LevelCode {
    /// Returns the code of a level.
    pub(crate) fn from_level(level: Level) -> Self {
        match level {
            Level::ERROR => Self::ERROR,
            Level::WARN => Self::WARN,
            Level::INFO => Self::INFO,
            Level::DEBUG => Self::DEBUG,
            Level::TRACE => Self::TRACE,
        }
    }

    /// Returns the level of a code. Unknown codes are traces.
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
    /// Empty bytes.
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
            // SAFETY: `ctx` is the buffer of `Sink::new`, which outlives the sink. Only the writer uses it
            // until then.
            let buffer = unsafe { &mut *ctx.cast::<Vec<u8>>() };
            // SAFETY: the bytes are valid during this call.
            let bytes = unsafe { bytes.as_slice() };
            if buffer.len().saturating_add(bytes.len()) <= ANSWER_BYTES_MAX {
                buffer.extend_from_slice(bytes);
            }
        }
        Self { ctx: ptr::from_mut(buffer).cast(), write }
    }

    /// Writes a part of the answer.
    ///
    /// # Safety
    /// The call that owns the sink must not have returned.
    pub(crate) unsafe fn write(self, bytes: &[u8]) {
        // SAFETY: the sink is valid. The bytes outlive the call.
        unsafe { (self.write)(self.ctx, Bytes::new(bytes)) }
    }
}

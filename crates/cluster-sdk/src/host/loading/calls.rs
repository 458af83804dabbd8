//! Raw calls from an instance to its host, which carry borrowed bytes that haven't been validated yet.
//!
//! A [`CallDecoder`](super::CallDecoder) validates the calls. A plugin process forwards them to the decoder
//! in the daemon.

use cluster_types::Reason;
use serde::{Deserialize, Serialize};

use crate::interface::table::{
    CHUNK_BYTES_MAX, Code, CompletenessCode, ExitCode, Flag, HealthCode, LOCAL_BYTES_MAX, LevelCode,
    OutcomeCode, ReportCode, SectionCode,
};

/// The longest log message, and the longest name of its module.
const LOG_BYTES_MAX: usize = 8 * 1024;
const MODULE_BYTES_MAX: usize = 256;
/// The longest message in a reason about the instance as a whole.
pub(super) const MESSAGE_BYTES_MAX: usize = 16 * 1024;
/// The longest fix in such a reason, which may include a manifest.
const HELP_BYTES_MAX: usize = 4 * 1024;
/// The longest message or fix in a reason about one node. The host keeps one for each member, and logs it.
const NODE_REASON_BYTES_MAX: usize = 2 * 1024;
/// The longest JSON text, for counters and for the result of a diagnosis.
const JSON_BYTES_MAX: usize = 64 * 1024;
/// Longer than any valid name.
const NAME_BYTES_MAX: usize = 1024;

/// The reason in a [`Call`]: the bytes of a [`RawReason`](crate::abi::table::RawReason).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReasonBytes<'a> {
    /// What happened and why.
    #[serde(with = "serde_bytes")]
    pub message: &'a [u8],
    /// How to fix the problem.
    #[serde(with = "serde_bytes")]
    pub help: &'a [u8],
}

impl ReasonBytes<'_> {
    /// Converts this to a reason, or returns `None` if the message is empty.
    #[must_use]
    pub fn to_reason(self) -> Option<Reason> {
        if self.message.is_empty() {
            return None;
        }
        let reason = Reason::new(String::from_utf8_lossy(self.message));
        let help = String::from_utf8_lossy(self.help);
        Some(if help.is_empty() { reason } else { reason.with_help(help) })
    }

    fn truncate(&mut self, message_bytes_max: usize, help_bytes_max: usize) {
        truncate(&mut self.message, message_bytes_max);
        truncate(&mut self.help, help_bytes_max);
    }
}

impl<'a> From<&'a Reason> for ReasonBytes<'a> {
    fn from(reason: &'a Reason) -> Self {
        Self { message: reason.message().as_bytes(), help: reason.help().unwrap_or_default().as_bytes() }
    }
}

/// A call to a [`HostTable`](crate::abi::table::HostTable) function. The parameters are documented there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the parameters are those of the functions of `HostTable`")]
pub enum Call<'a> {
    /// A keep-alive from an instance in a plugin process, showing that its thread isn't blocked.
    Heartbeat,
    /// Logs a line.
    Log {
        level: LevelCode,
        target: &'a [u8],
        #[serde(with = "serde_bytes")]
        message: &'a [u8],
    },
    /// Begins a report.
    ReportBegin { kind: ReportCode, completeness: CompletenessCode, ttl_ms: u64 },
    /// Adds records to a report.
    ReportChunk {
        section: SectionCode,
        #[serde(with = "serde_bytes")]
        records: &'a [u8],
    },
    /// Commits a report.
    ReportCommit,
    /// Reports a strategy's or connector's status.
    Status {
        health: HealthCode,
        #[serde(borrow)]
        reason: ReasonBytes<'a>,
        #[serde(with = "serde_bytes")]
        counters: &'a [u8],
    },
    /// Reports the result of an operation.
    Completed {
        op: u64,
        outcome: OutcomeCode,
        #[serde(borrow)]
        reason: ReasonBytes<'a>,
    },
    /// Reports that a connection opened or closed.
    Connection {
        generation: u64,
        node: &'a [u8],
        up: Flag,
        #[serde(borrow)]
        reason: ReasonBytes<'a>,
    },
    /// Begins the complete list of connections.
    ConnectionsBegin { generation: u64 },
    /// Adds records to the list of connections.
    ConnectionsChunk {
        #[serde(with = "serde_bytes")]
        records: &'a [u8],
    },
    /// Commits the list of connections.
    ConnectionsCommit,
    /// Reports whether the connector can connect to nodes at all.
    Availability {
        available: Flag,
        #[serde(borrow)]
        reason: ReasonBytes<'a>,
    },
    /// Reports the local node's state.
    Local {
        #[serde(with = "serde_bytes")]
        node: &'a [u8],
    },
    /// Reports that the instance has exited.
    Exited {
        kind: ExitCode,
        #[serde(borrow)]
        reason: ReasonBytes<'a>,
    },
}

impl Call<'_> {
    /// Returns the call without the bytes that the host would have no use for.
    ///
    /// A text for people is just shorter then. Anything else that was too long is still invalid, and so is refused.
    #[must_use]
    pub fn truncated(mut self) -> Self {
        match &mut self {
            Self::Heartbeat
            | Self::ReportBegin { .. }
            | Self::ReportCommit
            | Self::ConnectionsBegin { .. }
            | Self::ConnectionsCommit => {}
            Self::Log { target, message, .. } => {
                truncate(target, MODULE_BYTES_MAX);
                truncate(message, LOG_BYTES_MAX);
            }
            Self::ReportChunk { records, .. } | Self::ConnectionsChunk { records } => {
                truncate(records, CHUNK_BYTES_MAX + 1);
            }
            Self::Local { node } => truncate(node, LOCAL_BYTES_MAX + 1),
            Self::Status { reason, counters, .. } => {
                reason.truncate(MESSAGE_BYTES_MAX, HELP_BYTES_MAX);
                truncate(counters, JSON_BYTES_MAX);
            }
            Self::Completed { reason, .. } => reason.truncate(NODE_REASON_BYTES_MAX, NODE_REASON_BYTES_MAX),
            Self::Connection { reason, node, .. } => {
                reason.truncate(NODE_REASON_BYTES_MAX, NODE_REASON_BYTES_MAX);
                truncate(node, NAME_BYTES_MAX);
            }
            // A diagnosis exits as `FINISHED` with its checks as JSON in the message, so that message gets more room.
            Self::Exited { kind: ExitCode::FINISHED, reason } => {
                reason.truncate(JSON_BYTES_MAX, HELP_BYTES_MAX);
            }
            Self::Availability { reason, .. } | Self::Exited { reason, .. } => {
                reason.truncate(MESSAGE_BYTES_MAX, HELP_BYTES_MAX);
            }
        }
        self
    }

    /// Returns the size of the texts and records in the call.
    pub(super) fn bytes(&self) -> usize {
        let of_reason = |reason: &ReasonBytes<'_>| reason.message.len() + reason.help.len();
        match self {
            Self::Heartbeat
            | Self::ReportBegin { .. }
            | Self::ReportCommit
            | Self::ConnectionsBegin { .. }
            | Self::ConnectionsCommit => 0,
            Self::Log { message: bytes, .. }
            | Self::ReportChunk { records: bytes, .. }
            | Self::ConnectionsChunk { records: bytes }
            | Self::Local { node: bytes } => bytes.len(),
            Self::Status { reason, counters, .. } => of_reason(reason) + counters.len(),
            Self::Completed { reason, .. }
            | Self::Connection { reason, .. }
            | Self::Availability { reason, .. }
            | Self::Exited { reason, .. } => of_reason(reason),
        }
    }
}

fn truncate(bytes: &mut &[u8], bytes_max: usize) {
    *bytes = bytes.get(..bytes_max).unwrap_or(bytes);
}

/// Receives an instance's raw calls, from any of its threads.
///
/// # Examples
///
/// ```
/// # use cluster_sdk::{Context, Discover, Node, Result, View, schemars, serde};
/// # #[derive(serde::Deserialize, schemars::JsonSchema)]
/// # #[serde(crate = "cluster_sdk::serde")]
/// # #[schemars(crate = "cluster_sdk::schemars")]
/// # struct Config {}
/// # struct Here;
/// # impl Discover for Here {
/// #     const NAME: &'static str = "here";
/// #     type Config = Config;
/// #     fn new(_: &Config) -> Result<Self> { Ok(Self) }
/// #     async fn discover(&mut self, _: &Config, _: &Context) -> Result<View> {
/// #         Ok(View::complete([Node::try_new("a@h")?]))
/// #     }
/// # }
/// # cluster_sdk::plugin!(discover: [Here]);
/// # use cluster_sdk::{Report, ReportError};
/// # use cluster_sdk::host::{Exit, HostCallbacks, InstanceStatus, LogRecord};
/// # struct Ignore;
/// # impl HostCallbacks for Ignore {
/// #     fn log(&self, _: &LogRecord<'_>) {}
/// #     fn report(&self, _: Report) -> Result<(), ReportError> { Ok(()) }
/// #     fn status(&self, _: InstanceStatus) {}
/// #     fn exited(&self, _: Exit) {}
/// # }
/// use std::{sync::{Arc, atomic::{AtomicU64, Ordering::Relaxed}}, thread, time::Duration};
///
/// use cluster_sdk::{LocalNode, ExportKind, StopReason, tracing::level_filters::LevelFilter};
/// use cluster_sdk::{abi::table::Code, host::{Call, CallDecoder, RawHostCalls, InstanceArgs, LoadedPlugin}};
///
/// /// Counts the calls, and forwards them.
/// struct Counting {
///     calls: AtomicU64,
///     decoder: CallDecoder,
/// }
///
/// impl RawHostCalls for Counting {
///     fn call(&self, call: Call<'_>) -> Code {
///         self.calls.fetch_add(1, Relaxed);
///         self.decoder.call(call)
///     }
///     fn expect(&self, op: u64) {
///         self.decoder.expect(op);
///     }
///     fn forget(&self, op: u64) -> bool {
///         self.decoder.forget(op)
///     }
///     fn has_exited(&self) -> bool {
///         self.decoder.has_exited()
///     }
/// }
///
/// let start = InstanceArgs::new(ExportKind::Strategy, "here", serde_json::json!({}), "shop");
/// let calls = Arc::new(Counting { calls: AtomicU64::new(0), decoder: CallDecoder::new(Arc::new(Ignore)) });
/// let running = LoadedPlugin::from_entry(plugin())?.start_with(&start, None, Arc::clone(&calls))?;
/// running.stop(StopReason::Leave, Duration::from_secs(2));
/// while !calls.has_exited() {
///     thread::yield_now();
/// }
/// assert!(calls.calls.load(Relaxed) > 0, "the instance reports at least its end");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[expect(unused_variables, reason = "the default methods name their arguments for implementors")]
pub trait RawHostCalls: Send + Sync {
    /// Handles a call. Returns [`Code::OK`] for calls without a result.
    fn call(&self, call: Call<'_>) -> Code;
    /// Registers an operation as in flight. Results for unregistered IDs are ignored.
    fn expect(&self, op: u64) {}
    /// Unregisters an operation, and returns whether it was in flight.
    fn forget(&self, op: u64) -> bool {
        true
    }
    /// Whether the instance has exited.
    fn has_exited(&self) -> bool;
}

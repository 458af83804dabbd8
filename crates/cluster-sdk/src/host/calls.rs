//! Calls from an instance to its host, with borrowed bytes that are not validated yet.
//!
//! A [`CallDecoder`](super::CallDecoder) validates the calls. A plugin process forwards them to the decoder
//! in the daemon.

use cluster_core::Reason;
use serde::{Deserialize, Serialize};

use crate::abi::table::{
    Code, CompletenessCode, ExitCode, Flag, HealthCode, LevelCode, OutcomeCode, ReportCode, SectionCode,
};

/// Reason in a [`Call`]: the bytes of a [`RawReason`](crate::abi::table::RawReason).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReasonBytes<'a> {
    /// Description with the cause.
    pub message: &'a [u8],
    /// How to fix the problem.
    pub help: &'a [u8],
}

impl ReasonBytes<'_> {
    /// Returns the reason, if there is a message.
    #[must_use]
    pub fn to_reason(self) -> Option<Reason> {
        if self.message.is_empty() {
            return None;
        }
        let reason = Reason::new(String::from_utf8_lossy(self.message));
        let help = String::from_utf8_lossy(self.help);
        Some(if help.is_empty() { reason } else { reason.with_help(help) })
    }
}

impl<'a> From<&'a Reason> for ReasonBytes<'a> {
    fn from(reason: &'a Reason) -> Self {
        Self { message: reason.message().as_bytes(), help: reason.help().unwrap_or_default().as_bytes() }
    }
}

/// Call of a function of the [`HostTable`](crate::abi::table::HostTable), which documents the parameters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the parameters are those of the functions of `HostTable`")]
pub enum Call<'a> {
    /// Keep-alive of an instance in a plugin process: its thread is not blocked.
    Heartbeat,
    /// Log line.
    Log { level: LevelCode, target: &'a [u8], message: &'a [u8] },
    /// Start of a report.
    ReportBegin { kind: ReportCode, completeness: CompletenessCode, ttl_ms: u64 },
    /// Records of a report.
    ReportChunk {
        section: SectionCode,
        #[serde(with = "serde_bytes")]
        records: &'a [u8],
    },
    /// End of a report.
    ReportCommit,
    /// Status of a strategy or connector.
    Status {
        health: HealthCode,
        #[serde(borrow)]
        reason: ReasonBytes<'a>,
        counters: &'a [u8],
    },
    /// Result of an operation.
    Completed {
        op: u64,
        outcome: OutcomeCode,
        #[serde(borrow)]
        reason: ReasonBytes<'a>,
    },
    /// Change of a connection.
    Connection {
        generation: u64,
        node: &'a [u8],
        up: Flag,
        #[serde(borrow)]
        reason: ReasonBytes<'a>,
    },
    /// Start of the complete list of connections.
    ConnectionsBegin { generation: u64 },
    /// Records of the list of connections.
    ConnectionsChunk {
        #[serde(with = "serde_bytes")]
        records: &'a [u8],
    },
    /// End of the list of connections.
    ConnectionsCommit,
    /// Whether the connector can connect to nodes at all.
    Availability {
        available: Flag,
        #[serde(borrow)]
        reason: ReasonBytes<'a>,
    },
    /// State of the local node.
    Local { node: &'a [u8] },
    /// End of the instance.
    Exited {
        kind: ExitCode,
        #[serde(borrow)]
        reason: ReasonBytes<'a>,
    },
}

/// Receives the raw calls of an instance, from any of its threads.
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
pub trait RawHostCalls: Send + Sync {
    /// Handles a call. Returns [`Code::OK`] for calls without a result.
    fn call(&self, call: Call<'_>) -> Code;
    /// Registers the ID of an operation in flight. Results for other IDs are ignored.
    fn expect(&self, op: u64) {
        let _: u64 = op;
    }
    /// Removes the ID of an operation, and returns whether it was in flight.
    fn forget(&self, op: u64) -> bool {
        let _: u64 = op;
        true
    }
    /// Whether the instance has ended.
    fn has_exited(&self) -> bool;
}

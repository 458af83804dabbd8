//! Validates an instance's raw calls and dispatches them to its [`HostCallbacks`].
//!
//! Every call passes through here, whether the plugin runs in this process or in its own, so this is where its limits
//! apply:
//!
//! | What | Beyond the limit | Where |
//! |---|---|---|
//! | a text | It's cut off. | [`Call::truncated`] |
//! | a list | It's refused, and the status says so. | [`Draft`] |
//! | the log | Lines are dropped, and counted. | [`LogRate`] |
//! | all calls | The caller waits, as it does while the host is behind. | [`CallRate`] |

use std::{
    collections::{BTreeMap, HashSet},
    convert::identity,
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread::{self, ThreadId},
    time::{Duration, Instant},
};

use cluster_types::{Flaws, Health, NodeName, Report, plugin::CallLimits};
use tracing::{Dispatch, Level, dispatcher, level_filters::LevelFilter};

use super::{
    draft::{Draft, Finished, ListHeader, ListState, Refusal},
    rates::{CallRate, LogAction, LogRate},
};
use crate::{
    ReportError,
    host::{
        Call, ConnectionChange, Exit, ExitKind, Findings, HostCallbacks, InstanceStatus, LogRecord,
        OperationOutcome, RawHostCalls, ReasonBytes,
    },
    interface::{
        encoding::{decode_local_report, encode_report_error},
        mutex::lock,
        panics,
        table::{Code, ExitCode, Flag, HealthCode, LOCAL_BYTES_MAX, OutcomeCode, ReportCode, SectionCode},
    },
};

/// How long a call waits for the host to catch up. The plugin may hold a lock that the host is about to need.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);
/// How many bytes in a call count as one further call.
const BYTES_PER_CALL: usize = 4 * 1024;
/// The longest name of a counter. It becomes a label in the metrics.
const COUNTER_NAME_BYTES_MAX: usize = 256;
/// The module that the log names for the warnings about these limits.
const LIMITS_TARGET: &str = "limits";

/// Validates one instance's calls and passes them to its [`HostCallbacks`].
///
/// # Examples
///
/// ```
/// # use cluster_sdk::{Report, ReportError};
/// # use cluster_sdk::host::{Exit, HostCallbacks, InstanceStatus, LogRecord};
/// # struct Ignore;
/// # impl HostCallbacks for Ignore {
/// #     fn log(&self, _: &LogRecord<'_>) {}
/// #     fn report(&self, _: Report) -> Result<(), ReportError> { Ok(()) }
/// #     fn status(&self, _: InstanceStatus) {}
/// #     fn exited(&self, _: Exit) {}
/// # }
/// use std::sync::Arc;
///
/// use cluster_sdk::{abi::table::{Code, ExitCode}, host::{Call, CallDecoder, RawHostCalls, ReasonBytes}};
///
/// // `Ignore` implements `HostCallbacks` with empty methods.
/// let decoder = CallDecoder::new(Arc::new(Ignore));
/// assert_eq!(decoder.call(Call::ReportCommit), Code::OUT_OF_ORDER, "there is no report");
/// decoder.expect(1);
/// assert!(decoder.forget(1) && !decoder.forget(1));
/// decoder.call(Call::Exited { kind: ExitCode::FINISHED, reason: ReasonBytes::default() });
/// assert!(decoder.has_exited());
/// ```
pub struct CallDecoder {
    callbacks: Arc<dyn HostCallbacks>,
    /// The host's subscriber. A statically linked plugin's threads have a different default subscriber, which would
    /// attribute the host's log lines to the plugin.
    dispatch: Dispatch,
    /// The thread that started the instance. A plugin may call back on it, and such a call is never slowed down,
    /// because that would block the host itself.
    host_thread: ThreadId,
    call_rate: Mutex<CallRate>,
    log_rate: Mutex<LogRate>,
    report: Mutex<ListState>,
    /// The instance's latest status, and the findings to add to it for the callbacks. The lock is held during the
    /// callback, so that changes arrive in order.
    status: Mutex<(InstanceStatus, Findings)>,
    connections: Mutex<ListState>,
    generation: AtomicU64,
    in_flight: Mutex<HashSet<u64>>,
    exited: AtomicBool,
}

impl CallDecoder {
    /// Creates a decoder that sends log lines to the current default `tracing` subscriber.
    #[must_use]
    pub fn new(callbacks: Arc<dyn HostCallbacks>) -> Self {
        let status = InstanceStatus::new(Health::Starting, None);
        Self {
            callbacks,
            dispatch: dispatcher::get_default(Clone::clone),
            host_thread: thread::current().id(),
            call_rate: Mutex::default(),
            log_rate: Mutex::default(),
            report: Mutex::default(),
            status: Mutex::new((status, Findings::default())),
            connections: Mutex::default(),
            generation: AtomicU64::new(0),
            in_flight: Mutex::default(),
            exited: AtomicBool::new(false),
        }
    }

    /// Ends an instance that has [broken down](HostCallbacks::broke_down), which it can't say itself.
    pub fn broke_down(&self, kind: ExitCode, reason: ReasonBytes<'_>) {
        self.end(kind, reason, |callbacks, exit| callbacks.broke_down(exit));
    }

    /// Logs a line that the instance's process has printed. It counts toward the log's limit, but isn't a call.
    pub fn printed(&self, line: &str) {
        self.log(&LogRecord {
            level: Level::INFO,
            target: "output",
            message: line,
            dispatch: &self.dispatch,
        });
    }

    /// Calls host code, and returns `otherwise` if the instance has exited or the host panics, which isn't the plugin's
    /// fault.
    fn call_host_unless_exited<T>(&self, otherwise: T, call: impl FnOnce(&dyn HostCallbacks) -> T) -> T {
        if self.has_exited() { otherwise } else { self.call_host(call).unwrap_or(otherwise) }
    }

    fn call_host<T>(&self, call: impl FnOnce(&dyn HostCallbacks) -> T) -> Result<T, ()> {
        panics::catch_host_panic(|| {
            // A program without a subscriber must not get one. See `log::forward`.
            if LevelFilter::current() == LevelFilter::OFF {
                return call(&*self.callbacks);
            }
            dispatcher::with_default(&self.dispatch, || call(&*self.callbacks))
        })
    }

    /// Whether the connections belong to the newest generation.
    fn is_current(&self, generation: u64) -> bool {
        self.generation.fetch_max(generation, Ordering::AcqRel) <= generation
    }

    /// Makes the caller wait if it calls too often, or if the host is behind and this call would add to its work.
    fn slow_down(&self, call: &Call<'_>) {
        let Some(limits) = self.callbacks.limits() else { return };
        let calls = u32::try_from(1 + call.bytes() / BYTES_PER_CALL).unwrap_or(u32::MAX);
        let pause = lock(&self.call_rate).count(calls, limits.calls_per_second_max, now());
        if thread::current().id() == self.host_thread {
            return;
        }

        if !pause.is_zero() {
            sleep(pause);
        }
        // A list waits before its first chunk, so that two large ones are never in memory together.
        let adds_work = matches!(
            call,
            Call::ReportBegin { .. }
                | Call::ConnectionsBegin { .. }
                | Call::Status { .. }
                | Call::Connection { .. }
                | Call::Availability { .. }
                | Call::Local { .. }
        );
        let has_waited = adds_work && self.callbacks.catch_up(CATCH_UP_MAX);
        if (has_waited || !pause.is_zero()) && lock(&self.call_rate).record_wait() {
            self.warn("the plugin is slowed down, because it keeps calling faster than the daemon accepts");
        }
    }

    fn begin(&self, list: &Mutex<ListState>, header: ListHeader) -> Code {
        let code = match header {
            _ if self.has_exited() => Code::STOPPING,
            ListHeader::Report { kind, .. } if kind != ReportCode::RESET && kind != ReportCode::APPLY => {
                Code::UNKNOWN
            }
            _ => Code::OK,
        };
        *lock(list) =
            if code == Code::OK { ListState::Open(Draft::new(header)) } else { ListState::Refused(code) };
        code
    }

    fn add_chunk(&self, list: &Mutex<ListState>, section: SectionCode, records: &[u8]) -> Result<Code, Code> {
        let limits = self.callbacks.limits().unwrap_or_else(|| CallLimits::for_members(usize::MAX));
        let mut list = lock(list);
        let draft = list.draft()?;
        let refusal = match draft.add(section, records, limits) {
            Ok(code) => return Ok(code),
            Err(refusal) => refusal,
        };

        // This can't wait for the commit, which may never come.
        let part = draft.part();
        *list = ListState::Refused(refusal.code());
        drop(list);
        Err(self.refuse(part, &refusal))
    }

    fn commit(&self, list: &Mutex<ListState>) -> Result<Code, Code> {
        let draft = lock(list).take()?;
        let part = draft.part();
        let finished = draft.finish().map_err(|refusal| self.refuse(part.clone(), &refusal))?;
        if self.has_exited() {
            return Err(Code::STOPPING);
        }

        match finished {
            Finished::Report(report, flaws) => match self.report(report, flaws) {
                Ok(()) => {}
                Err(ReportError::Busy) => return Err(self.refuse(part, &Refusal::Backlog)),
                Err(error) => return Err(encode_report_error(error)),
            },
            Finished::Connections { generation, nodes } => {
                if self.is_current(generation) {
                    self.call_host_unless_exited((), |callbacks| callbacks.connections(generation, nodes));
                }
                self.set_findings(&mut lock(&self.status), Findings::default());
            }
        }
        Ok(Code::OK)
    }

    fn report(&self, mut report: Report, flaws: Flaws) -> Result<(), ReportError> {
        let status = &mut *lock(&self.status);
        let after = status.1.after(&mut report, flaws);
        self.call_host_unless_exited(Err(ReportError::HostFailed), |callbacks| callbacks.report(report))?;

        // A report means that the strategy has finished starting. New findings make us send the status again, and it
        // must not still say `starting` then.
        if after != status.1 && status.0.health == Health::Starting {
            status.0.health = Health::Running;
        }
        self.set_findings(status, after);
        Ok(())
    }

    /// Puts a refusal into the status, and returns the code for the plugin.
    fn refuse(&self, part: Option<Arc<str>>, refusal: &Refusal) -> Code {
        let status = &mut *lock(&self.status);
        let after = status.1.after_refusal(part, refusal.reason());
        self.set_findings(status, after);
        refusal.code()
    }

    /// Takes the locked status, and sends it again if the findings have changed.
    fn set_findings(&self, (status, findings): &mut (InstanceStatus, Findings), new: Findings) {
        if new != *findings {
            *findings = new;
            self.call_host_unless_exited((), |callbacks| callbacks.status(findings.add_to(status.clone())));
        }
    }

    fn status(&self, health: HealthCode, reason: ReasonBytes<'_>, counters: &[u8]) {
        let health = match health {
            HealthCode::STARTING => Health::Starting,
            HealthCode::RUNNING => Health::Running,
            HealthCode::DENIED => Health::Denied,
            _ => Health::Degraded,
        };
        let mut counters: BTreeMap<String, u64> = serde_json::from_slice(counters).unwrap_or_default();
        counters.retain(|name, _| name.len() <= COUNTER_NAME_BYTES_MAX);
        let (status, findings) = &mut *lock(&self.status);
        *status = InstanceStatus::new(health, reason.to_reason());
        status.counters = counters;
        self.call_host_unless_exited((), |callbacks| callbacks.status(findings.add_to(status.clone())));
    }

    fn completed(&self, op: u64, outcome: OutcomeCode, reason: ReasonBytes<'_>) {
        if !self.forget(op) {
            return; // The result is late or repeated, or the operation is unknown.
        }
        let reason = || reason.to_reason().unwrap_or_else(|| "the connector gave no reason".into());
        let outcome = match outcome {
            OutcomeCode::DONE => OperationOutcome::Done,
            OutcomeCode::NOT_PART_OF_NETWORK => OperationOutcome::NotPartOfNetwork(reason()),
            OutcomeCode::UNSUPPORTED => OperationOutcome::Unsupported,
            OutcomeCode::RETAINED => OperationOutcome::Retained(reason()),
            _ => OperationOutcome::Unreachable(reason()),
        };
        self.call_host_unless_exited((), |callbacks| callbacks.completed(op, outcome));
    }

    fn connection(&self, generation: u64, node: &[u8], up: Flag, reason: ReasonBytes<'_>) {
        let Ok(node) = NodeName::try_new(&String::from_utf8_lossy(node)) else {
            return;
        };
        if self.is_current(generation) {
            let change = ConnectionChange::new(generation, node, up == Flag::YES, reason.to_reason());
            self.call_host_unless_exited((), |callbacks| callbacks.connection(change));
        }
    }

    fn availability(&self, available: Flag, reason: ReasonBytes<'_>) {
        let available = match available {
            Flag::YES => Ok(()),
            _ => Err(reason.to_reason().unwrap_or_else(|| "the connector gave no reason".into())),
        };
        self.call_host_unless_exited((), |callbacks| callbacks.availability(available));
    }

    fn local(&self, node: &[u8]) {
        if node.len() <= LOCAL_BYTES_MAX
            && let Some(report) = decode_local_report(node)
        {
            self.call_host_unless_exited((), |callbacks| callbacks.local(report));
        }
    }

    fn exited(&self, kind: ExitCode, reason: ReasonBytes<'_>) {
        self.end(kind, reason, |callbacks, exit| callbacks.exited(exit));
    }

    /// Makes the instance's last callback, unless it has already exited.
    fn end(&self, kind: ExitCode, reason: ReasonBytes<'_>, call: impl FnOnce(&dyn HostCallbacks, Exit)) {
        let kind = match kind {
            ExitCode::FINISHED => ExitKind::Finished,
            ExitCode::PANICKED => ExitKind::Panicked,
            ExitCode::STOPPED => ExitKind::Stopped,
            _ => ExitKind::Failed,
        };
        let exit = Exit { kind, reason: reason.to_reason() };
        self.count_dropped_lines(lock(&self.log_rate).take_dropped());
        // An instance that can't be freed keeps its decoder, so the decoder must not keep its lists.
        for list in [&self.report, &self.connections] {
            *lock(list) = ListState::Refused(Code::STOPPING);
        }

        // Set before the callback, so that no other callback follows it.
        if !self.exited.swap(true, Ordering::AcqRel) {
            self.call_host(|callbacks| call(callbacks, exit)).unwrap_or_default();
        }
    }

    fn log(&self, record: &LogRecord<'_>) {
        // Lines that nobody would see must not use up the limit.
        if self.callbacks.limits().is_none() || !record.is_enabled() {
            return self.write_line(record);
        }

        let action = lock(&self.log_rate).count(LogRate::weight(record.message), now());
        match action {
            LogAction::Write { dropped } => {
                self.count_dropped_lines(dropped);
                self.write_line(record);
            }
            LogAction::DropFirst => self.warn("the plugin logs too much, so its next lines are dropped"),
            LogAction::Drop => {}
        }
    }

    fn count_dropped_lines(&self, dropped: u64) {
        if dropped > 0 {
            self.warn(&format!("{dropped} more lines were dropped"));
        }
    }

    fn warn(&self, message: &str) {
        let dispatch = &self.dispatch;
        self.write_line(&LogRecord { level: Level::WARN, target: LIMITS_TARGET, message, dispatch });
    }

    fn write_line(&self, record: &LogRecord<'_>) {
        if !self.has_exited() {
            // The default subscriber must not change here: a statically linked plugin is in the middle of an
            // event.
            panics::catch_host_panic(|| self.callbacks.log(record)).unwrap_or_default();
        }
    }
}

impl RawHostCalls for CallDecoder {
    fn call(&self, call: Call<'_>) -> Code {
        let call = call.truncated();
        self.slow_down(&call);

        match call {
            Call::Heartbeat => {}
            Call::Log { level, target, message } => {
                let (target, message) = (String::from_utf8_lossy(target), String::from_utf8_lossy(message));
                let level = level.level();
                let dispatch = &self.dispatch;
                self.log(&LogRecord { level, target: &target, message: &message, dispatch });
            }
            Call::ReportBegin { kind, completeness, ttl_ms } => {
                return self.begin(&self.report, ListHeader::Report { kind, completeness, ttl_ms });
            }
            Call::ReportChunk { section, records } => {
                return self.add_chunk(&self.report, section, records).unwrap_or_else(identity);
            }
            Call::ReportCommit => return self.commit(&self.report).unwrap_or_else(identity),
            Call::Status { health, reason, counters } => self.status(health, reason, counters),
            Call::Completed { op, outcome, reason } => self.completed(op, outcome, reason),
            Call::Connection { generation, node, up, reason } => {
                self.connection(generation, node, up, reason);
            }
            Call::ConnectionsBegin { generation } => {
                return self.begin(&self.connections, ListHeader::Connections { generation });
            }
            Call::ConnectionsChunk { records } => {
                return self
                    .add_chunk(&self.connections, SectionCode::UPSERTS, records)
                    .unwrap_or_else(identity);
            }
            Call::ConnectionsCommit => return self.commit(&self.connections).unwrap_or_else(identity),
            Call::Availability { available, reason } => self.availability(available, reason),
            Call::Local { node } => self.local(node),
            Call::Exited { kind, reason } => self.exited(kind, reason),
        }
        Code::OK
    }

    fn expect(&self, op: u64) {
        lock(&self.in_flight).insert(op);
    }

    fn forget(&self, op: u64) -> bool {
        lock(&self.in_flight).remove(&op)
    }

    fn has_exited(&self) -> bool {
        self.exited.load(Ordering::Acquire)
    }
}

impl fmt::Debug for CallDecoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallDecoder").field("exited", &self.has_exited()).finish_non_exhaustive()
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "a plugin calls from its own threads, which have no runtime of ours"
)]
fn now() -> Instant {
    Instant::now()
}

#[expect(clippy::disallowed_methods, reason = "holding up the plugin's thread is the point")]
fn sleep(duration: Duration) {
    thread::sleep(duration);
}

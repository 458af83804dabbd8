//! Validates an instance's raw calls and dispatches them to its [`HostCallbacks`].

use std::{
    collections::HashSet,
    fmt,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use cluster_types::{Changes, Completeness, Flaws, Health, LIST_BYTES_MAX, NodeList, NodeName, Report, View};
use tracing::{Dispatch, dispatcher, level_filters::LevelFilter};

use crate::{
    ReportError,
    host::{
        Call, ConnectionChange, Exit, ExitKind, Findings, HostCallbacks, InstanceStatus, LogRecord,
        OperationOutcome, RawHostCalls, ReasonBytes,
    },
    interface::{
        encoding::{decode_local_report, encode_report_error},
        guard,
        mutex::lock,
        table::{
            CHUNK_BYTES_MAX, Code, CompletenessCode, ExitCode, Flag, HealthCode, LOCAL_BYTES_MAX,
            OutcomeCode, ReportCode, SectionCode, TTL_NONE,
        },
    },
};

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
    report: Mutex<Option<Draft>>,
    /// The instance's latest status, and the findings to add to it for the callbacks. The lock is held during the
    /// callback, so that changes arrive in order.
    status: Mutex<(InstanceStatus, Findings)>,
    connections: Mutex<Option<(u64, Vec<u8>)>>,
    generation: AtomicU64,
    in_flight: Mutex<HashSet<u64>>,
    exited: AtomicBool,
}

/// The maximum length of a part's name.
const PART_BYTES_MAX: usize = 1024;

/// A report that hasn't been committed yet.
struct Draft {
    kind: ReportCode,
    completeness: Completeness,
    ttl: Option<Duration>,
    part: Option<Arc<str>>,
    upserts: Vec<u8>,
    removals: Vec<u8>,
    silent: Vec<u8>,
}

impl Draft {
    /// Returns the report and the flaws that were taken out of it, or `None` if its records are malformed.
    fn into_report(self) -> Option<(Report, Flaws)> {
        let (upserts, flaws) = NodeList::clean(self.upserts).ok()?;
        let removals = NodeList::parse(self.removals).ok()?;
        let silent = NodeList::parse(self.silent).ok()?;

        if self.kind == ReportCode::RESET {
            let mut view = View::partial([]);
            (view.part, view.completeness, view.ttl, view.nodes) =
                (self.part, self.completeness, self.ttl, upserts);
            return Some((Report::Reset(view), flaws));
        }
        let mut changes = Changes::default();
        (changes.part, changes.ttl) = (self.part, self.ttl);
        (changes.upserts, changes.removals, changes.silent) = (upserts, removals, silent);
        Some((Report::Apply(changes), flaws))
    }
}

impl CallDecoder {
    /// Creates a decoder that sends log lines to the current default `tracing` subscriber.
    #[must_use]
    pub fn new(callbacks: Arc<dyn HostCallbacks>) -> Self {
        let status = InstanceStatus::new(Health::Starting, None);
        Self {
            callbacks,
            dispatch: dispatcher::get_default(Clone::clone),
            report: Mutex::new(None),
            status: Mutex::new((status, Findings::default())),
            connections: Mutex::new(None),
            generation: AtomicU64::new(0),
            in_flight: Mutex::default(),
            exited: AtomicBool::new(false),
        }
    }

    /// Ends an instance that has [broken down](HostCallbacks::broke_down), which it can't say itself.
    pub fn broke_down(&self, kind: ExitCode, reason: ReasonBytes<'_>) {
        self.end(kind, reason, |callbacks, exit| callbacks.broke_down(exit));
    }

    /// Calls host code. A panic there isn't the plugin's fault.
    fn guarded<T>(&self, otherwise: T, call: impl FnOnce(&dyn HostCallbacks) -> T) -> T {
        if self.has_exited() { otherwise } else { self.outside(call).unwrap_or(otherwise) }
    }

    fn outside<T>(&self, call: impl FnOnce(&dyn HostCallbacks) -> T) -> Result<T, ()> {
        guard::outside(|| {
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

    fn report_begin(&self, kind: ReportCode, completeness: CompletenessCode, ttl_ms: u64) -> Code {
        if self.has_exited() {
            return Code::STOPPING;
        }
        if kind != ReportCode::RESET && kind != ReportCode::APPLY {
            return Code::UNKNOWN;
        }
        *lock(&self.report) = Some(Draft {
            kind,
            // Treat unknown values as partial, which is safe because it removes no nodes.
            completeness: match completeness {
                CompletenessCode::COMPLETE => Completeness::Complete,
                _ => Completeness::Partial,
            },
            ttl: (ttl_ms != TTL_NONE).then(|| Duration::from_millis(ttl_ms)),
            part: None,
            upserts: Vec::new(),
            removals: Vec::new(),
            silent: Vec::new(),
        });
        Code::OK
    }

    fn report_chunk(&self, section: SectionCode, records: &[u8]) -> Code {
        let mut draft = lock(&self.report);
        let Some(open) = draft.as_mut() else {
            return Code::OUT_OF_ORDER;
        };
        let code = match section {
            SectionCode::UPSERTS => append(&mut open.upserts, records),
            SectionCode::REMOVALS => append(&mut open.removals, records),
            SectionCode::SILENT => append(&mut open.silent, records),
            SectionCode::PART if records.len() > PART_BYTES_MAX => Code::TOO_LARGE,
            SectionCode::PART => {
                open.part = Some(String::from_utf8_lossy(records).into());
                Code::OK
            }
            _ => return Code::UNKNOWN,
        };
        if code != Code::OK {
            *draft = None;
        }
        code
    }

    fn report_commit(&self) -> Code {
        let Some(draft) = lock(&self.report).take() else {
            return Code::OUT_OF_ORDER;
        };
        let Some((mut report, flaws)) = draft.into_report() else {
            return Code::MALFORMED;
        };
        if self.has_exited() {
            return Code::STOPPING;
        }
        let (status, findings) = &mut *lock(&self.status);
        let after = findings.after(&mut report, flaws);
        let result = self.guarded(Err(ReportError::HostFailed), |callbacks| callbacks.report(report));
        if result.is_ok() && after != *findings {
            *findings = after;
            if status.health == Health::Starting {
                // A non-empty list means that the strategy has finished starting.
                status.health = Health::Running;
            }
            self.guarded((), |callbacks| callbacks.status(findings.add_to(status.clone())));
        }
        result.map_or_else(encode_report_error, |()| Code::OK)
    }

    fn status(&self, health: HealthCode, reason: ReasonBytes<'_>, counters: &[u8]) {
        let health = match health {
            HealthCode::STARTING => Health::Starting,
            HealthCode::RUNNING => Health::Running,
            HealthCode::DENIED => Health::Denied,
            _ => Health::Degraded,
        };
        let counters = serde_json::from_slice(counters).unwrap_or_default();
        let (status, findings) = &mut *lock(&self.status);
        *status = InstanceStatus::new(health, reason.to_reason());
        status.counters = counters;
        self.guarded((), |callbacks| callbacks.status(findings.add_to(status.clone())));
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
        self.guarded((), |callbacks| callbacks.completed(op, outcome));
    }

    fn connection(&self, generation: u64, node: &[u8], up: Flag, reason: ReasonBytes<'_>) {
        let Ok(node) = NodeName::try_new(&String::from_utf8_lossy(node)) else {
            return;
        };
        if self.is_current(generation) {
            let change = ConnectionChange::new(generation, node, up == Flag::YES, reason.to_reason());
            self.guarded((), |callbacks| callbacks.connection(change));
        }
    }

    fn connections_chunk(&self, records: &[u8]) -> Code {
        let mut connections = lock(&self.connections);
        let Some((_, part)) = connections.as_mut() else {
            return Code::OUT_OF_ORDER;
        };
        let code = append(part, records);
        if code != Code::OK {
            *connections = None;
        }
        code
    }

    fn connections_commit(&self) -> Code {
        let Some((generation, records)) = lock(&self.connections).take() else {
            return Code::OUT_OF_ORDER;
        };
        let Ok(list) = NodeList::parse(records) else {
            return Code::MALFORMED;
        };
        let Ok(nodes) = list.iter().map(|record| record.to_name()).collect() else {
            return Code::MALFORMED;
        };
        if self.is_current(generation) {
            self.guarded((), |callbacks| callbacks.connections(generation, nodes));
        }
        Code::OK
    }

    fn availability(&self, available: Flag, reason: ReasonBytes<'_>) {
        let available = match available {
            Flag::YES => Ok(()),
            _ => Err(reason.to_reason().unwrap_or_else(|| "the connector gave no reason".into())),
        };
        self.guarded((), |callbacks| callbacks.availability(available));
    }

    fn local(&self, node: &[u8]) {
        if node.len() <= LOCAL_BYTES_MAX
            && let Some(report) = decode_local_report(node)
        {
            self.guarded((), |callbacks| callbacks.local(report));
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
        // Set before the callback, so that no other callback follows it.
        if !self.exited.swap(true, Ordering::AcqRel) {
            self.outside(|callbacks| call(callbacks, exit)).unwrap_or_default();
        }
    }

    fn log(&self, record: &LogRecord<'_>) {
        if !self.has_exited() {
            // The default subscriber must not change here: a statically linked plugin is in the middle of an
            // event.
            guard::outside(|| self.callbacks.log(record)).unwrap_or_default();
        }
    }
}

impl RawHostCalls for CallDecoder {
    fn call(&self, call: Call<'_>) -> Code {
        match call {
            Call::Heartbeat => {}
            Call::Log { level, target, message } => {
                let (target, message) = (String::from_utf8_lossy(target), String::from_utf8_lossy(message));
                let level = level.level();
                let dispatch = &self.dispatch;
                self.log(&LogRecord { level, target: &target, message: &message, dispatch });
            }
            Call::ReportBegin { kind, completeness, ttl_ms } => {
                return self.report_begin(kind, completeness, ttl_ms);
            }
            Call::ReportChunk { section, records } => return self.report_chunk(section, records),
            Call::ReportCommit => return self.report_commit(),
            Call::Status { health, reason, counters } => self.status(health, reason, counters),
            Call::Completed { op, outcome, reason } => self.completed(op, outcome, reason),
            Call::Connection { generation, node, up, reason } => {
                self.connection(generation, node, up, reason);
            }
            Call::ConnectionsBegin { generation } => {
                *lock(&self.connections) = Some((generation, Vec::new()));
            }
            Call::ConnectionsChunk { records } => return self.connections_chunk(records),
            Call::ConnectionsCommit => return self.connections_commit(),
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

/// Adds records to a list, up to its maximum size.
fn append(part: &mut Vec<u8>, records: &[u8]) -> Code {
    if records.len() > CHUNK_BYTES_MAX || part.len().saturating_add(records.len()) > LIST_BYTES_MAX {
        return Code::TOO_LARGE;
    }
    part.extend_from_slice(records);
    Code::OK
}

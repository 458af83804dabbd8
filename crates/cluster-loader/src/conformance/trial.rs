//! Starts a strategy or connector for the conformance test, and records its calls.

use std::{sync::Arc, thread, time::Duration};

use cluster_sdk::{
    ExportKind, Operation, Report, ReportError, StopReason,
    abi::table::Code,
    host::{
        Call, CallDecoder, CallLimits, Exit, ExitKind, HostCallbacks, InstanceArgs, InstanceStatus,
        LoadedPlugin, LogRecord, OperationOutcome, PluginError, RawHostCalls, RunningInstance,
    },
};
use cluster_types::Health;
use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::dry_run::NODES_MAX;

/// How long to wait for the first result. This matches the default of `cluster-host discover`.
const START_WITHIN: Duration = Duration::from_secs(10);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(200);
/// How many keep-alives must follow the first result, and how soon. The daemon allows 10 s for each one.
const KEEP_ALIVES: u32 = 3;
const KEEP_ALIVES_WITHIN: Duration = Duration::from_secs(10);
/// How long the daemon gives an instance to stop.
const STOP_WITHIN: Duration = Duration::from_secs(2);
/// How many times to try freeing an instance that has exited, and how long to wait in between.
const DESTROY_ATTEMPTS: u32 = 200;
const DESTROY_INTERVAL: Duration = Duration::from_millis(10);

/// A failed check: what happened, and how to fix it.
pub(super) type FailedCheck = (String, &'static str);

pub(super) struct Trial {
    instance: RunningInstance,
    record: Arc<Record>,
}

#[derive(Default)]
struct Record {
    calls: Mutex<Calls>,
    changed: Condvar,
}

#[derive(Default)]
struct Calls {
    keep_alives: u32,
    /// Describes the first report, problem or completed operation.
    result: Option<String>,
    has_list: bool,
    /// The last problem that the instance reported.
    problem: Option<String>,
    was_healthy: bool,
    /// The first call that broke a rule.
    violation: Option<FailedCheck>,
    exit: Option<Exit>,
}

/// Records the calls that the decoder doesn't pass on.
struct CallRecorder {
    decoder: CallDecoder,
    record: Arc<Record>,
}

impl Trial {
    /// Starts an instance, and waits for its first result.
    pub(super) fn start(plugin: LoadedPlugin, start: &InstanceArgs) -> Result<(Self, String), FailedCheck> {
        let trial = Self::new(plugin, start).map_err(|error| {
            (format!("`start` does not return OK: {error}"), "each start with a valid config must succeed")
        })?;
        trial.instance.update(&start.local);

        // A connector has nothing to say until it's given an operation.
        if start.kind == ExportKind::Connector {
            // If the connector has already exited, that's reported below.
            trial.instance.submit(1, &Operation::List, START_WITHIN).unwrap_or_default();
        }

        let calls = trial.record.wait(START_WITHIN, |calls| calls.result.is_some());
        calls.require_running()?;
        let help = if calls.keep_alives < KEEP_ALIVES {
            "the thread of the instance is blocked; in Rust, move blocking work to `spawn_blocking`"
        } else {
            "report nodes, an empty partial list or a problem; a connector must complete each operation"
        };
        let result =
            calls.result.clone().ok_or_else(|| (format!("no result within {START_WITHIN:?}"), help))?;
        drop(calls);
        Ok((trial, result))
    }

    /// Checks that starting with an invalid config fails.
    pub(super) fn refuse(plugin: LoadedPlugin, start: &InstanceArgs) -> Result<(), FailedCheck> {
        let Ok(trial) = Self::new(plugin, start) else { return Ok(()) };
        drop(trial.stop());
        Err((
            "`start` accepts a number as the config".to_owned(),
            "return INVALID for each config that `validate` refuses",
        ))
    }

    fn new(plugin: LoadedPlugin, start: &InstanceArgs) -> Result<Self, PluginError> {
        let record = Arc::new(Record::default());
        let decoder = CallDecoder::new(Arc::<Record>::clone(&record));
        let recorder = Arc::new(CallRecorder { decoder, record: Arc::clone(&record) });
        Ok(Self { instance: plugin.start_with(start, Some(KEEP_ALIVE_INTERVAL), recorder)?, record })
    }

    pub(super) fn count_keep_alives(&self) -> Result<((), String), FailedCheck> {
        let before = self.record.calls.lock().keep_alives;
        let calls = self.record.wait(KEEP_ALIVES_WITHIN, |calls| calls.keep_alives - before >= KEEP_ALIVES);
        calls.require_running()?;
        match calls.keep_alives - before {
            KEEP_ALIVES.. => Ok(((), "they continue while the instance runs".to_owned())),
            count => Err((
                format!(
                    "{count} keep-alives in {KEEP_ALIVES_WITHIN:?}, but heartbeat_ms is {}",
                    KEEP_ALIVE_INTERVAL.as_millis()
                ),
                "call `heartbeat` at that interval; in Rust, move blocking work to `spawn_blocking`",
            )),
        }
    }

    /// Returns the instance's problem if it has never been healthy.
    pub(super) fn lasting_problem(&self) -> Option<String> {
        let calls = self.record.calls.lock();
        if calls.was_healthy { None } else { calls.problem.clone() }
    }

    /// Stops the instance, and frees it.
    pub(super) fn stop(self) -> Result<((), String), FailedCheck> {
        let Self { mut instance, record } = self;
        // Allow more time than we wait. Otherwise, the SDK's own deadline would hide an instance that ignores
        // the stop.
        instance.stop(StopReason::Restart, 2 * STOP_WITHIN);
        let exit = record.wait(STOP_WITHIN, |calls| calls.exit.is_some()).exit.clone();
        let help = "end the work when the instance is stopped, and call `exited`";
        let exit =
            exit.ok_or_else(|| (format!("the instance has not ended {STOP_WITHIN:?} after `stop`"), help))?;
        if exit.kind == ExitKind::Panicked {
            return Err((format!("the instance {exit}"), help));
        }

        // The instance's threads may take a moment to finish after `exited`.
        for _ in 0..DESTROY_ATTEMPTS {
            match instance.try_destroy() {
                Ok(()) => {
                    let violation = record.calls.lock().violation.take();
                    return violation.map_or_else(|| Ok(((), "it exits in time".to_owned())), Err);
                }
                Err(busy) => instance = busy,
            }
            thread::park_timeout(DESTROY_INTERVAL);
        }
        Err(("`destroy` does not return OK after `exited`".to_owned(), "end all threads of the instance"))
    }
}

impl Calls {
    fn require_running(&self) -> Result<(), FailedCheck> {
        let help = "the test needs an instance that keeps running; pass --config with a source that works";
        let ended = self.exit.as_ref().map(|exit| (format!("the instance has ended: {exit}"), help));
        self.violation.clone().or(ended).map_or(Ok(()), Err)
    }
}

impl Record {
    fn update(&self, change: impl FnOnce(&mut Calls)) {
        change(&mut self.calls.lock());
        self.changed.notify_all();
    }

    /// Waits until `is_done`, the instance exits, or the time is up.
    fn wait(&self, within: Duration, is_done: impl Fn(&Calls) -> bool) -> MutexGuard<'_, Calls> {
        let is_waiting = |calls: &mut Calls| !is_done(calls) && calls.exit.is_none();
        let mut calls = self.calls.lock();
        self.changed.wait_while_for(&mut calls, is_waiting, within);
        calls
    }

    fn set_result(&self, text: String) {
        self.update(|calls| _ = calls.result.get_or_insert(text));
    }

    fn violate(&self, text: String, help: &'static str) {
        self.update(|calls| {
            // Also end the wait for the first result.
            calls.result.get_or_insert_default();
            calls.violation.get_or_insert((text, help));
        });
    }
}

impl HostCallbacks for Record {
    fn limits(&self) -> Option<CallLimits> {
        Some(CallLimits::for_members(NODES_MAX))
    }

    fn log(&self, _: &LogRecord<'_>) {}

    fn report(&self, report: Report) -> Result<(), ReportError> {
        let (nodes, is_list) = match &report {
            Report::Reset(view) => (&view.nodes, true),
            Report::Apply(changes) => (&changes.upserts, false),
        };
        self.calls.lock().has_list |= is_list;
        let has_list = self.calls.lock().has_list;

        if let Some(error) = nodes.iter().find_map(|record| record.to_node().err()) {
            self.violate(format!("the daemon would refuse its report: {error}"), "report only valid nodes");
        } else if has_list {
            self.set_result(format!("nodes in its first report: {}", nodes.len()));
        } else {
            self.violate(
                "it reports changes before its first list".to_owned(),
                "begin with a list, which may be partial",
            );
        }
        Ok(())
    }

    fn status(&self, status: InstanceStatus) {
        self.calls.lock().was_healthy |= status.health == Health::Running;
        if let Some(reason) = status.reason {
            self.calls.lock().problem = Some(reason.to_string());
            self.set_result(format!("it runs, and is {}: {reason}", status.health));
        }
    }

    fn completed(&self, _: u64, _: OperationOutcome) {
        self.set_result("it completes an operation".to_owned());
    }

    fn exited(&self, exit: Exit) {
        self.update(|calls| calls.exit = Some(exit));
    }
}

impl RawHostCalls for CallRecorder {
    fn call(&self, call: Call<'_>) -> Code {
        if self.decoder.has_exited() {
            self.record
                .violate("it calls the daemon after `exited`".to_owned(), "make `exited` the last call");
        } else if call == Call::Heartbeat {
            self.record.update(|calls| calls.keep_alives = calls.keep_alives.saturating_add(1));
        }

        let code = self.decoder.call(call);
        if [Code::MALFORMED, Code::OUT_OF_ORDER, Code::TOO_LARGE].contains(&code) {
            let help = "send begin, chunks of complete records, and commit";
            self.record.violate(format!("the daemon refuses its report with the code {}", code.0), help);
        }
        code
    }

    fn expect(&self, op: u64) {
        self.decoder.expect(op);
    }

    fn forget(&self, op: u64) -> bool {
        self.decoder.forget(op)
    }

    fn has_exited(&self) -> bool {
        self.decoder.has_exited()
    }
}

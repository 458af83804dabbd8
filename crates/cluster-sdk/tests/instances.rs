//! Start, reports and end of instances, through the function tables.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test's helpers may fail the test"
)]

use std::{
    fmt::Write as _,
    future::{Future, pending},
    sync::Arc,
    time::Duration,
};

use cluster_sdk::{
    Changes, Completeness, ConfigError, Context, Discover, LocalNode, Node, Reason, Report, ReportError,
    Result, StopReason, Strategy, View,
    abi::table::Code,
    anyhow::{Context as _, anyhow, bail},
    host::{
        Call, Exit, ExitKind, HostCallbacks, InstanceArgs, InstanceStatus, LoadedPlugin, LogRecord,
        PluginError, RawHostCalls,
    },
    testing::{TestHost, TestOptions},
};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use tracing::{Level, level_filters::LevelFilter};

/// Config of [`Scripted`].
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Script {
    /// Its steps
    steps: Vec<Step>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Step {
    Report(Vec<String>),
    Healthy,
    HealthyWithNote(String),
    Degraded(String),
    Denied(String),
    Count(u64),
    Log,
    Yield,
    Wait,
    Block,
    Panic,
    PanicInTask,
    PanicOnDrop,
    Fail,
    AwaitStop,
    LeaveMessage,
    AwaitLocal,
}

/// Follows the steps in its config.
struct Scripted;

struct Bomb;

impl Drop for Bomb {
    fn drop(&mut self) {
        panic!("dropped")
    }
}

impl Strategy for Scripted {
    const NAME: &'static str = "scripted";
    type Config = Script;

    fn validate(config: &Script, local: &LocalNode) -> Vec<ConfigError> {
        assert!(local.cluster != "panic", "validate panics");
        let none = ConfigError::new("steps", "there are none");
        if config.steps.is_empty() { vec![none] } else { vec![] }
    }

    async fn run(config: Script, ctx: Context) -> Result<()> {
        let mut bomb = None;
        for step in config.steps {
            match step {
                Step::Report(names) => ctx.report(view(&names))?,
                Step::Healthy => ctx.healthy(),
                Step::HealthyWithNote(note) => ctx.healthy_with_note(&note),
                Step::Degraded(reason) => ctx.degraded(&reason),
                Step::Denied(reason) => ctx.denied(&reason),
                Step::Count(add) => ctx.count("things", add),
                Step::Log => log(),
                Step::Yield => tokio::task::yield_now().await,
                Step::Wait => pending().await,
                // Several keep-alives long.
                Step::Block => {
                    let (_sender, never) = std::sync::mpsc::channel::<()>();
                    never.recv_timeout(Duration::from_millis(50)).unwrap_err();
                }
                Step::Panic => panic!("step {}", 7),
                Step::PanicInTask => {
                    let task = tokio::task::spawn_local(async { panic!("in a task") });
                    task.await.context("task")?;
                }
                Step::PanicOnDrop => bomb = Some(Bomb),
                Step::Fail => return Err(anyhow!("connection refused").context("reading the source")),
                Step::AwaitStop => {
                    let reason = ctx.stopping().await;
                    ctx.degraded(format!("{reason:?}"));
                }
                Step::LeaveMessage => {
                    let removals = [Node::try_new("a@h")?].into_iter().collect();
                    let mut changes = Changes::default();
                    changes.removals = removals;
                    ctx.apply(changes)?;
                }
                Step::AwaitLocal => {
                    ctx.local_changed().await;
                    ctx.degraded(format!("{:?}", ctx.local().addresses));
                }
            }
        }
        drop(bomb);
        Ok(())
    }
}

fn log() {
    tracing::error!(code = 7, name = "x", "first {}", "line");
    tracing::warn!("second");
    tracing::info!(target: "elsewhere", "third");
    tracing::debug!("fourth");
    tracing::trace!(only = "fields");
}

fn view(names: &[String]) -> View {
    View::complete(names.iter().map(|name| Node::try_new(name).unwrap()))
}

fn start(steps: &Value) -> TestHost {
    TestHost::strategy::<Scripted>(json!({ "steps": steps })).unwrap()
}

#[test]
fn end_is_reported_with_its_reason() {
    for (steps, kind, reason) in [
        (json!(["yield"]), ExitKind::Finished, None),
        (json!(["fail"]), ExitKind::Failed, Some("reading the source: connection refused")),
        (json!(["panic"]), ExitKind::Panicked, Some("step 7, at crates/cluster-sdk/tests/instances.rs:")),
        (
            json!(["yield", "panic"]),
            ExitKind::Panicked,
            Some("step 7, at crates/cluster-sdk/tests/instances.rs:"),
        ),
        (
            json!(["panic_on_drop"]),
            ExitKind::Panicked,
            Some("dropped, at crates/cluster-sdk/tests/instances.rs:"),
        ),
        (json!(["panic_in_task"]), ExitKind::Failed, Some("task: task ")),
    ] {
        let exit = start(&steps).exit().unwrap();
        assert_eq!(exit.kind, kind, "{exit}");
        match reason {
            Some(reason) => assert!(exit.reason.clone().unwrap().message().starts_with(reason), "{exit}"),
            None => assert_eq!(exit.reason, None),
        }
    }
}

/// Even if the plugin catches it.
#[test]
fn panics_are_logged_with_their_location() {
    let host = start(&json!(["panic_in_task"]));
    let line = host.wait_for_log("panicked: in a task, at crates/cluster-sdk/tests/instances.rs:").unwrap();
    assert_eq!(line.level, Level::ERROR);
}

/// Without `stopping`, the future is dropped immediately. Otherwise, it may continue until the deadline.
#[test]
fn only_instances_that_wait_for_the_stop_may_clean_up() {
    for (steps, within, expected) in [
        (json!(["wait"]), 3_600, "stopped"),
        (json!(["await_stop"]), 3_600, "stopped"),
        (json!(["await_stop", "fail"]), 3_600, "stopped: reading the source: connection refused"),
        (json!(["await_stop", "wait"]), 0, "stopped: not done at the deadline"),
        (json!(["await_stop", "panic"]), 3_600, "panicked: step 7, at"),
        (json!(["panic_on_drop", "wait"]), 3_600, "panicked: dropped, at"),
    ] {
        let host = start(&json!([vec![json!("log")], steps.as_array().unwrap().clone()].concat()));
        host.wait_for_log("fields").unwrap();
        host.request_stop(StopReason::Leave, Duration::from_secs(within));
        let exit = host.exit().unwrap().to_string();
        assert!(exit.starts_with(expected), "{exit} instead of {expected}");
    }

    let host = start(&json!([{ "report": ["a@h"] }, "await_stop", "leave_message"]));
    assert!(matches!(host.next_report(), Ok(Report::Reset(_))));
    host.request_stop(StopReason::Restart, Duration::from_secs(3_600));
    let Ok(Report::Apply(changes)) = host.next_report() else { panic!("no leave message") };
    assert_eq!((changes.upserts.len(), changes.removals.len()), (0, 1));
    assert_eq!(host.exit().unwrap().kind, ExitKind::Stopped);
    assert_eq!(host.status().unwrap().reason, Some("Restart".into()));
}

#[test]
fn stopped_instance_is_freed() {
    let host = start(&json!(["wait"]));
    assert!(!format!("{:?}", host.running()).contains("exited: true"));
    host.stop().unwrap();
    assert!(format!("{:?}", host.running()).contains("exited: true"));
}

#[test]
fn invalid_starts_are_errors() {
    let rejected = |setting: &TestOptions, config| setting.strategy::<Scripted>(config).unwrap_err();
    let setting = TestOptions::default();
    let PluginError::Config(errors) = rejected(&setting, json!({ "steps": [], "stops": 1 })) else {
        panic!()
    };
    let [error] = errors.as_slice() else { panic!("{errors:?}") };
    assert_eq!(error.path, "stops");
    let PluginError::Config(errors) = rejected(&setting, json!({ "steps": [] })) else { panic!() };
    assert_eq!(errors[0].to_string(), "steps: there are none");
    let mut panics = setting.clone();
    panics.local.cluster = "panic".to_owned();
    let error = rejected(&panics, json!({ "steps": ["wait"] })).to_string();
    assert!(
        error.starts_with("panicked: validate panics, at crates/cluster-sdk/tests/instances.rs:"),
        "{error}"
    );
    let unknown =
        setting.plugin(plugin(), cluster_sdk::ExportKind::Connector, "scripted", json!({})).unwrap_err();
    assert_eq!(unknown.to_string(), r#"the plugin exports no connector "scripted""#);
}

cluster_sdk::plugin!(strategies: [Scripted], discover: [Flaky]);

#[test]
fn log_lines_have_level_module_and_fields() {
    let wanted = [
        "ERROR instances: first line code=7 name=\"x\"",
        "WARN instances: second",
        "INFO elsewhere: third",
        "DEBUG instances: fourth",
        "TRACE instances: only=\"fields\"",
    ];
    for (level, lines) in
        [(LevelFilter::TRACE, 5), (LevelFilter::INFO, 3), (LevelFilter::ERROR, 1), (LevelFilter::OFF, 0)]
    {
        let setting = TestOptions::default().with_log_level(level);
        let host = setting.strategy::<Scripted>(json!({ "steps": ["log"] })).unwrap();
        host.exit().unwrap();
        let logs = host.logs();
        let shown: Vec<_> =
            logs.iter().map(|line| format!("{} {}: {}", line.level, line.target, line.message)).collect();
        assert_eq!(shown, wanted[..lines], "{level}");
    }
}

/// Only changes are reported. Counters follow with them, at the latest at the end.
#[test]
fn first_report_sets_the_health() {
    let steps = json!([
        { "report": ["a@h"] }, "healthy", { "count": 2 }, { "degraded": "x" }, { "degraded": "x" }, { "degraded": "y" },
        { "report": ["a@h"] }, { "denied": "y" }, { "healthy_with_note": "z" }, "healthy", { "count": 3 }
    ]);
    let host = start(&steps);
    host.exit().unwrap();
    let statuses = host.statuses();
    let shown: Vec<_> = statuses
        .iter()
        .map(|status| {
            (
                status.health.as_str(),
                status.reason.as_ref().map(Reason::message),
                status.counters.get("things").copied(),
            )
        })
        .collect();
    assert_eq!(
        shown,
        [
            ("running", None, None),
            ("degraded", Some("x"), Some(2)),
            ("degraded", Some("y"), Some(2)),
            ("denied", Some("y"), Some(2)),
            ("running", Some("z"), Some(2)),
            ("running", None, Some(2)),
            ("running", None, Some(5)),
        ]
    );
}

#[test]
fn counters_are_sent_without_other_reports() {
    let host = start(&json!([{ "count": 2 }, "wait"]));
    let status = host.wait_for_status(|status| status.counters.contains_key("things")).unwrap();
    assert_eq!((status.health.as_str(), status.counters["things"]), ("starting", 2));
}

#[test]
fn strategy_receives_changes_of_the_local_node() {
    let host = start(&json!(["log", "await_local", "wait"]));
    host.wait_for_log("fields").unwrap();
    let local = TestOptions::default().local.with_addresses(vec!["10.0.0.1:1".to_owned()]);
    host.update(&local);
    host.wait_for_status(|status| status.reason == Some(r#"["10.0.0.1:1"]"#.into())).unwrap();
}

#[test]
fn rejected_report_is_an_error() {
    let setting = TestOptions::default().with_members_max(1);
    let steps = json!({ "steps": [{ "report": ["a@h"] }, { "report": ["a@h", "b@h"] }] });
    let host = setting.strategy::<Scripted>(steps).unwrap();
    let exit = host.exit().unwrap();
    assert_eq!(exit.to_string(), "failed: report has more nodes than members_max allows");
    assert_eq!(host.reports().len(), 1);
}

/// Succeeds after some failures, or never.
struct Flaky;

#[derive(Deserialize, JsonSchema)]
struct FlakyConfig {
    never: bool,
}

impl Discover for Flaky {
    const NAME: &'static str = "flaky";
    type Config = FlakyConfig;

    fn new(_: &FlakyConfig) -> Result<Self> {
        Ok(Self)
    }
    const INTERVAL: Duration = Duration::from_millis(1);

    fn discover(&mut self, config: &FlakyConfig, ctx: &Context) -> impl Future<Output = Result<View>> {
        ctx.count("tries", 1);
        let never = config.never;
        async move {
            if never || fastrand::bool() {
                bail!("no such host");
            }
            Ok(view(&["a@h".to_owned()]))
        }
    }
}

/// A failed lookup changes the health, and reports no nodes.
#[test]
fn look_ups_are_repeated() {
    let host = TestHost::discover::<Flaky>(json!({ "never": false })).unwrap();
    host.wait_for_status(|status| status.reason == Some("no such host".into())).unwrap();
    host.wait_for_status(|status| status.reason.is_none()).unwrap();
    for _ in 0..3 {
        let Ok(Report::Reset(view)) = host.next_report() else { panic!() };
        assert_eq!(view.nodes.len(), 1);
    }
    assert_eq!(host.stop().unwrap().to_string(), "stopped");

    let host = TestHost::discover::<Flaky>(json!({ "never": true })).unwrap();
    host.wait_for_status(|status| status.counters.get("tries").is_some_and(|tries| *tries > 2)).unwrap();
    assert_eq!(host.reports(), []);
}

/// Has two sources. One of them fails, except for the last time.
struct Several;

#[derive(Deserialize, JsonSchema)]
struct SeveralConfig {
    #[serde(skip)]
    round: std::cell::Cell<usize>,
}

impl Discover for Several {
    const NAME: &'static str = "several";
    type Config = SeveralConfig;

    fn new(_: &SeveralConfig) -> Result<Self> {
        Ok(Self)
    }
    const INTERVAL: Duration = Duration::from_millis(1);

    async fn discover(&mut self, config: &SeveralConfig, ctx: &Context) -> Result<View> {
        let nodes =
            |names: &[&str]| names.iter().map(|name| Node::try_new(name).unwrap()).collect::<Vec<_>>();
        let failed = || Some(cluster_sdk::anyhow::anyhow!("no second page"));
        match config.round.replace(config.round.get() + 1) {
            0 => ctx.view_unless_failed(nodes(&[]), failed()),
            1 => ctx.view_unless_failed(nodes(&["a@h"]), failed()),
            2 => {
                ctx.denied("no right to look");
                bail!("403")
            }
            3 => {
                ctx.healthy_with_note("b has no name");
                ctx.view_unless_failed(nodes(&["a@h"]), None)
            }
            _ => ctx.view_unless_failed(nodes(&["a@h", "b@h"]), None),
        }
    }
}

#[test]
fn partial_look_up_keeps_the_other_nodes() {
    let host = TestHost::discover::<Several>(json!({})).unwrap();
    for (completeness, count) in
        [(Completeness::Partial, 1), (Completeness::Complete, 1), (Completeness::Complete, 2)]
    {
        let Ok(Report::Reset(view)) = host.next_report() else { panic!() };
        assert_eq!((view.completeness, view.nodes.len()), (completeness, count));
    }
    host.wait_for_status(|status| status.health.to_string() == "running" && status.reason.is_none()).unwrap();
    let statuses = host.statuses().into_iter().map(|status| (status.health.to_string(), status.reason));
    let mut statuses: Vec<_> = statuses
        .map(|(health, reason)| (health, reason.map(|reason| reason.to_string()).unwrap_or_default()))
        .collect();
    statuses.dedup();
    let expected = [
        ("degraded", "no second page"),
        ("denied", "no right to look"),
        ("running", "b has no name"),
        ("running", ""),
    ];
    assert_eq!(statuses, expected.map(|(health, reason)| (health.to_owned(), reason.to_owned())));
}

/// Callbacks that panic.
struct BadHost(std::sync::mpsc::Sender<Exit>);

impl HostCallbacks for BadHost {
    fn log(&self, _: &LogRecord<'_>) {
        panic!("in log")
    }
    fn report(&self, _: Report) -> Result<(), ReportError> {
        panic!("in report")
    }
    fn status(&self, _: InstanceStatus) {
        panic!("in status")
    }
    fn exited(&self, exit: Exit) {
        self.0.send(exit).unwrap();
        panic!("in exited")
    }
}

/// The plugin receives an error, and continues.
#[test]
fn panic_of_the_host_does_not_end_the_instance() {
    let (exits, exited) = std::sync::mpsc::channel();
    let plugin = LoadedPlugin::from_entry(plugin()).unwrap();
    let setting = TestOptions::default();
    let mut start = InstanceArgs::new(
        cluster_sdk::ExportKind::Strategy,
        "scripted",
        json!({ "steps": ["log", { "degraded": "x" }, { "report": ["a@h"] }] }),
        "bad",
    );
    start.local = setting.local;
    start.log_level = LevelFilter::TRACE;
    let running = plugin.start(&start, Arc::new(BadHost(exits))).unwrap();
    let exit = exited.recv_timeout(cluster_sdk::testing::WAIT_MAX).unwrap();
    assert_eq!(exit.to_string(), "failed: cluster-host failed to process the report");
    drop(running);
}

/// Waits only for the end of an instance.
struct ExitListener(std::sync::mpsc::Sender<Exit>);

impl HostCallbacks for ExitListener {
    fn log(&self, record: &LogRecord<'_>) {
        panic!("{record:?}");
    }
    fn report(&self, report: Report) -> Result<(), ReportError> {
        panic!("{report:?}");
    }
    fn status(&self, status: InstanceStatus) {
        panic!("{status:?}");
    }
    fn exited(&self, exit: Exit) {
        self.0.send(exit).unwrap();
    }
}

#[test]
fn diagnosis_returns_checks_without_other_work() {
    let plugin = LoadedPlugin::from_entry(plugin()).unwrap();
    assert!(plugin.describe().unwrap().iter().all(|export| export.diagnoses));
    let (exits, exited) = std::sync::mpsc::channel();
    let mut start = InstanceArgs::new(
        cluster_sdk::ExportKind::Strategy,
        "scripted",
        json!({ "steps": ["log", { "degraded": "x" }, { "report": ["a@h"] }] }),
        "ill",
    );
    start.log_level = LevelFilter::TRACE;
    start.diagnose = Some(cluster_sdk::DiagnosisContext::about(None));
    let running = plugin.start(&start, Arc::new(ExitListener(exits))).unwrap();
    let exit = exited.recv_timeout(cluster_sdk::testing::WAIT_MAX).unwrap();
    assert_eq!(exit, Exit { kind: ExitKind::Finished, reason: Some("[]".into()) });
    drop(running);
}

/// Records the first calls and the keep-alives.
struct Calls(std::sync::mpsc::Sender<String>);

impl RawHostCalls for Calls {
    fn call(&self, call: Call<'_>) -> Code {
        // Ignores further calls.
        self.0.send(format!("{call:?}")).unwrap_or_default();
        Code::OK
    }
    fn has_exited(&self) -> bool {
        false
    }
}

/// The first keep-alive comes before any work. A blocked instance sends none.
#[test]
fn waiting_instance_sends_keep_alives() {
    let (calls, called) = std::sync::mpsc::channel();
    let plugin = LoadedPlugin::from_entry(plugin()).unwrap();
    let start = |steps: Value| {
        let mut start = InstanceArgs::new(
            cluster_sdk::ExportKind::Strategy,
            "scripted",
            json!({ "steps": steps }),
            "alive",
        );
        start.log_level = LevelFilter::OFF;
        start
    };
    let keep_alive = Some(Duration::from_millis(1));
    let running = plugin.start_with(&start(json!(["healthy", "wait"])), keep_alive, Arc::new(Calls(calls)));
    let next = || called.recv_timeout(cluster_sdk::testing::WAIT_MAX).unwrap();
    assert_eq!(next(), "Heartbeat");
    assert!(next().starts_with("Status"));
    assert_eq!([next(), next(), next()], ["Heartbeat"; 3]);
    running.unwrap().stop(StopReason::Restart, Duration::from_secs(2));
    while !next().starts_with("Exited") {}

    let (calls, called) = std::sync::mpsc::channel();
    let steps = json!(["block", "fail"]);
    let running = plugin.start_with(&start(steps), keep_alive, Arc::new(Calls(calls))).unwrap();
    let calls: Vec<_> = called.iter().take_while(|call| !call.starts_with("Exited")).collect();
    assert_eq!(calls, ["Heartbeat"]);
    drop(running);
}

/// Host that logs lines of plugins, and its own.
struct LoggingHost(std::sync::mpsc::Sender<Exit>);

impl HostCallbacks for LoggingHost {
    fn log(&self, record: &LogRecord<'_>) {
        record.emit("blue");
    }
    fn report(&self, report: Report) -> Result<(), ReportError> {
        tracing::info!(?report, "host's own");
        Ok(())
    }
    fn status(&self, _: InstanceStatus) {}
    fn exited(&self, exit: Exit) {
        self.0.send(exit).unwrap();
    }
}

/// Collects events.
#[derive(Clone, Default)]
struct Collector(Arc<std::sync::Mutex<Vec<String>>>);

impl tracing::Subscriber for Collector {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        metadata.target() != "elsewhere" && *metadata.level() <= Level::INFO
    }
    fn event(&self, event: &tracing::Event<'_>) {
        struct Fields(String);
        impl tracing::field::Visit for Fields {
            fn record_debug(&mut self, field: &tracing::field::Field, value: &dyn std::fmt::Debug) {
                write!(self.0, " {}={value:?}", field.name()).unwrap();
            }
        }
        let mut fields = Fields(format!("{} {}", event.metadata().level(), event.metadata().target()));
        event.record(&mut fields);
        self.0.lock().unwrap().push(fields.0);
    }
    fn new_span(&self, _: &tracing::span::Attributes<'_>) -> tracing::span::Id {
        tracing::span::Id::from_u64(1)
    }
    fn record(&self, _: &tracing::span::Id, _: &tracing::span::Record<'_>) {}
    fn record_follows_from(&self, _: &tracing::span::Id, _: &tracing::span::Id) {}
    fn enter(&self, _: &tracing::span::Id) {}
    fn exit(&self, _: &tracing::span::Id) {}
}

/// A statically linked plugin shares `tracing` with the host. Lines of the plugin have its topology and
/// module, and lines of the host are not reported as lines of the plugin.
#[test]
fn linked_plugin_and_host_share_tracing() {
    let collector = Collector::default();
    let (exits, exited) = std::sync::mpsc::channel();
    let mut start = InstanceArgs::new(
        cluster_sdk::ExportKind::Strategy,
        "scripted",
        json!({ "steps": ["log", { "report": [] }] }),
        "blue",
    );
    start.log_level = LevelFilter::TRACE;
    tracing::subscriber::with_default(collector.clone(), || {
        let plugin = LoadedPlugin::from_entry(plugin()).unwrap();
        let running = plugin.start(&start, Arc::new(LoggingHost(exits))).unwrap();
        exited.recv_timeout(cluster_sdk::testing::WAIT_MAX).unwrap();
        drop(running);
    });
    let events = collector.0.lock().unwrap();
    let own = "Reset(View { part: None, completeness: Complete, ttl: None, nodes: [] })";
    assert_eq!(
        *events,
        [
            "ERROR plugin message=\"first line code=7 name=\\\"x\\\"\" topology=\"blue\" module=\"instances\"".to_owned(),
            "WARN plugin message=\"second\" topology=\"blue\" module=\"instances\"".to_owned(),
            format!("INFO instances message=host's own report={own}"),
        ]
    );
}

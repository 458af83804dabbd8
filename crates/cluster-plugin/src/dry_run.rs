//! Runs a strategy or connector on its own, to see which nodes it finds or to get its diagnosis.
//!
//! The strategy announces nothing, because it's told that the local node isn't present. No node is connected.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use cluster_core::{Completeness, Health, Node, NodeList, NodeName, Reason, Report};
use cluster_sdk::{
    Check, DiagnosisContext, ExportKind, LocalNode, ReportError, StopReason,
    host::{Exit, ExitKind, Export, HostCallbacks, InstanceArgs, InstanceStatus, LogRecord, PluginError},
};
use serde_json::Value;
use tokio::{
    sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    time::timeout,
};
use tracing::level_filters::LevelFilter;

use crate::handle::Plugin;

/// How long the instance gets to exit once we have its result.
const STOP_WITHIN: Duration = Duration::from_secs(2);
/// A partial result is final once no new node has appeared for this long.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// The most nodes that a result may have. This is the default of `members_max`.
const NODES_MAX: usize = 100_000;

/// A strategy or connector to run on its own.
#[derive(Debug)]
#[non_exhaustive]
pub struct DryRun {
    kind: ExportKind,
    name: String,
    config: Value,
    label: String,
    local: LocalNode,
}

/// What a strategy produced when it ran on its own.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct DryRunResult {
    /// The discovered nodes, if the strategy reported any.
    pub discovered: Option<Discovered>,
    /// The last status that the strategy reported.
    pub status: Option<InstanceStatus>,
    exit: Option<Exit>,
}

/// The nodes that a strategy found.
#[derive(Debug)]
#[non_exhaustive]
pub struct Discovered {
    /// Whether the strategy knows all nodes.
    pub completeness: Completeness,
    /// How long the result stays valid.
    pub ttl: Option<Duration>,
    /// The nodes, by name.
    pub nodes: BTreeMap<NodeName, Node>,
}

impl DryRun {
    /// Describes the strategy or connector to run. Strategies that listen for other nodes only see those with
    /// the cluster name in `local`. `label` names the instance in the log.
    #[must_use]
    pub fn new(kind: ExportKind, name: &str, config: Value, label: &str, local: LocalNode) -> Self {
        let local = local.with_present(false);
        Self { kind, name: name.to_owned(), config, label: label.to_owned(), local }
    }

    /// Starts the strategy, waits until it reports nodes or a problem, and stops it.
    ///
    /// # Errors
    /// [`PluginError`] if the strategy cannot be started.
    pub async fn run(self, plugin: &dyn Plugin, within: Duration) -> Result<DryRunResult, PluginError> {
        let (callbacks, mut events) = Callbacks::new(&self.label);
        let instance = plugin.start(&self.start_request(None), Arc::new(callbacks))?;
        let mut result = DryRunResult::default();
        let collecting = async {
            result.collect(&mut events, within, DryRunResult::is_conclusive).await;
            // A strategy that listens may call itself healthy before all nodes have answered.
            while result.discovered.as_ref().is_some_and(|it| it.completeness == Completeness::Partial) {
                let before = result.node_count();
                result.collect(&mut events, QUIET_TIME, |it| it.problem().is_some() || it.has_exited()).await;
                if result.node_count() == before {
                    break;
                }
            }
        };
        let _timed_out = timeout(within, collecting).await;
        instance.stop(StopReason::Restart, STOP_WITHIN);
        // A reason or more nodes can follow the first report.
        result.collect(&mut events, STOP_WITHIN, DryRunResult::has_exited).await;
        Ok(result)
    }

    /// Runs the plugin's diagnosis, either for one node or for what all nodes need. Returns `None` if it has
    /// no diagnosis.
    ///
    /// # Errors
    /// The reason why the diagnosis failed.
    pub async fn diagnose(
        self,
        plugin: &dyn Plugin,
        node: Option<&Node>,
        within: Duration,
    ) -> Result<Option<Vec<Check>>, String> {
        let exports = plugin.describe().map_err(|error| error.to_string())?;
        let is_requested = |export: &Export| export.kind == self.kind && export.name == self.name;
        if !exports.iter().any(|export| is_requested(export) && export.diagnoses) {
            return Ok(None);
        }
        let (callbacks, mut events) = Callbacks::new(&self.label);
        let start = self.start_request(Some(DiagnosisContext::about(node)));
        let instance = plugin.start(&start, Arc::new(callbacks)).map_err(|error| error.to_string())?;
        let mut result = DryRunResult::default();
        result.collect(&mut events, within, DryRunResult::has_exited).await;
        let Some(exit) = result.exit.take() else {
            instance.stop(StopReason::Restart, STOP_WITHIN);
            result.collect(&mut events, STOP_WITHIN, DryRunResult::has_exited).await;
            return Err(format!("no result within {} s", within.as_secs()));
        };
        match (exit.kind, &exit.reason) {
            (ExitKind::Finished, Some(checks)) => {
                let checks = serde_json::from_str(checks.message());
                checks.map(Some).map_err(|error| format!("the result is not a list of checks: {error}"))
            }
            (ExitKind::Finished, None) => Ok(Some(Vec::new())),
            _ => Err(exit.to_string()),
        }
    }

    fn start_request(self, diagnose: Option<DiagnosisContext>) -> InstanceArgs {
        let mut start = InstanceArgs::new(self.kind, &self.name, self.config, &self.label);
        start.local = self.local;
        start.log_level = LevelFilter::current();
        start.diagnose = diagnose;
        start
    }
}

impl DryRunResult {
    /// Returns why nothing was discovered: the problem that the strategy reported, or how it exited.
    #[must_use]
    pub fn reason(&self) -> Option<Reason> {
        if let Some(InstanceStatus { health, reason, .. }) = self.problem() {
            let reason = reason.clone().unwrap_or_else(|| "no reason was reported".into());
            return Some(reason.context(health));
        }
        let exit = self.exit.clone().filter(|exit| exit.kind != ExitKind::Stopped)?;
        Some(Reason::from(exit).map_message(|message| format!("the strategy {message}")))
    }

    fn problem(&self) -> Option<&InstanceStatus> {
        self.status.as_ref().filter(|status| matches!(status.health, Health::Degraded | Health::Denied))
    }

    /// Whether there is a discovery result, or a reason why there is none.
    ///
    /// A strategy that listens for other nodes only ever has partial results. It reports itself healthy once
    /// every node has had time to send a heartbeat.
    fn is_conclusive(&self) -> bool {
        let is_healthy = self.status.as_ref().is_some_and(|status| status.health == Health::Running);
        let has_nodes = |discovered: &Discovered| {
            discovered.completeness == Completeness::Complete || (is_healthy && !discovered.nodes.is_empty())
        };
        self.discovered.as_ref().is_some_and(has_nodes) || self.problem().is_some() || self.has_exited()
    }

    fn node_count(&self) -> usize {
        self.discovered.as_ref().map_or(0, |discovered| discovered.nodes.len())
    }

    fn has_exited(&self) -> bool {
        self.exit.is_some()
    }

    /// Applies events until the result is as wanted, or until the time is over.
    async fn collect(
        &mut self,
        events: &mut UnboundedReceiver<DryRunEvent>,
        within: Duration,
        is_wanted: fn(&Self) -> bool,
    ) {
        let collecting = async {
            while !is_wanted(self)
                && let Some(event) = events.recv().await
            {
                self.apply(event);
            }
        };
        let _timed_out = timeout(within, collecting).await;
    }

    fn apply(&mut self, event: DryRunEvent) {
        match event {
            DryRunEvent::Report(Report::Reset(view)) => {
                if view.part.is_none() {
                    self.discovered = None;
                }
                let mut discovered = self.discovered.take().unwrap_or_else(|| Discovered {
                    completeness: Completeness::Complete,
                    ttl: view.ttl,
                    nodes: BTreeMap::new(),
                });
                discovered.nodes.extend(by_name(&view.nodes));
                if view.completeness == Completeness::Partial {
                    discovered.completeness = Completeness::Partial;
                }
                self.discovered = Some(discovered);
            }
            DryRunEvent::Report(Report::Apply(changes)) => {
                if let Some(discovered) = &mut self.discovered {
                    discovered.ttl = changes.ttl.or(discovered.ttl);
                    discovered.nodes.extend(by_name(&changes.upserts));
                    discovered.nodes.retain(|name, _| {
                        let mut absent = changes.removals.iter().chain(changes.silent.iter());
                        !absent.any(|absent| absent.to_name().as_ref() == Ok(name))
                    });
                }
            }
            DryRunEvent::Status(status) => self.status = Some(status),
            DryRunEvent::Exited(exit) => self.exit = Some(exit),
        }
    }
}

fn by_name(nodes: &NodeList) -> impl Iterator<Item = (NodeName, Node)> {
    nodes.iter().filter_map(|record| record.to_node().ok()).map(|node| (node.name().clone(), node))
}

/// Sends the calls of the instance to the dry run.
#[derive(Debug)]
struct Callbacks {
    label: String,
    events: UnboundedSender<DryRunEvent>,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a dry run has few events")]
enum DryRunEvent {
    Report(Report),
    Status(InstanceStatus),
    Exited(Exit),
}

impl Callbacks {
    fn new(label: &str) -> (Self, UnboundedReceiver<DryRunEvent>) {
        let (sender, receiver) = unbounded_channel();
        (Self { label: label.to_owned(), events: sender }, receiver)
    }

    fn send(&self, event: DryRunEvent) {
        // The dry run has ended if there is no receiver.
        self.events.send(event).unwrap_or_default();
    }
}

impl HostCallbacks for Callbacks {
    fn log(&self, record: &LogRecord<'_>) {
        record.emit(&self.label);
    }

    fn report(&self, report: Report) -> Result<(), ReportError> {
        let nodes = match &report {
            Report::Reset(view) => view.nodes.len(),
            Report::Apply(changes) => changes.upserts.len(),
        };
        if nodes > NODES_MAX {
            return Err(ReportError::TooMany);
        }
        self.send(DryRunEvent::Report(report));
        Ok(())
    }

    fn status(&self, status: InstanceStatus) {
        self.send(DryRunEvent::Status(status));
    }

    fn exited(&self, exit: Exit) {
        self.send(DryRunEvent::Exited(exit));
    }
}

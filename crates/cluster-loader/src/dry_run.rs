//! Runs a strategy or connector on its own, to see which nodes it finds or to get its diagnosis.
//!
//! The strategy announces nothing, because it's told that the local node isn't present. No node is connected.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use cluster_sdk::{
    Check, DiagnosisContext, ExportKind, LocalNode, ReportError, StopReason,
    host::{
        CallLimits, Exit, ExitKind, Export, HostCallbacks, InstanceArgs, InstanceStatus, LogRecord,
        PluginError,
    },
};
use cluster_types::{Completeness, Health, Node, NodeList, NodeName, Reason, Report};
use serde_json::Value;
use tokio::{sync::watch, time::timeout};
use tracing::level_filters::LevelFilter;

use crate::Plugin;

/// How long the instance gets to exit once we have its result.
const STOP_WITHIN: Duration = Duration::from_secs(2);
/// A partial result is final once no new node has appeared for this long.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// The most nodes that a result may have. This is the default of `members_max`.
pub(crate) const NODES_MAX: usize = 100_000;

/// A strategy or connector to run on its own.
#[derive(Debug)]
pub struct DryRun(InstanceArgs);

/// What a strategy produced when it ran on its own.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct DryRunResult {
    /// The discovered nodes, if the strategy reported any.
    pub discovered: Option<Discovered>,
    /// The last status that the strategy reported.
    pub status: Option<InstanceStatus>,
    /// The parts whose last list was partial.
    incomplete: BTreeSet<Option<Arc<str>>>,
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
        let mut args = InstanceArgs::new(kind, name, config, label);
        args.local = local.with_present(false);
        args.log_level = LevelFilter::current();
        args.members_max = Some(NODES_MAX);
        Self(args)
    }

    /// Starts the strategy, waits until it reports nodes or a problem, and stops it.
    ///
    /// # Errors
    /// [`PluginError`] if the strategy cannot be started.
    pub async fn run(self, plugin: &dyn Plugin, within: Duration) -> Result<DryRunResult, PluginError> {
        let collector = Collector::new(&self.0);
        let instance = plugin.start(&self.0, Arc::clone(&collector) as _)?;

        let discovering = async {
            collector.wait(within, DryRunResult::is_conclusive).await;

            // A strategy that listens may call itself healthy before all nodes have answered.
            while let Some(before) = collector.partial_count() {
                collector.wait(QUIET_TIME, DryRunResult::has_failed).await;
                if collector.partial_count() == Some(before) {
                    break;
                }
            }
        };
        let _timed_out = timeout(within, discovering).await;

        // A reason or more nodes can still follow the first report.
        instance.stop(StopReason::Restart, STOP_WITHIN);
        collector.wait(STOP_WITHIN, DryRunResult::has_exited).await;
        Ok(collector.take())
    }

    /// Runs the plugin's diagnosis, either for one node or for what all nodes need. Returns `None` if it has
    /// no diagnosis.
    ///
    /// # Errors
    /// The reason why the diagnosis failed.
    pub async fn diagnose(
        mut self,
        plugin: &dyn Plugin,
        node: Option<&Node>,
        within: Duration,
    ) -> Result<Option<Vec<Check>>, String> {
        let exports = plugin.describe().map_err(|error| error.to_string())?;
        let is_requested = |export: &Export| export.kind == self.0.kind && export.name == self.0.name;
        if !exports.iter().any(|export| is_requested(export) && export.diagnoses) {
            return Ok(None);
        }

        self.0.diagnose = Some(DiagnosisContext::about(node));
        let collector = Collector::new(&self.0);
        let instance =
            plugin.start(&self.0, Arc::clone(&collector) as _).map_err(|error| error.to_string())?;
        collector.wait(within, DryRunResult::has_exited).await;
        let Some(exit) = collector.take().exit else {
            instance.stop(StopReason::Restart, STOP_WITHIN);
            collector.wait(STOP_WITHIN, DryRunResult::has_exited).await;
            return Err(format!("no result within {} s", within.as_secs()));
        };

        // A diagnosis returns its checks as JSON, in place of the exit reason.
        match (exit.kind, &exit.reason) {
            (ExitKind::Finished, Some(checks)) => {
                let checks = serde_json::from_str(checks.message());
                checks.map(Some).map_err(|error| format!("the result is not a list of checks: {error}"))
            }
            (ExitKind::Finished, None) => Ok(Some(Vec::new())),
            _ => Err(exit.to_string()),
        }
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

    /// Returns the status if the instance is degraded or denied.
    #[must_use]
    pub fn problem(&self) -> Option<&InstanceStatus> {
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
        self.discovered.as_ref().is_some_and(has_nodes) || self.has_failed()
    }

    /// Whether the strategy has reported a problem or exited, so that waiting longer is pointless.
    fn has_failed(&self) -> bool {
        self.problem().is_some() || self.has_exited()
    }

    fn has_exited(&self) -> bool {
        self.exit.is_some()
    }

    fn apply(&mut self, report: Report) {
        match report {
            Report::Reset(view) => {
                // A view of one part adds to the other parts. A view of everything replaces them.
                if view.part.is_none() {
                    self.discovered = None;
                }
                let discovered = self.discovered.get_or_insert_with(|| Discovered {
                    completeness: Completeness::Complete,
                    ttl: view.ttl,
                    nodes: BTreeMap::new(),
                });
                discovered.nodes.extend(by_name(&view.nodes));
                match view.completeness {
                    Completeness::Complete => self.incomplete.remove(&view.part),
                    Completeness::Partial => self.incomplete.insert(view.part),
                };
                discovered.completeness =
                    if self.incomplete.is_empty() { Completeness::Complete } else { Completeness::Partial };
            }
            Report::Apply(changes) => {
                if let Some(discovered) = &mut self.discovered {
                    discovered.ttl = changes.ttl.or(discovered.ttl);
                    discovered.nodes.extend(by_name(&changes.upserts));
                    discovered.nodes.retain(|name, _| {
                        let mut absent = changes.removals.iter().chain(changes.silent.iter());
                        !absent.any(|absent| absent.to_name().as_ref() == Ok(name))
                    });
                }
            }
        }
    }
}

fn by_name(nodes: &NodeList) -> impl Iterator<Item = (NodeName, Node)> {
    nodes.iter().filter_map(|record| record.to_node().ok()).map(|node| (node.name().clone(), node))
}

/// Collects the instance's calls into a result.
struct Collector {
    label: String,
    result: watch::Sender<DryRunResult>,
}

impl Collector {
    fn new(args: &InstanceArgs) -> Arc<Self> {
        Arc::new(Self { label: args.topology.clone(), result: watch::Sender::default() })
    }

    /// Waits until the result is as wanted, or until the time is up.
    async fn wait(&self, within: Duration, is_wanted: fn(&DryRunResult) -> bool) {
        drop(timeout(within, self.result.subscribe().wait_for(is_wanted)).await);
    }

    /// Returns how many nodes have been found, if the result is partial.
    fn partial_count(&self) -> Option<usize> {
        let result = self.result.borrow();
        let discovered = result.discovered.as_ref()?;
        (discovered.completeness == Completeness::Partial).then_some(discovered.nodes.len())
    }

    fn take(&self) -> DryRunResult {
        self.result.send_replace(DryRunResult::default())
    }
}

impl HostCallbacks for Collector {
    fn limits(&self) -> Option<CallLimits> {
        Some(CallLimits::for_members(NODES_MAX))
    }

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
        self.result.send_modify(|result| result.apply(report));
        Ok(())
    }

    fn status(&self, status: InstanceStatus) {
        self.result.send_modify(|result| result.status = Some(status));
    }

    fn exited(&self, exit: Exit) {
        self.result.send_modify(|result| result.exit = Some(exit));
    }
}

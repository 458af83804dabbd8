//! A handle for querying and controlling a running host from any task.

use std::{
    path::Path,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use cluster_client::{Hook, NodeUpdate, SecretHolder, Topology, UpdatedNode};
use cluster_core::{Event, LocalKey, NodeName, Snapshot, Start, Subscription};
use cluster_loader::PluginRegistry;
use cluster_sdk::Check;
use libcluster_engine::{EngineHandle, UpdateError};
use tokio::{
    sync::{Mutex, watch},
    time::timeout_at,
};
use tracing::{info, warn};

use super::restart_risks::{self, Findings};
use crate::{
    api::ApiCounters,
    clock,
    reload::{ConfigReloader, ReloadError, Reloaded},
    shared_call::SharedCall,
    state::{HoldFiles, SaveStatus, wait_resync_due},
    status::{Counters, HookStatuses, NotReady, ReadinessCheck, ReadinessInputs, Ready, history::EventIndex},
};

/// Maximum length of [`Topology::unwatched`].
const UNWATCHED_MAX: usize = 50;

/// How long the first member list and readiness wait for every topology to answer.
const FIRST_ANSWER_MAX: Duration = Duration::from_secs(10);
/// How often to look for restart risks.
const RESTART_RISKS_INTERVAL: Duration = Duration::from_secs(30);

/// A handle to a running host. It is cheap to clone. After the host has stopped, it still returns the last
/// state.
#[derive(Debug, Clone)]
pub(crate) struct HostHandle {
    pub(crate) engine: EngineHandle,
    /// Whether the engine belongs to an application, which is in charge of its state.
    pub(super) is_embedded: bool,
    pub(super) hooks: Arc<HookStatuses>,
    pub(super) reloader: Option<Arc<ConfigReloader>>,
    pub(super) state: SaveStatus,
    /// The last saved revision, if the daemon crashed and its clients may have seen later ones.
    pub(super) crashed_after: Option<u64>,
    pub(super) state_directory: Option<Arc<Path>>,
    pub(super) readiness: Arc<ReadinessCheck>,
    /// `None` in a child process and in the library, which only follow the machine's hold.
    pub(super) holds: Option<HoldFiles>,
    pub(super) started_at: Instant,
    pub(super) counters: Arc<Counters>,
    /// The plugins, if the host has no config file.
    pub(super) registry: Arc<PluginRegistry>,
    pub(super) api_counters: Arc<ApiCounters>,
    pub(super) event_index: Arc<EventIndex>,
    /// The restart risks that the last inspection found.
    pub(super) restart_risks: Arc<Mutex<Vec<Check>>>,
    /// Surveys of the secrets take turns, because a second one would discard the answers to the first.
    pub(super) survey: SharedCall<Vec<SecretHolder>>,
    /// Dry runs take turns too, because each starts plugins.
    pub(super) dry_run_turn: Arc<Mutex<()>>,
}

impl HostHandle {
    /// Creates a handle for an engine that has no config file, plugin files, state directory or hooks.
    pub(super) fn new(engine: EngineHandle) -> Self {
        let now = clock::now();
        Self {
            counters: Arc::new(Counters::new(now.wall, engine.cluster(), Arc::clone(engine.counters()))),
            engine,
            is_embedded: false,
            hooks: Arc::default(),
            reloader: None,
            state: SaveStatus::default(),
            crashed_after: None,
            state_directory: None,
            holds: None,
            readiness: Arc::default(),
            started_at: now.instant,
            registry: Arc::default(),
            api_counters: Arc::default(),
            event_index: Arc::default(),
            restart_risks: Arc::default(),
            survey: SharedCall::default(),
            dry_run_turn: Arc::default(),
        }
    }

    /// Returns the current members.
    #[must_use]
    pub(crate) fn members(&self) -> Snapshot {
        self.engine.members()
    }

    /// Subscribes to events. The first delivery contains all members.
    #[must_use]
    pub(crate) fn subscribe(&self) -> Subscription<Event, Snapshot> {
        self.engine.log().subscribe(Start::Snapshot)
    }

    /// Waits until every topology has answered, but no longer than ten seconds after the host started.
    ///
    /// Until then, members may be missing. [`Snapshot::is_complete`] tells you whether all have answered. Saved
    /// members count as an answer, but after a crash this waits for the sources all the same, unless a member fails first.
    pub(crate) async fn wait_complete(&self) {
        let log = self.engine.log();
        let complete = async {
            match self.crashed_after {
                Some(revision) => wait_resync_due(log, revision, self.started_at).await,
                None => drop(log.wait_until(Snapshot::is_complete).await),
            }
        };
        let _elapsed = timeout_at((self.started_at + FIRST_ANSWER_MAX).into(), complete).await;
    }

    fn uptime(&self) -> Duration {
        clock::now().instant.saturating_duration_since(self.started_at)
    }

    /// Checks the configured `[ready]` conditions, as `/ready` does.
    ///
    /// # Errors
    /// [`NotReady`] lists the conditions that do not hold.
    pub(crate) fn ready(&self) -> Result<Ready, NotReady> {
        self.ready_as(self.node().as_ref())
    }

    /// Does the same with any of the daemon's nodes in the place of its own.
    pub(super) fn ready_as(&self, node: Option<&NodeName>) -> Result<Ready, NotReady> {
        let (snapshot, topologies) = (self.members(), self.topologies());
        let is_starting = self.uptime() < FIRST_ANSWER_MAX;
        let inputs = ReadinessInputs {
            snapshot: &snapshot,
            node,
            topologies: &topologies,
            without_plugin: &self.engine.topologies_without_plugin(),
            is_starting,
            state_directory: self.state_directory.as_deref(),
        };
        self.readiness.check(inputs)
    }

    /// Returns the local node's name, if known.
    #[must_use]
    pub(crate) fn node(&self) -> Option<NodeName> {
        self.engine.node()
    }

    /// Returns the topologies, sorted by name.
    #[must_use]
    pub(crate) fn topologies(&self) -> Vec<Topology> {
        let snapshot = self.members();
        let stats = self.engine.topologies().into_iter();
        let topologies = stats.filter_map(|(name, stats)| {
            let unwatched = snapshot.unwatched.iter().filter_map(|node| snapshot.members.get(node));
            let unwatched = unwatched.filter(|member| member.topologies.iter().any(|it| it.name == name));
            Some(
                Topology::builder()
                    .strategy(stats.strategy)
                    .plugin(stats.plugin)
                    .plugin_version(stats.plugin_version)
                    .isolation(stats.isolation)
                    .connector(stats.connector)
                    .connector_isolation(stats.connector_isolation)
                    .status(snapshot.topologies.get(&name)?.as_ref().clone())
                    .members(snapshot.members.census().topology(&name).states.total() as u64)
                    .unwatched(unwatched.take(UNWATCHED_MAX).map(|member| member.name.clone()).collect())
                    .counters(stats.counters)
                    .restarts(stats.restarts)
                    .last_report(stats.last_report)
                    .last_success(stats.last_success)
                    .errors(stats.errors)
                    .name(name)
                    .build(),
            )
        });
        topologies.collect()
    }

    /// Returns the last events of the node with this name, or of the latest nodes at this address.
    #[must_use]
    pub(crate) fn last_events(&self, wanted: &str) -> Vec<Event> {
        self.event_index.last_events(self.engine.log(), wanted)
    }

    /// Returns the hooks, sorted by name.
    #[must_use]
    pub(crate) fn hooks(&self) -> Vec<Hook> {
        self.hooks.all(self.engine.log())
    }

    /// Returns the nodes that prevent disconnecting, or `None` without `disconnect_after`.
    #[cfg(feature = "cli")]
    pub(crate) async fn disconnect_obstacles(&self) -> Option<Vec<cluster_core::DisconnectObstacle>> {
        let node = self.node()?;
        self.engine.explain(node).await?.disconnect_obstacles
    }

    /// Drains the local node, or changes its attributes.
    ///
    /// The change takes effect at once. The call then waits up to five seconds for it to be saved, and sets
    /// [`UpdatedNode::save_error`] if it isn't.
    ///
    /// # Errors
    /// Returns an [`UpdateError`], in which case nothing has changed.
    pub(crate) async fn update_node(&self, update: NodeUpdate) -> Result<UpdatedNode, UpdateError> {
        self.update_local(LocalKey::ANCHOR, update).await
    }

    /// Does the same for any of the daemon's nodes.
    pub(super) async fn update_local(
        &self,
        key: LocalKey,
        update: NodeUpdate,
    ) -> Result<UpdatedNode, UpdateError> {
        let is_change = update != NodeUpdate::default();
        let mut updated = self.engine.update_local(key, update).await?;

        // A client that only reads the node must not wait for the disk.
        if is_change {
            updated.save_error = self.wait_saved().await.err();
        }
        Ok(updated)
    }

    /// Waits up to five seconds for the journal to have the latest event, and returns why it doesn't.
    pub(super) async fn wait_saved(&self) -> Result<(), String> {
        self.state.wait_saved(self.engine.log().revision()).await.map_err(|reason| reason.to_string())
    }

    /// Rereads the config file and the plugins, and applies them. The reload finishes even if you drop the future.
    ///
    /// # Errors
    /// Returns a [`ReloadError`], in which case nothing has changed.
    pub(crate) async fn reload(&self) -> Result<Reloaded, ReloadError> {
        let reloader = self.reloader.clone().ok_or(ReloadError::NoFile)?;
        reloader.reload_detached().await
    }

    /// Returns what [`HostHandle::reload`] would change. New strategies run until their first result, for at
    /// most ten seconds.
    ///
    /// # Errors
    /// See [`HostHandle::reload`].
    pub(crate) async fn dry_run(&self) -> Result<Reloaded, ReloadError> {
        let reloader = self.reloader.as_ref().ok_or(ReloadError::NoFile)?;
        let _turn = self.dry_run_turn.lock().await;
        reloader.dry_run().await
    }

    /// Asks all members and watchers which secrets they hold, and waits up to a second for their answers. The answers
    /// are never older than `asked`.
    pub(super) async fn secrets(&self, asked: Instant) -> Vec<SecretHolder> {
        let engine = self.engine.clone();
        self.survey.get(asked, async move { engine.survey_secrets().await }).await.unwrap_or_default()
    }

    /// Looks for restart risks periodically, so that the log and the metric show them even if nobody asks.
    pub(crate) async fn watch_restart_risks(self) {
        loop {
            tokio::time::sleep(RESTART_RISKS_INTERVAL).await;
            self.inspect().await;
        }
    }

    /// Finds reasons why a restart wouldn't bring back the same cluster. Also logs new risks and updates the metric.
    pub(super) async fn inspect(&self) -> Findings {
        let asked = clock::now().instant;
        let mut known = self.restart_risks.lock().await;
        let mut findings = match &self.reloader {
            Some(reloader) => restart_risks::of_files(reloader).await,
            None => Findings::default(),
        };
        let health = self.state.health();
        findings.warnings.extend(restart_risks::of_slow_disk(&health));
        let risks = &mut findings.risks;
        if !self.is_embedded {
            risks.extend(restart_risks::of_state(&health, self.state_directory.as_deref(), &self.members()));
        }
        risks.extend(self.holds.iter().flat_map(restart_risks::of_holds));

        // A survey involves every daemon, so it only runs during a rotation.
        if findings.is_rotating {
            risks.extend(restart_risks::of_rotation(&self.secrets(asked).await));
        }

        for risk in risks.iter().filter(|risk| !known.contains(risk)) {
            warn!(err = risk.message, help = risk.help, "a restart would not give back this cluster");
        }
        if risks.is_empty() && !known.is_empty() {
            info!("a restart is safe again");
        }
        self.counters.is_restart_at_risk.store(!risks.is_empty(), Relaxed);
        known.clone_from(risks);
        findings
    }

    /// Returns a channel that holds `true` if the last reload was refused, or `None` if there is no config file.
    pub(crate) fn reload_refused(&self) -> Option<watch::Receiver<bool>> {
        self.reloader.as_ref().map(|reloader| reloader.refused())
    }

    /// Reloads whenever the config file or a plugin changes, until the host stops.
    pub(crate) async fn reload_on_changes(self) {
        if let Some(reloader) = &self.reloader {
            reloader.reload_on_changes().await;
        }
    }
}

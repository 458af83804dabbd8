//! A handle for querying and controlling a running host from any task.

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use cluster_client::{
    Endpoints, Forgotten, Hook, NodeUpdate, SecretHolder, ServiceQuery, Topology, UpdatedNode,
};
#[cfg(test)]
use cluster_core::{Epoch, LogOptions};
use cluster_core::{
    Event, EventLog, Explanation, NodeName, Snapshot, Start, Subscription, TopologyName, Unknown,
};
use cluster_plugin::PluginRegistry;
use cluster_sdk::Check;
use futures_util::{StreamExt as _, stream::BoxStream};
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tracing::{info, warn};

use super::restart_risks::{self, Findings};
use crate::{
    api::ApiCounters,
    clock,
    config::Config,
    controller::{
        Command, ConfigDiff, ConfigReloader, DesiredState, ReloadError, Reloaded, UpdateError, send_command,
    },
    endpoints::{self, Followers},
    platform,
    shared_call::SharedCall,
    state::{SaveStatus, is_resync_due},
    status::{Counters, HostStatus, NotReady, ReadinessCheck, ReadinessInputs, Ready},
};

/// Maximum length of [`Topology::unwatched`].
const UNWATCHED_MAX: usize = 50;

/// How long the first member list and readiness wait for every topology to answer.
const FIRST_ANSWER_MAX: Duration = Duration::from_secs(10);
/// How often to poll for every topology having answered, or for a member being confirmed.
const ANSWERS_INTERVAL: Duration = Duration::from_millis(50);
/// How many times to ask a daemon for its secrets.
const SURVEY_ROUNDS: u32 = 10;
const SURVEY_INTERVAL: Duration = Duration::from_millis(100);
/// How often to look for restart risks.
const RESTART_RISKS_INTERVAL: Duration = Duration::from_secs(30);

/// A handle to a running host. It is cheap to clone. After the host has stopped, it still returns the last
/// state.
///
/// ```
/// use cluster_host::{Config, Host, PluginRegistry};
/// use serde_json::json;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = |attributes| json!({ "name": "app@127.0.0.1", "attributes": attributes });
/// let config = |attributes| Config::from_json(json!({ "node": node(attributes) }));
/// let host = Host::builder(config(json!({}))?, PluginRegistry::new()).start()?;
/// let handle = host.handle().clone();
/// assert!(handle.wait_up(1).await.is_some());
/// assert_eq!(handle.ready()?.to_string(), "ready: 1 member is up");
///
/// let changes = handle.apply(config(json!({ "zone": "eu-1" }))?, &mut PluginRegistry::new()).await?;
/// assert_eq!(changes.tables, ["node"]);
/// let has_zone = |snapshot: &cluster_core::Snapshot| {
///     snapshot.up().any(|member| member.attributes.get("zone") == Some("eu-1"))
/// };
/// assert!(handle.wait_until(has_zone).await.is_some());
///
/// host.stop().await;
/// assert_eq!(handle.members().members.len(), 1);
/// assert!(handle.wait_up(2).await.is_none());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct HostHandle {
    pub(super) log: EventLog,
    pub(super) followers: Arc<Followers>,
    pub(super) status: Arc<HostStatus>,
    pub(super) commands: mpsc::Sender<Command>,
    pub(super) reloader: Option<Arc<ConfigReloader>>,
    pub(super) state: SaveStatus,
    /// The last saved revision, if the daemon crashed and its clients may have seen later ones.
    pub(super) crashed_after: Option<u64>,
    pub(super) state_directory: Option<Arc<Path>>,
    pub(super) readiness: Arc<ReadinessCheck>,
    pub(super) started_at: Instant,
    pub(super) counters: Arc<Counters>,
    /// The plugins, if the host has no config file.
    pub(super) registry: Arc<PluginRegistry>,
    pub(super) api_counters: Arc<ApiCounters>,
    /// The restart risks that the last inspection found.
    pub(super) restart_risks: Arc<Mutex<Vec<Check>>>,
    /// Surveys of the secrets take turns, because a second one would discard the answers to the first.
    pub(super) survey: SharedCall<Vec<SecretHolder>>,
    /// Changes take turns until each is published. Otherwise, a flood of them would queue up ahead of the failure
    /// detector's events.
    pub(super) change_turn: Arc<Mutex<()>>,
    /// Dry runs take turns too, because each starts plugins. They can take seconds, so changes don't wait for them.
    pub(super) dry_run_turn: Arc<Mutex<()>>,
}

impl HostHandle {
    /// Returns the current members.
    #[must_use]
    pub fn members(&self) -> Snapshot {
        self.log.snapshot().1
    }

    /// Returns the instances of a service that should receive requests, as DNS and the API do.
    ///
    /// # Errors
    /// Fails if the endpoints are [`Unknown`]. In that case, keep using the last ones.
    pub fn endpoints(&self, service: impl Into<ServiceQuery>) -> Result<Endpoints, Unknown> {
        self.counters.serves_endpoints.store(true, Relaxed);
        endpoints::current(&self.log, &service.into())
    }

    /// Yields the result of [`HostHandle::endpoints`] now and after each change, until the host stops.
    #[must_use]
    pub fn follow(&self, service: impl Into<ServiceQuery>) -> BoxStream<'static, Result<Endpoints, Unknown>> {
        self.counters.serves_endpoints.store(true, Relaxed);
        self.followers.follow(service.into()).map(|update| update.result.clone()).fuse().boxed()
    }

    /// Subscribes to events. The first delivery contains all members.
    #[must_use]
    pub fn subscribe(&self) -> Subscription<Event, Snapshot> {
        self.log.subscribe(Start::Snapshot)
    }

    /// Returns the event log. To resume from a cursor, subscribe with [`Start::After`].
    #[must_use]
    pub fn log(&self) -> &EventLog {
        &self.log
    }

    /// Waits until at least this many members are up, including the local node.
    ///
    /// Restored members count once they are [confirmed](Snapshot::unconfirmed). Returns `None` if the host stops first.
    /// There is no timeout; use [`tokio::time::timeout`] if you need one.
    pub async fn wait_up(&self, members: usize) -> Option<Snapshot> {
        loop {
            let snapshot = self.wait_until(|snapshot| snapshot.up().count() >= members).await?;
            if snapshot.confirmed_up().count() >= members {
                return Some(snapshot);
            }
            // Confirming a member emits no event, so poll.
            tokio::time::sleep(ANSWERS_INTERVAL).await;
            self.is_alive().await.then_some(())?;
        }
    }

    /// Waits until a condition holds. Returns `None` if the host stops first.
    ///
    /// The condition is checked after each batch of events, so it can miss a short-lived state. To see every event, use
    /// [`HostHandle::subscribe`].
    pub async fn wait_until(&self, mut condition: impl FnMut(&Snapshot) -> bool) -> Option<Snapshot> {
        let mut events = self.subscribe();
        loop {
            events.next().await?;
            let snapshot = self.members();
            if condition(&snapshot) {
                return Some(snapshot);
            }
        }
    }

    /// Reports whether the process that started the daemon is frozen.
    pub(crate) async fn set_frozen(&self, is_frozen: bool) {
        let _stopped = self.commands.send(Command::SetFrozen(is_frozen)).await;
    }

    /// Reports the parent process's visible Erlang connections.
    pub(crate) async fn set_visible_nodes(&self, names: Vec<NodeName>) {
        let _stopped = self.commands.send(Command::SetVisibleNodes(names.into_iter().collect())).await;
    }

    /// Waits until every topology has answered, but no longer than ten seconds after the host started.
    ///
    /// Until then, members may be missing. [`Snapshot::is_complete`] tells you whether all have answered. Saved
    /// members count as an answer, but after a crash this waits for the sources all the same, unless a member fails first.
    pub async fn wait_complete(&self) {
        let is_complete = || match self.crashed_after {
            Some(revision) => is_resync_due(&self.log, revision, self.uptime()),
            None => self.members().is_complete(),
        };
        // A topology's answer emits no event, so poll.
        while self.uptime() < FIRST_ANSWER_MAX && !is_complete() {
            tokio::time::sleep(ANSWERS_INTERVAL).await;
        }
    }

    fn uptime(&self) -> Duration {
        clock::now().instant.saturating_duration_since(self.started_at)
    }

    /// Checks the configured `[ready]` conditions, as `/ready` does.
    ///
    /// # Errors
    /// [`NotReady`] lists the conditions that do not hold.
    pub fn ready(&self) -> Result<Ready, NotReady> {
        let (snapshot, node, topologies) = (self.members(), self.node(), self.topologies());
        let is_starting = self.uptime() < FIRST_ANSWER_MAX;
        let inputs = ReadinessInputs {
            snapshot: &snapshot,
            node: node.as_ref(),
            topologies: &topologies,
            is_starting,
            state_directory: self.state_directory.as_deref(),
        };
        self.readiness.check(inputs)
    }

    /// Returns the local node's name, if known.
    #[must_use]
    pub fn node(&self) -> Option<NodeName> {
        self.status.node()
    }

    /// Returns the topologies, sorted by name.
    #[must_use]
    pub fn topologies(&self) -> Vec<Topology> {
        let snapshot = self.members();
        let mut members: BTreeMap<&TopologyName, u64> = BTreeMap::new();
        for topology in snapshot.members.values().flat_map(|member| member.topologies.iter()) {
            *members.entry(&topology.name).or_default() += 1;
        }
        let stats = self.status.entries().into_iter();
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
                    .members(members.get(&name).copied().unwrap_or_default())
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

    /// Returns the hooks, sorted by name.
    #[must_use]
    pub fn hooks(&self) -> Vec<Hook> {
        self.status.hooks.all(&self.log)
    }

    /// Explains why a node is a member, or why it is not connected. Returns `None` for an unknown node.
    pub async fn explain(&self, node: NodeName) -> Option<Explanation> {
        self.request(|reply| Command::Explain(node, reply)).await.flatten()
    }

    /// Returns the nodes that prevent disconnecting, or `None` without `disconnect_after`.
    #[cfg(feature = "cli")]
    pub(crate) async fn disconnect_obstacles(&self) -> Option<Vec<cluster_core::Obstacle>> {
        let node = self.node()?;
        self.request(|reply| Command::Explain(node, reply)).await.flatten()?.disconnect_obstacles
    }

    /// Removes a node that no strategy reports any more. Returns `None` for an unknown node.
    pub async fn forget(&self, node: NodeName) -> Option<Forgotten> {
        let _turn = self.change_turn.lock().await;
        let forgotten = self.request(|reply| Command::Forget(node, reply)).await.flatten();
        self.wait_published().await;
        forgotten
    }

    /// Drains the local node, or changes its attributes.
    ///
    /// The change takes effect at once. The call then waits up to five seconds for it to be saved, and sets
    /// [`UpdatedNode::save_error`] if it isn't.
    ///
    /// ```
    /// use cluster_host::{Config, Host, NodeUpdate, PluginRegistry};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let config = Config::from_json(serde_json::json!({ "node": { "name": "app@127.0.0.1" } }))?;
    /// let host = Host::builder(config, PluginRegistry::new()).start()?;
    /// let updated = host.handle().update_node(NodeUpdate::attributes([("role", Some("primary"))])).await?;
    /// assert_eq!(updated.member.attributes.get("role"), Some("primary"));
    /// host.handle().update_node(NodeUpdate::draining(true)).await?;
    /// assert!(host.handle().ready().is_err());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns an [`UpdateError`], in which case nothing has changed.
    pub async fn update_node(&self, update: NodeUpdate) -> Result<UpdatedNode, UpdateError> {
        let is_change = update != NodeUpdate::default();
        let turn = self.change_turn.lock().await;

        // The application may restart as soon as we answer, so its sockets have to be on record by then.
        let port = *self.status.application_port.lock();
        let sockets =
            if update.draining == Some(true) { port.map(platform::listening_sockets) } else { None };
        let updated = self.request(|answer| Command::UpdateNode { update, sockets, answer }).await;
        self.wait_published().await;
        let mut updated = updated.unwrap_or(Err(UpdateError::Stopping))?;

        // The next change must not wait for the disk, and neither must a client that only reads the node.
        drop(turn);
        if is_change && let Err(reason) = self.state.wait_saved(self.log.revision()).await {
            updated.save_error = Some(reason.to_string());
        }
        Ok(updated)
    }

    /// Whether the controller is responding.
    pub(crate) async fn is_alive(&self) -> bool {
        self.request(Command::Ping).await.is_some()
    }

    /// Waits until the caller can see the effects of all earlier commands. The controller publishes after each one.
    async fn wait_published(&self) {
        self.request(Command::Ping).await;
    }

    pub(super) async fn request<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Option<T> {
        let (reply, response) = oneshot::channel();
        self.commands.send(command(reply)).await.ok()?;
        response.await.ok()
    }

    /// Applies a new configuration. Unchanged topologies keep running; see [`ConfigDiff`].
    ///
    /// # Errors
    /// [`ReloadError`] if a plugin cannot be used, or if a change requires a restart. In that case, nothing has
    /// changed.
    pub async fn apply(
        &self,
        config: Config,
        registry: &mut PluginRegistry,
    ) -> Result<ConfigDiff, ReloadError> {
        let desired = Arc::new(DesiredState::new(config, registry)?);
        let changes = send_command(&self.commands, |reply| Command::Apply(desired, reply)).await?;
        self.wait_published().await;
        Ok(changes)
    }

    /// Rereads the config file and the plugins, and applies them. The reload finishes even if you drop the future.
    ///
    /// # Errors
    /// Returns a [`ReloadError`], in which case nothing has changed.
    pub async fn reload(&self) -> Result<Reloaded, ReloadError> {
        let reloader = self.reloader.clone().ok_or(ReloadError::NoFile)?;
        let reloaded = reloader.reload_detached(self.commands.clone()).await?;
        self.wait_published().await;
        Ok(reloaded)
    }

    /// Returns what [`HostHandle::reload`] would change. New strategies run until their first result, for at
    /// most ten seconds.
    ///
    /// # Errors
    /// See [`HostHandle::reload`].
    pub async fn dry_run(&self) -> Result<Reloaded, ReloadError> {
        let reloader = self.reloader.as_ref().ok_or(ReloadError::NoFile)?;
        let _turn = self.dry_run_turn.lock().await;
        reloader.dry_run(&self.commands, &self.log, self.node()).await
    }

    /// Asks all members and watchers which secrets they hold, and waits up to a second for their answers. The answers
    /// are never older than `asked`.
    pub(super) async fn secrets(&self, asked: Instant) -> Vec<SecretHolder> {
        self.survey.get(asked, self.clone().survey_secrets()).await.unwrap_or_default()
    }

    async fn survey_secrets(self) -> Vec<SecretHolder> {
        let mut round = 0;
        loop {
            let survey = self.request(|answer| Command::Secrets { is_new: round == 0, answer }).await;
            let (holders, is_waiting) = survey.unwrap_or_default();
            if !is_waiting || round == SURVEY_ROUNDS {
                return holders;
            }
            tokio::time::sleep(SURVEY_INTERVAL).await;
            round += 1;
        }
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
        risks.extend(restart_risks::of_state(&health, self.state_directory.as_deref(), &self.members()));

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
    ///
    /// # Errors
    /// Fails if the system cannot watch files.
    pub(crate) async fn reload_on_changes(&self) -> io::Result<()> {
        let Some(reloader) = &self.reloader else {
            return Ok(());
        };
        reloader.reload_on_changes(&self.commands).await
    }

    /// Creates a handle whose commands are handled by the test.
    #[cfg(test)]
    pub(crate) fn with_commands(commands: mpsc::Sender<Command>) -> Self {
        let options = LogOptions { epoch: Epoch(1), revision: 0, retention_events_max: 16 };
        let log = EventLog::new(options, Snapshot::default());
        Self {
            state: SaveStatus::default(),
            crashed_after: None,
            state_directory: None,
            followers: Followers::new(log.clone()),
            log,
            status: Arc::default(),
            commands,
            reloader: None,
            readiness: Arc::default(),
            started_at: clock::now().instant,
            counters: Arc::new(Counters::new(clock::now().wall, "")),
            registry: Arc::new(PluginRegistry::new()),
            api_counters: Arc::default(),
            restart_risks: Arc::default(),
            survey: SharedCall::default(),
            change_turn: Arc::default(),
            dry_run_turn: Arc::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_change_reaches_the_controller_only_after_the_one_before_it_is_published() {
        let (commands, mut received) = mpsc::channel(8);
        let handle = HostHandle::with_commands(commands);
        let mut first = Box::pin(handle.update_node(NodeUpdate::default()));
        let mut second = Box::pin(handle.forget("a@h".parse().unwrap()));

        assert!(first.as_mut().now_or_never().is_none() && second.as_mut().now_or_never().is_none());
        assert!(matches!(received.try_recv(), Ok(Command::UpdateNode { .. })));
        assert!(first.as_mut().now_or_never().is_none() && second.as_mut().now_or_never().is_none());
        let Ok(Command::Ping(answer)) = received.try_recv() else {
            panic!("the first should wait for its events")
        };
        assert!(received.is_empty());

        answer.send(()).unwrap();
        first.await.unwrap_err();
        assert!(second.as_mut().now_or_never().is_none());
        assert!(matches!(received.try_recv(), Ok(Command::Forget(..))));
    }
}

//! A handle for querying and controlling a running engine from any task.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use cluster_core::{
    Endpoints, EventLog, Explanation, Forgotten, Instances, LocalKey, NodeName, NodeUpdate, SecretHolder,
    ServiceQuery, Snapshot, TopologyName, Unknown, UpdatedNode,
};
use cluster_types::Secret;
use futures_util::{StreamExt as _, stream::BoxStream};
use tokio::sync::{Mutex, mpsc, oneshot, watch};

use crate::{
    clock::{self, Timer},
    controller::{Command, UpdateError},
    counters::Counters,
    desired::DesiredState,
    endpoints::{EndpointUpdate, Followers, current_endpoints},
    error::StartError,
    holds::Holds,
    status::{FinderStats, SharedStatus, TopologyStats},
};

/// How many times to ask a daemon for its secrets.
const SURVEY_ROUNDS: u32 = 10;
const SURVEY_INTERVAL: Duration = Duration::from_millis(100);

/// A handle to a running engine. It's cheap to clone, and still returns the last members after the engine has stopped.
#[derive(Debug, Clone)]
pub struct EngineHandle {
    pub(super) cluster: Arc<str>,
    pub(super) log: EventLog,
    pub(super) followers: Arc<Followers>,
    pub(super) status: Arc<SharedStatus>,
    pub(super) counters: Arc<Counters>,
    pub(super) commands: mpsc::Sender<Command>,
    pub(super) ready: watch::Sender<bool>,
    /// Changes take turns until each is published. Otherwise, a flood of them would queue up ahead of the failure
    /// detector's events.
    pub(super) change_turn: Arc<Mutex<()>>,
}

impl EngineHandle {
    /// Returns the cluster's name.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Returns the local node's name, if known.
    pub fn node(&self) -> Option<NodeName> {
        self.status.node()
    }

    /// Returns the event log. To resume from a cursor, subscribe with [`Start::After`](cluster_core::Start::After).
    pub fn log(&self) -> &EventLog {
        &self.log
    }

    /// Returns the current members, in constant time.
    pub fn members(&self) -> Snapshot {
        self.log.snapshot().1
    }

    /// Returns the instances of a service that should receive requests.
    ///
    /// # Errors
    /// Fails if the endpoints are [`Unknown`]. In that case, keep using the last ones.
    pub fn endpoints(&self, query: &ServiceQuery) -> Result<Endpoints, Unknown> {
        self.counters.endpoints_requested(Instances::of(query));
        if self.log.is_closed() {
            return Err(Unknown::Stopped);
        }
        current_endpoints(&self.log, query)
    }

    /// Yields the result of [`Self::endpoints`] now and after each change, until the engine stops. Poll it on a tokio runtime.
    pub fn follow(&self, query: ServiceQuery) -> BoxStream<'static, Arc<EndpointUpdate>> {
        self.follow_with(query, Timer::Ambient)
    }

    /// Follows a service's endpoints, with the timer of a particular runtime.
    pub fn follow_with(&self, query: ServiceQuery, timer: Timer) -> BoxStream<'static, Arc<EndpointUpdate>> {
        self.counters.endpoints_requested(Instances::of(&query));
        self.followers.follow(query, timer).fuse().boxed()
    }

    /// Returns each topology's statistics. Their health is in the [snapshot](Self::members).
    pub fn topologies(&self) -> BTreeMap<TopologyName, TopologyStats> {
        self.status.entries()
    }

    /// Returns how each finder is doing.
    pub fn finders(&self) -> BTreeMap<String, FinderStats> {
        self.status.finders()
    }

    /// Returns the topologies whose strategy or connector hasn't shown that it runs, because it's still starting, was
    /// refused, exits or hangs. A strategy runs once it has sent a report or a status, even an error.
    pub fn topologies_without_plugin(&self) -> BTreeSet<TopologyName> {
        self.status.without_plugin(clock::now().instant)
    }

    /// Returns the counters, for metrics.
    pub fn counters(&self) -> &Arc<Counters> {
        &self.counters
    }

    /// Explains why a node is a member, or why it is not connected. Returns `None` for an unknown node.
    pub async fn explain(&self, node: NodeName) -> Option<Explanation> {
        self.request(|reply| Command::Explain(node, reply)).await.flatten()
    }

    /// Returns the version of this node, and of each one that answers the failure detector.
    pub async fn versions(&self) -> BTreeMap<NodeName, String> {
        self.request(Command::Versions).await.unwrap_or_default()
    }

    /// Asks all members and watchers which secrets they hold, and waits up to a second for their answers. Run one survey
    /// at a time, because a second one discards the answers to the first.
    pub async fn survey_secrets(&self) -> Vec<SecretHolder> {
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

    /// Whether the failure detector runs with exactly these secrets. It rereads their files only every few seconds.
    pub async fn uses_secrets(&self, values: Vec<String>) -> bool {
        self.request(|answer| Command::UsesSecrets(values, answer)).await.unwrap_or_default()
    }

    /// Removes a node that no strategy reports any more. Returns `None` for an unknown node.
    pub async fn forget(&self, node: NodeName) -> Option<Forgotten> {
        let _turn = self.change_turn.lock().await;
        let forgotten = self.request(|reply| Command::Forget(node, reply)).await.flatten();
        self.wait_published().await;
        forgotten
    }

    /// Drains the local node, or changes its attributes. When this returns, the change is in the log.
    ///
    /// # Errors
    /// Returns an [`UpdateError`], in which case nothing has changed.
    pub async fn update_node(&self, update: NodeUpdate) -> Result<UpdatedNode, UpdateError> {
        self.update_local(LocalKey::ANCHOR, update).await
    }

    /// Like [`Self::update_node`], for any of the daemon's nodes.
    ///
    /// # Errors
    /// Returns an [`UpdateError`], in which case nothing has changed.
    pub async fn update_local(&self, key: LocalKey, update: NodeUpdate) -> Result<UpdatedNode, UpdateError> {
        let _turn = self.change_turn.lock().await;

        // The application may restart as soon as we answer, so its sockets have to be on record by then.
        let check = self.status.check(&key);
        let sockets = match check {
            Some(check) if update.draining == Some(true) => check.listening_sockets(),
            _ => None,
        };
        let updated = self.request(|answer| Command::UpdateNode { key, update, sockets, answer }).await;
        self.wait_published().await;
        updated.unwrap_or(Err(UpdateError::Stopping))
    }

    /// Sets whether the application is ready. While it isn't, the node is treated like one that fails its health check.
    pub fn set_ready(&self, is_ready: bool) {
        self.ready.send_replace(is_ready);
    }

    /// Replaces the holds of an engine that has no store for them.
    pub(crate) async fn set_holds(&self, holds: Holds) {
        let _turn = self.change_turn.lock().await;
        let _stopped = self.commands.send(Command::SetHolds(holds)).await;
        self.wait_published().await;
    }

    /// Sets whether the application's process is frozen, which takes its node down but keeps the connections to it.
    pub async fn set_frozen(&self, is_frozen: bool) {
        let _stopped = self.commands.send(Command::SetFrozen(is_frozen)).await;
    }

    /// Reports the application's visible Erlang connections, for [`DisconnectAfter`](super::DisconnectAfter).
    pub async fn set_visible_nodes(&self, names: BTreeSet<NodeName>) {
        let _stopped = self.commands.send(Command::SetVisibleNodes(names)).await;
    }

    /// Checks whether [`Self::apply`] would accept a state.
    ///
    /// # Errors
    /// Fails if the state is invalid, needs a restart, or leaves no room for the attributes that were set at run time.
    pub async fn check_change(&self, desired: DesiredState) -> Result<(), StartError> {
        let checked = self.request(|answer| Command::CheckChange(Box::new(desired), answer)).await;
        checked.unwrap_or(Err(StartError::Stopped))
    }

    /// Switches to a new state. Whatever hasn't changed keeps running. `prepare` is called once the state is accepted, and
    /// before it causes any event.
    ///
    /// # Errors
    /// Fails as [`Self::check_change`] does, in which case nothing has changed.
    pub async fn apply(&self, desired: DesiredState, prepare: impl FnOnce()) -> Result<(), StartError> {
        // No update of the node can use up the room in between.
        let _turn = self.change_turn.lock().await;
        self.check_change(desired.clone()).await?;
        prepare();

        let applied = self.request(|answer| Command::Apply(Box::new(desired), answer)).await;
        self.wait_published().await;
        applied.unwrap_or(Err(StartError::Stopped))
    }

    /// Replaces the cluster's secrets, and leaves the rest of the state as it is.
    pub async fn set_secrets(&self, secrets: Vec<Secret>) -> Result<(), StartError> {
        self.request(|answer| Command::SetSecrets(secrets, answer)).await.unwrap_or(Err(StartError::Stopped))
    }

    /// Whether the engine is running. If it hangs, this never returns.
    pub async fn is_alive(&self) -> bool {
        self.request(Command::Ping).await.is_some()
    }

    /// Waits until the caller can see the effects of all earlier commands, and of the holds that it has stored.
    pub async fn wait_published(&self) {
        self.request(Command::Ping).await;
    }

    async fn request<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Option<T> {
        let (reply, response) = oneshot::channel();
        self.commands.send(command(reply)).await.ok()?;
        response.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_change_reaches_the_controller_only_after_the_one_before_it_is_published() {
        let (commands, mut received) = mpsc::channel(8);
        let events = crate::writer::EventWriter::starting_with(Snapshot::default());
        let handle = EngineHandle {
            cluster: "shop".into(),
            log: events.log().clone(),
            followers: Arc::clone(&events.followers),
            status: Arc::default(),
            counters: Arc::default(),
            commands,
            ready: watch::Sender::new(true),
            change_turn: Arc::default(),
        };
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

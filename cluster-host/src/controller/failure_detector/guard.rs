//! Runs the [`Guard`] of `disconnect_after` with the parent process, which owns the Erlang connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use cluster_core::{NodeName, Obstacle, Reason, membership::Effect};
use cluster_detector::{ConnectionTest, Detector, Guard, GuardOutput};
use cluster_plugin::connectors::stdio;
use tokio::task::JoinSet;
use tracing::{debug, info, warn};

/// Share of the deadline of an attempt in which it may wait. The rest is for the connection.
const WAIT_SHARE: f64 = 0.4;
/// Time before the warning about an obstacle. Each node that starts or stops is one for a moment.
const OBSTACLE_TIME_MIN: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(in crate::controller) struct GuardRuntime {
    pub(super) guard: Guard,
    /// Connections that the guard has not received yet. It needs the detector, which may start later.
    pub(super) visible_nodes: Option<BTreeSet<NodeName>>,
    /// Test that the parent process runs.
    tests: JoinSet<Option<ConnectionTest>>,
    /// Attempts to connect that wait for a permission, with the times of their requests.
    held: BTreeMap<NodeName, Vec<(Effect, Instant)>>,
    /// Attempts that are decided. The controller has not taken them yet.
    pub(super) decided: Vec<(Effect, Result<(), Reason>)>,
    /// Nodes that prevent a closing, each with the time of its warning until that is logged.
    obstacles: BTreeMap<NodeName, Option<Instant>>,
    /// Whether such a warning was logged since the option was last in effect.
    has_warned: bool,
}

impl GuardRuntime {
    pub(super) fn new(disconnect_after: Duration) -> Self {
        let guard = Guard::new(disconnect_after);
        Self {
            guard,
            visible_nodes: None,
            tests: JoinSet::new(),
            held: BTreeMap::new(),
            decided: Vec::new(),
            obstacles: BTreeMap::new(),
            has_warned: false,
        }
    }

    /// Holds an attempt to connect, until it appears in `decided`.
    pub(in crate::controller) fn hold(&mut self, effect: Effect, is_new: bool, now: Instant) {
        if let Effect::Connect { node, deadline, .. } = &effect {
            self.guard.request_dial(node.name(), is_new, now + deadline.mul_f64(WAIT_SHARE));
            self.held.entry(node.name().clone()).or_default().push((effect, now));
        }
    }

    /// Drops the attempts for which a condition is true.
    pub(in crate::controller) fn cancel(&mut self, is_cancelled: impl Fn(&Effect) -> bool) {
        self.held.values_mut().for_each(|held| held.retain(|(effect, _)| !is_cancelled(effect)));
        self.decided.retain(|(effect, _)| !is_cancelled(effect));
    }

    /// Returns the result of the running test. It is cancel safe, and returns `None` if no test runs.
    pub(super) async fn next_test(&mut self) -> Option<Option<ConnectionTest>> {
        Some(self.tests.join_next().await?.ok().flatten())
    }

    /// Logs each lasting obstacle once. Nodes with the same cause share a line.
    pub(super) fn log_obstacles(&mut self, detector: &Detector, now: Instant) {
        let earlier = std::mem::take(&mut self.obstacles);
        let mut lines = BTreeMap::<_, Vec<String>>::new();
        for Obstacle { node, reason, help, .. } in self.guard.obstacles(detector) {
            let mut warn_at = earlier.get(&node).copied().unwrap_or(Some(now + OBSTACLE_TIME_MIN));
            if warn_at.take_if(|at| *at <= now).is_some() {
                lines.entry((reason, help)).or_default().push(node.to_string());
            }
            self.obstacles.insert(node, warn_at);
        }
        for ((reason, help), nodes) in lines {
            warn!(nodes = %nodes.join(","), reason, help, "disconnect_after not in effect");
            self.has_warned = true;
        }
        if self.obstacles.is_empty() && std::mem::take(&mut self.has_warned) {
            info!("disconnect_after in effect");
        }
    }

    /// Advances the guard, and carries out its outputs.
    pub(super) fn advance(&mut self, detector: &mut Detector, now: Instant) {
        if let Some(names) = self.visible_nodes.take() {
            self.guard.set_connections(detector, names, now);
        }
        self.guard.advance(detector, now);
        while let Some(output) = self.guard.poll_output() {
            match output {
                GuardOutput::Test(limit) => drop(self.tests.spawn(test(limit))),
                GuardOutput::Close(nodes) => {
                    stdio::close_connections(&nodes);
                    for node in nodes {
                        warn!(%node, reason = "no connected node reaches its machine", "connection closed");
                    }
                }
                GuardOutput::Kept(node, reason) => {
                    let (reason, help) = (reason.message(), reason.help());
                    warn!(%node, reason, help, "connection to an unreachable node kept");
                }
                GuardOutput::Dial(node, result) => {
                    for (mut effect, since) in self.held.remove(&node).unwrap_or_default() {
                        if let Effect::Connect { deadline, .. } = &mut effect {
                            *deadline = deadline.saturating_sub(now - since);
                        }
                        self.decided.push((effect, result.clone()));
                    }
                }
            }
        }
    }
}

async fn test(limit: Duration) -> Option<ConnectionTest> {
    match stdio::test_connections(limit).await {
        Ok((connected, silent)) => {
            debug!(?connected, ?silent, "connections tested");
            Some(ConnectionTest { connected, silent })
        }
        // The guard reports the failure with its effect.
        Err(error) => {
            debug!(%error, "cannot test the connections");
            None
        }
    }
}

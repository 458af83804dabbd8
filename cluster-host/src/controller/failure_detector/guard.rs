//! Runs the [`Guard`] of `disconnect_after` with the parent process, which owns the Erlang connections.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use cluster_core::{NodeName, Reason, membership::Effect};
use cluster_detector::{ConnectionTest, Detector, Guard, GuardOutput};
use cluster_plugin::connectors::stdio;
use tokio::task::JoinSet;
use tracing::{debug, warn};

/// Share of the deadline of an attempt in which it may wait. The rest is for the connection.
const WAIT_SHARE: f64 = 0.4;

#[derive(Debug)]
pub(in crate::controller) struct GuardRuntime {
    pub(super) guard: Guard,
    /// Test that the parent process runs.
    tests: JoinSet<Option<ConnectionTest>>,
    /// Attempts to connect that wait for a permission, with the times of their requests.
    held: BTreeMap<NodeName, Vec<(Effect, Instant)>>,
    /// Attempts that are decided. The controller has not taken them yet.
    pub(super) decided: Vec<(Effect, Result<(), Reason>)>,
}

impl GuardRuntime {
    pub(super) fn new(disconnect_after: Duration) -> Self {
        let guard = Guard::new(disconnect_after);
        Self { guard, tests: JoinSet::new(), held: BTreeMap::new(), decided: Vec::new() }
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

    /// Advances the guard, and carries out its outputs.
    pub(super) fn advance(&mut self, detector: &mut Detector, now: Instant) {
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

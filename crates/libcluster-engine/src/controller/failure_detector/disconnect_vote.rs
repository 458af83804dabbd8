//! Drives the [`Guard`](cluster_detector::Guard), which implements `disconnect_after`.
//!
//! Erlang keeps its connections to a dead machine open for about a minute. The guard closes them sooner, once
//! the remaining nodes agree, and defers each *dial* (connection attempt) until it's safe. See
//! `docs/guides/dead-machines.md`.
//!
//! The Erlang node that started the daemon, its *parent process*, owns the connections. So it tests and
//! closes them for the guard, as an [`ErlangNode`](crate::ErlangNode).

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use cluster_core::{DisconnectObstacle, NodeName, Reason, membership::Effect};
use cluster_detector::{GuardOutput, Protocol};
use tracing::{info, warn};

use crate::controller::output::DetectorOutput;

/// The share of a dial's deadline that it may spend waiting for permission. The rest is for connecting.
const WAIT_SHARE: f64 = 0.4;
/// How long a node must be an [`DisconnectObstacle`] to closing connections before we warn. Every node that starts or
/// stops is briefly one.
const OBSTACLE_TIME_MIN: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct GuardedDials {
    /// Dials that are waiting for permission, and when each was requested.
    deferred: BTreeMap<NodeName, Vec<(Effect, Instant)>>,
    /// Dials that the guard has ruled on, until the controller takes them.
    pub(super) decided: Vec<(Effect, Result<(), Reason>)>,
    /// Nodes that prevent closing a connection. Each has the time its warning is due, or `None` once it's
    /// logged.
    obstacles: BTreeMap<NodeName, Option<Instant>>,
    /// Whether we have warned since the option was last in effect.
    has_warned: bool,
}

impl GuardedDials {
    /// Defers a dial until the guard has ruled on it. It then appears in `decided`.
    pub(super) fn defer(&mut self, protocol: &mut Protocol, effect: Effect, is_new: bool, now: Instant) {
        if let Effect::Connect { node, deadline, .. } = &effect {
            protocol.request_dial(node.name(), is_new, now + deadline.mul_f64(WAIT_SHARE));
            self.deferred.entry(node.name().clone()).or_default().push((effect, now));
        }
    }

    /// Drops the dials that match, whether or not they have been ruled on.
    pub(super) fn cancel(&mut self, is_cancelled: impl Fn(&Effect) -> bool) {
        self.deferred.values_mut().for_each(|deferred| deferred.retain(|(effect, _)| !is_cancelled(effect)));
        self.decided.retain(|(effect, _)| !is_cancelled(effect));
    }

    /// Logs each lasting obstacle once. Nodes with the same cause share a line.
    pub(super) fn log_obstacles(&mut self, protocol: &Protocol, now: Instant) {
        let (Some(guard), Some(detector)) = (protocol.guard(), protocol.detector()) else { return };
        let earlier = std::mem::take(&mut self.obstacles);
        let mut lines = BTreeMap::<_, Vec<String>>::new();
        for DisconnectObstacle { node, reason, help, .. } in guard.obstacles(detector) {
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

        if self.obstacles.is_empty() && self.has_warned {
            self.has_warned = false;
            info!("disconnect_after in effect");
        }
    }

    /// Carries out what the guard has decided, and returns what the Erlang node has to do for that.
    pub(super) fn execute(&mut self, output: GuardOutput, now: Instant) -> Option<DetectorOutput> {
        match output {
            GuardOutput::Test(limit) => return Some(DetectorOutput::TestConnections(limit)),
            GuardOutput::Close(nodes) => {
                for node in &nodes {
                    warn!(%node, reason = "no connected node reaches its machine", "connection closed");
                }
                return Some(DetectorOutput::CloseConnections(nodes));
            }
            GuardOutput::Kept(node, reason) => {
                let help = reason.help();
                let reason = reason.message();
                warn!(%node, reason, help, "connection to an unreachable node kept");
            }
            GuardOutput::Dial(node, result) => {
                for (mut effect, since) in self.deferred.remove(&node).unwrap_or_default() {
                    // The time spent waiting comes out of the dial's deadline.
                    if let Effect::Connect { deadline, .. } = &mut effect {
                        *deadline = deadline.saturating_sub(now - since);
                    }
                    self.decided.push((effect, result.clone()));
                }
            }
        }
        None
    }
}

//! A node as one source reported it, and whether the source still confirms it.

use std::time::{Duration, Instant, SystemTime};

use super::prune::PrunePolicy;
use crate::{
    connections::Reachability,
    node::Node,
    status::{MissingCause, MissingNode},
    time::Now,
};

/// Time that a node stays a member while it is down and its source receives no heartbeats from it.
///
/// A crashed node stays visible for an operator, and outlasts a reboot. Serf keeps a failed node for 24 hours
/// (`reconnect_timeout`). This time is shorter, because containers return under new names.
pub const FORGET_AFTER: Duration = Duration::from_hours(1);

/// Parts of a source, one bit for each. A source without parts has one.
pub(super) type Parts = u64;

#[derive(Debug)]
pub(crate) struct ReportedNode {
    /// The node as it was last reported.
    pub(crate) node: Node,
    pub(crate) since: SystemTime,
    /// When the node itself was last reported. An unchanged list does not renew this.
    pub(super) reported_at: Instant,
    /// Parts that report the node. For a restored or replaced node, all parts that may still report it.
    pub(super) parts: Parts,
    pub(crate) status: Status,
}

/// Whether a source confirms a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Confirmed,
    /// The next report of the node confirms it again.
    Unconfirmed {
        absence: Absence,
        since: Now,
    },
}

/// Why a source does not confirm a node that it reported before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Absence {
    /// Its complete answers do not contain the node. From `others_since` on they contained other nodes.
    Missing { others_since: Option<Now> },
    /// No heartbeat arrived in time.
    Silent,
    /// The daemon has restarted, and the source has not answered yet.
    Restored,
    /// The configuration of the source has changed, and the source has not answered yet.
    Replaced,
}

impl ReportedNode {
    pub(super) fn new(node: Node, parts: Parts, now: Now) -> Self {
        Self { node, since: now.wall, reported_at: now.instant, parts, status: Status::Confirmed }
    }

    pub(crate) fn absence(&self) -> Option<Absence> {
        match self.status {
            Status::Confirmed => None,
            Status::Unconfirmed { absence, .. } => Some(absence),
        }
    }

    /// Returns when the node is removed unless its source reports it again.
    pub(crate) fn removed_at(&self, prune: &PrunePolicy, reachability: Reachability) -> Option<Now> {
        let Status::Unconfirmed { absence, since } = self.status else { return None };
        let latest = |since: Now, down: Now| if down.instant > since.instant { down } else { since };
        match (absence, reachability) {
            _ if prune.never => None,
            (Absence::Missing { .. }, Reachability::Down { .. }) => Some(since),
            (Absence::Missing { others_since }, Reachability::Up | Reachability::Unknown) => {
                let held = since.later(prune.hold);
                let removed = others_since.map(|since| since.later(prune.after));
                removed.filter(|removed| removed.instant < held.instant).or(Some(held))
            }
            (Absence::Silent, Reachability::Down { since: down }) => {
                Some(latest(since, down).later(FORGET_AFTER))
            }
            (Absence::Silent, Reachability::Unknown) => Some(since.later(FORGET_AFTER)),
            (Absence::Silent, Reachability::Up) | (Absence::Restored | Absence::Replaced, _) => None,
        }
    }

    /// Describes a node that its source does not confirm, for `explain` and the status.
    pub(crate) fn missing(&self, prune: &PrunePolicy, reachability: Reachability) -> Option<MissingNode> {
        let Status::Unconfirmed { absence, since } = self.status else { return None };
        let removed_at = self.removed_at(prune, reachability).map(|at| at.wall);
        let (cause, reason) = match absence {
            Absence::Missing { others_since: Some(_) } => {
                (MissingCause::NotListed, "its strategy does not report it any more")
            }
            Absence::Missing { others_since: None } => {
                (MissingCause::NoNodes, "the answers of its strategy are empty")
            }
            Absence::Silent => (MissingCause::Silent, "no heartbeats arrive from it"),
            Absence::Restored => {
                (MissingCause::NoAnswer, "its strategy has not reported it since the daemon restarted")
            }
            Absence::Replaced => {
                (MissingCause::NoAnswer, "its strategy has not reported it since the configuration changed")
            }
        };
        let stays = match cause {
            _ if removed_at.is_some() => "",
            MissingCause::NoAnswer => "; it stays until the strategy has answered",
            _ if prune.never => "; it stays because `prune` is \"never\"",
            _ => "; it stays while its connection is up",
        };
        let (name, reason) = (self.node.name().clone(), format!("{reason}{stays}").into());
        Some(MissingNode { name, cause, reason, since: since.wall, removed_at })
    }

    /// Postpones the removal by a time in which the source could not report.
    pub(super) fn skip(&mut self, time: Duration) {
        if let Status::Unconfirmed { absence, since } = &mut self.status {
            *since = since.later(time);
            if let Absence::Missing { others_since: Some(since) } = absence {
                *since = since.later(time);
            }
        }
    }
}

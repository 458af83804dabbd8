//! Change from rare to frequent heartbeats, when the failure detector does not watch all members any more.
//!
//! The heartbeat of a new node precedes its first answer, by seconds if the cluster is overloaded. Frequent heartbeats
//! of all nodes would add to that load. So the other daemons learn only of a gap that lasts.

use std::time::{Duration, Instant};

/// The delay is this part of the heartbeat time-out. The rest is the time for the frequent heartbeats.
const DELAY_DIVISOR: u32 = 4;

/// Each state leads to `Complete` when the failure detector watches all members.
#[derive(Debug, Default, Clone, Copy)]
pub(super) enum Monitoring {
    /// A member that is not watched leads to `Delayed`.
    Complete,
    /// The time `until` leads to `Requested`.
    Delayed { until: Instant, deadline: Instant },
    /// The heartbeats request frequent ones. The `deadline` leads to `Incomplete`.
    Requested { since: Instant, deadline: Instant },
    #[default]
    Incomplete,
}

impl Monitoring {
    /// Handles [`LocalNode::monitored`](cluster_sdk::LocalNode::monitored).
    pub(super) fn set(&mut self, is_monitored: bool, now: Instant, timeout: Duration) {
        *self = match *self {
            _ if is_monitored => Self::Complete,
            Self::Complete => Self::Delayed { until: now + timeout / DELAY_DIVISOR, deadline: now + timeout },
            other => other,
        };
    }

    /// Whether the heartbeats state that all members are watched.
    pub(super) fn is_announced(self) -> bool {
        matches!(self, Self::Complete | Self::Delayed { .. })
    }

    /// Handles a node with libcluster, which will never answer.
    pub(super) fn end_delay(&mut self, now: Instant) {
        if let Self::Delayed { until, .. } = self {
            *until = now;
        }
    }

    /// Returns whether the delay has just ended.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> bool {
        match *self {
            Self::Delayed { until, deadline } if until <= now => {
                // After a pause of the daemon, the other nodes still need their time.
                *self = Self::Requested { since: now, deadline: deadline + (now - until) };
                true
            }
            _ => false,
        }
    }

    /// Returns the time of the request, once, when each living node should have followed it. A node that has not is
    /// silent, although its last heartbeat had the long time-out of a rare one.
    pub(super) fn take_deadline(&mut self, now: Instant) -> Option<Instant> {
        match *self {
            Self::Requested { since, deadline } if deadline <= now => {
                *self = Self::Incomplete;
                Some(since)
            }
            _ => None,
        }
    }

    pub(super) fn poll_timeout(self) -> Option<Instant> {
        match self {
            Self::Delayed { until: due, .. } | Self::Requested { deadline: due, .. } => Some(due),
            Self::Complete | Self::Incomplete => None,
        }
    }
}

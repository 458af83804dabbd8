//! Decides when to switch from rare back to frequent heartbeats, because the failure detector has stopped
//! watching all members.
//!
//! Short gaps are normal: a new node's heartbeat arrives before its first answer to a ping, by seconds if the
//! cluster is overloaded. Speeding up everyone's heartbeats would add to that load, so we only announce a gap
//! that lasts.

use std::time::{Duration, Instant};

/// The delay is this fraction of the heartbeat timeout. The rest is left for the frequent heartbeats to
/// arrive.
const DELAY_DIVISOR: u32 = 4;

/// Any state returns to `Complete` once the failure detector watches all members.
#[derive(Debug, Default, Clone, Copy)]
pub(super) enum Monitoring {
    /// All members are watched. An unwatched one leads to `Delayed`.
    Complete,
    /// There is a gap that we haven't announced. At `until`, this becomes `Requested`.
    Delayed { until: Instant, deadline: Instant },
    /// Our heartbeats ask everyone for frequent ones. At `deadline`, this becomes `Incomplete`.
    Requested { since: Instant, deadline: Instant },
    /// Heartbeats are what shows that members are alive.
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

    /// Announces the gap now. A libcluster node will never answer a ping, so there's no point in waiting.
    pub(super) fn end_delay(&mut self, now: Instant) {
        if let Self::Delayed { until, .. } = self {
            *until = now;
        }
    }

    /// Returns whether the delay has just ended.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> bool {
        match *self {
            Self::Delayed { until, deadline } if until <= now => {
                // If we were paused past `until`, the others still need their full time to respond.
                tracing::debug!("some members are not monitored; requesting frequent heartbeats");
                *self = Self::Requested { since: now, deadline: deadline + (now - until) };
                true
            }
            _ => false,
        }
    }

    /// Returns the time of our request, once, when every live node should have responded to it. A node that
    /// hasn't is silent, even though its last, rare heartbeat came with a long timeout.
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

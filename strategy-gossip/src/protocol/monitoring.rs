//! Decides when to switch from [rare back to frequent](super#terms) heartbeats.
//!
//! Rare heartbeats are only enough while the failure detector watches all members. If there is a *gap*, a
//! member that it doesn't watch, then only heartbeats can show that this member has died. So we announce the
//! gap in our own heartbeats, which asks everyone for frequent ones.
//!
//! Short gaps are normal: a new node's heartbeat arrives before its first answer to a ping, by seconds if the
//! cluster is overloaded. Speeding up everyone's heartbeats would add to that load, so we only announce a gap
//! that lasts.

use std::time::{Duration, Instant};

/// A gap is announced after the heartbeat timeout divided by this. The rest of the timeout is left for the
/// frequent heartbeats to arrive.
const DELAY_DIVISOR: u32 = 4;

/// Whether the failure detector watches all members, and if not, how far the switch to frequent heartbeats
/// has got. Any state returns to `Complete` once it watches all of them.
#[derive(Debug, Default, Clone, Copy)]
pub(super) enum Monitoring {
    /// All members are watched, so rare heartbeats are enough. A gap leads to `Delayed`.
    Complete,
    /// There is a gap, but it may close by itself, so our heartbeats don't mention it yet. At `until`, this
    /// becomes `Requested`.
    Delayed { until: Instant, deadline: Instant },
    /// We have been asking for frequent heartbeats since `since`, and the other nodes have until `deadline`
    /// to respond. Then this becomes `Incomplete`.
    Requested { since: Instant, deadline: Instant },
    /// Some members aren't watched, or there is no failure detector. We rely on frequent heartbeats to show
    /// who is alive.
    #[default]
    Incomplete,
}

impl Monitoring {
    /// Handles [`LocalNode::monitored`](cluster_sdk::LocalNode::monitored).
    pub(super) fn set(&mut self, is_monitored: bool, now: Instant, timeout: Duration) {
        if is_monitored {
            *self = Self::Complete;
        } else if matches!(self, Self::Complete) {
            *self = Self::Delayed { until: now + timeout / DELAY_DIVISOR, deadline: now + timeout };
        }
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

    /// Once the deadline has passed, moves on to `Incomplete`, and returns when we asked for frequent
    /// heartbeats. A node that we haven't heard since then is silent, even though its last, rare heartbeat
    /// came with a long timeout.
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

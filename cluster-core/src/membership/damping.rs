//! Flap damping for the failure detector: a member that keeps becoming unreachable stays down for a while.
//! This is part of the dead-member rule in `docs/reference/membership.md`.

use std::time::{Duration, Instant};

use cluster_types::internal::later;

use crate::connections::STABLE_AFTER;

/// A second loss within this time is a flap.
const FLAP_WINDOW: Duration = Duration::from_mins(1);
/// Longest time from a damped member's first answer to its release. Without this limit, a flapping network would keep
/// the whole cluster down.
const DAMPED_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Damping {
    /// When the member last became unreachable.
    lost_at: Option<Instant>,
    state: DampingState,
}

#[derive(Debug, Clone, Copy, Default)]
enum DampingState {
    /// The member isn't damped. A flap leads to `Unreachable`.
    #[default]
    Off,
    /// The member has flapped, and hasn't answered since. An answer leads to `Answering`, or to `Off` after a long
    /// outage or past the `limit`. The first answer sets `limit`, the latest time for the release.
    Unreachable { limit: Option<Instant> },
    /// The member answers again, but stays down. A loss leads back to `Unreachable`, and reaching `until` to `Due`.
    Answering { until: Instant, limit: Instant },
    /// The wait is over, but the member may have just died again, so it takes one more answer to reach `Off`. A loss
    /// leads back to `Unreachable`.
    Due { limit: Instant },
}

impl Damping {
    /// Handles a member that was answering and has become unreachable.
    pub(super) fn handle_loss(&mut self, now: Instant) {
        self.state = match self.state {
            // The limit carries over, so that further flaps can't extend it.
            DampingState::Answering { limit, .. } | DampingState::Due { limit } => {
                DampingState::Unreachable { limit: Some(limit) }
            }
            _ if self.is_recent(now) => DampingState::Unreachable { limit: None },
            _ => DampingState::Off,
        };
        self.lost_at = Some(now);
    }

    pub(super) fn handle_answer(&mut self, now: Instant) {
        if let DampingState::Due { .. } = self.state {
            self.state = DampingState::Off;
        } else if let DampingState::Unreachable { limit } = self.state {
            let limit = limit.unwrap_or_else(|| later(now, DAMPED_MAX));
            let until = later(now, STABLE_AFTER).min(limit);
            // A long outage wasn't a flap, and past the limit we release the member regardless.
            let is_damped = self.is_recent(now) && now < until;
            self.state = if is_damped { DampingState::Answering { until, limit } } else { DampingState::Off };
        }
    }

    /// Returns whether the wait has just ended, so that the member must answer once more.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> bool {
        match self.state {
            DampingState::Answering { until, limit } if until <= now => {
                self.state = DampingState::Due { limit };
                true
            }
            _ => false,
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        match self.state {
            DampingState::Answering { until, .. } => Some(until),
            DampingState::Off | DampingState::Unreachable { .. } | DampingState::Due { .. } => None,
        }
    }

    pub(super) fn is_damped(&self) -> bool {
        !matches!(self.state, DampingState::Off)
    }

    fn is_recent(&self, now: Instant) -> bool {
        self.lost_at.is_some_and(|at| now <= later(at, FLAP_WINDOW))
    }
}

//! Broadcasts that still have copies to send.
//!
//! News goes out by UDP and isn't acknowledged, so it is repeated over several rounds in case it gets lost.

use std::time::Instant;

use crate::message::{Alert, Departure, NodeId};

/// How many times a broadcast is sent. If all copies get lost, the digest reveals it.
pub(super) const BROADCAST_COPIES: u8 = 3;

#[derive(Debug, Default)]
pub(super) struct Broadcasts {
    description_copies: u8,
    pub(super) alerts: Copies<Alert>,
    /// The silent peers that our search has found.
    pub(super) found: Copies<NodeId>,
    /// The goodbyes that we had missed.
    pub(super) departures: Copies<(NodeId, Departure)>,
}

/// The copies of the local node's goodbye, which have their own pace.
#[derive(Debug)]
pub(super) struct Goodbye {
    pub(super) copies_left: u8,
    pub(super) due: Instant,
}

/// Items of news, each with its remaining copies, of which there is at least one.
#[derive(Debug)]
pub(super) struct Copies<T>(Vec<(T, u8)>);

impl Broadcasts {
    pub(super) fn is_empty(&self) -> bool {
        self.description_copies == 0
            && self.alerts.0.is_empty()
            && self.found.0.is_empty()
            && self.departures.0.is_empty()
    }

    pub(super) fn add_description(&mut self) {
        self.description_copies = BROADCAST_COPIES;
    }

    /// Takes one copy of the local description. Returns whether one was left.
    pub(super) fn take_description(&mut self) -> bool {
        let is_left = self.description_copies > 0;
        self.description_copies = self.description_copies.saturating_sub(1);
        is_left
    }
}

impl<T> Default for Copies<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Copy + PartialEq> Copies<T> {
    pub(super) fn add(&mut self, item: T) {
        self.0.push((item, BROADCAST_COPIES));
    }

    /// Drops an item that another daemon has announced before any of our copies went out.
    pub(super) fn cancel_unsent(&mut self, item: T) {
        self.0.retain(|it| *it != (item, BROADCAST_COPIES));
    }

    /// Takes one copy of each item.
    pub(super) fn take(&mut self) -> Vec<T> {
        let items = self.0.iter().map(|(item, _)| *item).collect();
        self.0.retain_mut(|(_, copies)| {
            *copies -= 1;
            *copies > 0
        });
        items
    }
}

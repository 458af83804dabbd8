//! Notices that a member list has lost a page, and decides when to ask for it again.
//!
//! A list's pages are sent in one burst, and none is acknowledged. Without this, the members on a lost page would stay
//! unknown until the next regular request, which is more than a minute away among 400 nodes.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use crate::{datagram::PeerAddress, message::Page};

/// How long we wait for the next page. It doubles with each attempt. The pages are sent together, so the wait
/// depends on neither the round trip nor the timeout.
const WAIT_FIRST: Duration = Duration::from_millis(100);
/// How often a list is fetched again. A network that keeps losing pages is left to the regular requests.
const ATTEMPTS_MAX: u32 = 4;

/// A list of which some pages have arrived.
#[derive(Debug)]
pub(super) struct PartialList {
    pub(super) from: PeerAddress,
    /// The sender's name for the topology.
    pub(super) topology: String,
    /// The indexes of the pages that have arrived since the last request.
    received: BTreeSet<u16>,
    attempts: u32,
    /// When the missing pages count as lost.
    pub(super) due: Instant,
}

impl PartialList {
    pub(super) fn new(from: PeerAddress, topology: &str, now: Instant) -> Self {
        Self { from, topology: topology.to_owned(), received: BTreeSet::new(), attempts: 0, due: now }
    }

    /// Records a page. Returns whether the list is complete.
    pub(super) fn add(&mut self, page: Page, now: Instant) -> bool {
        self.received.insert(page.index);
        self.due = now + self.wait();
        self.received.len() >= page.count.into()
    }

    /// Begins the next attempt, or returns `false` if there have been enough. The list may have changed in the
    /// meantime, so the earlier pages don't count.
    pub(super) fn retry(&mut self, now: Instant) -> bool {
        self.attempts += 1;
        self.received.clear();
        self.due = now + self.wait();
        self.attempts <= ATTEMPTS_MAX
    }

    fn wait(&self) -> Duration {
        WAIT_FIRST * (1 << self.attempts)
    }
}

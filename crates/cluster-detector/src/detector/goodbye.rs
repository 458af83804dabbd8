//! The copies of the local node's goodbye, which have their own pace.

use std::time::{Duration, Instant};

use super::{
    context::Context,
    news::{COPIES, News},
};
use crate::{peer::Peer, peers::around, timing::PROBE_INTERVAL};

/// Time between two copies. The process is waiting to exit, so it's shorter than a round, whatever the timeout. It's
/// still long enough for a handshake on a local network.
const GOODBYE_INTERVAL: Duration = Duration::from_millis(10);
/// How many silent peers get the goodbye too. They may only be paused, and in a pair, no witness could tell them later.
const SILENT_RECEIVERS_MAX: usize = 32;

#[derive(Debug)]
pub(super) struct Goodbye {
    copies_left: u8,
    due: Instant,
}

impl Goodbye {
    /// Marks the local node as having left. The first copy is due at once.
    pub(super) fn new(context: &mut Context, now: Instant) -> Self {
        let description = &mut context.local.description;
        description.node = description.node.clone().with_left();
        description.revision.advance();
        Self { copies_left: COPIES, due: now }
    }

    /// Sends the next copy, if it's due.
    pub(super) fn handle_timeout(&mut self, context: &mut Context, news: &News, now: Instant) {
        if now < self.due {
            return;
        }
        if self.is_complete() {
            // The daemon may keep running for a copy over TCP, and a deadline in the past would make it spin.
            self.due = now + PROBE_INTERVAL;
            return;
        }
        self.copies_left -= 1;
        self.due = now + GOODBYE_INTERVAL;

        news.send_description(context);

        let peers = &context.peers;
        let needs_it = |peer: &Peer| peer.lists_us() && !peer.has_left();
        let silent = around(peers.dead(), context.local.id).filter(|id| peers.get(*id).is_some_and(needs_it));
        let silent = Vec::from_iter(silent.take(SILENT_RECEIVERS_MAX));
        context.send(context.destinations(&silent), context.local.news());
    }

    pub(super) fn poll_timeout(&self) -> Instant {
        self.due
    }

    /// Whether all copies have gone out.
    pub(super) fn is_complete(&self) -> bool {
        self.copies_left == 0
    }
}

//! Decides which `libcluster_postgres` nodes are alive, without doing I/O or reading the clock.
//!
//! Their heartbeats carry only a name. Each node has its own interval, which can be anything because
//! `libcluster_postgres` never drops a node, so we measure it:
//! <https://github.com/supabase/libcluster_postgres/blob/main/lib/strategy.ex>.
//!
//! None of this is saved, so a daemon that restarts has to hear each node again. Without a connector, a node with a long
//! interval can be `down` until its next heartbeat.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use cluster_sdk::NodeName;
use tokio::time::Instant;

/// How many of its intervals a node may be silent.
const SILENT_INTERVALS_MAX: u32 = 3;
/// The default in `libcluster_postgres`. Faster nodes get just as much time.
const INTERVAL_MIN: Duration = Duration::from_secs(5);
/// The interval that we assume until it's measured. It's the longest that our own nodes can have.
const ASSUMED_INTERVAL: Duration = Duration::from_secs(60);
/// How long to remember a silent node, which is as long as it stays a member.
const SILENCE_MAX: Duration = Duration::from_secs(3_600);
const PEERS_MAX: usize = 10_000;

/// A handle to the [`Peers`] of one topology. They outlive its connections, or a slow node would be missing after each
/// reconnect.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedPeers(Arc<Mutex<Peers>>);

/// The nodes that have sent heartbeats on the channel, which includes those that use this strategy.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    peers: BTreeMap<NodeName, Peer>,
    /// When we last knew that the connection worked.
    connected_at: Option<Instant>,
}

/// What the table says about a node.
#[derive(Debug, Clone, Copy)]
pub(crate) enum TableEntry {
    Living,
    Left { read_at: Instant },
}

#[derive(Debug)]
struct Peer {
    /// When its last heartbeat arrived, moved forward by the time that we've been disconnected since.
    heard_at: Instant,
    /// Whether we may have missed a heartbeat since then.
    is_interrupted: bool,
    /// The last two gaps between heartbeats. One isn't enough, because a restart cuts it short.
    gaps: [Option<Duration>; 2],
    authority: Authority,
}

/// Whether a node's heartbeats count, or its entry in the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Authority {
    /// The heartbeats count, until a list has an entry for the node.
    Heard,
    /// The entry is later than the last heartbeat, so its end is the node's end. Lasts until the next heartbeat.
    Superseded,
    /// The node has left the table and gone back to `libcluster_postgres`. Lasts until it has a living entry.
    Returned,
}

impl SharedPeers {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Peers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Peers {
    /// Handles a new connection. The time without one doesn't count against any node.
    pub(crate) fn handle_connected(&mut self, now: Instant) {
        let outage = now - self.connected_at.unwrap_or(now);
        self.connected_at = Some(now);

        for peer in self.peers.values_mut() {
            peer.heard_at = now.min(peer.heard_at + outage);
            peer.is_interrupted = true;
        }
    }

    /// Handles a heartbeat. Returns whether its node is new or was silent.
    pub(crate) fn handle_heartbeat(&mut self, name: NodeName, now: Instant) -> bool {
        if let Some(peer) = self.peers.get_mut(&name) {
            let was_silent = peer.is_silent(now);
            peer.handle_heartbeat(now);
            return was_silent;
        }

        if self.peers.len() >= PEERS_MAX {
            self.peers.retain(|_, peer| !peer.is_silent(now));
        }
        let has_room = self.peers.len() < PEERS_MAX;
        if has_room {
            let peer =
                Peer { heard_at: now, is_interrupted: false, gaps: [None; 2], authority: Authority::Heard };
            self.peers.insert(name, peer);
        }
        has_room
    }

    /// Handles a list of the table. Returns the nodes that are alive according to their heartbeats alone.
    pub(crate) fn handle_list(
        &mut self,
        entry: impl Fn(&NodeName) -> Option<TableEntry>,
        now: Instant,
    ) -> Vec<NodeName> {
        self.connected_at = Some(now);
        self.peers.retain(|_, peer| now - peer.heard_at < SILENCE_MAX);

        let mut living = Vec::new();
        for (name, peer) in &mut self.peers {
            if let Some(entry) = entry(name) {
                peer.handle_entry(entry);
            }
            if peer.authority != Authority::Superseded && !peer.is_silent(now) {
                living.push(name.clone());
            }
        }
        living
    }
}

impl Peer {
    fn handle_heartbeat(&mut self, now: Instant) {
        if !self.is_interrupted {
            self.gaps = [Some(now - self.heard_at), self.gaps[0]];
        }
        self.heard_at = now;
        self.is_interrupted = false;
        if self.authority == Authority::Superseded {
            self.authority = Authority::Heard;
        }
    }

    fn handle_entry(&mut self, entry: TableEntry) {
        match (entry, self.authority) {
            (TableEntry::Left { read_at }, Authority::Heard) if read_at < self.heard_at => {
                self.authority = Authority::Returned;
                // They were those of the process that has left.
                self.gaps = [None; 2];
            }
            // A new connection reads the old entry again.
            (TableEntry::Left { .. }, Authority::Returned) => {}
            (TableEntry::Left { .. } | TableEntry::Living, _) => self.authority = Authority::Superseded,
        }
    }

    fn is_silent(&self, now: Instant) -> bool {
        let [last, previous] = self.gaps.map(|gap| gap.unwrap_or(ASSUMED_INTERVAL));
        let interval = last.max(previous).max(INTERVAL_MIN);
        now - self.heard_at >= interval * SILENT_INTERVALS_MAX
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// One node's heartbeats, with times in seconds.
    struct Timeline {
        peers: Peers,
        start: Instant,
    }

    impl Timeline {
        fn new() -> Self {
            Self { peers: Peers::default(), start: Instant::now() }
        }

        fn at(&self, second: u64) -> Instant {
            self.start + Duration::from_secs(second)
        }

        /// Lists once a second. Returns the seconds in which the node was missing.
        fn run(&mut self, seconds: Range<u64>, heartbeats: &[u64], entry: Option<TableEntry>) -> Vec<u64> {
            let mut missing = Vec::new();
            for second in seconds {
                let now = self.at(second);
                if heartbeats.contains(&second) {
                    self.peers.handle_heartbeat("old@h".parse().unwrap(), now);
                }
                if self.peers.handle_list(|_| entry, now).is_empty() {
                    missing.push(second);
                }
            }
            missing
        }
    }

    #[test]
    fn a_node_is_listed_until_it_has_missed_three_of_its_own_heartbeats() {
        for interval in [5, 10, 30, 60, 170] {
            let heartbeats = [0, 1, 2, 3].map(|beat| beat * interval);
            assert_eq!(Timeline::new().run(0..6 * interval + 1, &heartbeats, None), [6 * interval]);
        }
    }

    #[test]
    fn an_even_slower_node_is_missing_only_until_its_second_heartbeat() {
        let missing = Timeline::new().run(0..2_400, &[0, 600, 1_200, 1_800], None);
        assert_eq!(missing, Vec::from_iter(180..600));
    }

    #[test]
    fn a_restart_does_not_make_a_slow_node_look_fast() {
        assert_eq!(Timeline::new().run(0..120, &[0, 1, 31, 61, 62, 92], None), [0; 0]);
    }

    #[test]
    fn an_outage_neither_drops_a_slow_node_nor_counts_as_its_interval() {
        let mut timeline = Timeline::new();
        timeline.run(0..61, &[0, 30, 60], None);

        timeline.peers.handle_connected(timeline.at(5_000));
        assert_eq!(timeline.run(5_000..5_116, &[5_025], None), [5_115]);
    }

    #[test]
    fn heartbeats_do_not_keep_a_node_whose_entry_has_ended() {
        let mut crashed = Timeline::new();
        crashed.run(0..2, &[0], Some(TableEntry::Living));
        assert_eq!(crashed.run(2..4, &[], None), [2, 3]);

        let mut stopped = Timeline::new();
        stopped.run(0..2, &[0], Some(TableEntry::Living));
        let entry = TableEntry::Left { read_at: stopped.at(2) };
        assert_eq!(stopped.run(2..4, &[2], Some(entry)), [2, 3]);
    }

    #[test]
    fn a_node_that_goes_back_to_libcluster_postgres_stays_listed_after_a_reconnect() {
        let mut timeline = Timeline::new();
        timeline.run(0..7, &[0, 3, 6], Some(TableEntry::Living));
        let entry = TableEntry::Left { read_at: timeline.at(7) };
        assert_eq!(timeline.run(7..30, &[9], Some(entry)), [7, 8]);

        timeline.peers.handle_connected(timeline.at(30));
        let entry = TableEntry::Left { read_at: timeline.at(30) };
        assert_eq!(timeline.run(30..60, &[39], Some(entry)), [0; 0]);
    }
}

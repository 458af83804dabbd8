//! The rules for choosing among hosts that accept writes. This module does no I/O and reads no clock.
//!
//! A primary and its standbys share one system identifier. Each promotion starts a new
//! [timeline](https://www.postgresql.org/docs/18/continuous-archiving.html#BACKUP-TIMELINES) with a higher number, so a
//! former primary that comes back has a lower number than its successor.

use std::{
    cmp::Reverse,
    net::IpAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long an older timeline must be the only one answering before we use it. This outlasts a restart of the newer
/// primary. We can't wait forever: after a backup is restored, the newer timeline never comes back.
pub(crate) const OLDER_AFTER: Duration = Duration::from_secs(60);

/// One address of a host in `url`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Endpoint {
    /// The host's position in `url`.
    pub(crate) host: usize,
    /// `None` unless the address came from a lookup.
    pub(crate) address: Option<IpAddr>,
}

/// A host that accepts writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Primary {
    pub(crate) endpoint: Endpoint,
    /// `None` if the server doesn't reveal it.
    pub(crate) identity: Option<Identity>,
    /// When the server started, to the microsecond. Two hosts with the same start time are two routes to one server.
    pub(crate) started_at: Option<SystemTime>,
    /// The timeline of another copy that other nodes use, according to their sessions on this server. It's the same as
    /// this server's, or later.
    pub(crate) successor: Option<Identity>,
}

/// Which database a server is a copy of, and that copy's timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) system: i64,
    pub(crate) timeline: i64,
}

/// The newest timeline that the strategy has seen. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct History(Arc<Mutex<Option<Newest>>>);

/// How a server's timeline compares with the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Age {
    Newest,
    /// Other nodes use another copy with this timeline, or a copy with this later timeline may still return.
    Refused {
        newest: i64,
    },
    /// The server is older than this timeline, which hasn't answered for [`OLDER_AFTER`].
    Accepted {
        newest: i64,
    },
}

#[derive(Debug, Clone, Copy)]
struct Newest {
    identity: Identity,
    /// Since when only older timelines have been answering.
    missed_since: Option<Instant>,
}

impl Primary {
    /// Returns the host that every node picks: the first one, or its copy with the highest timeline. Within a timeline,
    /// the longest-running server wins, which doesn't depend on the order in `url`.
    pub(crate) fn preferred(all: &[Self]) -> Option<Self> {
        let first = all.iter().min_by_key(|it| it.endpoint)?;
        let Some(Identity { system, .. }) = first.identity else { return Some(*first) };
        let copies = all.iter().filter(|it| it.identity.is_some_and(|it| it.system == system));
        copies
            .max_by_key(|it| (it.identity.map(|it| it.timeline), Reverse((it.started_at, it.endpoint))))
            .copied()
    }

    pub(crate) fn is_same_server(self, other: Self) -> bool {
        self.endpoint == other.endpoint
            || (self.started_at.is_some()
                && (self.started_at, self.identity) == (other.started_at, other.identity))
    }

    /// Whether every node that can reach both copies of a database uses this one, whatever the order in `url`.
    pub(crate) fn supersedes(self, other: Self) -> bool {
        let is_earlier = self.started_at.zip(other.started_at).is_some_and(|(own, other)| own < other);
        self.is_newer_than(other)
            || (self.identity.is_some() && self.identity == other.identity && is_earlier)
    }

    pub(crate) fn is_newer_than(self, other: Self) -> bool {
        self.identity.zip(other.identity).is_some_and(|(own, other)| own.is_newer_than(other))
    }
}

impl Identity {
    pub(crate) fn is_newer_than(self, other: Self) -> bool {
        self.system == other.system && self.timeline > other.timeline
    }
}

impl History {
    pub(crate) fn has_newer(&self, primary: Primary) -> bool {
        let known = *self.0.lock();
        primary.successor.is_some()
            || known.zip(primary.identity).is_some_and(|(known, own)| known.identity.is_newer_than(own))
    }

    /// Handles a read-only host with a later timeline than the preferred one. No node can write there, so further
    /// answers from it don't restart [`OLDER_AFTER`].
    pub(crate) fn handle_read_only(&self, identity: Identity) {
        let mut known = self.0.lock();
        if known.is_none_or(|it| it.identity.system != identity.system || identity.is_newer_than(it.identity))
        {
            *known = Some(Newest { identity, missed_since: None });
        }
    }

    /// Handles the preferred host among those that answer. A successor that other nodes use counts as
    /// answering.
    pub(crate) fn handle(&self, primary: Primary, now: Instant) -> Age {
        let Some(identity) = primary.identity else { return Age::Newest };
        let mut known = self.0.lock();
        if let Some(identity) = primary.successor {
            *known = Some(Newest { identity, missed_since: Some(now) });
            return Age::Refused { newest: identity.timeline };
        }
        let Some(Newest { identity: Identity { timeline: newest, .. }, missed_since }) =
            known.as_mut().filter(|it| it.identity.is_newer_than(identity))
        else {
            *known = Some(Newest { identity, missed_since: None });
            return Age::Newest;
        };
        if now < *missed_since.get_or_insert(now) + OLDER_AFTER {
            Age::Refused { newest: *newest }
        } else {
            Age::Accepted { newest: *newest }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn primary(host: usize, system: i64, timeline: i64) -> Primary {
        Primary {
            endpoint: Endpoint { host, address: None },
            identity: Some(Identity { system, timeline }),
            started_at: Some(SystemTime::UNIX_EPOCH),
            successor: None,
        }
    }

    #[test]
    fn the_earlier_start_decides_within_a_timeline_in_each_order() {
        for (early, late) in [(0, 1), (1, 0)] {
            let started_at = Some(SystemTime::UNIX_EPOCH + Duration::from_secs(1));
            let all = [primary(early, 7, 2), Primary { started_at, ..primary(late, 7, 2) }];
            assert_eq!(Primary::preferred(&all).unwrap().endpoint.host, early);
        }
    }

    #[test]
    fn a_read_only_host_delays_an_older_timeline_for_one_minute() {
        let (history, begin) = (History::default(), Instant::now());
        for (second, expected) in [(0, Age::Refused { newest: 2 }), (60, Age::Accepted { newest: 2 })] {
            history.handle_read_only(Identity { system: 7, timeline: 2 });
            assert_eq!(history.handle(primary(0, 7, 1), begin + Duration::from_secs(second)), expected);
        }
    }

    #[test]
    fn the_minute_begins_when_no_other_node_uses_the_successor() {
        let (history, begin) = (History::default(), Instant::now());
        let (refused, accepted) = (Age::Refused { newest: 2 }, Age::Accepted { newest: 2 });
        let used = Some(Identity { system: 7, timeline: 2 });
        for (second, successor, expected) in [
            (0, used, refused),
            (500, used, refused),
            (559, None, refused),
            (560, None, accepted),
            (561, used, refused),
        ] {
            let former = Primary { successor, ..primary(0, 7, 1) };
            assert_eq!(
                history.handle(former, begin + Duration::from_secs(second)),
                expected,
                "at {second} s"
            );
        }
    }

    #[test]
    fn the_timeline_decides_among_copies_and_the_order_among_others() {
        let unknown = |host| Primary { identity: None, ..primary(host, 0, 0) };
        for (all, expected) in [
            ([primary(0, 7, 1), primary(1, 7, 2)], 1),
            ([primary(1, 7, 2), primary(0, 7, 2)], 0),
            ([primary(1, 8, 5), primary(0, 7, 1)], 0),
            ([unknown(0), primary(1, 7, 2)], 0),
            ([unknown(1), primary(0, 7, 1)], 0),
        ] {
            assert_eq!(Primary::preferred(&all).unwrap().endpoint.host, expected, "{all:?}");
        }
    }

    #[test]
    fn each_answer_of_the_newest_timeline_starts_the_minute_again() {
        let (history, begin) = (History::default(), Instant::now());
        let (refused, accepted) = (Age::Refused { newest: 2 }, Age::Accepted { newest: 2 });
        for (second, system, timeline, expected) in [
            (0, 7, 2, Age::Newest),
            (100, 7, 1, refused),
            (150, 7, 2, Age::Newest),
            (200, 7, 1, refused),
            (259, 7, 1, refused),
            (260, 7, 1, accepted),
            (900, 7, 1, accepted),
            (901, 7, 2, Age::Newest),
            (902, 8, 1, Age::Newest),
        ] {
            let age = history.handle(primary(0, system, timeline), begin + Duration::from_secs(second));
            assert_eq!(age, expected, "at {second} s");
        }
    }
}

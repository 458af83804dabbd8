//! State of the connection to one node.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use super::types::OperationId;
use crate::{
    explanation::Attempt,
    member::ConnectionState,
    reason::Reason,
    time::{Now, later},
};

/// Time after which a connection is stable. If a connection ends earlier, the back-off grows, and the next connection
/// counts as up only after this time, unless the connections of its connector persist.
pub const STABLE_AFTER: Duration = Duration::from_secs(10);
/// Number of attempts that are kept for each connection.
const ATTEMPTS_KEPT_MAX: usize = 8;

/// Whether the topologies of a connector want a connection to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// No topology reports the node.
    No,
    /// The node leaves, is not ready or is silent: a connection stays, but no new one is made.
    Keep,
    Yes,
}

/// State of a connection. Each variant describes when the state ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// There is no connection. If a topology wants one, an attempt starts at `due`.
    Down { due: Instant },
    /// An attempt has been due since `due`. It starts when the node announces itself.
    Soliciting { due: Instant },
    /// An attempt is in progress. It ends with the result of the connector, or at its deadline.
    Connecting,
    /// The connection exists until the connector reports its end, or until no topology wants it.
    Up,
    /// The connection is ended at `due`, unless a topology wants it again.
    Disconnecting { due: Instant },
    /// The connection existed when its connector stopped. It counts as lost at `until`, unless the connector reports it
    /// again.
    Unknown { until: Instant },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OperationKind {
    Connect,
    Disconnect,
}

/// Whether a node can be reached, as far as its connector knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reachability {
    /// There is no connector, or it has not tried yet.
    Unknown,
    Up,
    Down {
        since: Now,
    },
}

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) state: State,
    pub(crate) wanted: Wanted,
    /// Whether a topology reported the node while the connection existed. Only such a connection is ended when no
    /// topology reports the node any more. Others are unmanaged.
    pub(crate) is_managed: bool,
    /// Whether the last connection ended within [`STABLE_AFTER`], so this one does not count as up yet.
    pub(crate) is_unstable: bool,
    /// Whether the connection was up before the daemon restarted, and the connector has not reported it since.
    pub(crate) is_restored: bool,
    /// Addresses of the node.
    pub(crate) addresses: Arc<[String]>,
    /// Addresses that the last attempt used. A connection that the other node made has none.
    pub(crate) dialled: Option<Arc<[String]>>,
    /// Time of the last change of the shown state.
    pub(crate) since: SystemTime,
    /// Time when the connection last came up or went down.
    pub(crate) turned_at: Option<Instant>,
    /// Time since which the running connector cannot reach the node.
    pub(crate) down_since: Option<Now>,
    /// Failed attempts and short connections since the last stable one.
    pub(crate) failures: u32,
    pub(crate) reason: Option<Reason>,
    /// Why the connector refused to end the connection.
    pub(crate) retained: Option<Reason>,
    pub(crate) attempts: VecDeque<Attempt>,
    /// Operation that the connector has not answered yet. Until then no other one starts for this node.
    pub(crate) operation: Option<(OperationId, OperationKind)>,
}

impl Connection {
    pub(crate) fn new(state: State, wanted: Wanted, now: Now) -> Self {
        Self {
            state,
            wanted,
            is_managed: wanted != Wanted::No,
            is_unstable: false,
            is_restored: false,
            addresses: Arc::default(),
            dialled: None,
            since: now.wall,
            turned_at: None,
            down_since: None,
            failures: 0,
            reason: None,
            retained: None,
            attempts: VecDeque::new(),
            operation: None,
        }
    }

    /// Whether there is a connection, as far as is known.
    pub(crate) fn is_up(&self) -> bool {
        matches!(self.state, State::Up | State::Unknown { .. } | State::Disconnecting { .. })
    }

    pub(crate) fn has_been_up(&self) -> bool {
        self.turned_at.is_some()
    }

    pub(crate) fn reachability(&self) -> Reachability {
        match self.down_since {
            _ if self.is_up() => Reachability::Up,
            Some(since) => Reachability::Down { since },
            None => Reachability::Unknown,
        }
    }

    /// Returns the state that members show. Only the first attempt is shown as `connecting`, so that later attempts
    /// cause no events.
    pub(crate) fn shown(&self) -> ConnectionState {
        match self.state {
            State::Unknown { .. } if !self.is_restored => ConnectionState::Unknown,
            State::Up | State::Disconnecting { .. } | State::Unknown { .. } if !self.is_unstable => {
                ConnectionState::Up
            }
            State::Down { .. } | State::Soliciting { .. } | State::Connecting
                if self.reason.is_none() && self.wanted == Wanted::Yes =>
            {
                ConnectionState::Connecting
            }
            _ => ConnectionState::Down,
        }
    }

    /// Whether the last attempt used an address that the node no longer has.
    pub(crate) fn has_moved(&self) -> bool {
        let is_old = |address| !self.addresses.contains(address);
        self.dialled.as_ref().is_some_and(|dialled| dialled.iter().any(is_old))
    }

    /// Whether the time is over after which an unstable connection counts as up. The connector may have stopped meanwhile, or
    /// the connection was to be ended.
    pub(crate) fn has_lasted(&self, now: Instant) -> bool {
        self.state == State::Up && self.timer().is_some_and(|due| due <= now)
    }

    /// Returns when the state changes without any input.
    pub(crate) fn timer(&self) -> Option<Instant> {
        match self.state {
            State::Unknown { until } => Some(until),
            State::Up if self.is_unstable => self.turned_at.map(|at| later(at, STABLE_AFTER)),
            _ => None,
        }
    }

    pub(crate) fn set_up(&mut self, now: Now) {
        if !self.is_up() {
            self.turned_at = Some(now.instant);
            if !self.is_unstable {
                self.since = now.wall;
            }
        }
        self.state = State::Up;
        self.is_restored = false;
        self.down_since = None;
        if !self.is_unstable {
            self.reason = None;
        }
    }

    /// Marks the connection as stable, because it has lasted long enough or the node has started again.
    pub(crate) fn set_stable(&mut self, now: Now) {
        self.failures = 0;
        if std::mem::take(&mut self.is_unstable) && self.state == State::Up {
            self.since = now.wall;
            self.reason = None;
        }
    }

    /// Marks the connection as down.
    pub(crate) fn set_down(&mut self, reason: Reason, now: Now) {
        if self.shown() != ConnectionState::Down {
            self.since = now.wall;
        }
        if self.is_up() {
            self.turned_at = Some(now.instant);
        }
        self.reason = Some(reason);
        self.is_restored = false;
        self.down_since.get_or_insert(now);
        self.state = State::Down { due: now.instant };
    }

    /// Stores the result of an attempt.
    pub(crate) fn record(&mut self, failure: Option<Reason>, now: Now) {
        if self.attempts.len() >= ATTEMPTS_KEPT_MAX {
            self.attempts.pop_front();
        }
        self.attempts.push_back(Attempt { at: now.wall, failure });
    }
}

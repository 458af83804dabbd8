//! What we know about one peer, and which evidence may change that.
//!
//! The [crate] documentation describes a peer's states, and defines the terms.

use std::{
    collections::BTreeSet,
    net::IpAddr,
    time::{Duration, Instant},
};

use cluster_core::{Liveness, NodeName, Observation, PortState, Suspicion};

use crate::{
    message::{Departure, Description, NodeId, ProbeResult, Revision, TopologyTag},
    route::Route,
};

/// Extra time for a suspect whose machine is up. It covers a 3 s pause, or a restart of its daemon.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(4);
/// How long a dead peer is spared our probes after a sign that it's running but behind. A slow daemon's receive buffer
/// holds several seconds of work.
pub(crate) const BACKLOG_TIME: Duration = Duration::from_secs(10);
/// How long all of a peer's acks have to come through witnesses before we blame its link, and not packet loss.
const RELAYED_TIME_MIN: Duration = Duration::from_secs(10);
/// How long a relayed ack says something about that link. A peer across a broken one is pinged at least every 20 s.
const RELAYED_AGE_MAX: Duration = Duration::from_secs(45);

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties from the description")]
pub(crate) struct Peer {
    pub(crate) name: NodeName,
    pub(crate) route: Route,
    pub(crate) outlives_daemon: bool,
    pub(crate) is_frozen: bool,
    pub(crate) is_guarded: bool,
    pub(crate) revision: Revision,
    /// Observer that the peer has named.
    pub(crate) observer: Option<NodeId>,
    pub(crate) subscription: Subscription,
    /// When we sent the latest ping that the peer has answered.
    pub(crate) answered_at: Option<Instant>,
    /// When we last declared that the peer doesn't answer, or else when it was added.
    pub(crate) declared_at: Instant,
    /// When we last pinged the peer outside a probe.
    pub(crate) pinged_at: Instant,
    /// Whether that ping was part of a search that few other daemons take part in.
    pub(crate) is_searched: bool,
    /// Until when a dead peer is spared our probes, because it seems to be working through a backlog.
    pub(crate) backlog_until: Option<Instant>,
    /// A generous estimate of how long its acks take.
    pub(crate) round_trip: Duration,
    /// If set, the membership wants an ack to a ping sent after this time, even if the description is unchanged.
    pub(crate) confirm_from: Option<Instant>,
    /// `Frozen` or `Stopped`, if the machine has outlived the daemon. It stays while the machine is unreachable.
    pub(crate) daemon_state: Option<Liveness>,
    /// The evidence that the peer is dead.
    pub(crate) suspicion: Option<Box<Suspicion>>,
    /// The witness that relayed a living peer's last ack. In a partial partition, few others can.
    pub(crate) witness: Option<NodeId>,
    /// Since when all of its acks have been relayed.
    pub(crate) relayed_since: Option<Instant>,
    /// Incarnation that the liveness is about, and whether that incarnation has announced that it left.
    pub(crate) incarnation: Option<u64>,
    pub(crate) has_left: bool,
    /// Whether that incarnation answered before the local daemon restarted, and its first probe has not ended.
    pub(crate) is_restored: bool,
    pub(crate) connection: ConnectionAge,
    /// Whether a connection to a peer with a guard was opened after its last answer.
    pub(crate) is_reconnected: bool,
    /// Whether the member is up, for example by its heartbeats.
    pub(crate) is_expected: bool,
    /// Whether the membership or the guard needs the peer. Otherwise, it is only a candidate.
    pub(crate) is_listed: bool,
    /// Whether the peer has heard of us too, and it's up to the peer to send the first ping.
    pub(crate) pings_first: bool,
    /// The peer's topologies that our pings ask to join, while it is a candidate.
    pub(crate) joins: Vec<String>,
    /// The addresses that we have tried, if the peer announces several.
    pub(crate) pinged_hosts: BTreeSet<IpAddr>,
    /// Until when the peer is forgotten as soon as it is found dead, because an operator has removed it elsewhere.
    pub(crate) forget_until: Option<Instant>,
    /// See [`Description::topologies`].
    topologies: Option<Vec<TopologyTag>>,
    /// `None` until the first probe has ended.
    liveness: Option<Liveness>,
    /// Version of the description while the peer is alive, otherwise 0.
    version: u64,
}

/// Whether a peer lists the local node, according to its last ping or ack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Subscription {
    /// The peer isn't known to list us, so it gets no news.
    None,
    /// The peer lists us, so it gets our news and can be our observer.
    Active,
    /// The peer lists us, but stopped pinging us while it was our observer. It still gets our news, but can't be our
    /// observer until we hear from it again.
    Inactive,
}

/// How old a connector's connection to a peer is, compared with our last verdict on that peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionAge {
    /// There may be a connection from before the verdict, which could be dead without anyone noticing.
    Old,
    /// There is no connection.
    None,
    /// The connection was opened after the peer was found dead.
    New,
}

impl Peer {
    pub(crate) fn new(name: NodeName, now: Instant) -> Self {
        Self {
            name,
            route: Route::default(),
            outlives_daemon: false,
            is_frozen: false,
            is_guarded: false,
            revision: Revision::default(),
            observer: None,
            subscription: Subscription::None,
            answered_at: None,
            declared_at: now,
            pinged_at: now,
            is_searched: false,
            backlog_until: None,
            round_trip: Duration::ZERO,
            confirm_from: None,
            daemon_state: None,
            suspicion: None,
            witness: None,
            relayed_since: None,
            incarnation: None,
            has_left: false,
            is_restored: false,
            connection: ConnectionAge::Old,
            is_reconnected: false,
            is_expected: false,
            is_listed: false,
            pings_first: false,
            joins: Vec::new(),
            pinged_hosts: BTreeSet::new(),
            forget_until: None,
            topologies: None,
            liveness: None,
            version: 0,
        }
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn liveness(&self) -> Option<Liveness> {
        self.liveness
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.liveness == Some(Liveness::Alive)
    }

    /// Whether the peer has a topology. One that names no topologies may have any of them.
    pub(crate) fn has_topology(&self, topology: TopologyTag) -> bool {
        self.topologies.as_ref().is_none_or(|tags| tags.contains(&topology))
    }

    /// Whether the first probe of a peer that will probably answer is still running.
    pub(crate) fn is_awaited(&self) -> bool {
        self.liveness.is_none() && self.is_expected
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.liveness.is_some_and(Liveness::is_dead)
    }

    /// Whether the peer is dead, or has never answered although its first probe has ended.
    pub(crate) fn is_silent(&self) -> bool {
        self.liveness.is_some() && !self.is_alive()
    }

    /// Whether the peer is alive, or was before the local daemon restarted.
    pub(crate) fn was_answering(&self) -> bool {
        self.is_alive() || self.is_restored
    }

    /// Whether we know that this incarnation, or a later one, is dead.
    pub(crate) fn has_died(&self, incarnation: Option<u64>) -> bool {
        self.is_dead() && incarnation <= self.incarnation
    }

    /// Whether an ack to a ping sent at this time proves life. A paused daemon answers old pings even if it can no
    /// longer be reached, so a dead peer must answer a later ping, within the `timeout`.
    pub(crate) fn is_fresh(&self, sent_at: Instant, timeout: Duration, now: Instant) -> bool {
        if self.is_dead() {
            self.declared_at <= sent_at && now <= sent_at + timeout
        } else {
            self.answered_at.max(self.confirm_from) <= Some(sent_at)
                && now <= sent_at + timeout + GRACE_PERIOD
        }
    }

    /// Records a fresh ack to a ping that was sent at this time.
    pub(crate) fn record_ack(&mut self, sent_at: Instant, witness: Option<NodeId>) {
        let is_recent = self.answered_at.is_some_and(|last| sent_at < last + RELAYED_AGE_MAX);
        if witness.is_some() && (self.relayed_since.is_none() || !is_recent) {
            self.relayed_since = Some(sent_at);
        }
        self.answered_at = Some(sent_at);
        self.witness = witness;
    }

    /// Whether the peer has only answered through witnesses for a while.
    pub(crate) fn is_relayed(&self, now: Instant) -> bool {
        let (Some(first), Some(last)) = (self.relayed_since, self.answered_at) else { return false };
        first + RELAYED_TIME_MIN <= last && now < last + RELAYED_AGE_MAX
    }

    pub(crate) fn has_backlog(&self, now: Instant) -> bool {
        self.backlog_until > Some(now)
    }

    /// Whether the peer has a backlog, and our last ping is probably still waiting in it.
    pub(crate) fn has_queued_ping(&self, timeout: Duration, now: Instant) -> bool {
        self.has_backlog(now) && now < self.pinged_at + 2 * timeout
    }

    /// Whether we take in a description that arrives without an ack. Only an ack can show that another incarnation is
    /// alive.
    pub(crate) fn accepts_news(&self, description: &Description) -> bool {
        self.is_alive()
            && (self.confirm_from.is_none() || description.node.has_left())
            && description.revision.run == self.revision.run
            && description.node.incarnation().is_none_or(|it| Some(it) == self.incarnation)
    }

    /// Adds a measurement. The estimate grows slowly, so that one pause doesn't delay the next probe.
    pub(crate) fn add_round_trip(&mut self, time: Duration, timeout: Duration) {
        let limit = (2 * self.round_trip + timeout / 32).min(timeout / 3);
        self.round_trip = time.max(self.round_trip * 3 / 4).min(limit);
    }

    pub(crate) fn is_unreachable(&self) -> bool {
        self.liveness == Some(Liveness::Unreachable)
    }

    /// Whether the peer has answered since this daemon started.
    pub(crate) fn is_described(&self) -> bool {
        self.revision != Revision::default()
    }

    /// Whether the peer has a guard, or died before we could find out.
    pub(crate) fn may_be_guarded(&self) -> bool {
        self.is_guarded || (self.is_unreachable() && !self.is_described())
    }

    /// Whether the daemon has left or stopped, whatever has become of its machine since.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_left || self.daemon_state == Some(Liveness::Stopped)
    }

    /// Whether a departure is news about this peer. A later incarnation wins, and a connection that was opened after
    /// the verdict can only lead to one.
    pub(crate) fn accepts_departure(&self, departure: Departure) -> bool {
        !self.has_left && departure.incarnation >= self.incarnation && self.connection != ConnectionAge::New
    }

    /// Records the departure of a peer that doesn't answer.
    pub(crate) fn depart(&mut self, departure: Departure, now: Instant) {
        self.has_left = true;
        self.outlives_daemon = false;
        self.incarnation = departure.incarnation;
        // The answer to an earlier ping may be older than the goodbye.
        self.declared_at = now;
    }

    pub(crate) fn set_connected(&mut self, is_connected: bool) {
        let is_new = self.is_dead() && self.connection != ConnectionAge::Old;
        self.connection = match (is_connected, is_new) {
            (false, _) => ConnectionAge::None,
            (true, false) => ConnectionAge::Old,
            (true, true) => ConnectionAge::New,
        };
    }

    /// Marks the peer as alive with this description, unless it's out of date. Returns what the membership doesn't know
    /// yet.
    pub(crate) fn describe(&mut self, description: Description) -> Option<(NodeName, Observation)> {
        // Only a living peer's revisions are compared, because a machine restored from a snapshot returns with an
        // earlier one.
        if self.is_alive()
            && description.revision != self.revision
            && !description.revision.is_news_for(self.revision)
        {
            return None;
        }

        let version = description.version();
        let is_new = self.confirm_from.take().is_some() || self.version != version;
        let Description { node, outlives_daemon, is_frozen, is_guarded, revision, observer, topologies } =
            description;

        self.topologies = topologies;
        self.revision = revision;
        self.observer = observer;
        self.is_frozen = is_frozen;
        self.is_guarded = is_guarded;
        // A daemon that has just restarted may not know its node's incarnation yet.
        self.incarnation = node.incarnation().or(self.incarnation);
        self.has_left = node.has_left();
        self.outlives_daemon = outlives_daemon && !self.has_left;
        self.daemon_state = None;
        self.suspicion = None;
        self.set_liveness(Liveness::Alive, version);

        // The daemon answers, but its node doesn't, which the membership treats as a death.
        let observation = if is_frozen && !self.has_left {
            Observation::Dead { liveness: Liveness::Frozen, incarnation: self.incarnation }
        } else {
            Observation::Alive(node)
        };
        is_new.then(|| (self.name.clone(), observation))
    }

    /// Sets the result for a peer that does not answer. Returns whether it is new.
    pub(crate) fn declare(
        &mut self,
        ProbeResult { liveness, incarnation }: ProbeResult,
        now: Instant,
    ) -> bool {
        if (self.liveness, self.incarnation) == (Some(liveness), incarnation) {
            return false;
        }

        self.incarnation = incarnation;
        self.declared_at = now;
        self.witness = None;
        self.relayed_since = None;
        if matches!(liveness, Liveness::Frozen | Liveness::Stopped) {
            self.daemon_state = Some(liveness);
        }
        // The node may keep running without its daemon, but then it has no guard.
        self.is_guarded &= liveness != Liveness::Stopped;
        self.set_liveness(liveness, 0);
        true
    }

    fn set_liveness(&mut self, liveness: Liveness, version: u64) {
        self.liveness = Some(liveness);
        self.version = version;
        self.is_restored = false;
        self.backlog_until = None;
        // The same connection may have a different age now.
        self.set_connected(self.connection != ConnectionAge::None);
    }

    /// Handles the result of a TCP port test. Returns a dead peer's verdict, `Stopped` or `Frozen`, if the test shows
    /// that its machine is up and we can trust that.
    pub(crate) fn handle_port(&mut self, port: PortState) -> Option<Liveness> {
        // If the daemon vanished during an outage, the machine may have rebooted, and an old connection would be dead.
        // Reporting `Stopped` would let that connection bring the member back up.
        let may_be_stale = self.is_unreachable()
            && self.connection == ConnectionAge::Old
            && self.daemon_state != Some(Liveness::Stopped);
        let liveness = match port {
            PortState::Closed if self.is_dead() && !may_be_stale => Liveness::Stopped,
            // The machine is back, so the daemon is presumably as we last knew it.
            PortState::Open => self.daemon_state?,
            PortState::Closed | PortState::Rejected => return None,
        };

        if let Some(suspicion) = &mut self.suspicion {
            suspicion.port = Some(port);
            suspicion.port_tests = suspicion.port_tests.saturating_add(1);
        }
        Some(liveness)
    }

    /// Returns the result, if the peer is dead.
    pub(crate) fn result(&self) -> Option<ProbeResult> {
        let liveness = self.liveness.filter(|liveness| liveness.is_dead())?;
        Some(ProbeResult { liveness, incarnation: self.incarnation })
    }

    /// Whether the incarnation that answers, and hasn't left, is later than this one.
    pub(crate) fn supersedes(&self, incarnation: Option<u64>) -> bool {
        let lives = self.was_answering() && !self.has_left;
        lives && incarnation.is_some() && incarnation < self.incarnation
    }
}

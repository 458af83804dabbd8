//! One other member: its state, and the evidence that may change it.

use std::time::{Duration, Instant};

use cluster_core::{Liveness, NodeName, Observation, PortState, Suspicion};

use crate::{
    message::{Description, NodeId, ProbeResult, Revision, TopologyTag},
    route::Route,
};

/// Additional time for a suspect whose machine runs. It covers a pause of 3 s, and a restart of the daemon.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(4);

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
    /// Time of the last ping that the peer has answered.
    pub(crate) answered_at: Option<Instant>,
    /// Time of the last result other than an ack. At first, it is the time at which the peer was added.
    pub(crate) declared_at: Instant,
    /// Time of the last ping outside of a probe.
    pub(crate) pinged_at: Instant,
    /// Upper estimate of the time that an ack needs.
    pub(crate) round_trip: Duration,
    /// Time from which the membership needs a new ack, even with the same description.
    pub(crate) confirm_from: Option<Instant>,
    /// `Frozen` or `Stopped`, if the machine has outlived the daemon. It stays while the machine is unreachable.
    pub(crate) daemon_state: Option<Liveness>,
    /// Evidence for the death of the peer.
    pub(crate) suspicion: Option<Box<Suspicion>>,
    /// Witness that has passed on the last ack of a living peer. In a partial partition, few others can.
    pub(crate) witness: Option<NodeId>,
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
    /// The peer's topologies that our pings ask to join, while it is a candidate.
    pub(crate) joins: Vec<String>,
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
    None,
    Active,
    /// The peer was named as the observer, and has sent no pings. It still receives news.
    Inactive,
}

/// Age of the connection that a connector holds to a peer, compared with the last result about that peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionAge {
    /// A connection may exist that is older than the last result. It may be dead without a sign.
    Old,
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
            round_trip: Duration::ZERO,
            confirm_from: None,
            daemon_state: None,
            suspicion: None,
            witness: None,
            incarnation: None,
            has_left: false,
            is_restored: false,
            connection: ConnectionAge::Old,
            is_reconnected: false,
            is_expected: false,
            is_listed: false,
            joins: Vec::new(),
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

    /// Returns the hash of the peer's seeds for a topology, or `None` if it doesn't have the topology. A peer that names
    /// no topologies may have any of them.
    pub(crate) fn seeds(&self, topology: TopologyTag) -> Option<u32> {
        let Some(tags) = &self.topologies else { return Some(0) };
        tags.iter().find(|tag| tag.name == topology.name).map(|tag| tag.seeds)
    }

    /// Whether the first probe of a peer that will probably answer is still running.
    pub(crate) fn is_awaited(&self) -> bool {
        self.liveness.is_none() && self.is_expected
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.liveness.is_some_and(Liveness::is_dead)
    }

    /// Whether the peer is alive, or was before the local daemon restarted.
    pub(crate) fn was_answering(&self) -> bool {
        self.is_alive() || self.is_restored
    }

    /// Whether this incarnation is known to be dead, or a later one.
    pub(crate) fn has_died(&self, incarnation: Option<u64>) -> bool {
        self.is_dead() && incarnation <= self.incarnation
    }

    /// Whether the ack of a ping from this time shows life. A paused daemon answers old pings, even if it can no
    /// longer be reached. So a dead peer must answer a later ping, within the `timeout`.
    pub(crate) fn is_fresh(&self, sent_at: Instant, timeout: Duration, now: Instant) -> bool {
        if self.is_dead() {
            self.declared_at <= sent_at && now <= sent_at + timeout
        } else {
            self.answered_at.max(self.confirm_from) <= Some(sent_at)
                && now <= sent_at + timeout + GRACE_PERIOD
        }
    }

    /// Whether a description counts without an ack. Only an ack shows that another incarnation lives.
    pub(crate) fn accepts_news(&self, description: &Description) -> bool {
        self.is_alive()
            && (self.confirm_from.is_none() || description.node.has_left())
            && description.revision.run == self.revision.run
            && description.node.incarnation().is_none_or(|it| Some(it) == self.incarnation)
    }

    /// Adds a measurement. The estimate grows slowly, so that one pause does not delay the next probe.
    pub(crate) fn add_round_trip(&mut self, time: Duration, timeout: Duration) {
        let limit = (2 * self.round_trip + timeout / 32).min(timeout / 3);
        self.round_trip = time.max(self.round_trip * 3 / 4).min(limit);
    }

    pub(crate) fn is_unreachable(&self) -> bool {
        self.liveness == Some(Liveness::Unreachable)
    }

    /// Whether the peer has answered since the start of the local daemon.
    pub(crate) fn is_described(&self) -> bool {
        self.revision != Revision::default()
    }

    /// Whether the peer has a guard, or only other daemons know that.
    pub(crate) fn may_be_guarded(&self) -> bool {
        self.is_guarded || (self.is_unreachable() && !self.is_described())
    }

    /// Whether the daemon has left or stopped, whatever has become of its machine since.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_left || self.daemon_state == Some(Liveness::Stopped)
    }

    pub(crate) fn set_connected(&mut self, is_connected: bool) {
        let is_new = self.is_dead() && self.connection != ConnectionAge::Old;
        self.connection = match (is_connected, is_new) {
            (false, _) => ConnectionAge::None,
            (true, false) => ConnectionAge::Old,
            (true, true) => ConnectionAge::New,
        };
    }

    /// Makes the peer alive with a description, unless that was overtaken. Returns what is new to the membership.
    pub(crate) fn describe(&mut self, description: Description) -> Option<(NodeName, Observation)> {
        // A machine that is restored from a snapshot returns with an earlier revision.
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
        (self.revision, self.observer, self.is_frozen, self.is_guarded) =
            (revision, observer, is_frozen, is_guarded);
        (self.incarnation, self.has_left) = (node.incarnation().or(self.incarnation), node.has_left());
        self.outlives_daemon = outlives_daemon && !self.has_left;
        (self.daemon_state, self.suspicion) = (None, None);
        self.set_liveness(Liveness::Alive, version);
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
        (self.incarnation, self.declared_at, self.witness) = (incarnation, now, None);
        if matches!(liveness, Liveness::Frozen | Liveness::Stopped) {
            self.daemon_state = Some(liveness);
        }
        // The node may run on without its daemon.
        self.is_guarded &= liveness != Liveness::Stopped;
        self.set_liveness(liveness, 0);
        true
    }

    fn set_liveness(&mut self, liveness: Liveness, version: u64) {
        (self.liveness, self.version, self.is_restored) = (Some(liveness), version, false);
        self.set_connected(self.connection != ConnectionAge::None);
    }

    /// Handles a test of the port. Returns the result that follows from it, if the peer is dead.
    pub(crate) fn handle_port(&mut self, port: PortState) -> Option<Liveness> {
        // If the daemon has vanished in an outage, the machine may have started again. An old connection is dead then.
        let may_be_stale = self.is_unreachable()
            && self.connection == ConnectionAge::Old
            && self.daemon_state != Some(Liveness::Stopped);
        let liveness = match port {
            PortState::Closed if self.is_dead() && !may_be_stale => Liveness::Stopped,
            PortState::Open => self.daemon_state?,
            PortState::Closed | PortState::Rejected => return None,
        };
        if let Some(suspicion) = &mut self.suspicion {
            (suspicion.port, suspicion.port_tests) = (Some(port), suspicion.port_tests.saturating_add(1));
        }
        Some(liveness)
    }

    /// Returns the result, if the peer is dead.
    pub(crate) fn result(&self) -> Option<ProbeResult> {
        let liveness = self.liveness.filter(|liveness| liveness.is_dead())?;
        Some(ProbeResult { liveness, incarnation: self.incarnation })
    }

    /// Whether an incarnation is earlier than one that answers, and has not left.
    pub(crate) fn supersedes(&self, incarnation: Option<u64>) -> bool {
        let lives = self.was_answering() && !self.has_left;
        lives && incarnation.is_some() && incarnation < self.incarnation
    }
}

//! What all of the detector's parts work with: the local node, the peers, and the way out.
//!
//! It builds the messages, and chooses their addresses and transports.

use std::{
    collections::{BTreeSet, VecDeque},
    net::IpAddr,
    time::Instant,
};

use cluster_core::{NodeName, Observation};
use tracing::debug;

use crate::{
    datagram::{PeerAddress, Transport},
    digest::Digest,
    message::{
        ADVERTISE_ATTRIBUTE, Body, Description, ITEMS_MAX, Join, Message, NodeId, Ping, PingRequest,
        ProbeResult, Target,
    },
    options::Options,
    output::Output,
    peer::Peer,
    peers::Peers,
    ping_number::PingClock,
    route::UdpPath,
};

#[derive(Debug)]
pub(super) struct Context {
    pub(super) options: Options,
    pub(super) local: Local,
    pub(super) peers: Peers,
    pub(super) clock: PingClock,
    pub(super) random: fastrand::Rng,
    pub(super) outputs: VecDeque<Output>,
    /// Whether any peer at all answers by UDP. Each peer's own route knows whether that peer does.
    udp: UdpPath,
}

/// The local daemon and its node.
#[derive(Debug)]
pub(super) struct Local {
    pub(super) id: NodeId,
    pub(super) is_watcher: bool,
    pub(super) description: Description,
    /// The description's version, for the digest.
    pub(super) version: u64,
    /// This machine's IP addresses.
    pub(super) hosts: BTreeSet<IpAddr>,
}

impl Local {
    pub(super) fn name(&self) -> &NodeName {
        self.description.node.name()
    }

    /// Whether we sent a message ourselves. All watchers share an id, so the run tells them apart.
    pub(super) fn has_sent(&self, message: &Message) -> bool {
        message.sender == self.id && message.revision.run == self.description.revision.run
    }

    /// Returns the description as news.
    pub(super) fn news(&self) -> Body {
        Body::Description(self.description.clone())
    }
}

impl Context {
    pub(super) fn new(options: Options, mut description: Description, now: Instant) -> Self {
        let mut random = fastrand::Rng::with_seed(options.seed);
        description.revision.run = random.u32(1..);

        let id = description.id();
        let is_watcher = id == Description::of_watcher().id();
        let version = description.version();
        Self {
            options,
            local: Local { id, is_watcher, description, version, hosts: BTreeSet::new() },
            peers: Peers::default(),
            clock: PingClock::new(now, random.u64(..)),
            random,
            outputs: VecDeque::new(),
            udp: UdpPath::default(),
        }
    }

    /// Returns the two digests that agree with ours: that of a peer that lists us, and that of one that doesn't.
    pub(super) fn digests(&self) -> [Digest; 2] {
        let mut with_local = self.peers.digest();
        with_local.replace(self.local.id.0, 0, self.local.version);
        [with_local, self.peers.digest()]
    }

    /// Whether a peer shares its machine with the local node or with another peer.
    pub(super) fn shares_machine(&self, id: NodeId) -> bool {
        self.peers.shares_machine(id, self.local.name())
    }

    /// Tells the membership the result for a peer that doesn't answer.
    pub(super) fn report(&mut self, name: NodeName, ProbeResult { liveness, incarnation }: ProbeResult) {
        let dead = Observation::Dead { liveness, incarnation };
        let observation = if liveness.is_dead() { dead } else { Observation::Unanswered };
        self.outputs.push_back(Output::Observed(name, observation));
    }

    /// Pings a peer at these addresses.
    pub(super) fn ping(&mut self, id: NodeId, to: Vec<PeerAddress>, now: Instant) {
        let topologies = self.peers.get(id).map(|peer| peer.interest.joins.clone()).unwrap_or_default();
        let ping = Ping { number: self.clock.number(now), relay_to: None };
        self.send_with_join(to, Body::Ping(ping), topologies);
    }

    /// Asks a witness what it knows about these targets, and to ping them.
    pub(super) fn ask_witness(&mut self, witness: NodeId, targets: &[Target], now: Instant) {
        let number = self.clock.number(now);
        for to in self.destinations([&witness]) {
            for targets in targets.chunks(ITEMS_MAX) {
                let request = PingRequest { number, targets: targets.to_vec(), transport: to.transport };
                self.send(vec![to], Body::PingRequest(request));
            }
        }
    }

    pub(super) fn send(&mut self, to: Vec<PeerAddress>, body: Body) {
        self.send_with_join(to, body, Vec::new());
    }

    /// Sends a message that also introduces the local node to these topologies of the receiver. A watcher joins nothing.
    pub(super) fn send_with_join(&mut self, to: Vec<PeerAddress>, body: Body, topologies: Vec<String>) {
        if to.is_empty() {
            return;
        }

        let Description { node, revision, .. } = &self.local.description;
        let mut message = Message::new(self.local.id, node.incarnation(), *revision, body);
        if !topologies.is_empty() && !self.local.is_watcher {
            let attributes = node.attribute_map();
            let advertised = attributes.get(ADVERTISE_ATTRIBUTE).and_then(|address| address.parse().ok());
            message.join = Some(Box::new(Join { name: node.name().to_string(), topologies, advertised }));
        }
        self.outputs.push_back(Output::Send(to, message));
    }

    /// Sends the last two messages in one datagram, if they are an ack and a ping to the same daemon.
    pub(super) fn combine_last_messages(&mut self) {
        if let [.., Output::Send(to, first), Output::Send(second_to, second)] = self.outputs.make_contiguous()
            && to == second_to
            && let Some(combined) = first.combine(second)
        {
            *first = combined;
            self.outputs.pop_back();
        }
    }

    /// Returns where to send a message for these peers.
    pub(super) fn destinations<'a>(&self, ids: impl IntoIterator<Item = &'a NodeId>) -> Vec<PeerAddress> {
        let mut destinations = Vec::new();
        for peer in ids.into_iter().filter_map(|id| self.peers.get(*id)) {
            let Some(address) = peer.route.address() else { continue };
            destinations.push(PeerAddress::udp(address));
            if self.needs_tcp(peer) {
                destinations.push(PeerAddress::tcp(address));
            }
        }
        destinations
    }

    /// Whether messages for a peer go out by TCP as well.
    ///
    /// A slow peer can look as if it lacked UDP, because its answers by TCP overtake the others. So one peer says
    /// nothing about the next, unless no reply at all comes by UDP.
    pub(super) fn needs_tcp(&self, peer: &Peer) -> bool {
        peer.route.may_lack_udp() || self.is_udp_blocked()
    }

    pub(super) fn is_udp_blocked(&self) -> bool {
        self.udp.is_blocked()
    }

    /// Notes how a reply to one of our pings or requests has arrived, and whether it `is_answer` to a running probe.
    pub(super) fn handle_reply(&mut self, transport: Transport, is_answer: bool) {
        let was_blocked = self.is_udp_blocked();
        self.udp.handle_message(transport, is_answer);
        if self.is_udp_blocked() != was_blocked {
            debug!(is_blocked = !was_blocked, "UDP to all peers has changed");
        }
    }
}

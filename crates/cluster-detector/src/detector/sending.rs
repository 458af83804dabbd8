//! Builds the detector's messages, and chooses their addresses and transports.

use std::{collections::BTreeMap, net::SocketAddr, time::Instant};

use super::Detector;
use crate::{
    datagram::Endpoint,
    message::{ADVERTISE_ATTRIBUTE, Body, ITEMS_MAX, Join, Message, NodeId, Ping, PingRequest, Target},
    output::Output,
    peer::Subscription,
    peers::WITNESSES,
    probe::Probe,
};

impl Detector {
    /// Pings a peer at these addresses.
    pub(super) fn ping(&mut self, id: NodeId, to: Vec<Endpoint>, now: Instant) {
        let topologies = self.peers.get(id).map(|peer| peer.joins.clone()).unwrap_or_default();
        let ping = Ping { number: self.clock.number(now), relay_to: None };
        self.send_with_join(to, Body::Ping(ping), topologies);
    }

    /// Returns where to send a message for these peers.
    pub(crate) fn endpoints<'a>(&self, ids: impl IntoIterator<Item = &'a NodeId>) -> Vec<Endpoint> {
        let addresses = ids.into_iter().filter_map(|id| self.peers.get(*id)?.route.address());
        addresses.flat_map(|address| self.endpoints_at(address)).collect()
    }

    /// Returns the UDP endpoint at an address, and the TCP one too while UDP is failing.
    pub(crate) fn endpoints_at(&self, address: SocketAddr) -> impl Iterator<Item = Endpoint> {
        [Endpoint::udp(address)].into_iter().chain(self.uses_tcp().then_some(Endpoint::tcp(address)))
    }

    /// Sends the requests for indirect pings. They share witnesses and datagrams, because many nodes can die together.
    pub(super) fn send_requests(&mut self, now: Instant) {
        if self.requests.is_empty() {
            return;
        }

        let is_suspect = |id: &NodeId| self.probes.get(id).is_some_and(Probe::is_suspicious);
        let candidates = self.peers.witnesses(is_suspect, &mut self.random);
        let mut requests: BTreeMap<NodeId, Vec<Target>> = BTreeMap::new();
        for target in std::mem::take(&mut self.requests) {
            // A witness that has reached the peer before comes first. In a partial partition, few others can.
            let mut witnesses = Vec::from_iter(self.peers.get(target.id).and_then(|peer| peer.witness));
            witnesses.extend(&candidates);
            witnesses.retain(|id| *id != target.id && self.peers.alive().contains(id));
            witnesses.dedup();
            let probe = self.probes.get_mut(&target.id);
            // A request without a probe is only `repair` asking for an opinion.
            witnesses.truncate(if probe.is_some() { WITNESSES } else { 1 });
            if let Some(probe) = probe {
                // Most of the random witnesses may be dead too.
                if probe.misses_nacks()
                    && let Some(id) = self.last_witness
                    && id != target.id
                    && !witnesses.contains(&id)
                {
                    witnesses.push(id);
                }
                probe.requested += 1;
            }

            for witness in witnesses {
                requests.entry(witness).or_default().push(target);
            }
        }

        for (witness, targets) in requests {
            self.send_request(witness, &targets, now);
        }
    }

    /// Asks a witness what it knows about these targets, and to ping them.
    pub(super) fn send_request(&mut self, witness: NodeId, targets: &[Target], now: Instant) {
        let number = self.clock.number(now);
        for to in self.endpoints([&witness]) {
            for targets in targets.chunks(ITEMS_MAX) {
                let request = PingRequest { number, targets: targets.to_vec(), transport: to.transport };
                self.send(vec![to], Body::PingRequest(request));
            }
        }
    }

    /// Sends the copies of one round. The alerts share their messages: after a partition, a message for each pair of
    /// members would keep a slow daemon from answering.
    pub(super) fn send_broadcasts(&mut self) {
        self.send_description_copy();
        for alerts in self.broadcasts.alerts.take().chunks(ITEMS_MAX) {
            self.send_news(Body::Alerts(alerts.to_vec()));
        }
        for departures in self.broadcasts.departures.take().chunks(ITEMS_MAX) {
            self.send_news(Body::Departures(departures.to_vec()));
        }
        for ids in self.broadcasts.found.take().chunks(ITEMS_MAX) {
            self.send_news(Body::Found(ids.to_vec()));
        }
    }

    pub(super) fn send_description_copy(&mut self) {
        if self.broadcasts.take_description() {
            self.send_news(Body::Description(self.local.clone()));
        }
    }

    /// Sends a message to all daemons that list the local node.
    pub(super) fn send_news(&mut self, body: Body) {
        let is_subscribed =
            |id: &&NodeId| self.peers.get(**id).is_some_and(|it| it.subscription != Subscription::None);
        let mut destinations = self.endpoints(self.peers.alive().iter().filter(is_subscribed));
        destinations.extend(self.subscribers.endpoints());
        self.send(destinations, body);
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

    pub(crate) fn send(&mut self, to: Vec<Endpoint>, body: Body) {
        self.send_with_join(to, body, Vec::new());
    }

    /// Sends a message that also introduces the local node to these topologies of the receiver.
    /// A watcher joins nothing.
    pub(crate) fn send_with_join(&mut self, to: Vec<Endpoint>, body: Body, topologies: Vec<String>) {
        if to.is_empty() {
            return;
        }
        let mut message = Message::new(self.id, self.local.node.incarnation(), self.local.revision, body);
        if !topologies.is_empty() && !self.is_watcher {
            let attributes = self.local.node.attribute_map();
            let advertised = attributes.get(ADVERTISE_ATTRIBUTE).and_then(|address| address.parse().ok());
            message.join = Some(Box::new(Join { name: self.name().to_string(), topologies, advertised }));
        }
        self.outputs.push_back(Output::Send(to, message));
    }
}

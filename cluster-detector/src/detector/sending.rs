//! Chooses the addresses and the transports of the messages of the detector.

use cluster_datagram::{Endpoint, Transport};

use super::Detector;
use crate::{
    message::{ALERTS_MAX, Body, Deaths, Message, NodeId, Requester},
    output::Output,
    route::Search,
};

/// Number of pings of silent peers of which one also uses TCP, so that a partition heals without UDP.
const SILENT_PINGS_PER_TCP_PING: u8 = 8;

impl Detector {
    pub(super) fn ping_once(&mut self, ids: &[NodeId]) {
        let uses_tcp = self.uses_tcp() || self.random.u8(..SILENT_PINGS_PER_TCP_PING) == 0;
        let mut destinations = Vec::new();
        for peer in ids.iter().filter_map(|id| self.peers.get(*id)) {
            let addresses = peer.route.destinations(self.options.port, Search::Addresses);
            let by_tcp = addresses.first().copied().filter(|_| uses_tcp).map(Endpoint::tcp);
            destinations.extend(addresses.into_iter().map(Endpoint::udp).chain(by_tcp));
        }
        self.ping(destinations, None);
    }

    pub(super) fn ping(&mut self, to: Vec<Endpoint>, relay_to: Option<Requester>) {
        let body = match (&self.sweep, relay_to) {
            (Some(_), None) => self.watch_request(),
            _ => Body::Ping { description: self.local.clone(), relay_to, deaths: self.peers.deaths() },
        };
        self.send(to, body);
    }

    pub(crate) fn transports(&self) -> &'static [Transport] {
        if self.uses_tcp() { &[Transport::Udp, Transport::Tcp] } else { &[Transport::Udp] }
    }

    /// Sends the first copy of a new description.
    pub(super) fn broadcast_description(&mut self) {
        self.broadcasts.add_description();
        self.send_description_copy();
    }

    /// Sends the copies of one round. The alerts share their messages: after a partition, a message for each pair of
    /// members would keep a slow daemon from answering.
    pub(super) fn send_broadcasts(&mut self) {
        self.send_description_copy();
        for alerts in self.broadcasts.take_alerts().chunks(ALERTS_MAX) {
            self.send_to_all(Body::Alerts(alerts.to_vec()));
        }
    }

    fn send_description_copy(&mut self) {
        if self.broadcasts.take_description() {
            self.send_to_all(Body::Ack {
                description: self.local.clone(),
                relay_to: None,
                deaths: Deaths::ALL,
            });
        }
    }

    /// Sends a message to all living peers and watchers.
    fn send_to_all(&mut self, body: Body) {
        let mut destinations = self.peers.endpoints(self.peers.alive(), self.transports());
        destinations.extend(self.watchers.endpoints());
        self.send(destinations, body);
    }

    pub(crate) fn send(&mut self, to: Vec<Endpoint>, body: Body) {
        if !to.is_empty() {
            let (incarnation, digest) = (self.local.node.incarnation(), self.digest());
            self.outputs.push_back(Output::Send(to, Message { sender: self.id, incarnation, digest, body }));
        }
    }
}

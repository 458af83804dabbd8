//! Tests the network paths between this machine and other daemons, for `cluster-host doctor`.
//!
//! The test poses as a node that isn't a member, so it changes nothing. It pings each daemon, and checks the other
//! direction by asking that daemon to ping ours as a witness.

use std::{collections::BTreeMap, net::SocketAddr};

use cluster_core::NodeName;

use crate::{
    datagram::{PeerAddress, Transport},
    message::{Ack, Body, Description, Message, NodeId, Ping, PingRequest, Revision, Target},
    ping_number::PingNumber,
};

const TRANSPORTS: [Transport; 2] = [Transport::Udp, Transport::Tcp];

/// A test of the paths to and from several daemons.
#[derive(Debug)]
pub struct PathTest {
    local: NodeName,
    local_address: Option<SocketAddr>,
    /// Whether only `local_address` counts, and no other address that a daemon knows.
    is_advertised: bool,
    peers: BTreeMap<NodeName, (SocketAddr, Paths)>,
}

/// Result for one daemon.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Paths {
    /// The transports over which the daemon answered our ping.
    pub outbound: Vec<Transport>,
    /// The transports over which the local daemon answered its ping.
    pub inbound: Vec<Transport>,
    /// Another node that answers at the address.
    pub other_node: Option<NodeName>,
}

impl PathTest {
    /// Creates a test. The daemons ping the local one at `local_address`, and at the address that they know. If the
    /// former `is_advertised`, only its answers count. Without a `local` node, the daemon is a watcher, which
    /// needs no inbound path.
    #[must_use]
    pub fn new(
        local: Option<NodeName>,
        local_address: Option<SocketAddr>,
        is_advertised: bool,
        peers: impl IntoIterator<Item = (NodeName, SocketAddr)>,
    ) -> Self {
        let inbound = if local.is_some() { Vec::new() } else { TRANSPORTS.to_vec() };
        let local = local.unwrap_or_else(|| Description::of_watcher().node.name().clone());
        let paths = Paths { inbound, ..Paths::default() };
        let peers = peers.into_iter().map(|(name, address)| (name, (address, paths.clone()))).collect();
        Self { local, local_address, is_advertised, peers }
    }

    /// Returns the messages for the paths that haven't passed yet. Send them repeatedly, since some may get lost.
    #[must_use]
    pub fn messages(&self) -> Vec<(PeerAddress, Message)> {
        let mut messages = Vec::new();
        let mut add = |address, transport, body| {
            let message = Message::new(NodeId::ANONYMOUS, None, Revision::default(), body);
            messages.push((PeerAddress { address, transport }, message));
        };

        let number = PingNumber::default();
        for ((address, paths), transport) in self.peers.values().flat_map(|it| TRANSPORTS.map(|by| (it, by)))
        {
            if !paths.outbound.contains(&transport) && paths.other_node.is_none() {
                add(*address, transport, Body::Ping(Ping { number, relay_to: None }));
            }
            if !paths.inbound.contains(&transport) {
                // Ask over both transports, so that a blocked outbound path doesn't hide a working inbound one.
                for by in TRANSPORTS {
                    let targets = vec![Target { id: NodeId::of(&self.local), address: self.local_address }];
                    add(*address, by, Body::PingRequest(PingRequest { number, targets, transport }));
                }
            }
        }
        messages
    }

    /// Records the path that a reply proves to work.
    pub fn handle_message(&mut self, from: PeerAddress, message: &Message) {
        for (name, (_, paths)) in self.peers.iter_mut().filter(|(_, (address, _))| *address == from.address) {
            let is_peer = NodeId::of(name) == message.sender;
            let (passed, transport) = match &message.body {
                Some(Body::Ack(_)) if is_peer => (&mut paths.outbound, from.transport),
                // Something answers at the address, but it isn't the node that we expected.
                Some(Body::Ack(Ack { description, .. })) => {
                    paths.other_node = Some(description.node.name().clone());
                    continue;
                }
                Some(Body::IndirectAck { ack: Ack { description, .. }, from: address })
                    if is_peer
                        && *description.node.name() == self.local
                        && (!self.is_advertised || Some(address.address) == self.local_address) =>
                {
                    (&mut paths.inbound, address.transport)
                }
                _ => continue,
            };
            if !passed.contains(&transport) {
                passed.push(transport);
            }
        }
    }

    /// Returns the results so far.
    pub fn results(&self) -> impl Iterator<Item = (&NodeName, &Paths)> {
        self.peers.iter().map(|(name, (_, paths))| (name, paths))
    }
}

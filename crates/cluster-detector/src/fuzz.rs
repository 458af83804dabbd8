//! Entry point for `make fuzz`. An input is a sequence of records, each prefixed with its length as a `u8`.
//!
//! A node receives each record as a datagram, and then as a message that was decrypted. So the fuzzer does not
//! need the secret.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::{Duration, Instant},
};

use cluster_core::{Node, NodeName, TopologyName};

use crate::{
    ConnectionTest, DatagramResult, Description, DiscoveryOptions, Message, Options, Protocol, Seed,
    WatchedMember,
    datagram::{PeerAddress, Sessions, Version},
    message::{Ack, Body, Nack, Ping},
};

const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2)), 7950);
/// Time between two datagrams.
const STEP: Duration = Duration::from_millis(300);
const DATAGRAMS_MAX: usize = 16;

/// Returns the daemon of `me@h`. It has these members, and the topology `lan`, whose seed is the peer.
fn protocol(members: &[NodeName], now: Instant) -> Protocol {
    let options = Options { timeout: Duration::from_millis(800), port: PEER.port(), seed: 1 };
    let mut protocol =
        Protocol::new(options, Sessions::new("shop", options.port, 1), Some(Duration::ZERO), now);
    protocol.set_secrets(&["secret"]);
    protocol.set_local(Description::new(Node::try_new("me@h").unwrap(), false), now);
    for name in members {
        protocol.watch(
            name,
            WatchedMember { hosts: vec![PEER.ip().to_string()], ..WatchedMember::default() },
            now,
        );
    }

    let topology = TopologyName::try_new("lan").unwrap();
    let options = DiscoveryOptions { has_seeds: true, learns: true, ..DiscoveryOptions::default() };
    protocol.configure([(topology.clone(), options)].into(), now);
    protocol.set_seeds(&topology, vec![Seed { ip: Some(PEER.ip()), port: None, is_ready: true }], false, now);

    // This leaves a handshake waiting for its response.
    protocol.advance(now);
    while protocol.poll_transmit(now).is_some() {}
    protocol
}

/// Passes datagrams to a daemon whose members are `a@h` and `b@h`.
pub fn failure_detector(mut input: &[u8]) {
    let mut now = Instant::now();
    let [a, b] = ["a@h", "b@h"].map(|name| NodeName::try_new(name).unwrap());
    let test = ConnectionTest { connected: vec![a.clone(), b.clone()], silent: vec![b] };
    let mut protocol = protocol(&test.connected, now);

    for _ in 0..DATAGRAMS_MAX {
        let Some((length, rest)) = input.split_first() else { return };
        let record;
        (record, input) = rest.split_at(rest.len().min(usize::from(*length)));
        drop(minicbor::decode::<Version>(record).map(|version| version.to_string()));

        let from = if length % 2 == 0 { PeerAddress::udp(PEER) } else { PeerAddress::tcp(PEER) };
        assert_ne!(protocol.handle_datagram(from, record, now), DatagramResult::Accepted);
        if let Some(mut message) = Message::decode(record) {
            // The fuzzer cannot guess the number of a ping, so its number is the age of the ping.
            if let Some(
                Body::Ack(Ack { ping: Ping { number, .. }, .. })
                | Body::IndirectAck { ack: Ack { ping: Ping { number, .. }, .. }, .. }
                | Body::Nack(Nack { number, .. }),
            ) = &mut message.body
            {
                number.0 = protocol.detector().unwrap().ping_number(now).0.wrapping_sub(number.0);
            }
            protocol.handle_message(from, message, now);
        }

        protocol.request_dial(&a, false, now + STEP);
        protocol.advance(now);
        now += STEP;
        protocol.handle_timeout(now);
        protocol.handle_connection_test(Some(test.clone()), now);
        protocol.advance(now);
        while let Some((_, message)) = protocol.poll_message() {
            assert_eq!(Message::decode(&message.encode()), Some(message));
        }
    }
}

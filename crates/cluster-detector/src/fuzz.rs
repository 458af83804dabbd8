//! Entry point for `make fuzz`. An input is a sequence of records, each prefixed with its length as a `u8`.
//!
//! A node receives each record as a datagram, and then as a message that was decrypted. So the fuzzer does not
//! need the secret.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::{Duration, Instant},
};

use cluster_core::{Node, TopologyName};

use crate::{
    ConnectionTest, Description, Detector, Discovery, DiscoveryOptions, Guard, Location, Message, Options,
    Output, Seed,
    datagram::{Endpoint, Sessions, Version},
    message::{Ack, Body, Nack, Ping},
};

const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2)), 7950);
/// Time between two datagrams.
const STEP: Duration = Duration::from_millis(300);
const DATAGRAMS_MAX: usize = 16;

/// Returns the discovery of the topology `lan`, whose seed is the peer.
fn discovery(now: Instant) -> Discovery {
    let topology = TopologyName::try_new("lan").unwrap();
    let options = DiscoveryOptions { has_seeds: true, learns: true, ..DiscoveryOptions::default() };
    let mut discovery = Discovery::default();
    discovery.configure([(topology.clone(), options)].into(), now);
    discovery.set_seeds(
        &topology,
        vec![Seed { ip: Some(PEER.ip()), port: None, is_ready: true }],
        false,
        now,
    );
    discovery
}

/// Passes datagrams to the detector of `me@h`, whose members are `a@h` and `b@h`.
pub fn failure_detector(mut input: &[u8]) {
    let mut now = Instant::now();
    let [node, a, b] = ["me@h", "a@h", "b@h"].map(|name| Node::try_new(name).unwrap());
    let options = Options { timeout: Duration::from_millis(800), port: PEER.port(), seed: 1 };
    let mut detector = Detector::new(options, Description::new(node, false), now);
    detector.set_member(a.name(), Location::at(PEER.ip()), false, now);
    detector.set_member(b.name(), Location::at(PEER.ip()), false, now);
    let mut discovery = discovery(now);
    let mut guard = Guard::new(Duration::ZERO);
    let test = ConnectionTest {
        connected: vec![a.name().clone(), b.name().clone()],
        silent: vec![b.name().clone()],
    };
    let mut sessions = Sessions::new("shop", options.port, 1);
    sessions.set_secrets(&["secret"]);
    sessions.send(Endpoint::udp(PEER), b"", now);
    for _ in 0..DATAGRAMS_MAX {
        let Some((length, rest)) = input.split_first() else { return };
        let record;
        (record, input) = rest.split_at(rest.len().min(usize::from(*length)));
        drop(minicbor::decode::<Version>(record).map(|version| version.to_string()));
        let from = if length % 2 == 0 { Endpoint::udp(PEER) } else { Endpoint::tcp(PEER) };
        assert!(!matches!(sessions.receive(from, record, now), Ok(Some(_))));
        if let Some(mut message) = Message::decode(record) {
            // The fuzzer cannot guess the number of a ping, so its number is the age of the ping.
            if let Some(
                Body::Ack(Ack { ping: Ping { number, .. }, .. })
                | Body::IndirectAck { ack: Ack { ping: Ping { number, .. }, .. }, .. }
                | Body::Nack(Nack { number, .. }),
            ) = &mut message.body
            {
                number.0 = detector.clock.number(now).0.wrapping_sub(number.0);
            }
            guard.handle_message(&detector, from, &message, now);
            discovery.handle_message(&mut detector, from, &message, now);
            detector.handle_message(from, message, now);
        }
        guard.request_dial(a.name(), false, now + STEP);
        guard.advance(&mut detector, now);
        discovery.advance(&mut detector, now);
        now += STEP;
        detector.handle_timeout(now);
        guard.handle_test(&mut detector, Some(test.clone()), now);
        while let Some(output) = detector.poll_output() {
            if let Output::Send(_, message) = output {
                assert_eq!(Message::decode(&message.encode()), Some(message));
            }
        }
    }
}

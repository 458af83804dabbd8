//! Tests that need single messages. Clusters of detectors are tested in `tests/simulation`.

use std::net::{Ipv4Addr, SocketAddr};

use cluster_core::Node;

use super::*;
use crate::message::{ALERTS_MAX, Epoch, Message, Requester};

fn describe(number: u32) -> Description {
    Description::new(Node::try_new(&format!("n@{number}")).unwrap(), false)
}

fn id(number: u32) -> NodeId {
    NodeId::of(describe(number).node.name())
}

fn address(number: u32) -> SocketAddr {
    (Ipv4Addr::from(0x0a00_0000 + number), 7950).into()
}

fn receive(detector: &mut Detector, from: u32, body: Body, now: Instant) {
    let message = Message { sender: id(from), incarnation: None, digest: detector.digest(), body };
    detector.handle_message(Endpoint::udp(address(from)), message, now);
}

/// Returns the detector of node 0, and the time at which all other nodes have answered it.
#[expect(clippy::disallowed_methods, reason = "there is no other way to create an instant")]
fn cluster(size: u32) -> (Detector, Instant) {
    let now = Instant::now();
    let options = Options { timeout: Duration::from_millis(800), port: 7950, seed: 1 };
    let mut detector = Detector::new(options, describe(0), now);
    for number in 1..size {
        detector.set_member(describe(number).node.name(), Location::at(address(number).ip()), true, now);
        receive(
            &mut detector,
            number,
            Body::Ack { description: describe(number), relay_to: None, deaths: Deaths::NONE },
            now,
        );
    }
    detector.outputs.clear();
    (detector, now)
}

/// By default, macOS allows a process 256 descriptors.
#[test]
fn alerts_about_hundreds_of_machines_occupy_few_sockets() {
    let (mut detector, now) = cluster(500);
    let conclusion = Conclusion { liveness: Liveness::Unreachable, incarnation: None };
    let alerts = Vec::from_iter((2..500).map(|number| Alert { target: id(number), conclusion }));
    for alerts in alerts.chunks(ALERTS_MAX) {
        receive(&mut detector, 1, Body::Alerts(alerts.to_vec()), now);
    }

    let sockets = detector.outputs.iter().filter(|output| matches!(output, Output::Connect(..))).count();
    assert!((1..=256 / 4).contains(&sockets), "{sockets}");
}

#[test]
fn repeated_lists_of_dead_peers_start_few_probes() {
    let (mut detector, now) = cluster(500);
    for ids in Vec::from_iter((2..500).map(id)).chunks(ALERTS_MAX) {
        receive(&mut detector, 1, Body::DeadPeers(ids.to_vec()), now);
    }
    assert!((1..=10).contains(&detector.probes.len()), "{}", detector.probes.len());
}

#[test]
fn an_endless_flood_does_not_hide_a_death() {
    let (mut detector, began) = cluster(2);
    for millisecond in 0..3_000 {
        detector.handle_backlog(64, began + Duration::from_millis(millisecond));
    }
    assert!(!detector.is_alive(describe(1).node.name()));
}

/// Returns the times of the answers to one ping of a node that is no member. A backlog of a minute follows the ping.
fn answers_in_backlog(reads_messages: bool) -> Vec<Duration> {
    let (mut detector, began) = cluster(2);
    receive(
        &mut detector,
        2,
        Body::Ping { description: describe(2), relay_to: None, deaths: Deaths::NONE },
        began,
    );
    let mut times = Vec::new();
    for time in (0..600).map(|batch| batch * Duration::from_millis(100)) {
        if reads_messages {
            receive(&mut detector, 1, Body::Ring, began + time);
        }
        detector.handle_backlog(64, began + time);
        while let Some(output) = detector.poll_output() {
            if matches!(output, Output::Send(to, _) if to == [Endpoint::udp(address(2))]) {
                times.push(time);
            }
        }
    }
    times
}

#[test]
fn a_daemon_with_a_backlog_repeats_an_answer_twice_in_each_grace_period_for_a_limited_time() {
    let times = answers_in_backlog(true);
    assert!(times.windows(2).all(|pair| pair[1] <= pair[0] + GRACE_PERIOD / 2), "{times:?}");
    assert!((10..30).contains(&times.last().unwrap().as_secs()), "{times:?}");
}

/// Such a daemon only sends, and must be reported.
#[test]
fn a_daemon_that_reads_only_foreign_datagrams_repeats_no_answer() {
    assert_eq!(answers_in_backlog(false), [Duration::ZERO]);
}

#[test]
fn a_repeated_answer_does_not_revive_a_node_at_an_observer_or_at_a_witness() {
    for relay_to in [None, Some(Requester { address: Endpoint::udp(address(2)), epoch: Epoch(0) })] {
        let (mut other, began) = cluster(2);
        other.peers.set_liveness(id(1), Liveness::Unreachable, 0);
        let mut slow = Detector::new(other.options, describe(1), began);
        receive(
            &mut slow,
            0,
            Body::Ping { description: describe(0), relay_to, deaths: other.peers.deaths() },
            began,
        );
        slow.outputs.clear();
        let later = began + GRACE_PERIOD / 2;
        for now in [began, later] {
            receive(&mut slow, 3, Body::Ring, now);
            slow.handle_backlog(64, now);
        }

        let Some(Output::Send(_, repetition)) = slow.poll_output() else { panic!("no repetition") };
        other.handle_message(Endpoint::udp(address(1)), repetition, later);
        assert!(!other.is_alive(slow.name()));
    }
}

/// The last witness may lack the news about a later start.
#[test]
fn the_witnesses_of_a_dead_peer_change() {
    let (mut detector, now) = cluster(10);
    let (address, epoch) = (Endpoint::udp(address(1)), detector.peers.get(id(1)).unwrap().epoch);
    receive(&mut detector, 2, Body::IndirectAck { description: describe(1), address, epoch }, now);
    detector.peers.set_liveness(id(1), Liveness::Unreachable, 0);

    let mut first_witness = || detector.peers.witnesses(id(1), |_| false, &mut detector.random)[0];
    assert!((0..20).any(|_| first_witness() != first_witness()));
}

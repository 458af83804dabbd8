//! Tests that need single messages. Clusters of detectors are tested in `tests/simulation`.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use cluster_core::{Liveness, Node, PortState};

use super::*;
use crate::{
    datagram::PeerAddress,
    message::{
        Ack, Alert, Body, Departure, Description, ITEMS_MAX, Message, Opinion, Ping, ProbeResult, Revision,
    },
    options::Options,
    output::Output,
    peer::PeerRank,
    route::Location,
    timing::PROBE_INTERVAL,
};

fn describe(number: u32) -> Description {
    Description::new(Node::try_new(&format!("n@{number}")).unwrap(), false)
}

fn id(number: u32) -> NodeId {
    NodeId::of(describe(number).node.name())
}

fn address(number: u32) -> SocketAddr {
    (Ipv4Addr::from(0x0a00_0000 + number), 7950).into()
}

fn ack(detector: &Detector, from: u32, sent_at: Instant) -> Ack {
    let ping = Ping { number: detector.ping_number(sent_at), relay_to: None };
    Ack {
        ping,
        description: describe(from),
        digest: detector.context.digests()[0],
        is_subscribed: true,
        refusal: None,
    }
}

fn receive(detector: &mut Detector, from: u32, body: Body, now: Instant) {
    let message = Message::new(id(from), None, Revision::default(), body);
    detector.handle_message(PeerAddress::udp(address(from)), message, now);
}

/// Returns the detector of node 0, and the time at which all other nodes have answered it.
#[expect(clippy::disallowed_methods, reason = "there is no other way to create an instant")]
fn cluster(size: u32) -> (Detector, Instant) {
    let now = Instant::now();
    let options = Options { timeout: Duration::from_millis(800), port: 7950, seed: 1 };
    let mut detector = Detector::new(options, describe(0), now);
    for number in 1..size {
        detector.set_member(
            describe(number).node.name(),
            Location::at(address(number).ip()),
            PeerRank::Up,
            now,
        );
        let ack = ack(&detector, number, now);
        receive(&mut detector, number, Body::Ack(ack), now);
    }
    detector.context.outputs.clear();
    (detector, now)
}

/// Returns how many pings are waiting to be sent, and removes all outputs.
fn take_pings(detector: &mut Detector) -> usize {
    let is_ping =
        |output: &Output| matches!(output, Output::Send(_, Message { body: Some(Body::Ping(_)), .. }));
    detector.context.outputs.drain(..).filter(is_ping).count()
}

#[test]
fn of_two_daemons_that_hear_each_other_only_one_pings_at_once_and_the_other_follows_if_nothing_comes() {
    let (first, mut now) = cluster(1);
    let hear = |local: Description, other: u32| {
        let mut detector = Detector::new(first.options(), local, now);
        detector.probe_candidate(describe(other).node.name(), address(other), Some("lan"), true, now);
        detector
    };
    let (lower, higher) = if id(0) < id(1) { (0, 1) } else { (1, 0) };
    assert_eq!(take_pings(&mut hear(describe(lower), higher)), 1);
    for other in 0..20 {
        assert_eq!(take_pings(&mut hear(Description::of_watcher(), other)), 1, "nobody pings a watcher");
    }

    let mut pinged = hear(describe(higher), lower);
    assert_eq!(take_pings(&mut pinged), 0);
    let ping = Ping { number: first.ping_number(now), relay_to: None };
    receive(&mut pinged, lower, Body::Ping(ping), now);
    assert_eq!(take_pings(&mut pinged), 1, "it now pings back");

    let mut unheard = hear(describe(higher), lower);
    let deadline = now + PROBE_INTERVAL;
    while take_pings(&mut unheard) == 0 {
        now = unheard.poll_timeout();
        assert!(now < deadline);
        unheard.handle_timeout(now);
    }
}

/// The peer may have died or frozen halfway through sending that news, so that its new observer never got it.
#[test]
fn a_peer_is_still_pinged_for_two_intervals_after_it_has_named_another_observer() {
    let (mut detector, mut now) = cluster(3);
    let name_observer = |detector: &mut Detector, peer, observer, now| {
        let mut description = describe(peer);
        description.revision = detector.peers().get(id(peer)).unwrap().revision();
        description.revision.advance();
        description.observer = Some(id(observer));
        receive(detector, peer, Body::Description(description), now);
    };
    name_observer(&mut detector, 1, 0, now);
    name_observer(&mut detector, 2, 0, now);
    name_observer(&mut detector, 1, 2, now);

    let mut is_pinged = Vec::new();
    for _interval in 0..3 {
        now += PROBE_INTERVAL;
        detector.handle_timeout(now);
        is_pinged.push(detector.probing.is_running(id(1)));

        for peer in [1, 2] {
            let ack = ack(&detector, peer, now);
            receive(&mut detector, peer, Body::Ack(ack), now);
        }
    }
    assert_eq!(is_pinged, [true, true, false]);
}

/// By default, macOS allows a process 256 descriptors.
#[test]
fn alerts_about_hundreds_of_machines_occupy_few_sockets() {
    let (mut detector, now) = cluster(500);
    let result = ProbeResult { liveness: Liveness::Unreachable, incarnation: None };
    let alerts = Vec::from_iter((2..500).map(|number| Alert { target: id(number), result }));
    for alerts in alerts.chunks(ITEMS_MAX) {
        receive(&mut detector, 1, Body::Alerts(alerts.to_vec()), now);
    }

    let sockets =
        detector.context.outputs.iter().filter(|output| matches!(output, Output::Connect(..))).count();
    assert!((1..=256 / 4).contains(&sockets), "{sockets}");
}

#[test]
fn repeated_lists_of_dead_peers_start_few_probes() {
    let (mut detector, now) = cluster(500);
    for ids in Vec::from_iter((2..500).map(id)).chunks(ITEMS_MAX) {
        receive(&mut detector, 1, Body::DeadPeers(ids.to_vec()), now);
    }
    assert!((1..=10).contains(&detector.probing.ids().count()), "{}", detector.probing.ids().count());
}

#[test]
fn a_witness_only_starts_an_inquiry_with_the_departure_of_a_silent_peer() {
    for is_silent in [true, false] {
        let (mut detector, began) = cluster(3);
        let now = began + Duration::from_secs(1);
        if is_silent {
            detector.declare(id(2), ProbeResult { liveness: Liveness::Unreachable, incarnation: None }, now);
        }

        let opinion =
            Opinion { target: id(2), result: None, departure: Some(Departure { incarnation: None }) };
        detector.handle_witnessed_departures(id(1), &[opinion], now, now);
        assert_eq!(detector.leaving.is_inquiring(), is_silent);
    }
}

#[test]
fn an_endless_flood_does_not_hide_a_death() {
    let (mut detector, began) = cluster(2);
    for millisecond in 0..3_000 {
        let _queued = detector.handle_backlog(64, began + Duration::from_millis(millisecond));
    }
    assert!(!detector.is_alive(describe(1).node.name()));
}

#[test]
fn queued_datagrams_are_discarded_only_after_a_whole_timeout_without_catching_up() {
    let (mut detector, began) = cluster(2);
    let at = |milliseconds| began + Duration::from_millis(milliseconds);

    assert_eq!(detector.handle_backlog(64, at(0)), QueuedDatagrams::Read);
    detector.handle_timeout(at(100));

    // This is the first batch after a pause, and the rest of the queue may take no time at all.
    assert_eq!(detector.handle_backlog(64, at(3_000)), QueuedDatagrams::Read);
    assert_eq!(detector.handle_backlog(64, at(3_700)), QueuedDatagrams::Read);
    assert_eq!(detector.handle_backlog(64, at(3_900)), QueuedDatagrams::Discard);
    assert_eq!(detector.handle_backlog(64, at(4_000)), QueuedDatagrams::Read);
}

#[test]
fn only_the_ack_of_a_recent_ping_after_the_death_revives_a_node() {
    // The node is found dead after 1,000 ms. The last number is not that of any ping.
    for (sent, received, revives) in [
        (900, 1_100, false),
        (1_100, 6_000, false),
        (1_100, 5_800, true),
        (1_100, 1_200, true),
        (9_000, 1_200, false),
    ] {
        for is_indirect in [false, true] {
            let (mut detector, began) = cluster(3);
            let at = |milliseconds| began + Duration::from_millis(milliseconds);
            detector.declare(
                id(1),
                ProbeResult { liveness: Liveness::Unreachable, incarnation: None },
                at(1_000),
            );
            let (ack, from) = (ack(&detector, 1, at(sent)), PeerAddress::udp(address(1)));
            let (sender, body) =
                if is_indirect { (2, Body::IndirectAck { ack, from }) } else { (1, Body::Ack(ack)) };
            receive(&mut detector, sender, body, at(received));
            assert_eq!(detector.is_alive(describe(1).node.name()), revives, "{sent}, {received}");
        }
    }
}

#[test]
fn a_machine_that_is_restored_from_a_snapshot_returns_with_its_earlier_description() {
    let (mut detector, now) = cluster(2);
    let mut later = describe(1);
    later.revision.advance();
    receive(&mut detector, 1, Body::Description(later), now);
    detector.declare(id(1), ProbeResult { liveness: Liveness::Unreachable, incarnation: None }, now);
    let ack = ack(&detector, 1, now);
    receive(&mut detector, 1, Body::Ack(ack), now);
    assert!(detector.is_alive(describe(1).node.name()));
}

/// Returns the number of pings in a second without any ack, after the last acks had this round trip.
fn unanswered_pings(size: u32, round_trip: Duration) -> usize {
    let (mut detector, began) = cluster(size);
    (1..size).for_each(|number| detector.probe(id(number), began));
    for number in 1..=4 {
        let ack = ack(&detector, number, began);
        receive(&mut detector, number, Body::Ack(ack), began + round_trip);
    }
    detector.context.outputs.clear();
    (0..100).for_each(|step| detector.handle_timeout(began + round_trip + step * Duration::from_millis(10)));
    let is_ping = |it: &&Output| matches!(it, Output::Send(_, Message { body: Some(Body::Ping(_)), .. }));
    detector.context.outputs.iter().filter(is_ping).count()
}

#[test]
fn unanswered_pings_do_not_grow_with_the_cluster_and_become_fewer_if_all_acks_are_late() {
    let usual = unanswered_pings(200, Duration::ZERO);
    assert!(unanswered_pings(1_000, Duration::ZERO) <= usual);
    assert!(unanswered_pings(200, Duration::from_secs(2)) <= usual / 4);
}

/// With 1 % of a core, a daemon reads about 300 datagrams per second. Among 50 members, that leaves 6 for each.
#[test]
fn a_dead_daemon_that_sends_but_is_slow_to_answer_gets_few_pings_even_on_a_shared_machine() {
    let (mut detector, began) = cluster(2);
    let slow = PeerAddress::udp(address(1));
    detector.set_member(describe(2).node.name(), Location::at(slow.address.ip()), PeerRank::Listed, began);
    detector.probing.cancel(id(2));
    detector.declare(id(1), ProbeResult { liveness: Liveness::Stopped, incarnation: None }, began);
    detector.context.outputs.clear();

    let mut pings = 0;
    for step in 0..200 {
        let now = began + step * Duration::from_millis(50);
        receive(&mut detector, 1, Body::DeadPeersRequest, now);
        detector.handle_timeout(now);

        while let Some(output) = detector.poll_output() {
            match output {
                Output::Connect(id, _) => detector.handle_port(id, PortState::Open, now),
                Output::Send(to, Message { body: Some(Body::Ping(_)), .. }) => {
                    pings += usize::from(to.contains(&slow));
                }
                _ => {}
            }
        }
    }
    assert!((1..=20).contains(&pings), "{pings} pings in 10 s");
}

#[test]
fn a_peer_that_only_answers_by_tcp_does_not_switch_the_others_to_tcp() {
    let (mut detector, now) = cluster(3);
    for _ in 0..10 {
        for (number, from) in [(1, PeerAddress::tcp(address(1))), (2, PeerAddress::udp(address(2)))] {
            detector.probe(id(number), now);
            let body = Body::Ack(ack(&detector, number, now));
            detector.handle_message(from, Message::new(id(number), None, Revision::default(), body), now);
        }
    }

    assert_eq!(detector.destinations([&id(1)]), [PeerAddress::udp(address(1)), PeerAddress::tcp(address(1))]);
    assert_eq!(detector.destinations([&id(2)]), [PeerAddress::udp(address(2))]);
}

/// A node with two addresses greets us from the one that we don't use, before its first ack replaces its last run.
#[test]
fn restarts_of_one_daemon_are_no_name_conflict_but_a_second_daemon_is() {
    for (runs, conflicts) in [([1, 2, 3], 0), ([1, 1, 1], 1)] {
        let (mut detector, mut now) = cluster(2);
        for run in runs {
            now += Duration::from_secs(7);
            let message = Message::new(id(1), None, Revision { run, number: 0 }, Body::DeadPeersRequest);
            detector.handle_message(PeerAddress::udp(address(101)), message, now);
        }
        assert_eq!(detector.name_conflicts().count(), conflicts, "{runs:?}");
    }
}

use expect_test::expect;

use super::*;
use crate::{message::LIBCLUSTER_PREFIX, protection::DATAGRAM_BYTES_MAX, runtime::now};

const TIMEOUT: Duration = Duration::from_secs(30);
const HOST: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 2);
const SECOND: Duration = Duration::from_secs(1);

fn protection(kind: &str) -> Protection {
    match kind {
        "plain" => Protection::gossip(&[] as &[&str]),
        "encrypted" => Protection::gossip(&["s".to_owned()]),
        _ => Protection::authenticated_gossip(&[kind.to_owned()]),
    }
}

fn protocol(kind: &str) -> Protocol {
    let mut protocol = Protocol::new("lan", &Config::default(), 1, now());
    let local = LocalNode::default()
        .with_cluster("blue".to_owned())
        .with_name(Some("me@10.0.0.1".parse().unwrap()))
        .with_incarnation(100);
    protocol.set_local(local, now().instant);
    protocol.set_protection(protection(kind), now().instant);
    protocol
}

fn named(name: &str, seed: u64, kind: &str) -> Protocol {
    let mut protocol = Protocol::new("lan", &Config::default(), seed, now());
    let local = LocalNode::default().with_cluster("blue".to_owned()).with_name(name.parse().ok());
    protocol.set_local(local, now().instant);
    protocol.set_protection(protection(kind), now().instant);
    protocol
}

fn with_detector(mut protocol: Protocol) -> Protocol {
    protocol.set_local(protocol.local.clone().with_detector_port(Some(7950)), now().instant);
    protocol
}

fn after(now: Now, time: Duration) -> Now {
    Now { instant: now.instant + time, wall: now.wall + time }
}

/// Returns the nodes that are reported within a second.
fn upserts(protocol: &mut Protocol, now: Now) -> Vec<Node> {
    let changes = protocol.poll_changes(now.instant + SECOND).unwrap_or_default();
    changes.upserts.iter().map(|record| record.to_node().unwrap()).collect()
}

/// Passes the datagrams of two daemons to each other, until none is due.
fn exchange([one, other]: [&mut Protocol; 2], now: Now) {
    let pass = |from: &mut Protocol, to: &mut Protocol| {
        let transmits = from.poll_transmit(now);
        for transmit in &transmits {
            _ = to.handle_datagram(now, HOST, transmit);
        }
        transmits.len()
    };
    while pass(one, other) + pass(other, one) > 0 {}
}

fn message<'a>(name: &str, cluster: &'a str, incarnation: u64, content: Content<'a>) -> Message<'a> {
    Message { sender: name.parse().unwrap(), cluster: Some(cluster), incarnation: Some(incarnation), content }
}

fn alive<'a>(name: &str, cluster: &'a str, incarnation: u64) -> Message<'a> {
    let sender = Sender { interval_ms: 5_000, ..Sender::default() };
    message(name, cluster, incarnation, Content::Heartbeat(Node::try_new(name).unwrap(), Some(sender)))
}

fn leave<'a>(name: &str, cluster: &'a str, incarnation: u64) -> Message<'a> {
    message(name, cluster, incarnation, Content::Leave)
}

/// Returns a heartbeat as libcluster sends it.
fn libcluster(name: &str) -> Vec<u8> {
    let length = u8::try_from(name.len()).unwrap();
    [LIBCLUSTER_PREFIX, b"\x83\x74\0\0\0\x01\x77\x04node\x77", &[length], name.as_bytes()].concat()
}

/// Returns one datagram of each kind, for a node `me@10.0.0.1` of incarnation 100 in cluster `blue`.
fn datagrams() -> Vec<(&'static str, Vec<u8>)> {
    let seal = |message| protection("plain").seal(&message, 0);
    let without_incarnation = Message { incarnation: None, ..leave("b@10.0.0.3", "blue", 0) };
    vec![
        ("new", seal(alive("a@10.0.0.2", "blue", 5))),
        ("again", seal(alive("a@10.0.0.2", "blue", 5))),
        ("restarted", seal(alive("a@10.0.0.2", "blue", 6))),
        ("late", seal(alive("a@10.0.0.2", "blue", 5))),
        ("libcluster", libcluster("b@10.0.0.3")),
        ("copy for libcluster", seal(message("c@10.0.0.4", "blue", 1, Content::ForLibcluster))),
        ("own", seal(alive("me@10.0.0.1", "blue", 100))),
        ("own name, earlier incarnation", seal(alive("me@10.0.0.1", "blue", 99))),
        ("own name, libcluster", libcluster("me@10.0.0.1")),
        ("own name, later incarnation", seal(alive("me@10.0.0.1", "blue", 101))),
        ("own, leaving", seal(leave("me@10.0.0.1", "blue", 100))),
        ("other cluster", seal(alive("c@10.0.0.4", "green", 1))),
        ("other cluster, own name", seal(alive("me@10.0.0.1", "green", 101))),
        ("not distributed", libcluster("nonode@nohost")),
        ("no @", libcluster("nohost")),
        ("leaving", seal(leave("a@10.0.0.2", "blue", 6))),
        ("leaving again", seal(leave("a@10.0.0.2", "blue", 6))),
        ("after the leave message", seal(alive("a@10.0.0.2", "blue", 6))),
        ("leaving, other cluster", seal(leave("b@10.0.0.3", "green", 6))),
        ("leaving, without incarnation", seal(without_incarnation)),
        ("junk", b"junk".to_vec()),
        ("nothing", Vec::new()),
        ("encrypted", protection("encrypted").seal(&alive("a@10.0.0.2", "blue", 5), 0)),
        ("too large", vec![0; DATAGRAM_BYTES_MAX + 1]),
    ]
}

#[test]
fn each_kind_of_datagram_has_a_counter() {
    let mut protocol = protocol("plain");
    let now = now();
    let table = datagrams().into_iter().map(|(what, datagram)| {
        format!("{what}: {}\n", protocol.handle_datagram(now, HOST, &datagram).counter())
    });
    let table: String = table.collect();
    expect![[r#"
        new: datagrams_accepted
        again: datagrams_accepted
        restarted: datagrams_accepted
        late: datagrams_late
        libcluster: datagrams_accepted
        copy for libcluster: datagrams_for_libcluster
        own: datagrams_own
        own name, earlier incarnation: datagrams_namesake
        own name, libcluster: datagrams_own
        own name, later incarnation: datagrams_namesake
        own, leaving: datagrams_own
        other cluster: datagrams_other_cluster
        other cluster, own name: datagrams_other_cluster
        not distributed: datagrams_nameless
        no @: datagrams_unreadable
        leaving: datagrams_leave
        leaving again: datagrams_late
        after the leave message: datagrams_late
        leaving, other cluster: datagrams_other_cluster
        leaving, without incarnation: datagrams_unreadable
        junk: datagrams_unreadable
        nothing: datagrams_unreadable
        encrypted: datagrams_unreadable
        too large: datagrams_unreadable
    "#]]
    .assert_eq(&table);
    let changes = protocol.poll_changes(now.instant + SECOND).unwrap();
    assert_eq!(changes.ttl, Some(TIMEOUT));
    assert_eq!(
        format!("{:?} {:?}", changes.upserts, changes.removals),
        r#"[Ok(b@10.0.0.3{".ttl": "30000", ".unauthenticated": ""})] [Ok(a@10.0.0.2{".left": "", ".incarnation": "6", ".ttl": "30000", ".unauthenticated": ""})]"#
    );
}

#[test]
fn a_new_node_is_answered_within_20_ms_and_a_known_one_is_not() {
    let mut protocol = protocol("plain");
    let start = now();
    assert_eq!(protocol.poll_transmit(start).len(), 2, "one heartbeat, and its copy for libcluster");
    let regular = protocol.poll_timeout();
    let heartbeat = protection("plain").seal(&alive("a@10.0.0.2", "blue", 5), 0);
    protocol.handle_datagram(start, HOST, &heartbeat);
    protocol.poll_changes(start.instant + SECOND);
    let answer = protocol.poll_timeout();
    assert!(answer <= start.instant + Duration::from_millis(20));
    assert_eq!(protocol.poll_transmit(Now { instant: answer, ..start }).len(), 2);
    protocol.handle_datagram(start, HOST, &heartbeat);
    protocol.poll_changes(start.instant + 2 * SECOND);
    assert_eq!(protocol.poll_timeout(), regular);
}

#[test]
fn nothing_is_read_or_sent_until_the_secret_is_known() {
    let mut protocol = Protocol::new("lan", &Config::default(), 1, now());
    protocol.set_local(LocalNode::default().with_name(Some("me@h".parse().unwrap())), now().instant);
    let datagram = protection("plain").seal(&alive("a@h", "", 5), 0);
    assert_eq!(protocol.handle_datagram(now(), HOST, &datagram), Received::Unreadable);
    assert!(protocol.poll_transmit(now()).is_empty());
}

#[test]
fn the_list_of_other_clusters_is_limited() {
    let mut protocol = protocol("plain");
    for number in 0..1_000 {
        let datagram = protection("plain").seal(&alive("a@10.0.0.2", &format!("green{number}"), 1), 0);
        assert_eq!(protocol.handle_datagram(now(), HOST, &datagram), Received::OtherCluster);
    }
    assert_eq!(protocol.other_clusters.len(), OTHER_CLUSTERS_MAX);
    assert!(protocol.poll_changes(now().instant).is_none());
}

/// Truncated and damaged heartbeats increment counters, and have no other effect.
#[test]
fn invalid_datagrams_change_nothing() {
    const FLOOD: u32 = 10_000;
    let mut random = fastrand::Rng::with_seed(1);
    for kind in ["plain", "encrypted", "authenticated"] {
        let (mut protocol, mut other) = (protocol(kind), named("a@10.0.0.2", 2, kind));
        let (start, protection) = (now(), protection(kind));
        exchange([&mut protocol, &mut other], start);
        protocol.poll_transmit(after(start, SECOND));
        let before = format!("{:?}", protocol.poll_changes(start.instant + SECOND).unwrap());
        let timeout = protocol.poll_timeout();

        let template = protection.seal(&alive("x@192.0.2.1", "blue", 7), 1);
        for number in 0..FLOOD {
            let mut datagram = template.clone();
            match number % 3 {
                0 => datagram.truncate(random.usize(..template.len())),
                // Without authentication, a changed byte can make another valid heartbeat.
                1 if kind == "authenticated" => datagram[random.usize(..template.len())] ^= random.u8(1..),
                _ => {
                    datagram.truncate(random.usize(..64));
                    random.fill(&mut datagram);
                }
            }
            let received = protocol.handle_datagram(start, HOST, &datagram);
            let expected = [Received::Unreadable, Received::OtherCluster, Received::Unknown];
            assert!(expected.contains(&received), "{received:?}: {}", datagram.escape_ascii());
        }
        assert_eq!(protocol.poll_timeout(), timeout);
        assert!(protocol.poll_changes(start.instant + TIMEOUT / 2).is_none());
        other.request_heartbeat(start.instant);
        let known = other.poll_transmit(Now { instant: start.instant + TIMEOUT, ..start }).remove(0);
        assert_eq!(protocol.handle_datagram(start, HOST, &known), Received::Accepted);
        assert_eq!(format!("{:?}", protocol.poll_changes(start.instant + TIMEOUT / 2).unwrap()), before);
    }
}

#[test]
fn a_daemon_without_a_name_finds_the_others_immediately_and_is_no_member() {
    let (mut member, mut observer) = (named("a@db.example", 1, "s"), named("", 2, "s"));
    let now = now();
    assert_eq!(member.poll_transmit(now).len(), 2, "a heartbeat from before the start of the observer");
    exchange([&mut member, &mut observer], now);
    exchange([&mut member, &mut observer], after(now, Duration::from_millis(10)));
    assert_eq!(upserts(&mut member, now), []);
    assert_eq!(
        format!("{:?}", observer.poll_changes(now.instant + SECOND).unwrap().upserts),
        r#"[Ok(a@db.example{".incarnation": "0", ".source": "10.0.0.2", ".ttl": "30000"})]"#
    );
}

#[test]
fn rare_heartbeats_end_only_if_a_member_stays_unwatched() {
    let [mut one, mut other] = [named("one@h", 1, "plain"), named("other@h", 2, "plain")];
    let set_monitored = |protocol: &mut Protocol, is_monitored, now: Now| {
        protocol.set_local(protocol.local.clone().with_monitored(is_monitored), now.instant);
    };
    let mut now = now();
    set_monitored(&mut one, true, now);
    set_monitored(&mut other, true, now);
    for _second in 0..60 {
        now.instant += Duration::from_secs(1);
        exchange([&mut one, &mut other], now);
    }
    assert!(one.is_rare() && other.is_rare());
    set_monitored(&mut one, false, now);
    exchange([&mut one, &mut other], now);
    assert!(other.is_rare());
    now.instant += TIMEOUT / 4;
    exchange([&mut one, &mut other], now);
    assert!(!other.is_rare());
}

#[test]
fn an_encrypted_daemon_whose_node_is_absent_sends_a_readable_datagram() {
    let [mut absent, mut other] = [named("one@h", 1, "encrypted"), named("other@h", 2, "encrypted")];
    absent.set_local(absent.local.clone().with_present(false), now().instant);
    let listening = absent.poll_transmit(now()).remove(0);
    assert_eq!(other.handle_datagram(now(), HOST, &listening), Received::Probe);
}

/// Whether the detector is missing on one side or on both, nothing could check the recording.
#[test]
fn a_replayed_heartbeat_never_revives_a_node_without_detectors() {
    for has_detector in [[false, false], [true, false], [false, true]] {
        let start = |name, index: usize| {
            let protocol = named(name, 1, "s");
            if has_detector[index] { with_detector(protocol) } else { protocol }
        };
        let (mut receiver, mut sender, now) = (start("me@h", 0), start("a@h", 1), now());
        let recording = sender.poll_transmit(now).remove(0);
        assert_eq!(receiver.handle_datagram(now, HOST, &recording), Received::Accepted);
        assert_eq!(upserts(&mut receiver, now).len(), 1);
        assert_eq!(receiver.handle_datagram(now, HOST, &recording), Received::Duplicate);
        let leave = sender.leave_message(now).unwrap();
        assert_eq!(receiver.handle_datagram(now, HOST, &leave), Received::Leave);

        for (seconds, expected) in [(2, Received::Late), (20, Received::Late), (600, Received::ClockSkew)] {
            let later = after(now, seconds * SECOND);
            assert_eq!(receiver.handle_datagram(later, HOST, &recording), expected);
            assert_eq!(upserts(&mut receiver, later), []);

            let mut restarted = Protocol::new("lan", &Config::default(), 1, later);
            restarted.set_local(receiver.local.clone(), later.instant);
            restarted.set_protection(protection("s"), later.instant);
            assert_eq!(restarted.handle_datagram(later, HOST, &recording), expected);
            assert_eq!(upserts(&mut restarted, later), []);
        }
    }
}

#[test]
fn a_wrong_clock_gives_only_a_candidate_for_the_detector() {
    let [mut receiver, mut sender] = ["me@h", "a@h"].map(|name| with_detector(named(name, 1, "s")));
    let now = now();
    let ahead = Now { wall: now.wall + 3_600 * SECOND, ..now };
    let heartbeat = sender.poll_transmit(ahead).remove(0);
    assert_eq!(receiver.handle_datagram(now, HOST, &heartbeat), Received::Unproven);
    let [node] = upserts(&mut receiver, now).try_into().unwrap();
    assert!(node.is_candidate());
    assert_eq!(node.daemon(), Some(((HOST, 7950).into(), "lan")));

    // The leave message may be a recording too, and the detector delivers its own.
    let leave = sender.leave_message(ahead).unwrap();
    assert_eq!(receiver.handle_datagram(now, HOST, &leave), Received::Late);
    assert!(receiver.poll_changes(now.instant + TIMEOUT).is_none());
}

/// A few answers are enough for libcluster, because each daemon connects to the new node.
#[test]
fn few_daemons_answer_a_new_node() {
    let members: Vec<_> = (0..100_u32).map(|number| (number, libcluster(&format!("n{number}@h")))).collect();
    let answers = (0..100).filter(|seed| {
        let (mut protocol, now) = (named("me@h", *seed, "plain"), now());
        for (number, heartbeat) in &members {
            protocol.handle_datagram(now, (*number).into(), heartbeat);
        }
        let later = after(now, SECOND);
        protocol.poll_transmit(later);
        protocol.handle_datagram(later, HOST, &libcluster("new@h"));
        protocol.schedule.is_requested()
    });
    let answers = answers.count();
    assert!((1..=10).contains(&answers), "{answers}");
}

/// Returns the sender of a heartbeat whose failure detector watches all members.
fn monitored_sender() -> Sender<'static> {
    Sender { interval_ms: 60_000, is_monitored: true, ..Sender::default() }
}

/// Counts how many of 100 daemons answer a new node, when the gap in their monitoring has lasted for `gap`.
fn answers_during_a_gap(gap: Duration, newcomer: Sender<'static>) -> usize {
    let heartbeat = |name: &str, sender| {
        let content = Content::Heartbeat(Node::try_new(name).unwrap(), Some(sender));
        protection("plain").seal(&message(name, "blue", 1, content), 0)
    };
    let members: Vec<_> =
        (0..100_u32).map(|number| (number, heartbeat(&format!("n{number}@h"), monitored_sender()))).collect();

    let answers = (0..100).filter(|seed| {
        let (mut protocol, now) = (named("me@h", *seed, "plain"), now());
        protocol.set_local(protocol.local.clone().with_monitored(true), now.instant);
        for (number, heartbeat) in &members {
            protocol.handle_datagram(now, (*number).into(), heartbeat);
        }
        protocol.set_local(protocol.local.clone().with_monitored(false), now.instant);

        // Send what is already due, so that it isn't counted as an answer.
        let later = after(now, gap);
        protocol.poll_transmit(later);
        assert!(!protocol.schedule.is_requested());

        let received = protocol.handle_datagram(later, HOST, &heartbeat("new@h", newcomer));
        assert_eq!(received, Received::Accepted);
        protocol.schedule.is_requested()
    });
    answers.count()
}

/// Each new node causes a short gap. If everybody answered then, a cold start would cost an answer per pair of nodes.
#[test]
fn a_short_gap_in_monitoring_causes_no_extra_answers() {
    assert_eq!(answers_during_a_gap(SECOND, monitored_sender()), 0);
}

#[test]
fn everybody_answers_a_new_node_during_a_long_gap_in_monitoring() {
    assert_eq!(answers_during_a_gap(TIMEOUT / 2, monitored_sender()), 100);
}

#[test]
fn a_node_that_needs_answers_gets_them_during_a_short_gap_in_monitoring() {
    // Its failure detector fetches the member list from any daemon, so a few answers are enough.
    let alone = Sender { is_alone: true, ..monitored_sender() };
    let answers = answers_during_a_gap(SECOND, alone);
    assert!((1..=10).contains(&answers), "{answers}");

    // Without a failure detector, it only learns of the daemons that it hears.
    let without_detector = Sender { is_monitored: false, ..monitored_sender() };
    assert_eq!(answers_during_a_gap(SECOND, without_detector), 100);
}

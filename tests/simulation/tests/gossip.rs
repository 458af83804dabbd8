//! The gossip protocol in a cluster of many nodes.

use std::{net::Ipv4Addr, time::Duration};

use cluster_core::{EventKind, MemberState};
use cluster_sdk::ConfigDuration;
use simulation::{Cluster, Options};
use strategy_gossip::Config;

use crate::seeds::seeded;

const TIMEOUT: Duration = Duration::from_secs(30);
const DAY: Duration = Duration::from_secs(86_400);

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn authenticated(secret: &str) -> Options {
    Options { secrets: vec![secret.to_owned()], is_authenticated: true, ..Options::default() }
}

#[test]
fn nodes_that_start_together_agree_within_a_second() {
    for connects in [false, true] {
        let mut cluster = Cluster::new(1, 20, Options { connects, ..authenticated("s") });
        cluster.run_until(seconds(1), Cluster::agrees);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_cluster_replaces_its_secret_by_two_reloads() {
    replace_secret(5);
}

#[test]
#[ignore = "make sim SIZE=large"]
fn sim_large_a_cluster_of_50_replaces_its_secret_by_two_reloads() {
    replace_secret(50);
}

/// Each round of reloads takes longer than the heartbeat time-out.
fn replace_secret(hosts: usize) {
    for options in [authenticated("old"), Options { is_authenticated: false, ..authenticated("old") }] {
        let mut cluster = Cluster::new(1, hosts, options);
        cluster.run_until(seconds(1), Cluster::agrees);
        for secrets in [&["old", "new"][..], &["new", "old"], &["new"]] {
            for host in 0..hosts {
                cluster.set_secrets(host, secrets);
                cluster.run_for(seconds(100 / hosts as u64));
            }
        }
        cluster.run_for(TIMEOUT * 2);
        assert_eq!(cluster.losses, []);
    }
}

/// Sends heartbeats of invented nodes with libcluster's format.
fn invent(cluster: &mut Cluster, from: Ipv4Addr, name: &str) {
    let length = u8::try_from(name.len()).unwrap();
    let heartbeat =
        [b"heartbeat::\x83\x74\0\0\0\x01\x77\x04node\x77", &[length][..], name.as_bytes()].concat();
    cluster.send(from, &heartbeat);
}

fn check_answers_to_an_invented_node(hosts: usize) {
    // No regular heartbeat is sent during the test.
    let mut config = Config::default();
    config.heartbeat_interval = ConfigDuration::from_secs(86_400);
    config.heartbeat_timeout = ConfigDuration::from_secs(1_000_000);
    let mut cluster = Cluster::new(1, hosts, Options { config, ..Options::default() });
    cluster.run_until(seconds(10), Cluster::agrees);
    cluster.run_for(seconds(10));
    let before = cluster.sent();
    invent(&mut cluster, Ipv4Addr::new(10, 9, 9, 9), "invented@h");
    cluster.run_for(seconds(2));
    let sent = cluster.sent() - before;
    // Each answer has a copy for libcluster.
    assert!((2..=10).contains(&sent), "{sent} datagrams");
}

#[test]
fn an_invented_node_causes_few_answers() {
    check_answers_to_an_invented_node(30);
}

#[test]
#[ignore = "make sim SIZE=large"]
fn sim_large_an_invented_node_causes_few_answers_of_500_daemons() {
    check_answers_to_an_invented_node(500);
}

#[test]
#[ignore = "make sim"]
fn sim_genuine_nodes_join_although_one_machine_invents_names() {
    let mut cluster = Cluster::new(1, 5, Options::default());
    cluster.run_until(seconds(1), Cluster::agrees);
    let attacker = Ipv4Addr::new(10, 9, 9, 9);
    for number in 0..10_000 {
        invent(&mut cluster, attacker, &format!("invented{number}@h"));
        if number % 100 == 0 {
            cluster.run_for(Duration::from_millis(10));
        }
    }
    let new = cluster.add("new@h");
    cluster.start(new);
    cluster.run_until(seconds(1), |cluster| {
        (0..5).all(|host| {
            cluster.state(host, new) == Some(MemberState::Up)
                && cluster.state(new, host) == Some(MemberState::Up)
        })
    });
    assert!(cluster.members(0).members.len() <= 6 + 64);
}

/// Returns the datagrams that a node receives in a second. Also checks how soon a new node knows all others,
/// and a crash is noticed.
fn datagrams_per_second(hosts: usize) -> f64 {
    const MEASURED_SECONDS: u32 = 30;
    let mut cluster = Cluster::new(1, hosts, Options::default());
    cluster.run_until(seconds(2), Cluster::agrees);
    // The first heartbeats were planned for a smaller cluster.
    cluster.run_for(seconds(10));
    let before = cluster.received(0);
    cluster.run_for(seconds(MEASURED_SECONDS.into()));
    let received = u32::try_from(cluster.received(0) - before).unwrap();

    let new = cluster.add("new@h");
    cluster.start(new);
    cluster.run_until(seconds(1), |cluster| cluster.members(new).up().count() == hosts + 1);
    assert_eq!(cluster.losses, []);
    f64::from(received) / f64::from(MEASURED_SECONDS)
}

#[test]
#[ignore = "make sim SIZE=large"]
fn sim_large_the_load_of_a_node_does_not_grow_with_a_thousand_nodes() {
    let (few, many) = (datagrams_per_second(100), datagrams_per_second(1_000));
    println!("{few} datagrams a second with 100 nodes, {many} with 1000");
    assert!(many <= 2.0 * few, "{many} datagrams with 1000 nodes, {few} with 100");
}

/// With 200 nodes, heartbeats are half as frequent, and the time-out is twice as long.
#[test]
#[ignore = "make sim SIZE=large"]
fn sim_large_a_crash_is_noticed_within_the_time_out_of_the_cluster() {
    let mut cluster = Cluster::new(1, 200, Options::default());
    cluster.run_until(seconds(2), Cluster::agrees);
    cluster.run_for(seconds(10));
    assert_eq!(cluster.members(0).topologies["lan"].heartbeat_timeout_ms, Some(60_000));
    cluster.crash(1);
    // The simulated clocks are up to 5 % slow.
    let noticed = cluster.run_until(seconds(64), |cluster| cluster.losses.len() == 199);
    assert!(noticed > TIMEOUT, "after {noticed:?}");
}

/// The wall clock only decides which of two incarnations is the later one. A corrected clock makes the later incarnation
/// appear as the earlier one.
#[test]
fn a_node_returns_after_its_clock_was_corrected() {
    let mut cluster = Cluster::new(1, 3, Options::default());
    for error in [86_400, -3_600] {
        cluster.stop(2);
        cluster.set_clock(2, error);
        cluster.start(2);
        cluster.run_until(seconds(15), Cluster::agrees);
        cluster.crash(2);
        cluster.set_clock(2, 0);
        cluster.start(2);
        cluster.run_until(seconds(15), Cluster::agrees);
    }
}

#[test]
fn the_clock_of_a_running_node_is_corrected() {
    for (error, hosts) in [(86_400, 2..3), (i64::MIN, 2..3), (86_400, 0..3)] {
        let mut cluster = Cluster::new(1, 3, Options { detects: true, ..authenticated("s") });
        cluster.run_for(seconds(1));
        for host in hosts.clone() {
            cluster.crash(host);
            cluster.set_clock(host, error);
            cluster.start(host);
        }
        cluster.run_until(seconds(15), Cluster::agrees);
        cluster.losses.clear();
        hosts.for_each(|host| cluster.set_clock(host, 0));
        cluster.run_for(TIMEOUT * 2);
        assert_eq!(cluster.losses, []);
        assert!(cluster.agrees(), "{}", cluster.describe());
    }
}

/// The new node requests the member list from a daemon at which the crashed node is still up.
#[test]
fn a_new_node_does_not_receive_a_crashed_node_as_up() {
    let mut cluster = Cluster::new(1, 10, Options::default());
    cluster.run_until(seconds(1), Cluster::agrees);
    cluster.crash(0);
    cluster.run_for(seconds(20));
    let new = cluster.add("new@h");
    cluster.start(new);
    cluster.run_for(seconds(1));
    assert_eq!((cluster.members(new).up().count(), cluster.state(new, 0)), (10, None));
}

#[test]
#[ignore = "make sim"]
fn sim_a_dead_machine_is_never_up_at_a_node_that_joins_later() {
    let plain = Options { detects: true, ..Options::default() };
    for options in [plain, authenticated("s"), Options { detects: true, ..authenticated("s") }, seeded(1)] {
        let mut cluster = Cluster::new(1, 4, options);
        cluster.run_for(seconds(30));
        cluster.cut_power(3);
        cluster.run_for(seconds(2));
        let new = cluster.add("new@h");
        cluster.start(new);
        cluster.run_for(seconds(60));
        assert_eq!(cluster.members(new).up().count(), 4);
        assert!(cluster.losses.iter().all(|loss| loss.host != new), "{:?}", cluster.losses);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_node_that_starts_again_with_an_earlier_clock_returns_within_a_second() {
    for end in [Cluster::stop, Cluster::cut_power] {
        let mut cluster = Cluster::new(1, 2, Options { detects: true, ..authenticated("s") });
        // With an IP address in the name, a heartbeat and an answer have the same description.
        cluster.add("n2@10.0.0.3");
        cluster.start(2);
        cluster.run_for(seconds(30));
        end(&mut cluster, 2);
        cluster.run_for(seconds(2));
        cluster.set_clock(2, -300);
        cluster.start(2);
        cluster.run_until(seconds(1), Cluster::agrees);
        cluster.losses.clear();
        cluster.run_for(seconds(60));
        assert_eq!(cluster.losses, []);
    }
}

#[test]
fn a_node_starts_with_its_clock_in_1970() {
    for options in [Options::default(), Options { detects: true, ..authenticated("s") }] {
        let mut cluster = Cluster::new(1, 3, options);
        cluster.run_until(seconds(1), Cluster::agrees);
        cluster.crash(2);
        cluster.set_clock(2, i64::MIN);
        cluster.start(2);
        cluster.run_until(seconds(15), Cluster::agrees);
    }
}

/// The node had left after the snapshot, and continues in the same incarnation.
#[test]
fn a_virtual_machine_is_restored_from_a_snapshot() {
    for options in [Options::default(), authenticated("s")] {
        let mut cluster = Cluster::new(1, 3, options);
        cluster.run_until(seconds(1), Cluster::agrees);
        cluster.send_leave(2);
        cluster.freeze(2);
        cluster.run_for(seconds(5));
        assert_eq!(cluster.state(0, 2), None);
        cluster.resume_machine(2);
        cluster.run_until(seconds(15), Cluster::agrees);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_laptop_sleeps_for_a_night() {
    for options in [Options::default(), authenticated("s")] {
        let mut cluster = Cluster::new(1, 3, options);
        cluster.run_until(seconds(1), Cluster::agrees);
        cluster.freeze(2);
        cluster.run_for(DAY / 3);
        cluster.resume_machine(2);
        cluster.run_until(seconds(10), Cluster::agrees);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_frozen_daemon_reports_no_living_node_as_down() {
    let mut cluster = Cluster::new(1, 10, authenticated("s"));
    cluster.run_until(seconds(1), Cluster::agrees);
    cluster.freeze(2);
    cluster.run_for(seconds(60));
    cluster.resume_process(2);
    cluster.run_until(seconds(10), Cluster::agrees);
    cluster.run_for(seconds(120));
    assert!(cluster.losses.iter().all(|loss| loss.host != 2), "{:?}", cluster.losses);
}

/// When the daemon that started later ends, the other one is the member again.
#[test]
fn two_nodes_use_one_name() {
    for is_crash in [false, true] {
        let mut cluster = Cluster::new(1, 3, Options::default());
        cluster.run_until(seconds(1), Cluster::agrees);
        let second = cluster.add("n2@h");
        cluster.set_clock(second, 60);
        cluster.start(second);
        cluster.run_for(seconds(10));
        let incarnation = |cluster: &Cluster| cluster.members(0).members["n2@h"].incarnation;
        let later = incarnation(&cluster);
        if is_crash {
            cluster.crash(second);
        } else {
            cluster.stop(second);
        }
        cluster.run_until(seconds(15), |cluster| {
            cluster.state(0, 2) == Some(MemberState::Up) && incarnation(cluster) < later
        });
    }
}

#[test]
#[ignore = "make sim"]
fn sim_the_network_is_split_for_two_hours() {
    let mut cluster = Cluster::new(1, 6, authenticated("s"));
    cluster.run_until(seconds(1), Cluster::agrees);
    cluster.split(3);
    cluster.run_for(seconds(7_200));
    assert!(cluster.losses.iter().any(|loss| loss.kind == EventKind::NodeDown));
    cluster.heal();
    cluster.run_until(seconds(10), Cluster::agrees);
}

#[test]
fn without_the_failure_detector_a_partition_only_takes_the_other_side_down() {
    let mut cluster = Cluster::new(1, 6, Options::default());
    cluster.run_until(seconds(1), Cluster::agrees);

    cluster.split(3);
    cluster.run_for(TIMEOUT + seconds(10));
    // Each of the six daemons loses three nodes.
    assert_eq!(cluster.losses.len(), 18, "{:?}", cluster.losses);
    assert!(cluster.losses.iter().all(|loss| loss.kind == EventKind::NodeDown));

    cluster.heal();
    cluster.run_until(seconds(10), Cluster::agrees);
    assert_eq!(cluster.losses.len(), 18, "{:?}", cluster.losses);
}

#[test]
fn without_the_failure_detector_packet_loss_takes_no_node_down() {
    let mut config = Config::default();
    config.heartbeat_interval = ConfigDuration::from_secs(2);
    let mut cluster = Cluster::new(1, 6, Options { config, ..Options::default() });
    cluster.loss = 0.2;

    cluster.run_until(TIMEOUT, Cluster::agrees);
    cluster.run_for(4 * TIMEOUT);
    assert_eq!(cluster.losses, []);
}

#[test]
#[ignore = "make sim"]
fn sim_one_link_is_broken() {
    for (detects, expected) in [(false, 2), (true, 0)] {
        let mut cluster = Cluster::new(1, 6, Options { detects, ..authenticated("s") });
        cluster.run_until(seconds(1), Cluster::agrees);
        cluster.block(3, 4);
        cluster.block(4, 3);
        cluster.run_for(seconds(100));
        assert_eq!(cluster.losses.len(), expected, "{:?}", cluster.losses);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_heartbeats_are_rare_while_the_failure_detector_watches_all_nodes() {
    let mut cluster = Cluster::new(1, 20, Options { detects: true, ..Options::default() });
    let heartbeats_per_minute = |cluster: &mut Cluster| {
        let before = cluster.sent();
        cluster.run_for(seconds(60));
        cluster.sent() - before
    };
    cluster.run_for(seconds(30));
    assert!(
        (20..40).contains(&heartbeats_per_minute(&mut cluster)),
        "one in two seconds, without a copy for libcluster"
    );
    cluster.restart_daemon(0);
    cluster.run_for(seconds(1));
    let before = cluster.sent();
    cluster.run_for(seconds(9));
    let sent = cluster.sent() - before;
    assert!(sent < 20, "{sent}: only the heartbeats of the new daemon are frequent");
    cluster.run_for(seconds(60));
    // A node with libcluster does not answer, so it is down after the usual time-out.
    for _ in 0..5 {
        invent(&mut cluster, Ipv4Addr::new(10, 9, 9, 9), "libcluster@h");
        cluster.run_for(seconds(2));
    }
    assert_eq!(cluster.members(0).topologies["lan"].heartbeat_timeout_ms, Some(30_000));
    cluster.run_until(seconds(32), |cluster| cluster.losses.len() == 20);
    assert!(cluster.losses.iter().all(|loss| loss.node.as_str() == "libcluster@h"));
}

/// Returns clusters of ten nodes with rare heartbeats, whose time-out is 150 s.
fn with_rare_heartbeats() -> impl Iterator<Item = Cluster> {
    let plain = Options { detects: true, ..Options::default() };
    [plain, Options { detects: true, ..authenticated("s") }].into_iter().map(|options| {
        let mut cluster = Cluster::new(1, 10, options);
        cluster.run_for(seconds(30));
        cluster
    })
}

#[test]
fn the_list_of_a_third_node_revives_no_member_after_a_restart_without_the_failure_detector() {
    let mut cluster = Cluster::new(1, 3, Options { detects: true, ..Options::default() });
    cluster.run_for(seconds(6));
    cluster.cut_power(2);
    cluster.run_until(seconds(2), Cluster::agrees);
    cluster.options.detects = false;
    cluster.restart_daemon(0);
    cluster.run_for(seconds(10));
    assert_eq!([1, 2].map(|host| cluster.state(0, host)), [Some(MemberState::Up), Some(MemberState::Down)]);
}

#[test]
fn libcluster_receives_an_answer_under_the_name_of_a_daemon_that_has_crashed() {
    let mut cluster = Cluster::new(1, 3, Options { detects: true, ..Options::default() });
    let old = cluster.add("old@h");
    cluster.start(old);
    cluster.run_for(seconds(30));
    cluster.crash(old);
    cluster.run_for(seconds(3));
    let before = cluster.sent();
    invent(&mut cluster, Ipv4Addr::new(10, 9, 9, 9), "old@h");
    cluster.run_for(Duration::from_millis(100));
    assert!(cluster.sent() - before >= 6, "a heartbeat of each daemon, and its copy for libcluster");
}

/// The simulated clocks are up to 5 % slow.
const TIMEOUT_MAX: Duration = Duration::from_secs(33);

/// For a moment, the two sides have heartbeats of each other, but no answers to the failure detector.
#[test]
#[ignore = "make sim"]
fn sim_a_node_is_cut_off_immediately_after_its_start() {
    for mut cluster in with_rare_heartbeats() {
        let is_apart = |cluster: &Cluster| {
            let is_up = |at, host| cluster.state(at, host) == Some(MemberState::Up);
            (0..9).all(|other| !is_up(9, other) && !is_up(other, 9))
        };
        let mut unwatched = [false; 2];
        for ms in 1..=8 {
            cluster.crash(9);
            cluster.run_for(seconds(15));
            cluster.start(9);
            cluster.run_for(Duration::from_millis(ms));
            cluster.split(9);
            cluster.run_for(seconds(10));
            unwatched[0] |= (0..9).any(|other| cluster.state(other, 9) == Some(MemberState::Up));
            unwatched[1] |= cluster.members(9).up().count() > 1;
            cluster.run_for(TIMEOUT_MAX.saturating_sub(seconds(10)));
            assert!(is_apart(&cluster), "cut off after {ms} ms:\n{}", cluster.describe());
            cluster.heal();
            cluster.run_until(seconds(15), Cluster::agrees);
        }
        assert!(unwatched.contains(&true), "no cut has come between a heartbeat and an answer");
    }
}

/// Some nodes send a rare heartbeat before they learn that the daemon needs frequent ones.
#[test]
#[ignore = "make sim"]
fn sim_a_daemon_that_gets_heartbeats_and_no_answers_has_the_usual_time_out() {
    for mut cluster in with_rare_heartbeats().skip(1) {
        cluster.drops_probes = true;
        let new = cluster.add("new@h");
        cluster.start(new);
        cluster.run_until(seconds(15), |cluster| cluster.members(new).up().count() == 11);
        cluster.cut_power(9);
        cluster
            .run_until(TIMEOUT_MAX + seconds(1), |cluster| cluster.state(new, 9) == Some(MemberState::Down));
        cluster.run_for(seconds(60));
        assert_eq!(cluster.losses.iter().filter(|loss| loss.host == new).count(), 1);
    }
}

/// Only heartbeats show such a daemon which nodes live, so they must be frequent.
#[test]
#[ignore = "make sim"]
fn sim_a_daemon_without_a_failure_detector_has_the_usual_time_out_next_to_daemons_with_one() {
    // A daemon that only answers probes looks like any other to the failure detectors.
    for (name, only_answers, up) in
        [("new@h", false, 10), ("new@h", true, 10), ("watcher-1@nohost", false, 9)]
    {
        for mut cluster in with_rare_heartbeats() {
            cluster.cut_power(8);
            (cluster.options.detects, cluster.options.only_answers) = (only_answers, only_answers);
            let new = cluster.add(name);
            cluster.start(new);
            cluster.run_for(seconds(120));
            assert_eq!(
                (cluster.members(new).up().count(), cluster.state(new, 9)),
                (up, Some(MemberState::Up))
            );
            assert!(cluster.losses.iter().all(|loss| loss.host != new), "{name}: {:?}", cluster.losses);
            cluster.cut_power(9);
            cluster.run_until(TIMEOUT_MAX, |cluster| cluster.state(new, 9) == Some(MemberState::Down));
        }
    }
}

#[test]
#[ignore = "make sim"]
fn sim_heartbeats_become_rare_again_after_a_node_or_a_watcher_has_started() {
    for mut cluster in with_rare_heartbeats() {
        for name in ["new@h", "watcher-1@nohost", "watcher-2@nohost"] {
            let new = cluster.add(name);
            cluster.start(new);
        }
        cluster.run_for(seconds(40));
        let before = cluster.sent();
        cluster.run_for(seconds(60));
        let sent = cluster.sent() - before;
        assert!(sent < 45, "{sent} heartbeats in a minute, instead of one in two seconds");
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_partition_heals_within_a_second_with_the_failure_detector() {
    for connects in [false, true] {
        let mut cluster = Cluster::new(1, 10, Options { detects: true, connects, ..authenticated("s") });
        cluster.run_for(seconds(30));
        cluster.split(5);
        cluster.run_for(seconds(100));
        cluster.heal();
        cluster.run_until(seconds(1), Cluster::agrees);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_clocks_differ_by_days() {
    let list = Options { detects: true, polls: true, omits_gossip: true, ..Options::default() };
    [list, Options { detects: true, ..authenticated("s") }, seeded(1)].into_iter().for_each(set_clocks);
}

fn set_clocks(options: Options) {
    let mut cluster = Cluster::new(1, 5, options);
    cluster.source = simulation::Source::Fixed;
    cluster.run_until(seconds(10), Cluster::agrees);
    for (host, days) in [(0, 3), (1, -3), (0, -400)] {
        cluster.set_clock(host, days * 86_400);
        cluster.run_for(seconds(100));
        cluster.restart_daemon(host);
        cluster.run_for(seconds(100));
    }
    let new = cluster.add("new@h");
    cluster.set_clock(new, i64::MIN);
    cluster.start(new);
    cluster.run_until(seconds(10), Cluster::agrees);
    assert_eq!(cluster.losses, []);
    cluster.cut_power(0);
    cluster.run_until(seconds(2), Cluster::agrees);
}

/// An attacker records all datagrams, and sends them again later, also changed and in another order.
#[test]
fn recorded_datagrams_change_nothing_also_after_a_restart_of_either_daemon() {
    let count: u32 =
        std::env::var("PROPTEST_CASES").map_or(1_000, |cases| cases.parse::<u32>().unwrap() * 20);
    let mut cluster = Cluster::new(1, 4, authenticated("s"));
    cluster.recorded = Some(Vec::new());
    // One node drains, one restarts, and one leaves.
    let steps: [fn(&mut Cluster); 6] = [
        |_| {},
        |cluster| cluster.set_draining(1, true),
        |cluster| cluster.set_draining(1, false),
        |cluster| cluster.stop(2),
        |cluster| cluster.start(2),
        |cluster| cluster.stop(3),
    ];
    for step in steps {
        step(&mut cluster);
        cluster.run_for(seconds(2));
    }
    let recorded = cluster.recorded.take().unwrap();
    for restarted in [&[][..], &[0], &[1, 2], &[0, 1, 2]] {
        for host in restarted {
            cluster.restart_daemon(*host);
        }
        let states = |cluster: &Cluster| [0, 1, 2].map(|host| cluster.members(host).members);
        let (before, losses) = (states(&cluster), cluster.losses.len());
        for number in 0..count {
            let (from, mut datagram) = recorded[cluster.random.usize(..recorded.len())].clone();
            if number % 4 == 0 {
                let (byte, bit) = (cluster.random.usize(..datagram.len()), cluster.random.u8(..8));
                datagram[byte] ^= 1 << bit;
            }
            cluster.send(from, &datagram);
            cluster.run_for(Duration::from_millis(20));
            assert_eq!((states(&cluster), cluster.losses.len()), (before.clone(), losses));
        }
        assert!(cluster.agrees(), "{}", cluster.describe());
    }
}

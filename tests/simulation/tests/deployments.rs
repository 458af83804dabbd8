//! Clusters that change: tiers, rolling restarts, new attributes, and a second fault of the same node. The limits are
//! those of `docs/operations/failure-detector.md`.

use std::time::Duration;

use cluster_core::{Liveness, MemberState};
use simulation::{Cluster, Detectors, Machine, Options, Source};

const NODES: usize = 40;
const DETECTION_MAX: Duration = ms(1_500);
/// Time in which a result follows its machine.
const SECOND_FAULT_MAX: Duration = ms(3_000);

/// Whether the first node lists the second one.
type Lists = fn(usize, usize) -> bool;

const LISTS: [(&str, Lists); 6] = [
    ("equal lists", |_, _| true),
    ("two tiers", |one, other| one < 3 || other >= 3),
    ("a tier that lists no node", |one, _| one < 3),
    ("each tier lists the next one", |one, other| other / 14 == one / 14 || other / 14 == one / 14 + 1),
    ("neighbouring tiers list each other", |one, other| (one / 14).abs_diff(other / 14) <= 1),
    ("each list lacks another third", |one, other| !(one * 7 + other * other).is_multiple_of(3)),
];

const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

fn unequal_clusters(seeds: u64) -> impl Iterator<Item = (Detectors, Lists)> {
    (0..seeds).flat_map(|seed| {
        LISTS.into_iter().map(move |(name, lists)| {
            println!("{name}, seed {seed}");
            let mut cluster = Detectors::with(seed, NODES, ms(800), lists);
            // Until then, a daemon expects the lists to become equal, and saves its pings.
            cluster.run_for(ms(10_000));
            (cluster, lists)
        })
    })
}

/// Checks that exactly the daemons that list a node report one result about it, within a time.
#[track_caller]
fn expect_report(
    cluster: &mut Detectors,
    lists: Lists,
    (node, liveness): (usize, Liveness),
    limit: Duration,
) {
    cluster.run_for(limit);
    let findings = cluster.findings.drain(..).filter(|it| it.observer != node);
    let mut found = Vec::from_iter(findings.map(|it| (it.observer, it.subject, it.liveness)));
    found.sort_by_key(|(observer, ..)| *observer);
    let observers = (0..NODES).filter(|other| *other != node && lists(*other, node));
    assert_eq!(found, Vec::from_iter(observers.map(|observer| (observer, node, liveness))));
}

#[test]
#[ignore = "make sim"]
fn sim_each_daemon_that_lists_a_node_reports_its_changes_in_the_times_of_equal_lists() {
    check_changes(1, 3);
}

#[test]
#[ignore = "make sim"]
fn sim_each_daemon_that_lists_a_node_reports_its_changes_throughout_a_deployment() {
    check_changes(5, NODES);
}

fn check_changes(seeds: u64, steps: usize) {
    for (mut cluster, lists) in unequal_clusters(seeds) {
        for node in (1..=steps).map(|step| step * 27 % NODES) {
            cluster.describe(node, "draining", false);
            expect_report(&mut cluster, lists, (node, Liveness::Alive), ms(10));
            cluster.set(node, Machine::Off);
            expect_report(&mut cluster, lists, (node, Liveness::Unreachable), DETECTION_MAX);
            cluster.run_for(ms(530));
            cluster.set(node, Machine::Running);
            expect_report(&mut cluster, lists, (node, Liveness::Alive), ms(1_000));
        }
    }
}

#[test]
fn a_daemon_that_restarts_within_the_timeout_regains_its_subscribers() {
    for (mut cluster, lists) in unequal_clusters(1) {
        for node in [5, 20, 35] {
            cluster.restore(node);
            cluster.run_for(ms(1_000));
            cluster.describe(node, "draining", false);
            expect_report(&mut cluster, lists, (node, Liveness::Alive), ms(10));
        }
    }
}

#[test]
fn daemons_with_further_fields_and_messages_stay_alive_and_take_part() {
    let (mut cluster, lists) = (Detectors::new(1, NODES), LISTS[0].1);
    for node in 1..NODES {
        cluster.upgraded.insert(node);
        cluster.restore(node);
        cluster.run_for(ms(200));
    }
    assert!(cluster.findings.drain(..).all(|it| it.liveness == Liveness::Alive));
    cluster.describe(1, "draining", false);
    expect_report(&mut cluster, lists, (1, Liveness::Alive), ms(10));
    cluster.set(1, Machine::Off);
    expect_report(&mut cluster, lists, (1, Liveness::Unreachable), DETECTION_MAX);
}

#[test]
fn a_node_that_all_lists_have_dropped_still_follows_its_members() {
    let mut cluster = Detectors::new(1, NODES);
    (1..NODES).for_each(|node| cluster.remove(node, 0));
    cluster.run_for(ms(1_000));
    for node in 1..5 {
        cluster.set(node, Machine::Off);
        cluster.run_until(DETECTION_MAX, |it| !it.sees(0, node));
    }
}

#[test]
fn the_death_of_a_complete_tier_is_reported() {
    let mut cluster = Detectors::with(1, NODES, ms(800), LISTS[1].1);
    (3..NODES).for_each(|node| cluster.set(node, Machine::Off));
    cluster.run_until(ms(4_000), Detectors::agrees);
}

#[test]
fn a_node_that_receives_nothing_is_neither_kept_nor_revived_by_new_attributes() {
    let mut cluster = Detectors::new(1, 6);
    cluster.blocked.extend((1..6).map(|other| (other, 0)));
    for change in 1..=40 {
        cluster.describe(0, &change.to_string(), false);
        cluster.run_for(ms(250));
        assert!(ms(250) * change < DETECTION_MAX || (1..6).all(|node| !cluster.sees(node, 0)), "{change}");
    }
}

#[test]
fn the_result_of_a_frozen_or_stopped_daemon_follows_its_machine() {
    let faults = [(Machine::Frozen, Liveness::Frozen), (Machine::Killed, Liveness::Stopped)];
    for ((fault, result), size) in faults.into_iter().flat_map(|fault| [(fault, 2), (fault, 4)]) {
        for (is_connected, age) in [(false, ms(50_000)), (true, ms(100_000))] {
            let mut cluster = Detectors::new(1, size);
            let shows = |cluster: &Detectors, liveness| {
                let last = |node| cluster.findings.iter().rfind(|it| it.observer == node).unwrap().liveness;
                (1..size).all(|node| last(node) == liveness)
            };
            (1..size).for_each(|node| cluster.set_connected(node, 0, is_connected));
            cluster.set(0, fault);
            cluster.run_for(age);
            assert!(shows(&cluster, result));
            cluster.cut_off(0..1);
            cluster.run_until(SECOND_FAULT_MAX, |it| shows(it, Liveness::Unreachable));
            cluster.blocked.clear();
            cluster.run_until(SECOND_FAULT_MAX, |it| shows(it, result));
            cluster.set(0, Machine::Killed);
            cluster.run_until(SECOND_FAULT_MAX, |it| shows(it, Liveness::Stopped));
        }
    }
}

/// Serf needs 16 s and 350 packets for each node. The goals are a fifth of that time, and three times the packets.
#[test]
#[ignore = "make sim"]
fn sim_the_loss_of_a_zone_is_reported_soon_and_cheaply() {
    for seed in 0..10 {
        let mut cluster = Detectors::new(seed, 100);
        cluster.cut_off(0..33);
        let time =
            cluster.run_until(ms(3_200), |it| (33..100).all(|node| (0..33).all(|lost| !it.sees(node, lost))));
        cluster.run_for(ms(15_000));
        println!("{time:?}, {} datagrams for each node", cluster.sent / 100);
        assert!(cluster.sent / 100 <= 900, "the tests of ports need the rest");
    }
}

fn listed() -> Options {
    Options { detects: true, polls: true, omits_gossip: true, ..Options::default() }
}

fn seeded() -> Options {
    Options {
        seeds: vec!["10.0.0.1".to_owned()],
        detects: true,
        is_authenticated: true,
        secrets: vec!["s".to_owned()],
        ..Options::default()
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_flapping_member_that_dies_during_its_delay_is_never_up() {
    for (lifetime, is_up) in [(ms(9_400), false), (ms(12_000), true)] {
        let mut cluster = Cluster::new(1, 4, listed());
        cluster.source = Source::Fixed;
        for _ in 0..2 {
            cluster.run_for(ms(3_000));
            cluster.split(1);
            cluster.run_for(ms(2_500));
            cluster.heal();
        }
        cluster.losses.clear();
        cluster.run_for(lifetime);
        cluster.freeze(0);
        cluster.run_for(ms(10_000));
        assert_eq!(cluster.losses.len(), if is_up { 3 } else { 0 }, "{:?}", cluster.losses);
    }
}

#[test]
fn a_link_that_is_broken_from_the_start_costs_few_datagrams() {
    let mut cluster = Detectors::new(1, 6);
    cluster.blocked.extend([(0, 1), (1, 0)]);
    cluster.restore(0);
    cluster.run_for(ms(10_000));
    cluster.sent = 0;
    cluster.run_for(ms(60_000));
    assert!(cluster.agrees() && cluster.sent <= 5 * 6 * 60, "{}", cluster.sent);
}

/// Both sides have the same number of members, and a heartbeat of each node follows only after 100 s.
#[test]
#[ignore = "make sim"]
fn sim_nodes_that_join_during_a_partition_are_found_soon_after_it() {
    let multicast = Options { seeds: Vec::new(), ..seeded() };
    for options in [Options { detects: true, ..Options::default() }, multicast, seeded()] {
        let mut cluster = Cluster::new(1, NODES, options);
        cluster.run_for(ms(30_000));
        cluster.stop(1);
        cluster.stop(NODES - 1);
        cluster.run_for(ms(1_000));
        cluster.split(NODES / 2);
        cluster.start(1);
        cluster.start(NODES - 1);
        cluster.run_for(ms(45_000));
        cluster.heal();
        println!("{:?}", cluster.run_until(ms(15_000), Cluster::agrees));
    }
}

/// The second daemon has the name of the member, and lacks the secret of the failure detector.
#[test]
fn plain_gossip_neither_replaces_nor_removes_a_member_that_answers() {
    let mut cluster = Cluster::new(1, 3, Options { detects: true, ..Options::default() });
    cluster.run_for(ms(20_000));
    let before = cluster.members(0).members;
    cluster.send_leave(2);
    cluster.run_for(ms(20_000));
    cluster.options.detects = false;
    let namesake = cluster.add("n2@h");
    cluster.start(namesake);
    cluster.run_for(ms(20_000));
    assert_eq!(cluster.members(0).members, before);
    cluster.stop(namesake);
    cluster.run_for(ms(20_000));
    assert_eq!((cluster.members(0).members, &cluster.losses[..]), (before, &[][..]));

    cluster.stop(2);
    cluster.run_until(ms(100), |it| it.state(0, 2).is_none());
    // A rollback to a daemon without the failure detector.
    cluster.crash(1);
    cluster.start(1);
    // That takes the grace period of the old daemon, and one heartbeat interval.
    cluster.run_for(ms(11_000));
    assert_eq!(cluster.state(0, 1), Some(MemberState::Up));
}

#[test]
fn an_ignored_heartbeat_does_not_revive_a_member_that_dies_later() {
    let mut cluster = Cluster::new(1, 3, Options { detects: true, ..Options::default() });
    cluster.run_for(ms(20_000));
    cluster.options.detects = false;
    let namesake = cluster.add("n2@h");
    cluster.start(namesake);
    cluster.run_for(ms(1_000));
    cluster.cut_power(namesake);
    cluster.cut_power(2);
    cluster.run_for(ms(3_000));
    assert_eq!(cluster.state(0, 2), Some(MemberState::Down));
}

/// Returns the datagrams of one restart for each node, without those at rest. It counts all daemons, also the new one.
fn cost_of_a_restart(size: usize) -> f64 {
    const RESTARTS: usize = 3;
    // Heartbeats are rarer in large clusters, so the first ones of a new node take longer.
    let period = ms(10_000) * (1 + u32::try_from(size.div_ceil(100)).unwrap());
    let mut cluster = Cluster::new(1, 0, seeded());
    for host in 0..size {
        cluster.add(&format!("n{host}@h"));
        cluster.start(host);
        if host % 10 == 0 {
            cluster.run_for(ms(100));
        }
    }
    cluster.run_for(period);
    let mut count = |restarts: usize| {
        let received = |cluster: &Cluster| (0..size).map(|host| cluster.received(host)).sum::<u64>() as f64;
        let (before, end) = (received(&cluster), cluster.now() + period + ms(2_000) * 3);
        for host in 1..=restarts {
            cluster.stop(host);
            cluster.run_for(ms(100));
            cluster.start(host);
            cluster.run_for(ms(1_900));
            assert!(cluster.agrees(), "{}", cluster.describe());
        }
        cluster.run_for(end.saturating_sub(cluster.now()));
        received(&cluster) - before
    };
    let at_rest = count(0);
    (count(RESTARTS) - at_rest) / (RESTARTS * size) as f64
}

/// A restart costs Serf about 32 packets for each node.
#[test]
#[ignore = "make sim"]
fn sim_a_restart_with_seeds_costs_each_node_few_datagrams() {
    let cost = cost_of_a_restart(50);
    assert!(cost <= 32.0, "{cost}");
}

#[test]
#[ignore = "make sim SIZE=large"]
fn sim_large_the_cost_of_a_restart_does_not_grow_with_a_thousand_nodes() {
    let (few, many) = (cost_of_a_restart(100), cost_of_a_restart(1_000));
    println!("a restart costs each node {few:.1} datagrams among 100, and {many:.1} among 1,000");
    assert!(many <= 1.5 * few);
}

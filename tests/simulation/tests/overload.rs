//! Daemons with CPU quotas: one that all members ping together, or all of them.
//!
//! These detectors have no handshakes, so a real daemon needs more time. Measure a change with real daemons too.

use std::time::Duration;

use cluster_core::Liveness;
use simulation::{Detectors, Machine};

const NODES: usize = 300;
const SLOW: usize = 0;
const DEAD: usize = 1;

/// Checks that a later death is the only result after an event, and that the slow daemon catches up.
fn check_after(event: impl Fn(&mut Detectors)) {
    for seed in 0..2 {
        let mut cluster = Detectors::new(seed, NODES);
        cluster.limit_cpu(SLOW, 50);
        event(&mut cluster);
        cluster.findings.clear();
        cluster.run_for(Duration::from_secs(2));
        cluster.set(DEAD, Machine::Off);
        cluster.run_for(Duration::from_secs(20));

        assert_eq!(cluster.findings.iter().find(|it| it.liveness.is_dead() && it.subject != DEAD), None);
        assert!(cluster.agrees());
    }
}

#[test]
#[ignore = "make sim SIZE=large"]
fn sim_a_slow_daemon_is_not_reported_after_it_joins() {
    check_after(|cluster| {
        cluster.set(SLOW, Machine::Killed);
        (0..NODES).for_each(|node| cluster.remove(node, SLOW));
        cluster.run_for(Duration::from_secs(3));
        cluster.set(SLOW, Machine::Running);
        (0..NODES).for_each(|node| cluster.introduce(node, SLOW));
    });
}

#[test]
#[ignore = "make sim SIZE=large"]
fn sim_a_slow_daemon_is_not_reported_after_a_restart_with_saved_state() {
    check_after(|cluster| {
        cluster.restore(SLOW);
        cluster.start_as(SLOW, 2);
    });
}

#[test]
#[ignore = "make sim SIZE=large"]
fn sim_a_slow_daemon_is_not_reported_after_a_partition() {
    check_after(|cluster| {
        cluster.cut_off(0..NODES / 2);
        cluster.run_for(Duration::from_secs(30));
        cluster.blocked.clear();
    });
}

#[test]
fn a_dead_daemon_returns_with_one_percent_of_a_core() {
    for seed in 0..3 {
        let mut cluster = Detectors::new(seed, 50);
        cluster.set(SLOW, Machine::Killed);
        cluster.run_until(Duration::from_secs(10), Detectors::agrees);

        // A real daemon starts with a backlog too, because of its handshakes.
        cluster.limit_cpu(SLOW, 10);
        cluster.restore(SLOW);
        cluster.start_as(SLOW, 2);
        cluster.set(SLOW, Machine::Frozen);
        cluster.run_for(Duration::from_secs(2));
        cluster.set(SLOW, Machine::Running);

        cluster.run_until(Duration::from_secs(20), Detectors::agrees);
    }
}

#[test]
fn late_answers_of_a_daemon_that_no_longer_receives_do_not_revive_it() {
    for seed in 0..5 {
        let mut cluster = Detectors::new(seed, 10);
        cluster.set(SLOW, Machine::Frozen);
        cluster.run_for(Duration::from_secs(2));
        cluster.blocked.extend((0..10).map(|node| (node, SLOW)));
        cluster.run_until(Duration::from_secs(5), Detectors::agrees);
        cluster.set(SLOW, Machine::Running);
        cluster.run_for(Duration::from_secs(5));

        cluster.findings.retain(|it| (it.subject, it.liveness) == (SLOW, Liveness::Alive));
        assert_eq!(cluster.findings, []);
    }
}

/// Returns how many datagrams a frozen daemon gets per second, from `from` seconds after it froze until `until`.
fn load_of_frozen_daemon(size: usize, from: u64, until: u64) -> u64 {
    let mut cluster = Detectors::new(1, size);
    (1..size).for_each(|node| cluster.set_connected(node, SLOW, true));
    cluster.set(SLOW, Machine::Frozen);
    cluster.run_for(Duration::from_secs(from));

    let before = cluster.received(SLOW);
    cluster.run_for(Duration::from_secs(until - from));
    (cluster.received(SLOW) - before) / (until - from)
}

/// At rest, it gets four a second. A throttled daemon can afford about ten more for each spare millicore.
#[test]
fn a_slow_suspect_gets_few_more_datagrams_than_at_rest() {
    let load = load_of_frozen_daemon(10, 0, 4);
    assert!(load <= 4 + 10, "{load}");
}

#[test]
fn what_a_frozen_daemon_receives_does_not_grow_with_the_cluster() {
    let [small, large] = [15, 60].map(|size| load_of_frozen_daemon(size, 10, 30));
    assert!(large <= 2 * small, "{small} among 15, and {large} among 60");
}

/// Cuts some daemons of a throttled cluster off for 10 s. The cluster has to be whole again within the `limit`, and no
/// daemon may report one that it could reach all along.
fn check_throttled_partition(seed: u64, size: usize, cut_off: usize, millicores: u32, limit: Duration) {
    let mut cluster = Detectors::new(seed, size);
    (0..size).for_each(|node| cluster.limit_cpu(node, millicores));
    cluster.run_for(Duration::from_secs(2));

    cluster.cut_off(0..cut_off);
    cluster.run_for(Duration::from_secs(10));
    cluster.blocked.clear();
    cluster.run_for(limit);

    cluster.findings.retain(|it| it.liveness.is_dead() && (it.observer < cut_off) == (it.subject < cut_off));
    assert_eq!(cluster.findings, [], "seed {seed}");
    assert!(cluster.agrees(), "seed {seed}");
}

#[test]
#[ignore = "make sim"]
fn sim_a_throttled_cluster_is_whole_soon_after_a_partition_and_reports_nobody_falsely() {
    for seed in 0..5 {
        check_throttled_partition(seed, 80, 26, 6, Duration::from_secs(20));
        check_throttled_partition(seed, 80, 26, 3, Duration::from_secs(50));
        check_throttled_partition(seed, 80, 3, 4, Duration::from_secs(20));
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_daemon_that_is_far_too_slow_for_its_cluster_catches_up_after_a_pause() {
    for seed in 0..3 {
        let mut cluster = Detectors::new(seed, 200);
        cluster.limit_cpu(SLOW, 4);
        cluster.set(SLOW, Machine::Frozen);
        cluster.run_for(Duration::from_secs(20));
        cluster.set(SLOW, Machine::Running);
        cluster.run_until(Duration::from_secs(60), Detectors::agrees);
    }
}

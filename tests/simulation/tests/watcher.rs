//! The failure detector of a daemon without a node. In each cluster, that is the daemon 0.

use std::time::Duration;

use cluster_core::Liveness;
use simulation::{Detectors, Machine};

/// The limit of the members, in `docs/operations/failure-detector.md`.
const DETECTION_MAX: Duration = ms(1_500);

const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// Returns clusters with a watcher and this number of members. Members know each other if `knows` returns `true`.
fn clusters(members: usize, knows: fn(usize, usize) -> bool) -> impl Iterator<Item = Detectors> {
    (0..3).map(move |seed| {
        let mut cluster = Detectors::with(seed, members + 1, ms(800), knows);
        cluster.make_watcher(0);
        assert!((1..=members).all(|member| cluster.sees(0, member)));
        cluster
    })
}

fn own_findings(cluster: &Detectors) -> Vec<(usize, Liveness)> {
    cluster.findings.iter().filter(|it| it.observer == 0).map(|it| (it.subject, it.liveness)).collect()
}

#[test]
#[ignore = "make sim"]
fn sim_a_watcher_reports_a_death_as_soon_as_the_members_do_and_then_the_return() {
    let one_ring = [1, 3, 100].into_iter().flat_map(|members| clusters(members, |_, _| true));
    let two_rings = clusters(100, |one, other| one % 2 == other % 2);
    let no_ring = clusters(10, |_, _| false);
    for mut cluster in one_ring.chain(two_rings).chain(no_ring) {
        cluster.set(1, Machine::Off);
        cluster.run_until(DETECTION_MAX + ms(50), |it| !it.sees(0, 1));
        cluster.run_for(ms(5_000));
        cluster.set(1, Machine::Running);
        cluster.run_until(ms(600), |it| it.sees(0, 1));
        assert_eq!(own_findings(&cluster), [(1, Liveness::Unreachable), (1, Liveness::Alive)]);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_watcher_receives_a_new_description_immediately_also_after_an_hour() {
    let mut cluster = clusters(40, |_, _| true).next().unwrap();
    cluster.run_for(ms(3_600_000));
    for member in 1..=40 {
        cluster.describe(member, "draining", false);
        cluster.run_for(ms(1));
        assert_eq!(own_findings(&cluster).len(), member);
    }
}

#[test]
fn loss_a_pause_and_a_broken_link_cause_no_false_positive_at_a_watcher() {
    for mut cluster in clusters(5, |_, _| true) {
        cluster.set(2, Machine::Frozen);
        cluster.run_for(ms(3_000));
        cluster.set(2, Machine::Running);
        cluster.blocked.extend([(0, 1), (1, 0)]);
        cluster.run_for(ms(30_000));
        cluster.blocked.clear();
        cluster.loss = 0.3;
        cluster.run_for(ms(120_000));
        assert_eq!(cluster.findings, []);
    }
}

#[test]
fn a_watcher_works_without_udp() {
    for mut cluster in clusters(3, |_, _| true) {
        cluster.without_udp.extend((1..=3).flat_map(|member| [(0, member), (member, 0)]));
        cluster.run_for(ms(30_000));
        cluster.set(1, Machine::Off);
        cluster.run_until(ms(3_000), |it| !it.sees(0, 1));
        assert_eq!(own_findings(&cluster), [(1, Liveness::Unreachable)]);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_watcher_is_no_witness_and_sends_a_limited_number_of_pings() {
    for mut cluster in clusters(100, |_, _| true) {
        cluster.run_for(ms(10_000));
        // Each member sends two pings per second, and the watcher at most ten. Each ping has an ack.
        assert!(cluster.sent <= 10 * 2 * (2 * 100 + 10), "{}", cluster.sent);
        // Only the watcher still reaches the node.
        cluster.cut_off(1..2);
        cluster.blocked.retain(|(from, to)| *from != 0 && *to != 0);
        cluster.run_until(DETECTION_MAX, |it| (2..=100).all(|member| !it.sees(member, 1)));
    }
}

/// A list that first shrinks would send all requests of a proxy to its last member.
#[test]
#[ignore = "make sim"]
fn sim_a_daemon_that_is_cut_off_loses_all_members_at_the_same_time() {
    let members = (0..3).map(|seed| Detectors::new(seed, 61));
    for mut cluster in clusters(60, |_, _| true).chain(members) {
        cluster.cut_off(0..1);
        cluster.run_for(ms(7_000));
        let times: Vec<_> = cluster.findings.iter().filter(|it| it.observer == 0).map(|it| it.at).collect();
        assert_eq!(times, [times[0]; 60]);
        assert!(cluster.findings.iter().all(|it| it.observer == 0 || it.subject == 0));
        cluster.blocked.clear();
        cluster.run_until(ms(700), |it| (1..=60).all(|member| it.sees(0, member)));
    }
}

//! The failure detector under single faults. The limits are those of `docs/operations/failure-detector.md`.

use std::time::Duration;

use cluster_core::Liveness;
use simulation::{Detectors, Machine};

const SEEDS: std::ops::Range<u64> = 0..5;
/// Interval of the pings, time-out and verification.
const DETECTION_MAX: Duration = ms(1_500);
/// The same, and the grace period.
const GRACE_MAX: Duration = ms(5_500);

const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

fn deaths(cluster: &Detectors) -> Vec<(usize, Liveness)> {
    let dead = cluster.findings.iter().filter(|finding| finding.liveness.is_dead());
    let mut deaths: Vec<_> = dead.map(|finding| (finding.subject, finding.liveness)).collect();
    deaths.dedup();
    deaths
}

fn clusters(sizes: &[usize]) -> impl Iterator<Item = Detectors> {
    sizes.iter().flat_map(|size| SEEDS.map(|seed| Detectors::new(seed, *size)))
}

#[test]
fn all_nodes_report_a_death_with_its_kind_and_the_return() {
    for (machine, liveness, limit) in [
        (Machine::Off, Liveness::Unreachable, DETECTION_MAX),
        (Machine::Killed, Liveness::Stopped, DETECTION_MAX),
        (Machine::Frozen, Liveness::Frozen, GRACE_MAX),
    ] {
        for mut cluster in clusters(&[2, 3, 20]) {
            cluster.set(1, machine);
            cluster.run_until(limit, Detectors::agrees);
            cluster.run_for(ms(5_000));
            cluster.set(1, Machine::Running);
            cluster.run_until(ms(100), Detectors::agrees);
            assert_eq!(deaths(&cluster), [(1, liveness)]);
        }
    }
}

#[test]
fn each_node_sends_four_datagrams_per_second_at_rest() {
    for size in [2, 50] {
        let mut cluster = Detectors::new(1, size);
        cluster.run_for(ms(10_000));
        assert_eq!(cluster.sent, 40 * size as u64);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_loss_of_30_percent_causes_no_false_positive() {
    for mut cluster in clusters(&[2, 3, 10]) {
        cluster.loss = 0.3;
        cluster.run_for(ms(300_000));
        assert_eq!(cluster.findings, []);
    }
}

#[test]
fn a_broken_link_causes_no_false_positive() {
    // In a ring of three, all nodes are neighbours.
    for mut cluster in clusters(&[3]) {
        cluster.blocked.extend([(0, 1), (1, 0)]);
        cluster.run_for(ms(60_000));
        assert_eq!(cluster.findings, []);
    }
}

#[test]
fn a_pause_of_three_seconds_and_an_outage_of_half_a_second_cause_no_false_positive() {
    for mut cluster in clusters(&[2, 10]) {
        // The waits move the faults through the interval of the pings.
        for _ in 0..10 {
            cluster.set(0, Machine::Frozen);
            cluster.run_for(ms(3_000));
            cluster.set(0, Machine::Running);
            cluster.run_for(ms(1_030));
            cluster.cut_off(1..2);
            cluster.run_for(ms(500));
            cluster.blocked.clear();
            cluster.run_for(ms(1_020));
        }
        assert_eq!(cluster.findings, []);
    }
}

#[test]
fn an_outage_of_three_seconds_is_reported_unless_the_timeout_is_longer() {
    for (timeout, expected) in [(800, vec![(0, Liveness::Unreachable)]), (3_500, vec![])] {
        let mut cluster = Detectors::with(1, 10, ms(timeout), |_, _| true);
        cluster.cut_off(0..1);
        cluster.run_for(ms(3_000));
        cluster.blocked.clear();
        cluster.run_until(ms(1_000), Detectors::agrees);
        cluster.run_for(ms(10_000));
        assert_eq!(deaths(&cluster), expected, "the node that was cut off accuses no other");
    }
}

#[test]
fn an_observer_that_was_frozen_for_a_minute_accuses_no_node() {
    for mut cluster in clusters(&[2, 10]) {
        cluster.set(0, Machine::Frozen);
        cluster.run_for(ms(60_000));
        cluster.set(0, Machine::Running);
        cluster.run_for(ms(10_000));
        assert_eq!((deaths(&cluster), cluster.agrees()), (vec![(0, Liveness::Frozen)], true));
    }
}

#[test]
fn a_daemon_next_to_a_checked_application_has_time_to_restart() {
    for mut cluster in clusters(&[2, 10]) {
        cluster.describe(0, "", true);
        cluster.run_for(ms(1_000));
        cluster.set(0, Machine::Killed);
        cluster.run_for(ms(4_000));
        assert_eq!(deaths(&cluster), []);
        cluster.run_until(DETECTION_MAX, Detectors::agrees);
    }
}

#[test]
fn a_saved_member_has_time_to_restart_together_with_its_observer_unless_its_machine_is_off() {
    for (machine, limit) in [(Machine::Killed, ms(4_000)), (Machine::Off, ms(700))] {
        let mut cluster = Detectors::new(1, 2);
        cluster.set(1, machine);
        cluster.restore(0);
        cluster.run_for(limit);
        assert_eq!(cluster.findings, []);
        cluster.run_until(ms(1_000), |cluster| !cluster.findings.is_empty());
    }
}

#[test]
#[ignore = "make sim"]
fn sim_frozen_daemons_are_reported_in_time_however_many_they_are() {
    for (frozen, limit) in [(32, ms(8_000)), (48, ms(8_000)), (60, ms(8_000)), (63, GRACE_MAX)] {
        for mut cluster in clusters(&[64]) {
            (0..frozen).for_each(|node| cluster.set(node, Machine::Frozen));
            cluster.run_until(limit, Detectors::agrees);
        }
    }
}

#[test]
fn a_last_survivor_reports_all_others() {
    for (seed, size) in SEEDS.flat_map(|seed| [(seed, 3), (seed, 30)]) {
        let mut cluster = Detectors::new(seed, size);
        (1..size).for_each(|node| cluster.set(node, Machine::Off));
        cluster.run_until(ms(10_000), Detectors::agrees);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_partition_is_reported_on_both_sides_and_heals_within_a_second() {
    for mut cluster in clusters(&[30]) {
        cluster.cut_off(0..15);
        let is_split = |cluster: &Detectors| {
            (0..15).all(|a| (15..30).all(|b| !cluster.sees(a, b) && !cluster.sees(b, a)))
        };
        cluster.run_until(ms(4_000), is_split);
        cluster.run_for(ms(20_000));
        cluster.blocked.clear();
        cluster.run_until(ms(1_000), Detectors::agrees);
        let mut dead = cluster.findings.iter().filter(|finding| finding.liveness.is_dead());
        assert!(dead.all(|finding| (finding.observer < 15) != (finding.subject < 15)));
    }
}

/// With a hundredth of a core, a daemon sends about 500 datagrams per second. A burst may delay its answers by 1 s.
#[test]
#[ignore = "make sim"]
fn sim_the_death_of_many_nodes_causes_no_lasting_burst_of_datagrams() {
    for seed in 0..3 {
        let mut cluster = Detectors::new(seed, 100);
        (10..100).for_each(|node| cluster.set(node, Machine::Off));
        cluster.run_until(ms(10_000), Detectors::agrees);
        assert!(cluster.burst_max <= 500, "{}", cluster.burst_max);
    }
}

/// The other side still has the node as unreachable, and reports this as a witness.
#[test]
fn a_pause_at_the_end_of_a_partition_causes_no_false_positive() {
    for mut cluster in clusters(&[6]) {
        cluster.cut_off(0..3);
        cluster.run_for(ms(10_000));
        cluster.findings.clear();
        cluster.set(0, Machine::Frozen);
        cluster.blocked.clear();
        cluster.run_for(ms(3_000));
        assert_eq!(deaths(&cluster), []);
    }
}

/// If that link leads to its observer, the others receive an alert.
#[test]
fn a_pause_of_a_node_with_a_broken_link_is_reported_only_across_that_link() {
    for other in 1..5 {
        let mut cluster = Detectors::new(1, 5);
        cluster.blocked.extend([(0, other), (other, 0)]);
        cluster.set(0, Machine::Frozen);
        cluster.run_for(ms(1_500));
        cluster.restore(other % 4 + 1);
        cluster.run_for(ms(1_500));
        let mut findings = cluster.findings.iter().filter(|finding| finding.subject == 0);
        assert!(findings.all(|finding| finding.observer == other), "{:?}", cluster.findings);
    }
}

/// A connection keeps a `stopped` node up, but not an `unreachable` one.
#[test]
fn a_node_that_reaches_a_machine_does_not_report_it_as_unreachable() {
    for (machine, liveness) in [(Machine::Killed, Liveness::Stopped), (Machine::Frozen, Liveness::Frozen)] {
        for other in 1..5 {
            let mut cluster = Detectors::new(1, 5);
            cluster.blocked.extend([(0, other), (other, 0)]);
            cluster.set(0, machine);
            cluster.run_until(GRACE_MAX + DETECTION_MAX, Detectors::agrees);
            cluster.findings.retain(|finding| finding.observer != other);
            assert_eq!(deaths(&cluster), [(0, liveness)]);
        }
    }
}

#[test]
fn a_daemon_that_restarts_without_udp_waits_for_the_witnesses_of_a_broken_link() {
    for mut cluster in clusters(&[3]) {
        cluster.without_udp.extend([(0, 1), (1, 0)]);
        cluster.blocked.extend([(0, 2), (2, 0)]);
        cluster.restore(0);
        cluster.run_for(GRACE_MAX);
        cluster.findings.retain(|finding| finding.observer == 0 && finding.liveness != Liveness::Alive);
        assert_eq!(cluster.findings, []);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_lost_alert_and_a_lost_description_are_repaired() {
    for seed in SEEDS {
        let mut cluster = Detectors::new(seed, 50);
        let deafen =
            |cluster: &mut Detectors, node| cluster.blocked.extend((0..50).map(|other| (other, node)));
        cluster.set(0, Machine::Off);
        cluster.run_for(ms(800));
        deafen(&mut cluster, 7);
        cluster.run_for(ms(650));
        cluster.blocked.clear();
        assert!(cluster.sees(7, 0));
        cluster.run_until(ms(2_000), Detectors::agrees);

        cluster.findings.clear();
        deafen(&mut cluster, 7);
        cluster.describe(1, "new", false);
        cluster.run_for(ms(200));
        // The last copy is lost too.
        cluster.blocked.retain(|link| *link == (1, 7));
        assert_eq!(cluster.findings.len(), 47);
        cluster.run_for(ms(650));
        cluster.blocked.clear();
        cluster.run_until(ms(1_500), |cluster| cluster.findings.len() == 48);
    }
}

#[test]
#[ignore = "make sim SIZE=large"]
fn sim_several_lost_alerts_are_repaired_in_a_time_that_does_not_grow_with_the_cluster() {
    for mut cluster in clusters(&[100]) {
        (0..4).for_each(|node| cluster.set(node, Machine::Off));
        cluster.run_for(ms(800));
        cluster.blocked.extend((0..100).map(|other| (other, 7)));
        cluster.run_for(ms(650));
        cluster.blocked.clear();
        assert!((0..4).filter(|node| cluster.sees(7, *node)).count() > 1);
        cluster.run_until(ms(3_000), Detectors::agrees);
        assert!(deaths(&cluster).iter().all(|(node, _)| *node < 4));
    }
}

#[test]
#[ignore = "make sim"]
fn sim_an_answer_that_a_paused_witness_passes_on_does_not_revive_a_dead_node() {
    // The broken link needs witnesses. With some phases, the pause begins while an answer is on its way to node 2.
    for (seed, phase) in (0..20).flat_map(|seed| (0..40).map(move |step| (seed, ms(20 * step)))) {
        let mut cluster = Detectors::new(seed, 4);
        cluster.delay = (ms(20), ms(1));
        cluster.blocked.extend([(0, 1), (1, 0)]);
        cluster.run_for(ms(2_000) + phase);
        cluster.set(2, Machine::Frozen);
        cluster.set(0, Machine::Off);
        cluster.run_for(ms(3_000));
        if seed % 2 == 0 {
            cluster.restore(1);
        }
        cluster.set(2, Machine::Running);
        cluster.run_until(ms(3_000), Detectors::agrees);
        cluster.findings.retain(|finding| (finding.subject, finding.liveness) == (0, Liveness::Alive));
        assert_eq!(cluster.findings, []);
    }
}

#[test]
#[ignore = "make sim SIZE=large"]
fn sim_no_node_flaps_if_only_one_witness_reaches_both_sides() {
    for mut cluster in clusters(&[30]) {
        cluster.cut_off(0..15);
        cluster.blocked.retain(|&(from, to)| from != 0 && to != 0);
        cluster.run_for(ms(30_000));
        let settling = std::mem::take(&mut cluster.findings);
        cluster.run_for(ms(60_000));

        // A daemon may miss the witness when it first probes a node on the other side, which can happen late. Once it
        // has found the witness, it must not report that node again.
        let pairs = |findings: &[simulation::Finding]| {
            let dead = findings.iter().filter(|finding| finding.liveness.is_dead());
            Vec::from_iter(dead.map(|finding| (finding.observer, finding.subject)))
        };
        let mut reported = std::collections::BTreeSet::from_iter(pairs(&settling));
        for pair in pairs(&cluster.findings) {
            assert!(reported.insert(pair), "{pair:?}");
        }
    }
}

/// An overloaded daemon answers in bursts, while copies of the alert are still on their way.
#[test]
fn a_frozen_node_that_has_answered_again_has_a_new_grace_period() {
    for mut cluster in clusters(&[10]) {
        cluster.set(0, Machine::Frozen);
        cluster.run_until(GRACE_MAX, |cluster| !cluster.findings.is_empty());
        cluster.set(0, Machine::Running);
        cluster.run_for(ms(5));
        cluster.findings.clear();
        cluster.set(0, Machine::Frozen);
        cluster.run_for(ms(3_000));
        assert_eq!(deaths(&cluster), []);
        cluster.run_until(ms(2_500), Detectors::agrees);
    }
}

/// The alerts of the other side arrive just after the end of the partition.
#[test]
#[ignore = "make sim"]
fn sim_a_short_partition_of_a_slow_network_causes_no_false_positive_within_a_side() {
    for mut cluster in (0..60).map(|seed| Detectors::new(seed, 12)) {
        cluster.delay = (ms(100), ms(200));
        cluster.run_for(ms(2_000));
        cluster.cut_off(0..6);
        cluster.run_for(ms(1_800));
        cluster.blocked.clear();
        cluster.run_for(ms(5_000));
        cluster.findings.retain(|finding| (finding.observer < 6) == (finding.subject < 6));
        assert_eq!(cluster.findings, []);
    }
}

#[test]
fn each_node_notices_the_death_of_its_members_if_the_lists_differ() {
    for seed in SEEDS {
        // Each list lacks a different third of the nodes.
        let knows = |a: usize, b: usize| !(a * 7 + b * b).is_multiple_of(3);
        let mut cluster = Detectors::with(seed, 12, ms(800), knows);
        cluster.run_for(ms(20_000));
        assert_eq!(cluster.findings, []);
        for dead in 0..4 {
            assert!((4..12).all(|node| cluster.sees(node, dead) == knows(node, dead)));
            cluster.set(dead, Machine::Off);
            cluster.run_until(DETECTION_MAX, |cluster| (4..12).all(|node| !cluster.sees(node, dead)));
        }
    }
}

#[test]
#[ignore = "make sim"]
fn sim_round_trips_of_200_ms_cause_no_false_positive_and_delay_a_report_by_a_few_trips() {
    for mut cluster in clusters(&[2, 10]) {
        (cluster.delay, cluster.loss) = ((ms(90), ms(20)), 0.1);
        cluster.run_for(ms(120_000));
        assert_eq!(cluster.findings, []);
        // A suspect whose port has just answered has the grace period.
        cluster.loss = 0.0;
        cluster.run_for(ms(1_000));
        cluster.set(0, Machine::Off);
        cluster.run_until(DETECTION_MAX + ms(800), Detectors::agrees);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_node_that_only_sends_is_reported_and_stays_dead() {
    for (seed, size) in SEEDS.flat_map(|seed| [2, 3, 5, 10].map(|size| (seed, size))) {
        let mut cluster = Detectors::new(seed, size);
        cluster.blocked.extend((1..size).map(|other| (other, 0)));
        cluster.run_until(DETECTION_MAX, |cluster| (1..size).all(|node| !cluster.sees(node, 0)));
        cluster.run_for(ms(60_000));
        // A new incarnation is no proof either.
        cluster.set(0, Machine::Killed);
        cluster.set(0, Machine::Running);
        cluster.run_for(ms(60_000));
        let of_others = cluster.findings.iter().filter(|finding| finding.observer != 0);
        assert_eq!(
            of_others.map(|finding| (finding.subject, finding.liveness)).collect::<Vec<_>>(),
            vec![(0, Liveness::Unreachable); size - 1]
        );
    }
}

#[test]
fn a_node_that_never_answered_is_dead_only_if_it_answered_a_witness() {
    for (size, expected) in [(2, Liveness::Unanswered), (5, Liveness::Unreachable)] {
        let mut cluster = Detectors::new(1, size);
        cluster.set(0, Machine::Off);
        cluster.run_for(ms(3_000));
        cluster.findings.clear();
        cluster.set(1, Machine::Killed);
        cluster.set(1, Machine::Running);
        cluster.run_for(ms(10_000));
        let about_dead = cluster.findings.iter().filter(|finding| finding.subject == 0);
        assert_eq!(about_dead.map(|finding| finding.liveness).collect::<Vec<_>>(), [expected]);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_daemon_that_missed_the_first_answer_and_the_alert_learns_of_a_death_from_a_witness() {
    for mut cluster in clusters(&[3, 5, 40]) {
        cluster.blocked.extend((0..40).map(|node| (node, 1)));
        cluster.set(1, Machine::Killed);
        cluster.set(1, Machine::Running);
        cluster.set(0, Machine::Off);
        cluster.run_for(ms(10_000));
        cluster.findings.clear();
        cluster.blocked.clear();
        cluster.run_until(ms(3_000), |cluster| !deaths(cluster).is_empty());
        cluster.run_for(ms(10_000));
        assert_eq!(deaths(&cluster), [(0, Liveness::Unreachable)]);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_the_death_of_an_earlier_incarnation_does_not_hide_that_of_an_incarnation_that_answered_only_others() {
    for mut cluster in clusters(&[3, 5, 40]) {
        for incarnation in [1, 2] {
            cluster.start_as(0, incarnation);
            cluster.introduce(1, 0);
            cluster.run_for(ms(3_000));
            cluster.set(0, Machine::Off);
            cluster.run_for(ms(10_000));
            cluster.blocked.extend((0..40).map(|node| (node, 1)));
        }
        cluster.findings.clear();
        cluster.blocked.clear();
        cluster.run_until(ms(3_000), |cluster| cluster.findings.iter().any(|it| it.subject == 0));
        cluster.run_for(ms(10_000));
        assert_eq!(deaths(&cluster), [(0, Liveness::Unreachable)]);
        assert_eq!(cluster.findings.iter().filter(|it| it.subject == 0).count(), 1);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_nodes_without_udp_stay_alive_are_shown_and_notice_a_death() {
    type IsBlocked = fn(usize, usize) -> bool;
    let faults: [IsBlocked; 4] =
        [|_, _| true, |from, to| from == 0 || to == 0, |from, _| from == 0, |_, to| to == 0];
    for (is_blocked, size) in faults.into_iter().flat_map(|fault| [2, 3, 12].map(|size| (fault, size))) {
        let mut cluster = Detectors::new(1, size);
        let pairs = (0..size).flat_map(|from| (0..size).map(move |to| (from, to)));
        cluster.without_udp.extend(pairs.filter(|(from, to)| is_blocked(*from, *to)));
        cluster.run_for(ms(60_000));
        assert_eq!(deaths(&cluster), []);
        assert!((0..size).any(|node| !cluster.only_tcp(node).is_empty()));

        cluster.set(1, Machine::Off);
        cluster.run_until(GRACE_MAX * 2, Detectors::agrees);
        cluster.set(1, Machine::Running);
        cluster.run_until(GRACE_MAX, Detectors::agrees);
        cluster.cut_off(0..size / 2);
        cluster.run_for(ms(30_000));
        cluster.blocked.clear();
        cluster.run_until(ms(30_000), Detectors::agrees);

        cluster.without_udp.clear();
        cluster.run_for(ms(20_000));
        cluster.sent = 0;
        cluster.run_for(ms(10_000));
        assert!((0..size).all(|node| cluster.only_tcp(node).is_empty()));
        assert_eq!(cluster.sent, 40 * size as u64, "only the pings of observers, and their acks");
    }
}

#[test]
#[ignore = "make sim"]
fn sim_pauses_of_three_seconds_at_30_percent_loss_cause_no_false_positive() {
    let mut cluster = Detectors::new(1, 10);
    cluster.loss = 0.3;
    for node in (0..10).cycle().take(200) {
        cluster.set(node, Machine::Frozen);
        cluster.run_for(ms(3_000));
        cluster.set(node, Machine::Running);
        cluster.run_for(ms(2_300));
    }
    assert_eq!(deaths(&cluster), []);
}

#[test]
fn news_outlasts_an_outage_that_is_too_short_to_be_reported() {
    let size = 48;
    for (seed, outage) in [(0, ms(300)), (1, ms(500))] {
        let mut cluster = Detectors::new(seed, size);

        // One node can't send, and another can't receive the news of three.
        cluster.blocked.extend((0..size).flat_map(|other| [(0, other), (other, 1)]));
        let changed = [0, 2, 3, 4];
        for node in changed {
            cluster.describe(node, "draining", false);
        }
        cluster.run_for(outage);
        cluster.blocked.clear();

        cluster.run_for(ms(1_000).saturating_sub(outage));
        assert_eq!(deaths(&cluster), []);
        assert_eq!(cluster.findings.len(), changed.len() * (size - 1));
    }
}

#[test]
fn a_description_that_was_overtaken_changes_nothing() {
    for mut cluster in clusters(&[3]) {
        cluster.delay = (ms(1), ms(300));
        for value in ["a", "b"] {
            cluster.describe(0, value, false);
            cluster.run_for(ms(20));
        }
        cluster.run_for(ms(5_000));
        assert!(cluster.findings.iter().filter(|finding| finding.observer == 1).count() <= 2);
    }
}

#[test]
fn a_lost_description_is_repaired_although_the_link_to_the_predecessor_is_broken() {
    // Node 1 is the predecessor of node 0 with some of the seeds.
    for mut cluster in (0..20).map(|seed| Detectors::new(seed, 4)) {
        cluster.blocked.extend([(0, 1), (1, 0)]);
        cluster.run_for(ms(5_000));
        cluster.blocked.insert((3, 0));
        cluster.describe(3, "new", false);
        cluster.run_for(ms(200));
        cluster.blocked.remove(&(3, 0));
        cluster.run_for(ms(5_000));
        assert!(cluster.findings.iter().any(|finding| (finding.observer, finding.subject) == (0, 3)));
        assert_eq!(deaths(&cluster), []);
    }
}

#[test]
fn five_hundred_listed_nodes_never_answer() {
    check_absent_members(500);
}

#[test]
#[ignore = "make sim SIZE=large"]
fn sim_large_five_thousand_listed_nodes_never_answer() {
    check_absent_members(5_000);
}

/// While their first probes run, a death and a return are reported as soon as usual.
fn check_absent_members(count: usize) {
    let mut cluster = Detectors::new(1, 5);
    cluster.list_absent(count);
    cluster.run_for(ms(1_000));
    assert!(cluster.sent < 5 * 5_000, "{} datagrams in a second", cluster.sent);
    cluster.set(0, Machine::Off);
    cluster.run_until(DETECTION_MAX, Detectors::agrees);
    cluster.set(0, Machine::Running);
    cluster.run_until(ms(100), Detectors::agrees);
    cluster.run_for(ms(120_000));
    assert_eq!(deaths(&cluster), [(0, Liveness::Unreachable)]);
    let unanswered = cluster.findings.iter().filter(|finding| finding.liveness == Liveness::Unanswered);
    assert_eq!(unanswered.filter(|finding| finding.observer != 0).count(), 4 * count);
    cluster.sent = 0;
    cluster.run_for(ms(10_000));
    assert!(cluster.sent <= 5 * 70, "{} datagrams in 10 s", cluster.sent);
}

#[test]
#[ignore = "make sim SIZE=large"]
fn sim_large_half_of_a_thousand_nodes_die_together_and_no_living_node_is_reported() {
    let mut cluster = Detectors::new(1, 1_000);
    cluster.delay = (ms(1), ms(4));
    (0..500).for_each(|node| cluster.set(node, Machine::Off));
    cluster.run_for(ms(10_000));
    assert!(cluster.agrees() && cluster.findings.iter().all(|finding| finding.subject < 500));
    let last = cluster.findings.last().unwrap().at.saturating_sub(cluster.findings[0].at);
    println!("500 of 1,000 nodes die: the last report follows the first after {last:?}");
}

#[test]
#[ignore = "make sim SIZE=large"]
fn sim_large_time_and_traffic_do_not_grow_with_a_thousand_nodes() {
    for size in [100_u32, 1_000] {
        let mut cluster = Detectors::new(1, size as usize);
        let per_node = |cluster: &mut Detectors| std::mem::take(&mut cluster.sent) as f64 / f64::from(size);
        cluster.delay = (ms(1), ms(4));
        cluster.run_for(ms(10_000));
        let at_rest = per_node(&mut cluster) / 10.0;
        let mut times = Vec::new();
        for dead in 0..5 {
            cluster.findings.clear();
            cluster.set(dead, Machine::Off);
            times.push(
                cluster
                    .run_until(DETECTION_MAX, |cluster| cluster.findings.len() + dead + 1 == size as usize),
            );
        }
        // The nodes repeat their results for a moment.
        cluster.run_for(ms(2_000));
        let per_death = per_node(&mut cluster) / 5.0;
        (cluster.loss, cluster.findings) = (0.3, Vec::new());
        cluster.run_for(ms(5_000));
        let under_loss = per_node(&mut cluster) / 5.0;
        times.sort_unstable();
        println!(
            "{size} nodes: all report a power loss after {:?} (median), with {per_death:.0} datagrams per node; \
             {at_rest:.1} datagrams per node and second at rest, {under_loss:.1} at 30 % loss",
            times[2]
        );
        assert_eq!((format!("{at_rest:.1}").as_str(), cluster.findings), ("4.0", vec![]));
    }
}

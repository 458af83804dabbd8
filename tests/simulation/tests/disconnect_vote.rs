//! `disconnect_after`: the real guards and detectors, with a model of the Erlang connections. The limits are those of
//! `docs/guides/dead-machines.md`.

use std::{ops::Range, time::Duration};

use cluster_detector::{GuardOutput, Participation};
use simulation::{Detectors, Machine};

const SEEDS: Range<u64> = 0..10;
/// Report of the detector, and one vote. If two daemons start it together, it needs a second test.
const CLOSING_MAX: Duration = ms(2_000);

const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

fn guarded(seed: u64, size: usize, disconnect_after: Duration) -> Detectors {
    let mut cluster = Detectors::new(seed, size);
    cluster.guard(0..size, disconnect_after);
    // This moves the fault through the interval of the ring messages.
    cluster.run_for(ms(seed * 53 % 500));
    cluster
}

fn has_closed(cluster: &Detectors, nodes: Range<usize>, lost: Range<usize>) -> bool {
    nodes.flat_map(|node| cluster.erlang.nodes(node)).all(|other| !lost.contains(&other))
}

/// Returns when each of these nodes has closed connections.
fn closings(cluster: &Detectors, nodes: &Range<usize>) -> Vec<Duration> {
    let closings = cluster.decisions.iter().filter(|(_, _, output)| matches!(output, GuardOutput::Close(_)));
    closings.filter(|(_, node, _)| nodes.contains(node)).map(|(at, ..)| *at).collect()
}

/// Returns the last reason of each of these nodes for keeping a connection.
fn reasons(cluster: &Detectors, nodes: Range<usize>) -> Vec<String> {
    let last = |node| {
        cluster.decisions.iter().rev().find_map(|(_, other, output)| match output {
            GuardOutput::Kept(_, reason) if *other == node => Some(reason.message().to_owned()),
            _ => None,
        })
    };
    nodes.map(|node| last(node).unwrap_or_default()).collect()
}

/// Returns the result of one attempt, and how long it waited.
fn dial(cluster: &mut Detectors, node: usize, other: usize, is_new: bool) -> (Result<(), String>, Duration) {
    cluster.decisions.clear();
    cluster.dial(node, other, is_new);
    let result = |cluster: &Detectors| {
        cluster.decisions.iter().find_map(|(_, _, output)| match output {
            GuardOutput::Dial(_, result) => {
                Some(result.clone().map_err(|reason| reason.message().to_owned()))
            }
            _ => None,
        })
    };
    let waited = cluster.run_until(ms(2_100), |cluster| result(cluster).is_some());
    (result(cluster).unwrap(), waited)
}

/// Returns a cluster of five whose first nodes were paused as virtual machines, and hold stale connections.
fn after_paused_machines(count: usize) -> Detectors {
    let mut cluster = guarded(1, 5, ms(0));
    (0..count).for_each(|node| cluster.set(node, Machine::Frozen));
    cluster.cut_off(0..count);
    cluster.run_until(ms(5_000), |cluster| has_closed(cluster, count..5, 0..count));
    cluster.blocked.clear();
    (0..count).for_each(|node| cluster.set(node, Machine::Running));
    cluster.run_until(ms(2_000), Detectors::agrees);
    cluster
}

#[test]
fn all_survivors_close_together_after_the_configured_time() {
    for (size, after) in [(2, ms(0)), (3, ms(0)), (20, ms(0)), (5, ms(3_000))] {
        for seed in SEEDS {
            let mut cluster = guarded(seed, size, after);
            cluster.set(0, Machine::Off);
            let took = cluster.run_until(CLOSING_MAX + after, |cluster| has_closed(cluster, 1..size, 0..1));
            assert!(took > after + ms(800), "{took:?}");
            let times = closings(&cluster, &(1..size));
            assert_eq!(times.len(), size - 1);
            assert!(times[size - 2] <= times[0] + cluster.delay.0 + cluster.delay.1, "{times:?}");
            assert_eq!(reasons(&cluster, 1..size).concat(), "");
        }
    }
}

#[test]
fn an_outage_closes_nothing_if_it_is_shorter_than_the_option_and_half_a_second() {
    for after in [ms(0), ms(3_000)] {
        for seed in SEEDS {
            let mut cluster = guarded(seed, 5, after);
            cluster.cut_off(0..1);
            cluster.run_for(after + ms(500));
            cluster.blocked.clear();
            cluster.run_for(ms(10_000));
            assert_eq!(cluster.decisions, []);
        }
    }
}

#[test]
fn a_node_that_is_cut_off_closes_no_later_than_the_others() {
    for seed in SEEDS {
        let mut cluster = guarded(seed, 5, ms(0));
        cluster.cut_off(0..1);
        cluster.run_until(CLOSING_MAX, |cluster| has_closed(cluster, 1..5, 0..1));
        cluster.run_until(ms(250), |cluster| has_closed(cluster, 0..1, 1..5));
    }
}

#[test]
fn each_side_of_a_split_stays_connected() {
    for seed in SEEDS {
        let mut cluster = guarded(seed, 10, ms(0));
        cluster.cut_off(0..4);
        cluster.run_until(ms(6_000), |it| has_closed(it, 0..4, 4..10) && has_closed(it, 4..10, 0..4));
        assert_eq!((cluster.erlang.nodes(0).len(), cluster.erlang.nodes(9).len()), (3, 5));
    }
}

#[test]
fn a_paused_process_is_never_closed() {
    for size in [2, 3] {
        let mut cluster = guarded(1, size, ms(0));
        cluster.set(0, Machine::Frozen);
        cluster.run_for(ms(60_000));
        assert_eq!(cluster.decisions, []);
    }
}

#[test]
fn a_paused_process_is_not_closed_after_its_network_has_returned() {
    let mut cluster = guarded(1, 3, ms(3_000));
    cluster.set(0, Machine::Frozen);
    cluster.cut_off(0..1);
    cluster.run_for(ms(2_000));
    cluster.blocked.clear();
    cluster.run_for(ms(60_000));
    assert_eq!(closings(&cluster, &(0..3)), []);
    assert_eq!(reasons(&cluster, 1..3), ["its machine answers again, so the node may be paused"; 2]);
}

#[test]
#[ignore = "make sim"]
fn sim_a_paused_member_delays_the_closing_until_it_continues() {
    for seed in SEEDS {
        let mut cluster = guarded(seed, 5, ms(0));
        cluster.erlang.paused.insert(4);
        cluster.set(0, Machine::Off);
        cluster.run_for(ms(20_000));
        assert_eq!(closings(&cluster, &(0..5)), []);
        assert_eq!(
            reasons(&cluster, 1..4),
            vec![format!("s{seed}@4 does not answer either, and may be paused"); 3]
        );
        cluster.erlang.paused.clear();
        cluster.run_until(ms(3_000), |cluster| has_closed(cluster, 1..5, 0..1));
    }
}

/// In a rollback, the next start has no daemon. It is connected before the detector finds that.
#[test]
fn a_new_connection_is_closed_only_if_the_daemon_has_answered_since() {
    for (has_daemon, cut_off) in [(false, 0..1), (false, 1..2), (true, 0..1), (true, 1..2)] {
        let mut cluster = guarded(1, 4, ms(0));
        if !has_daemon {
            cluster.set(0, Machine::Killed);
        }
        cluster.run_for(ms(10));
        (1..4).for_each(|node| cluster.reconnect(node, 0));
        cluster.run_for(ms(10));
        cluster.cut_off(cut_off);
        cluster.run_for(ms(30_000));
        assert_eq!(closings(&cluster, &(0..4)).len(), if has_daemon { 4 } else { 0 });
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_node_whose_daemon_has_just_left_prevents_the_closing() {
    for (seed, cut_off) in SEEDS.zip([0..1, 1..2].into_iter().cycle()) {
        let mut cluster = guarded(seed, 4, ms(0));
        cluster.leave(0);
        cluster.run_for(ms(10));
        cluster.cut_off(cut_off);
        cluster.run_for(ms(30_000));
        assert_eq!(closings(&cluster, &(0..4)), []);
    }
}

#[test]
fn a_node_whose_daemon_has_ended_stays_an_obstacle_when_its_machine_dies() {
    let mut cluster = guarded(1, 3, ms(3_000));
    cluster.set(0, Machine::Killed);
    cluster.run_for(ms(4_000));
    cluster.set(0, Machine::Off);
    for _ in 0..15 {
        cluster.run_for(ms(1_000));
        assert_eq!(cluster.obstacles(1), ["0 stopped"]);
    }
    assert!(reasons(&cluster, 1..3).iter().all(|reason| reason.starts_with("its daemon had ended before")));
}

#[test]
fn a_node_without_a_guard_prevents_the_closing() {
    for (dead, reason) in [
        (1, "s1@0 is connected, and has no daemon that answers with `disconnect_after`"),
        (0, "the node runs without `disconnect_after`"),
    ] {
        let mut cluster = Detectors::new(1, 4);
        cluster.guard(1..4, ms(0));
        cluster.set(dead, Machine::Off);
        cluster.run_for(ms(60_000));
        assert_eq!(closings(&cluster, &(0..4)), []);
        assert_eq!(reasons(&cluster, 2..4), [reason; 2]);
    }
}

#[test]
fn the_longest_configured_time_applies() {
    let mut cluster = guarded(1, 4, ms(0));
    cluster.guard([3], ms(10_000));
    cluster.set(0, Machine::Off);
    cluster.run_for(ms(10_000));
    assert_eq!(closings(&cluster, &(0..4)), []);
    assert!(
        reasons(&cluster, 1..3)
            .contains(&"s1@3 disagrees about which connections to keep; its log says why".to_owned())
    );
    cluster.run_until(ms(3_000), |cluster| has_closed(cluster, 1..4, 0..1));
}

#[test]
fn the_closing_survives_loss_and_long_round_trips() {
    for seed in SEEDS {
        let mut cluster = guarded(seed, 5, ms(0));
        (cluster.loss, cluster.delay) = (0.1, (ms(80), ms(20)));
        cluster.set(0, Machine::Off);
        cluster.run_until(ms(6_000), |cluster| has_closed(cluster, 1..5, 0..1));
    }
}

#[test]
fn a_dial_waits_until_neither_end_nor_a_peer_holds_a_stale_connection() {
    let mut cluster = after_paused_machines(2);
    cluster.erlang.close(0, &[2, 3]);
    for (node, other) in [(0, 2), (2, 0)] {
        let refusal = dial(&mut cluster, node, other, false).0.unwrap_err();
        assert!(refusal.contains("or one of its peers has a silent connection to s1@"), "{refusal}");
    }
    // Now only the peer of the node has stale connections.
    cluster.erlang.close(0, &[4]);
    assert!(dial(&mut cluster, 2, 0, false).0.is_err());
    cluster.erlang.close(1, &[2, 3, 4]);
    cluster.run_for(ms(1_100));
    let (result, waited) = dial(&mut cluster, 2, 0, false);
    assert!(result.is_ok() && waited < ms(100), "{result:?} after {waited:?}");
}

#[test]
fn the_wait_of_a_dial_ends_after_90_seconds() {
    let mut cluster = after_paused_machines(1);
    let began = cluster.now();
    while dial(&mut cluster, 1, 0, false).0.is_err() {
        assert!(cluster.now() < began + ms(95_000));
    }
    assert!(cluster.now() > began + ms(90_000));
}

/// Node 4 has no memory of earlier connections.
#[test]
fn a_new_member_waits_for_one_attempt_unless_both_nodes_have_connections() {
    for is_alone in [true, false] {
        let mut cluster = after_paused_machines(1);
        if is_alone {
            cluster.erlang.close(4, &[1, 2, 3]);
        }
        cluster.set_guard(4, ms(0));
        let (result, waited) = dial(&mut cluster, 4, 0, true);
        assert_eq!((result.is_ok(), waited), (is_alone, ms(2_000)));
    }
}

#[test]
fn a_closed_node_is_remembered_for_15_minutes_after_its_removal() {
    let mut cluster = guarded(1, 3, ms(0));
    cluster.set(0, Machine::Off);
    cluster.run_until(CLOSING_MAX, |cluster| has_closed(cluster, 1..3, 0..1));
    (1..3).for_each(|node| cluster.remove(node, 0));
    cluster.run_for(Duration::from_mins(14));
    cluster.introduce(1, 0);
    assert!(dial(&mut cluster, 1, 0, true).0.is_err());
    assert_eq!(cluster.participation(2, 0), Some(Participation::Lost));
    cluster.run_for(Duration::from_mins(2));
    assert_eq!(cluster.participation(2, 0), None);
}

#[test]
fn a_node_that_has_ended_is_not_remembered() {
    let mut cluster = guarded(1, 4, ms(0));
    cluster.leave(0);
    cluster.set(0, Machine::Off);
    cluster.set(1, Machine::Killed);
    cluster.erlang.close(2, &[0, 1]);
    cluster.run_for(ms(3_000));
    assert_eq!([0, 1].map(|node| cluster.participation(2, node)), [None, None]);
}

#[test]
fn no_dial_waits_if_a_connected_node_has_no_guard() {
    let mut cluster = Detectors::new(1, 4);
    cluster.guard(1..4, ms(0));
    cluster.erlang.close(1, &[2]);
    cluster.erlang.paused.insert(3);
    let (result, waited) = dial(&mut cluster, 1, 2, false);
    assert!(result.is_ok() && waited < ms(500), "{result:?} after {waited:?}");
}

#[test]
fn a_dead_machine_that_is_still_connected_delays_no_dial_of_another_node() {
    let mut cluster = guarded(1, 4, ms(60_000));
    cluster.set(0, Machine::Off);
    cluster.run_for(ms(2_000));
    let (result, waited) = dial(&mut cluster, 1, 2, false);
    assert!(result.is_ok() && waited < ms(500), "{result:?} after {waited:?}");
}

/// The first nodes lose their network for a random time, and may be paused. Afterwards, resets arrive at random
/// times, and all nodes dial. A report about another node must never cross between the two sides.
#[test]
#[ignore = "make sim"]
fn sim_no_report_of_a_returning_node_reaches_the_other_side() {
    let mut closed = 0;
    for seed in 0..300 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (size, cut, is_paused) = (random.usize(3..8), random.usize(1..3), random.bool());
        let mut cluster = guarded(seed, size, ms(random.u64(..2) * 3_000));
        cluster.delay = (ms(random.u64(..50)), ms(random.u64(1..5)));
        if is_paused {
            for node in 0..cut {
                cluster.set(node, Machine::Frozen);
            }
        }
        cluster.cut_off(0..cut);
        cluster.run_for(ms(random.u64(500..8_000)));
        cluster.blocked.clear();
        if is_paused {
            for node in 0..cut {
                cluster.set(node, Machine::Running);
            }
        }
        // An order to close may be under way. A reset and a report together take longer.
        cluster.run_for(2 * cluster.delay.0 + cluster.delay.1);
        closed += usize::from(!closings(&cluster, &(0..size)).is_empty());
        heal(&mut cluster, size, &mut random);
        let crossing = cluster.erlang.reports.iter().find(|(from, to, _)| (*from < cut) != (*to < cut));
        assert_eq!(crossing, None, "seed {seed}");
    }
    assert!(closed > 100, "{closed}");
}

fn heal(cluster: &mut Detectors, size: usize, random: &mut fastrand::Rng) {
    let pairs = || (0..size).flat_map(|one| (0..size).map(move |other| (one, other))).filter(|(a, b)| a != b);
    let began = cluster.now();
    while !pairs().all(|(one, other)| cluster.erlang.is_connected(one, other)) {
        assert!(cluster.now() < began + ms(60_000), "the cluster does not heal");
        for (owner, other) in cluster.erlang.stale().into_iter().filter(|_| random.u8(..10) == 0) {
            cluster.erlang.close(owner, &[other]);
        }
        for (one, other) in pairs() {
            if !cluster.erlang.nodes(one).contains(&other) && random.bool() {
                cluster.dial(one, other, false);
            }
        }
        cluster.run_for(ms(random.u64(1..200)));
    }
}

/// Node 0 is a pod that is not ready, and node 1 drains.
#[test]
fn a_connected_node_takes_part_whatever_the_lists_contain() {
    for (seed, dead) in SEEDS.flat_map(|seed| [(seed, 0), (seed, 1), (seed, 2)]) {
        let mut cluster = Detectors::with(seed, 5, ms(800), |_, member| member != 0);
        cluster.guard(0..5, ms(0));
        for node in [0, 2, 3, 4] {
            cluster.remove(node, 1);
        }
        assert_eq!(cluster.obstacles(4), [""; 0]);
        cluster.set(dead, Machine::Off);
        cluster.run_until(CLOSING_MAX, |cluster| closings(cluster, &(0..5)).len() == 4);
    }
}

#[test]
fn a_node_that_hangs_and_then_dies_is_closed() {
    for (seed, size) in (0..20).flat_map(|seed| [(seed, 2), (seed, 5)]) {
        let mut cluster = guarded(seed, size, ms(0));
        cluster.set(0, Machine::Frozen);
        (1..size).for_each(|node| cluster.remove(node, 0));
        cluster.run_for(ms(200 * seed * seed));
        cluster.set(0, Machine::Off);
        cluster.run_until(CLOSING_MAX + ms(3_000), |cluster| has_closed(cluster, 1..size, 0..1));
    }
}

#[test]
fn the_obstacles_are_known_before_a_death() {
    let mut cluster = Detectors::with(1, 6, ms(800), |_, member| member != 0);
    cluster.set(0, Machine::Killed);
    cluster.guard(2..6, ms(0));
    cluster.set(2, Machine::Killed);
    cluster.set(3, Machine::Frozen);
    cluster.run_for(ms(10_000));
    assert_eq!(cluster.obstacles(5), ["0 unanswered", "1 option_missing", "2 stopped", "3 frozen"]);
}

#[test]
fn a_daemon_that_starts_after_a_death_takes_part_in_the_vote() {
    for restarted in 1..4 {
        let mut cluster = guarded(1, 4, ms(3_000));
        cluster.set(0, Machine::Off);
        cluster.run_for(ms(2_000));
        cluster.restore(restarted);
        cluster.guard([restarted], ms(3_000));
        cluster.run_until(ms(5_000), |cluster| has_closed(cluster, 1..4, 0..1));
        assert!(
            dial(&mut cluster, restarted, 0, true).0.is_err(),
            "it knows that the machine is unreachable"
        );
    }
}

#[test]
fn a_machine_that_returns_without_its_daemon_is_dialled() {
    let mut cluster = guarded(1, 3, ms(0));
    cluster.set_connected(1, 0, true);
    cluster.set(0, Machine::Off);
    cluster.run_until(CLOSING_MAX, |cluster| has_closed(cluster, 1..3, 0..1));
    cluster.set(0, Machine::Killed);
    // A connection from before the outage would keep a `stopped` node up.
    for (is_connected, is_dialed) in [(true, false), (false, true)] {
        cluster.set_connected(1, 0, is_connected);
        assert!(dial(&mut cluster, 1, 0, false).0.is_err());
        cluster.run_for(ms(100));
        assert_eq!(dial(&mut cluster, 1, 0, false).0.is_ok(), is_dialed);
    }
    // The node connects by itself.
    for is_connected in [false, true] {
        cluster.set_connected(2, 0, is_connected);
    }
    cluster.run_for(ms(100));
    assert_eq!(dial(&mut cluster, 2, 0, false).0, Ok(()));
}

/// The kernel at the address may be that of another machine, which resets the connection.
#[test]
fn connections_are_tested_when_a_daemon_has_ended() {
    let mut cluster = guarded(1, 2, ms(0));
    cluster.decisions.clear();
    cluster.set(0, Machine::Killed);
    cluster.run_for(ms(5_000));
    assert!(matches!(cluster.decisions[..], [(_, 1, GuardOutput::Test(_))]), "{:?}", cluster.decisions);
}

/// The other node connects while an attempt waits.
#[test]
fn the_wait_of_one_outage_does_not_count_for_the_next_one() {
    let mut cluster = after_paused_machines(1);
    cluster.dial(1, 0, false);
    cluster.set_connected(1, 0, true);
    cluster.run_for(ms(100_000));
    assert!(dial(&mut cluster, 1, 0, false).0.is_err());
}

#[test]
fn a_frozen_node_is_not_dialed() {
    let mut cluster = guarded(1, 3, ms(0));
    cluster.set(0, Machine::Frozen);
    cluster.run_for(ms(7_000));
    assert!(dial(&mut cluster, 1, 0, false).0.unwrap_err().ends_with("it is frozen"));
}

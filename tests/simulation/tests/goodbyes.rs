//! A node that leaves is removed by every daemon, even by one that missed its goodbye.

use std::time::Duration;

use cluster_core::{EventKind, MemberState, ReasonCode};
use simulation::{Cluster, Options, Source};

use crate::seeds::seeded;

/// A daemon that missed a goodbye takes as long as for a crash, which is about 1.3 s.
const REMOVAL_MAX: Duration = seconds(2);

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Returns clusters whose members come from seeds, and from gossip.
fn clusters(size: usize) -> impl Iterator<Item = Cluster> {
    let gossip = Options {
        detects: true,
        is_authenticated: true,
        secrets: vec!["s".to_owned()],
        ..Options::default()
    };
    [seeded(1), gossip].into_iter().map(move |options| formed(size, options))
}

fn formed(size: usize, options: Options) -> Cluster {
    let mut cluster = Cluster::new(1, size, options);
    cluster.run_until(seconds(10), Cluster::agrees);
    cluster.run_for(seconds(2));
    cluster
}

/// Stops a node while the network drops everything from it to one other.
fn stop_unheard(cluster: &mut Cluster, leaver: usize, deaf: usize) {
    cluster.block(leaver, deaf);
    cluster.stop(leaver);
    cluster.run_for(Duration::from_millis(50));
    cluster.heal();
}

#[test]
fn a_daemon_that_misses_every_copy_removes_the_node_as_one_that_left() {
    for mut cluster in clusters(4) {
        stop_unheard(&mut cluster, 3, 2);
        assert_eq!(cluster.state(2, 3), Some(MemberState::Up));
        cluster.run_until(REMOVAL_MAX, |cluster| cluster.state(2, 3).is_none());
    }
}

#[test]
fn an_entry_that_is_still_in_a_registry_does_not_undo_a_witnessed_goodbye() {
    let mut cluster = formed(4, Options { registers: true, ..seeded(1) });
    cluster.run_until(seconds(10), |cluster| cluster.members(2).members["n3@h"].topologies.len() == 2);

    // The daemon misses the goodbye, and hears a witness before it can read the registry again.
    cluster.without_store.insert(2);
    cluster.block(3, 2);
    cluster.stop(3);
    cluster.run_for(REMOVAL_MAX);

    cluster.heal();
    cluster.run_until(seconds(60), |cluster| cluster.state(2, 3).is_none());
}

#[test]
#[ignore = "make sim"]
fn sim_a_single_witness_is_enough_for_everybody_to_learn_of_a_goodbye_together() {
    for is_down in [false, true] {
        let mut cluster = formed(20, seeded(1));
        if is_down {
            cluster.freeze(19);
            cluster.run_for(seconds(15));
        }
        (1..19).for_each(|deaf| cluster.block(19, deaf));
        stop_unheard(&mut cluster, 19, 1);

        cluster.run_until(seconds(120), |cluster| (1..19).any(|host| cluster.state(host, 19).is_none()));
        cluster.run_until(seconds(12), |cluster| cluster.ghosts().is_empty());
    }
}

#[test]
fn the_survivor_of_a_pair_gets_a_later_copy_and_is_not_isolated() {
    let mut cluster = formed(2, seeded(1));
    cluster.drops_next_over = Some(0);
    cluster.stop(1);
    cluster.run_for(Duration::from_millis(50));
    assert_eq!((cluster.state(0, 1), cluster.members(0).is_isolated), (None, false));
}

#[test]
fn a_node_that_is_down_can_still_say_goodbye() {
    for size in [2, 4] {
        let mut cluster = formed(size, seeded(1));
        cluster.freeze(1);
        cluster.run_until(seconds(10), |cluster| cluster.state(0, 1) == Some(MemberState::Down));
        cluster.resume_process(1);
        cluster.stop(1);
        cluster.run_for(Duration::from_millis(50));
        assert_eq!(cluster.state(0, 1), None);
    }
}

#[test]
fn a_paused_daemon_learns_of_a_goodbye_when_it_continues() {
    for size in [2, 4] {
        let mut cluster = formed(size, seeded(1));
        cluster.freeze(0);
        cluster.run_until(seconds(10), |cluster| cluster.state(1, 0) == Some(MemberState::Down));
        cluster.stop(1);
        cluster.run_for(seconds(1));
        cluster.resume_process(0);
        // Among four, its receive buffer has overflowed, and it takes a witness.
        cluster.run_until(2 * REMOVAL_MAX, |cluster| cluster.state(0, 1).is_none());
    }
}

#[test]
fn the_far_side_of_a_partition_learns_of_departures_when_it_heals() {
    for mut cluster in clusters(8) {
        cluster.split(3);
        cluster.run_for(seconds(20));
        cluster.stop(1);
        cluster.stop(7);
        cluster.run_for(seconds(20));
        assert_eq!([cluster.state(0, 7), cluster.state(6, 1)], [Some(MemberState::Down); 2]);

        cluster.heal();
        cluster.run_until(seconds(3), |cluster| {
            (0..8)
                .filter(|host| ![1, 7].contains(host))
                .all(|host| cluster.state(host, 1).is_none() && cluster.state(host, 7).is_none())
        });
    }
}

#[test]
fn a_daemon_that_was_switched_off_drops_the_saved_member_that_left_meanwhile() {
    for mut cluster in clusters(4) {
        cluster.crash(2);
        cluster.stop(3);
        cluster.run_for(seconds(20));
        cluster.boot(2);
        assert!(cluster.state(2, 3).is_some());
        cluster.run_until(REMOVAL_MAX, |cluster| cluster.state(2, 3).is_none());
    }
}

#[test]
fn a_daemon_that_misses_the_goodbye_of_a_node_that_is_down_asks_about_it_later() {
    let mut cluster = formed(4, seeded(1));
    cluster.freeze(3);
    cluster.run_for(seconds(15));
    stop_unheard(&mut cluster, 3, 2);
    assert_eq!(cluster.state(2, 3), Some(MemberState::Down));
    cluster.run_until(seconds(12), |cluster| cluster.state(2, 3).is_none());
}

#[test]
fn a_list_keeps_the_node_but_everybody_knows_that_it_left() {
    let mut cluster =
        Cluster::new(1, 4, Options { detects: true, polls: true, omits_gossip: true, ..Options::default() });
    cluster.source = Source::Fixed;
    cluster.run_until(seconds(10), Cluster::agrees);
    stop_unheard(&mut cluster, 3, 2);
    cluster.run_for(REMOVAL_MAX);

    for host in 0..3 {
        let members = cluster.members(host);
        let member = members.members.get("n3@h").unwrap();
        let reason = member.reason_code();
        assert_eq!((member.state, reason), (MemberState::Down, Some(ReasonCode::Left)), "at host {host}");
    }
}

/// Host 1 never hears from the later incarnation, so it still remembers the goodbye of the first.
#[test]
fn the_crash_of_a_later_incarnation_is_not_taken_for_a_departure() {
    let mut cluster = formed(3, seeded(1));
    cluster.stop(2);
    cluster.run_for(seconds(1));
    cluster.block(0, 1);
    cluster.block(2, 1);
    cluster.start(2);
    cluster.run_for(Duration::from_millis(100));
    assert_eq!(cluster.state(0, 2), Some(MemberState::Up));

    cluster.cut_power(2);
    cluster.heal();
    cluster.run_for(seconds(30));
    assert_eq!(cluster.state(0, 2), Some(MemberState::Down));
}

#[test]
fn a_node_that_returns_with_the_same_incarnation_survives_a_pause_and_can_crash() {
    let mut cluster = formed(4, seeded(1));
    cluster.stop(3);
    cluster.run_for(seconds(1));
    cluster.restart_daemon(3);
    cluster.run_until(seconds(5), Cluster::agrees);

    cluster.losses.clear();
    cluster.freeze(3);
    cluster.run_for(seconds(3));
    cluster.resume_process(3);
    cluster.run_for(seconds(5));
    assert_eq!(cluster.losses, []);

    cluster.cut_power(3);
    cluster.run_for(seconds(30));
    assert!(cluster.losses.iter().all(|loss| loss.kind == EventKind::NodeDown), "{:?}", cluster.losses);
}

#[test]
fn a_member_that_is_forgotten_at_one_daemon_goes_everywhere() {
    let mut cluster = formed(6, seeded(1));
    cluster.cut_power(5);
    cluster.run_for(seconds(3));
    cluster.forget(0, 5);
    cluster.run_for(Duration::from_millis(100));
    assert!((0..5).all(|host| cluster.state(host, 5).is_none()));
}

#[test]
#[ignore = "make sim"]
fn sim_no_departure_leaves_a_ghost_at_30_percent_loss() {
    const STAYING: usize = 6;
    let mut cluster = formed(STAYING, seeded(1));
    for batch in 0..20 {
        let leavers = Vec::from_iter((0..10).map(|node| cluster.add(&format!("b{batch}n{node}@h"))));
        leavers.iter().for_each(|host| cluster.start(*host));
        cluster.run_until(seconds(20), Cluster::agrees);

        cluster.loss = 0.3;
        for host in leavers {
            cluster.stop(host);
            cluster.run_for(Duration::from_millis(200));
        }
        cluster.run_until(seconds(20), |cluster| {
            (0..STAYING).all(|host| cluster.members(host).members.len() == STAYING)
        });
        cluster.loss = 0.0;
    }
}

//! Clusters whose daemons learn the members from seeds, without heartbeats.

use std::time::Duration;

use cluster_core::MemberState;
use simulation::{Cluster, Options};
use strategy_gossip::Config;

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Returns options with which the first hosts are the seeds.
pub(crate) fn seeded(seeds: usize) -> Options {
    let unicast = (1..=seeds).map(|host| format!("10.0.0.{host}")).collect();
    Options { config: Config { unicast, ..Config::default() }, detects: true, ..Options::default() }
}

/// Starts all daemons at the same moment. Returns the packets that each has sent until the cluster was complete.
fn cold_start(size: usize) -> usize {
    let mut cluster = Cluster::new(1, size, seeded(3));
    let time = cluster.run_until(seconds(10), Cluster::agrees);
    let packets = cluster.probes / size;
    println!("{size} nodes agree after {time:?} and {packets} packets each");

    cluster.run_for(seconds(10));
    assert_eq!(cluster.losses, []);
    packets
}

/// Serf sends 3.7 packets per member.
#[test]
fn a_cold_start_costs_each_node_few_packets_per_member() {
    let packets = cold_start(30);
    assert!(packets <= 6 * 30, "{packets}");
}

#[test]
#[ignore = "make sim"]
fn sim_large_a_thousand_nodes_start_through_three_seeds() {
    let packets = cold_start(1_000);
    assert!(packets <= 6 * 1_000, "{packets}");
}

#[test]
#[ignore = "make sim-small"]
fn sim_a_cluster_with_seeds_is_quiet_at_rest() {
    for size in [10, 100] {
        let mut cluster = Cluster::new(1, size, seeded(3));
        cluster.run_for(seconds(30));
        cluster.probes = 0;
        cluster.run_for(seconds(60));
        println!("{size} nodes send {} packets each in a minute", cluster.probes / size);
        assert!(cluster.agrees() && cluster.probes <= 5 * 60 * size, "{}", cluster.probes);
    }
}

#[test]
#[ignore = "make sim-small"]
fn sim_nodes_join_from_one_seed_and_stay_together_after_its_end() {
    let mut cluster = Cluster::new(1, 12, seeded(1));
    cluster.run_until(seconds(1), Cluster::agrees);
    let new = cluster.add("new@h");
    cluster.start(new);
    cluster.run_until(seconds(1), Cluster::agrees);
    cluster.crash(0);
    cluster.run_for(seconds(100));
    assert!(cluster.losses.iter().all(|loss| loss.node.as_str() == "n0@h"), "{:?}", cluster.losses);

    cluster.stop(3);
    cluster.run_for(seconds(1));
    cluster.start(3);
    cluster.run_until(seconds(10), Cluster::agrees);

    cluster.split(6);
    cluster.run_for(seconds(100));
    cluster.heal();
    cluster.run_until(seconds(10), Cluster::agrees);
}

#[test]
#[ignore = "make sim-small"]
fn sim_a_node_whose_first_contacts_fail_joins_within_seconds() {
    for milliseconds in 0..15 {
        let mut cluster = Cluster::new(1, 10, seeded(1));
        cluster.run_for(seconds(30));
        let new = cluster.add("new@h");
        cluster.start(new);
        cluster.run_for(Duration::from_millis(milliseconds));
        cluster.split(10);
        cluster.run_for(seconds(3));
        cluster.heal();
        cluster.run_until(seconds(15), Cluster::agrees);
    }
}

/// Returns a cluster whose two seeds were retired, and whose other nodes have then left, one after the other.
fn stopped_without_seeds() -> Cluster {
    let mut cluster = Cluster::new(1, 6, seeded(2));
    cluster.run_until(seconds(1), Cluster::agrees);
    for host in [0, 1, 5, 2, 3, 4] {
        cluster.stop(host);
        cluster.run_for(seconds(10));
    }
    cluster
}

#[test]
fn a_cluster_forms_again_from_saved_peers_after_a_month_without_power() {
    let mut cluster = stopped_without_seeds();
    cluster.run_for(Duration::from_hours(30 * 24));
    (2..6).for_each(|host| cluster.boot(host));
    cluster.run_until(seconds(5), Cluster::agrees);
    cluster.run_for(seconds(5));
    assert_eq!(cluster.members(2).topologies["lan"].seeds_answer, Some(false));
}

#[test]
fn a_machine_with_other_seeds_does_not_return_to_its_saved_peers() {
    let mut cluster = stopped_without_seeds();
    (2..5).for_each(|host| cluster.boot(host));
    cluster.options.config.unicast = vec!["10.9.9.9".to_owned()];
    cluster.boot(5);
    cluster.run_for(seconds(30));
    assert_eq!(cluster.state(2, 3), Some(MemberState::Up));
    assert_eq!(cluster.members(5).members.len(), 1);
    assert_eq!(cluster.state(2, 5), None);
}

/// Saving the config file causes a reload, even if the operator means to restart the daemon.
#[test]
fn a_reload_with_the_seed_of_another_cluster_merges_nothing_and_a_restart_completes_the_move() {
    for leaves in [false, true] {
        let mut cluster = Cluster::new(1, 3, seeded(1));
        let staging = start_with(&mut cluster, "staging@h", &["10.0.0.4"]);
        cluster.run_for(seconds(10));

        cluster.reload(2);
        cluster.run_for(seconds(60));
        if leaves {
            cluster.stop(2);
            cluster.run_for(seconds(1));
            cluster.boot(2);
        } else {
            cluster.restart_daemon(2);
        }
        cluster.run_for(seconds(60));

        assert_eq!(cluster.state(staging, 2), Some(MemberState::Up));
        for (old, new) in [(0, 2), (1, 2), (0, staging), (1, staging)] {
            assert_eq!(
                (cluster.state(old, new), cluster.state(new, old)),
                (None, None),
                "{leaves} {old} {new}"
            );
        }
    }
}

#[test]
fn a_running_cluster_replaces_its_seed_without_losing_a_member() {
    let mut cluster = Cluster::new(1, 4, seeded(1));
    cluster.run_for(seconds(10));
    cluster.options.config.unicast = vec!["10.0.0.2".to_owned()];
    for host in 0..4 {
        cluster.reload(host);
        cluster.run_for(seconds(40));
    }

    let new = cluster.add("new@h");
    cluster.start(new);
    cluster.run_until(seconds(1), Cluster::agrees);
    assert_eq!(cluster.losses, []);
}

/// Starts a further host with these seeds.
fn start_with(cluster: &mut Cluster, name: &str, seeds: &[&str]) -> usize {
    cluster.options.config.unicast = seeds.iter().map(ToString::to_string).collect();
    let host = cluster.add(name);
    cluster.start(host);
    host
}

#[test]
fn a_watcher_learns_of_a_newcomer_immediately() {
    let mut cluster = Cluster::new(1, 2, seeded(1));
    let watcher = start_with(&mut cluster, "watcher@nohost", &["10.0.0.1"]);
    for number in 0..12 {
        cluster.run_for(seconds(7));
        let new = start_with(&mut cluster, &format!("new{number}@h"), &["10.0.0.1"]);
        cluster.run_until(Duration::from_millis(200), |it| it.state(watcher, new) == Some(MemberState::Up));
    }
}

/// Both clusters have the same secret and the same topology name, so the machine keeps answering its old peers.
#[test]
fn a_machine_that_moves_without_a_leave_message_is_removed_from_its_old_cluster() {
    for (seed, keeps_state) in [("10.0.0.1", true), ("10.0.0.1", false), ("10.0.0.4", false)] {
        let mut cluster = Cluster::new(1, 0, seeded(1));
        let [a, b, moved, watcher] =
            ["a@h", "b@h", "moved@h", "watcher@nohost"].map(|name| start_with(&mut cluster, name, &[seed]));
        let staging = start_with(&mut cluster, "staging@h", &["10.0.0.5"]);
        cluster.run_for(seconds(15));
        assert_eq!(cluster.state(watcher, moved), Some(MemberState::Up));

        // One of the old peers misses the whole move.
        cluster.crash(b);
        cluster.crash(moved);
        if keeps_state {
            cluster.boot(moved);
        } else {
            cluster.start(moved);
        }
        cluster.run_for(seconds(1));
        cluster.options.config.unicast = vec![seed.to_owned()];
        cluster.boot(b);

        for time in [8, 60] {
            cluster.run_for(seconds(time));
            for old in [a, b, watcher] {
                assert_eq!(
                    (cluster.state(old, moved), cluster.state(old, staging)),
                    (None, None),
                    "{seed} {old}"
                );
            }
            assert_eq!(cluster.members(moved).members.len(), 2);
        }
    }
}

/// The watcher is the last to get the new seeds, and may be the seed itself.
#[test]
fn a_watcher_keeps_the_nodes_that_replace_their_seeds() {
    for (old, new) in [
        ("10.0.0.1", ["10.0.0.2", "10.0.0.3"]),
        ("10.0.0.4", ["10.0.0.4", "10.0.0.1"]),
        ("10.0.0.4", ["10.0.0.1", "10.0.0.2"]),
    ] {
        for (restarts, pause) in [(false, 0), (false, 20), (true, 0), (true, 20)] {
            let mut cluster = Cluster::new(1, 0, seeded(1));
            let [.., watcher] =
                ["a@h", "b@h", "c@h", "watcher@nohost"].map(|name| start_with(&mut cluster, name, &[old]));
            cluster.run_for(seconds(15));

            cluster.options.config.unicast = new.map(str::to_owned).into();
            for host in 0..3 {
                if restarts {
                    cluster.restart_daemon(host);
                } else {
                    cluster.reload(host);
                }
                cluster.run_for(seconds(pause));
            }
            cluster.run_for(seconds(60));
            let losses = Vec::from_iter(cluster.losses.iter().filter(|loss| loss.host == watcher));
            assert!(losses.is_empty(), "{old} {new:?} {restarts} {pause}: {losses:?}");
        }
    }
}

#[test]
fn a_watcher_with_seeds_of_its_own_keeps_its_members_while_the_seed_is_cut_off() {
    let mut cluster = Cluster::new(1, 4, seeded(1));
    let watcher = start_with(&mut cluster, "watcher@nohost", &["10.0.0.2"]);
    cluster.run_for(seconds(15));
    for other in [0, 2, 3] {
        cluster.block(1, other);
        cluster.block(other, 1);
    }
    cluster.run_for(seconds(60));
    cluster.crash(1);
    cluster.restart_daemon(watcher);
    cluster.run_for(seconds(60));

    let is_false = |loss: &&simulation::Loss| loss.host == watcher && loss.node.as_str() != "n1@h";
    assert_eq!(cluster.losses.iter().find(is_false), None);
}

#[test]
fn a_daemon_that_is_its_own_seed_and_has_lost_its_state_is_found_by_its_old_members() {
    let mut cluster = Cluster::new(1, 0, seeded(1));
    let a = start_with(&mut cluster, "a@h", &["10.0.0.1", "10.0.0.3"]);
    let b = start_with(&mut cluster, "b@h", &["10.0.0.2", "10.0.0.3"]);
    let retired = start_with(&mut cluster, "retired@h", &["10.0.0.3"]);
    cluster.run_until(seconds(15), Cluster::agrees);
    cluster.stop(retired);

    cluster.crash(b);
    cluster.options.config.unicast = vec!["10.0.0.2".to_owned(), "10.0.0.3".to_owned()];
    cluster.start(b);
    cluster.run_until(seconds(5), |cluster| cluster.state(b, a) == Some(MemberState::Up));
}

#[test]
fn a_learned_member_is_removed_when_allow_excludes_it() {
    let mut cluster = Cluster::new(1, 0, seeded(1));
    let [a, b, c] =
        [1, 2, 3].map(|host| start_with(&mut cluster, &format!("n@10.0.0.{host}"), &["10.0.0.1"]));
    cluster.run_until(seconds(1), Cluster::agrees);

    cluster.options.config.allow = Some(vec!["10.0.0.1".to_owned()]);
    cluster.reload(b);
    cluster.run_for(seconds(30));
    assert_eq!((cluster.state(b, a), cluster.state(b, c)), (Some(MemberState::Up), None));
}

#[test]
fn a_watcher_can_be_the_only_seed() {
    let mut cluster = Cluster::new(1, 0, seeded(1));
    for name in ["watcher@nohost", "a@h", "b@h", "c@h"] {
        let host = cluster.add(name);
        cluster.start(host);
    }
    cluster.run_until(seconds(1), |cluster| {
        (0..4).all(|at| (1..4).all(|host| cluster.state(at, host) == Some(MemberState::Up)))
    });
}

#[test]
#[ignore = "make sim-small"]
fn sim_a_join_after_200_replacements_is_as_quick_and_nearly_as_cheap_as_the_first() {
    let mut cluster = Cluster::new(1, 10, seeded(1));
    cluster.run_until(seconds(1), Cluster::agrees);
    let mut packets = Vec::new();
    for old in 1..=200 {
        cluster.probes = 0;
        cluster.stop(old);
        let new = cluster.add(&format!("new{old}@h"));
        cluster.start(new);
        cluster.run_for(Duration::from_millis(400));
        assert!(cluster.agrees(), "{old}: {}", cluster.describe());
        packets.push(cluster.probes);
    }
    let [first, last] = [&packets[..20], &packets[180..]].map(|joins| joins.iter().sum::<usize>());
    assert!(last < 2 * first, "{first} datagrams at first, then {last}");
}

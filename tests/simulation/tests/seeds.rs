//! Clusters whose daemons learn the members from seeds, without heartbeats.

use std::time::Duration;

use cluster_core::{Instances, MemberState, Selected};
use simulation::{Cluster, Options};

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Returns options with which the first hosts are the seeds.
pub(crate) fn seeded(seeds: usize) -> Options {
    let seeds = (1..=seeds).map(|host| format!("10.0.0.{host}")).collect();
    Options { seeds, detects: true, ..Options::default() }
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

/// Each first list only has the nodes that have started earlier, and the second poll has all of them.
#[test]
#[ignore = "make sim"]
fn sim_nodes_whose_lists_arrive_at_different_times_do_not_all_ping_each_other() {
    let size = 100;
    let options = Options { omits_gossip: true, polls: true, detects: true, ..Options::default() };
    let mut cluster = Cluster::new(1, 0, options);
    for host in 0..size {
        cluster.add(&format!("n@h{host}"));
    }
    for host in 0..size {
        cluster.start(host);
        cluster.run_for(Duration::from_millis(10));
    }
    cluster.run_until(seconds(10), Cluster::agrees);

    // Pinging the earlier half for five seconds, and answering the later half, would take 1,000 packets alone.
    let packets = cluster.probes / size;
    println!("{size} nodes agree after {packets} packets each");
    assert!(packets <= 8 * size, "{packets}");
    assert_eq!(cluster.losses, []);
}

#[test]
#[ignore = "make sim SIZE=large"]
fn sim_large_a_thousand_nodes_start_through_three_seeds() {
    let packets = cold_start(1_000);
    assert!(packets <= 6 * 1_000, "{packets}");
}

#[test]
#[ignore = "make sim"]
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
#[ignore = "make sim"]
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
#[ignore = "make sim"]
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
fn a_saved_peer_answers_only_under_its_saved_name() {
    let mut cluster = Cluster::new(1, 2, seeded(1));
    cluster.run_for(seconds(10));
    cluster.stop(0);
    cluster.run_for(seconds(1));
    cluster.stop(1);

    // Another node gets the address of the first one. It has never been in this cluster.
    cluster.rename(0, "stranger@h");
    cluster.options.seeds = vec!["10.9.9.9".to_owned()];
    cluster.start(0);
    cluster.boot(1);
    cluster.run_for(seconds(60));
    assert_eq!((cluster.state(0, 1), cluster.state(1, 0)), (None, None));
}

/// Serf with `-snapshot` has no split either.
#[test]
fn another_member_becomes_the_seed_in_a_rolling_restart() {
    for has_old_seed_died in [false, true] {
        let mut cluster = Cluster::new(1, 5, seeded(1));
        cluster.run_for(seconds(10));
        if has_old_seed_died {
            cluster.cut_power(0);
        }

        cluster.options.seeds = vec!["10.0.0.5".to_owned()];
        for host in (usize::from(has_old_seed_died)..5).rev() {
            cluster.stop(host);
            cluster.run_for(seconds(1));
            cluster.boot(host);
            cluster.run_until(seconds(2), Cluster::agrees);
            cluster.run_for(seconds(14));
            assert!(cluster.agrees(), "{}", cluster.describe());
        }
    }
}

#[test]
fn a_watcher_keeps_its_members_when_a_new_machine_becomes_its_seed() {
    let mut cluster = Cluster::new(1, 4, seeded(1));
    let watcher = start_with(&mut cluster, "watcher@nohost", &["10.0.0.1"]);
    cluster.run_for(seconds(15));

    let new = start_with(&mut cluster, "new@h", &["10.0.0.6"]);
    cluster.reload_seeds(watcher);
    cluster.run_for(seconds(60));
    assert_eq!(cluster.losses, []);
    assert_eq!(cluster.state(watcher, new), Some(MemberState::Up));
}

#[test]
#[ignore = "make test-long"]
fn long_two_sites_with_a_seed_each_are_apart_for_over_an_hour() {
    let mut cluster = Cluster::new(1, 0, seeded(1));
    for (name, seed) in [("a@h", "10.0.0.1"), ("b@h", "10.0.0.1"), ("c@h", "10.0.0.3"), ("d@h", "10.0.0.3")] {
        start_with(&mut cluster, name, &[seed, "10.0.0.5"]);
    }
    let retired = start_with(&mut cluster, "retired@h", &["10.0.0.5"]);
    cluster.run_until(seconds(15), Cluster::agrees);
    cluster.stop(retired);

    cluster.split(2);
    cluster.run_for(Duration::from_mins(62));
    assert_eq!((cluster.state(0, 2), cluster.state(2, 0)), (None, None));
    cluster.heal();
    cluster.run_until(seconds(15), Cluster::agrees);
}

/// Returns the packets that two nodes send in a minute, after they have lost and then removed some others.
fn packets_after_losing(count: usize) -> usize {
    let mut cluster = Cluster::new(1, 2 + count, seeded(1));
    cluster.run_for(seconds(10));
    (2..2 + count).for_each(|host| cluster.cut_power(host));
    cluster.run_for(Duration::from_mins(62));
    assert_eq!(cluster.members(0).members.len(), 2);

    cluster.probes = 0;
    cluster.run_for(seconds(60));
    cluster.probes
}

#[test]
#[ignore = "make sim"]
fn sim_the_search_for_vanished_peers_does_not_grow_with_their_number() {
    let (few, many) = (packets_after_losing(2), packets_after_losing(40));
    assert!(many <= few + few / 10, "{few} packets, and then {many}");
}

#[test]
fn sixty_dead_entries_do_not_slow_a_join_down() {
    // The seed is already running, or starts long after the newcomer.
    for (delay, limit) in [(0, Duration::from_millis(600)), (30, Duration::from_millis(2_600))] {
        for position in (0..=60).step_by(5) {
            let mut seeds = Vec::from_iter((1..=60).map(|host| format!("10.9.9.{host}")));
            seeds.insert(position, "10.0.0.1".to_owned());

            let mut cluster = Cluster::new(1, 0, Options { seeds, ..seeded(1) });
            let [seed, new] = ["seed@h", "new@h"].map(|name| cluster.add(name));
            cluster.start(new);
            cluster.run_for(seconds(delay));
            cluster.start(seed);
            cluster.run_until(limit, Cluster::agrees);
        }
    }
}

/// Describes what a daemon makes of its seeds: its warning, whether `require_peer` waits, and whether it claims to know
/// that a service doesn't exist.
fn outlook(cluster: &Cluster, host: usize) -> String {
    let snapshot = cluster.members(host);
    let warning = snapshot.topologies["lan"].reason.as_ref().map_or("no warning", |reason| reason.message());
    let peers = snapshot.serving_peers();
    let lacks_peer = !peers.is_empty() && !peers.iter().any(|peer| peer.has_been_reached());
    let readiness = if snapshot.awaits_seeds() || lacks_peer { "waits" } else { "ready" };
    let db = Selected::new(&snapshot, Instances::Service { name: "db", tag: None }, cluster.wall().instant);
    format!("{warning}, {readiness}, db is {}", if db.is_ok() { "empty" } else { "unknown" })
}

/// The last two hosts are cut off from the first three, as with a wrong secret.
#[test]
fn a_node_that_cannot_join_says_so_and_waits_if_there_is_a_cluster() {
    let own = "10.0.0.4";
    for (seeds, unready, expected) in [
        // Fixed lists.
        (&[own][..], None, "no warning, ready, db is empty"),
        (&[own, "10.0.0.1"], None, "no other seed answers, ready, db is unknown"),
        (&[own, "unresolved.example"], None, "no other seed answers, ready, db is unknown"),
        (&["10.0.0.1"], None, "no seed answers, waits, db is unknown"),
        // Sources, which know whether a node is ready.
        (&[own], Some(&[own][..]), "no warning, ready, db is empty"),
        (&[own, "10.0.0.1"], Some(&[]), "no other seed answers, waits, db is unknown"),
        (&[own, "10.0.0.1"], Some(&[own, "10.0.0.1"]), "no other seed answers, ready, db is unknown"),
        (&[own, "10.0.0.5"], Some(&[own, "10.0.0.5"]), "no warning, ready, db is empty"),
        (
            &[own, "10.0.0.5", "10.0.0.1"],
            Some(&[own, "10.0.0.5"]),
            "no other seed answers, waits, db is unknown",
        ),
    ] {
        let mut cluster = Cluster::new(1, 3, seeded(1));
        let [new, twin] = ["new@h", "twin@h"].map(|name| cluster.add(name));
        cluster.split(3);
        cluster.options.seeds = seeds.iter().map(ToString::to_string).collect();
        cluster.options.unready_seeds = unready.map(|it| it.iter().map(ToString::to_string).collect());
        cluster.start(new);
        if seeds.contains(&"10.0.0.5") {
            cluster.start(twin);
        }

        for _ in 0..10 {
            cluster.run_for(seconds(3));
            assert_eq!(outlook(&cluster, new), expected, "{seeds:?} {unready:?}");
        }
        cluster.heal();
        cluster.options.seeds.retain(|seed| seed != "unresolved.example");
        cluster.reload_seeds(new);
        cluster.run_until(seconds(3), |it| outlook(it, new) == "no warning, ready, db is empty");
    }
}

/// Returns a cluster with a seed, two members, and a newcomer that only reaches the seed. They are the hosts 0 to 3.
fn with_firewall(seed: &str, options: Options) -> Cluster {
    let mut cluster = Cluster::new(1, 0, options);
    let [_, a, b] = [seed, "a@h", "b@h"].map(|name| start_with(&mut cluster, name, &["10.0.0.1"]));
    cluster.run_for(seconds(10));

    let new = cluster.add("new@h");
    for member in [a, b] {
        cluster.block(new, member);
        cluster.block(member, new);
    }
    cluster.start(new);
    cluster
}

/// Checks for 20 s that there is no moment in which `require_peer` would let a host through.
fn assert_waits(cluster: &mut Cluster, host: usize) {
    for _ in 0..2_000 {
        cluster.run_for(Duration::from_millis(10));
        assert!(outlook(cluster, host).ends_with("waits, db is unknown"), "after {:?}", cluster.now());
    }
}

#[test]
fn a_node_that_reaches_only_its_seed_waits_through_restarts_and_reloads() {
    for connects in [false, true] {
        let mut cluster = with_firewall("watcher@nohost", Options { connects, ..seeded(1) });
        assert_waits(&mut cluster, 3);
        assert_eq!([cluster.state(3, 1), cluster.state(1, 3)], [Some(MemberState::Discovered); 2]);
        assert_eq!(outlook(&cluster, 1), "no warning, ready, db is unknown");

        cluster.reload(3);
        assert_waits(&mut cluster, 3);
        cluster.restart_daemon(3);
        assert_eq!(cluster.state(3, 1), None, "a node that has never answered isn't restored");
        assert_waits(&mut cluster, 3);

        // Losing the seed as well doesn't make it any better.
        cluster.crash(0);
        assert_waits(&mut cluster, 3);
        assert_eq!(cluster.state(3, 1), None);

        cluster.boot(0);
        cluster.run_for(seconds(15));
        cluster.heal();
        cluster.run_until(seconds(5), |it| [it.state(3, 1), it.state(1, 3)] == [Some(MemberState::Up); 2]);
    }
}

#[test]
fn a_node_that_never_answered_is_not_passed_on_and_goes_with_its_listing() {
    let mut cluster = with_firewall("watcher@nohost", seeded(1));
    cluster.run_until(seconds(15), |it| it.state(1, 3).is_some());
    let late = start_with(&mut cluster, "late@h", &["10.0.0.2"]);
    cluster.block(3, late);
    cluster.run_for(seconds(30));
    assert_eq!((cluster.state(late, 2), cluster.state(late, 3)), (Some(MemberState::Up), None));

    cluster.cut_power(3);
    cluster.run_until(seconds(10), |it| it.state(1, 3).is_none());
    assert_eq!(outlook(&cluster, 1), "no warning, ready, db is empty");
}

#[test]
fn members_that_only_answer_through_the_seed_are_reported_while_that_lasts() {
    let mut cluster = with_firewall("seed@h", seeded(1));
    cluster.run_for(seconds(5));
    assert!(cluster.relayed(3).is_empty());

    cluster.run_for(seconds(10));
    for _ in 0..100 {
        cluster.run_for(seconds(1));
        assert_eq!([0, 3].map(|host| cluster.relayed(host).len()), [0, 2]);
    }

    cluster.heal();
    cluster.run_until(seconds(45), |it| (0..4).all(|host| it.relayed(host).is_empty()));
    cluster.loss = 0.1;
    for _ in 0..300 {
        cluster.run_for(seconds(1));
        assert!((0..4).all(|host| cluster.relayed(host).is_empty()), "packet loss is no firewall");
    }
}

#[test]
fn a_listed_node_that_has_just_died_holds_up_a_newcomer_only_briefly() {
    // With a watcher as the seed, the dead node is all that the newcomer hears of.
    for (seed, limit) in [("seed@h", 2), ("watcher@nohost", 7)] {
        let mut cluster = Cluster::new(1, 0, seeded(1));
        let [_, dead] = [seed, "dead@h"].map(|name| start_with(&mut cluster, name, &["10.0.0.1"]));
        cluster.run_for(seconds(10));
        cluster.cut_power(dead);
        let new = start_with(&mut cluster, "new@h", &["10.0.0.1"]);
        cluster.run_until(seconds(limit), |it| outlook(it, new).starts_with("no warning, ready"));
        cluster.run_until(seconds(6), |it| outlook(it, new) == "no warning, ready, db is empty");
    }
}

#[test]
fn a_node_whose_allow_excludes_every_member_says_so() {
    let mut cluster = Cluster::new(1, 0, seeded(1));
    start_with(&mut cluster, "a@10.0.0.1", &["10.0.0.1"]);
    let seed = start_with(&mut cluster, "b@10.0.0.2", &["10.0.0.1"]);
    cluster.run_for(seconds(5));

    cluster.options.allow = Some(vec!["10.1.0.0/16".to_owned()]);
    let new = start_with(&mut cluster, "new@10.0.0.3", &[&format!("10.0.0.{}", seed + 1)]);
    cluster.run_for(seconds(20));
    let expected = "`allow` excludes the members that a seed lists, such as a@10.0.0.1, waits, db is unknown";
    assert_eq!(outlook(&cluster, new), expected);
}

#[test]
fn a_seed_with_members_has_no_warning_while_the_other_seed_is_down() {
    let mut cluster = Cluster::new(1, 3, seeded(2));
    cluster.run_for(seconds(10));
    cluster.cut_power(1);
    for _ in 0..60 {
        cluster.run_for(seconds(1));
        assert_eq!(outlook(&cluster, 0), "no warning, ready, db is empty");
    }
}

#[test]
fn a_second_machine_that_takes_a_name_is_reported_while_both_run() {
    // The name of the seed, and that of another member.
    for taken in [0, 1] {
        let mut cluster = Cluster::new(1, 3, seeded(1));
        cluster.run_for(seconds(10));
        let earlier = cluster.start_successor(taken);
        let conflicts =
            |cluster: &Cluster| Vec::from_iter((0..4).flat_map(|host| cluster.name_conflicts(host)));

        cluster.run_for(seconds(20));
        for _ in 0..20 {
            cluster.run_for(seconds(5));
            let addresses = [format!("10.0.0.{}:7950", taken + 1), "10.0.0.4:7950".to_owned()];
            let messages = Vec::from_iter(conflicts(&cluster).iter().map(ToString::to_string));
            assert!(
                messages.iter().any(|it| addresses.iter().all(|address| it.contains(address))),
                "{messages:?}"
            );

            let own = Vec::from_iter(cluster.name_conflicts(earlier).iter().map(ToString::to_string));
            assert!(own.iter().any(|it| it.ends_with("on this machine and at 10.0.0.4:7950")), "{own:?}");
        }

        cluster.stop(earlier);
        cluster.run_for(seconds(30));
        assert_eq!(conflicts(&cluster), []);
    }
}

#[test]
fn a_node_is_back_at_once_when_a_second_machine_that_had_taken_its_name_says_goodbye() {
    for (size, overlap) in [(2, 2), (8, 2), (8, 30), (30, 2)] {
        let mut cluster = Cluster::new(1, size, seeded(1));
        cluster.run_for(seconds(11));
        let second = 1;
        let owner = cluster.start_successor(second);
        cluster.run_for(seconds(overlap));

        cluster.stop(second);
        cluster.run_for(seconds(2));
        for host in (0..size).filter(|host| *host != second) {
            assert_eq!(
                cluster.state(host, owner),
                Some(MemberState::Up),
                "{host} of {size}, after {overlap} s"
            );
        }
    }
}

#[test]
fn a_watcher_that_is_the_seed_reports_a_name_that_its_only_two_nodes_share() {
    let mut cluster = Cluster::new(1, 0, seeded(1));
    let [watcher, db] = ["watcher@nohost", "db@h"].map(|name| start_with(&mut cluster, name, &["10.0.0.1"]));
    cluster.run_for(seconds(10));
    cluster.start_successor(db);
    cluster.run_until(seconds(25), |it| !it.name_conflicts(watcher).is_empty());
}

#[test]
fn a_replacement_that_overlaps_briefly_is_no_name_conflict() {
    let mut cluster = Cluster::new(1, 3, seeded(1));
    cluster.run_for(seconds(10));
    let earlier = cluster.start_successor(1);
    cluster.run_for(seconds(3));
    cluster.stop(earlier);
    for _ in 0..30 {
        cluster.run_for(seconds(1));
        assert!((0..3).all(|host| cluster.name_conflicts(host).is_empty()));
    }
}

#[test]
fn a_running_cluster_gets_another_seed() {
    let mut cluster = Cluster::new(1, 4, seeded(1));
    cluster.run_for(seconds(10));
    cluster.options.seeds = vec!["10.0.0.2".to_owned()];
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
    cluster.options.seeds = seeds.iter().map(ToString::to_string).collect();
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

            cluster.options.seeds = new.map(str::to_owned).into();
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
    cluster.options.seeds = vec!["10.0.0.2".to_owned(), "10.0.0.3".to_owned()];
    cluster.start(b);
    cluster.run_until(seconds(5), |cluster| cluster.state(b, a) == Some(MemberState::Up));
}

#[test]
fn a_learned_member_is_removed_when_allow_excludes_it() {
    let mut cluster = Cluster::new(1, 0, seeded(1));
    let [a, b, c] =
        [1, 2, 3].map(|host| start_with(&mut cluster, &format!("n@10.0.0.{host}"), &["10.0.0.1"]));
    cluster.run_until(seconds(1), Cluster::agrees);

    cluster.options.allow = Some(vec!["10.0.0.1".to_owned()]);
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

    // Without its state, the watcher has to wait for the nodes to find it again.
    cluster.crash(0);
    cluster.start(0);
    let newcomer = cluster.add("d@h");
    cluster.start(newcomer);
    cluster.run_until(seconds(30), |cluster| {
        (0..5).all(|at| (1..5).all(|host| cluster.state(at, host) == Some(MemberState::Up)))
    });
}

#[test]
#[ignore = "make sim"]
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

#[test]
fn a_list_that_loses_a_page_is_fetched_again_before_it_counts_as_complete() {
    let mut cluster = Cluster::new(1, 30, seeded(1));
    cluster.run_until(seconds(10), Cluster::agrees);
    cluster.run_for(seconds(2));

    // Nothing but a full page is this large.
    cluster.drops_next_over = Some(400);
    let newcomer = start_with(&mut cluster, "new@h", &["10.0.0.1"]);
    cluster.run_until(Duration::from_millis(300), |cluster| {
        cluster.members(newcomer).topologies["lan"].answered
    });
    assert_eq!((cluster.drops_next_over, cluster.members(newcomer).up().count()), (None, 31));
}

/// Restarts the only seed without its state, after a crash or a goodbye, and after pauses of these lengths.
fn check_seed_restarts(size: usize, pauses: impl Iterator<Item = Duration>) {
    let mut cluster = Cluster::new(1, size, seeded(1));
    for pause in pauses {
        for end in [Cluster::crash, Cluster::stop] {
            cluster.run_until(seconds(10), Cluster::agrees);
            cluster.run_for(seconds(4));
            end(&mut cluster, 0);
            cluster.run_for(pause);

            cluster.start(0);
            cluster.run_until(seconds(4), |cluster| cluster.members(0).topologies["lan"].answered);
            assert_eq!(cluster.members(0).up().count(), size, "after a pause of {pause:?}");
        }
    }
}

#[test]
fn the_only_seed_hears_from_the_cluster_after_a_restart_before_it_takes_itself_for_all_of_it() {
    for size in [2, 4] {
        check_seed_restarts(size, [0, 5].into_iter().map(seconds));
    }
}

#[test]
#[ignore = "make sim"]
fn sim_the_only_seed_hears_from_a_cluster_of_any_size_after_any_pause() {
    for size in [2, 3, 6, 12, 25, 60] {
        check_seed_restarts(size, (0..12).map(|step| Duration::from_millis(700 * step * step)));
    }
}

#[test]
fn members_do_not_hurry_to_ask_a_frozen_seed_again() {
    let size = 30;
    let mut cluster = Cluster::new(1, size, seeded(1));
    cluster.run_for(seconds(15));
    cluster.freeze(0);
    cluster.run_for(seconds(6));

    // At rest, each node sends four packets a second. The seed's share of requests and pings is the same at any size.
    cluster.probes = 0;
    cluster.run_for(seconds(5));
    assert!(cluster.probes <= 5 * (4 * size + 60), "{}", cluster.probes);
}

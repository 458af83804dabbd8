//! Situations of real clusters, and what the rules of `docs/reference/membership.md` make of them.

use std::time::Duration;

use cluster_types::{Allow, Health, ReasonCode, Report, View};

use super::scenario::{
    CONNECTOR,
    Connect::{self, Beam, Tcp},
    Scenario, TTL, topology,
};
use super::script::{self, name, node, nodes};
use crate::{
    connections::ConnectorInput,
    log::event::EventKind,
    membership::TestedHosts,
    membership::observation::{
        Liveness::{Frozen, Stopped, Unanswered, Unreachable},
        Observation,
    },
};

const NONE: Connect = Connect::None;
const NINE: &str = "a b c d e f g h i";
/// A restart of the daemon, and a reload that changes the source.
const INTERRUPTIONS: [fn(&mut Scenario); 2] = [Scenario::restart, |it| it.replace_strategy(false)];

#[test]
fn a_source_drops_a_dead_machine() {
    for list in ["a", "a b!", "a b!?"] {
        let mut cluster = Scenario::with(Beam, "a b");
        cluster.dead.insert("b".into());
        cluster.wait(20);
        assert!(cluster.is_connected("b"), "a listed node's connection must stay");

        cluster.list(list);
        cluster.wait(2);
        assert!(cluster.is_connected("a") && !cluster.is_connected("b"), "{list}");
    }
}

/// From here, a dead machine looks the same as a healthy one during an outage of our own.
#[test]
fn an_unready_node_stops_answering() {
    let mut cluster = Scenario::with(Beam, "a b");
    cluster.list("a b?");
    cluster.dead.insert("b".into());
    cluster.wait(40);
    assert!(cluster.is_connected("b"));

    cluster.list("a");
    cluster.wait(2);
    assert!(!cluster.is_connected("b"));
}

#[test]
fn a_machine_dies_after_its_source_has_dropped_it() {
    for (seconds, members) in [(5, "a b"), (600, "a")] {
        let mut cluster = Scenario::with(Beam, "a b");
        cluster.kept.insert("b".into());
        cluster.list("a");
        cluster.wait(seconds);
        cluster.check(members);
        assert!(cluster.is_connected("b"));

        cluster.dead.insert("b".into());
        cluster.wait_ms(2_100);
        assert!(!cluster.is_connected("b"), "after {seconds} s");
    }
}

#[test]
fn a_draining_node_closes_its_connection_to_a_dropped_dead_machine_and_dials_nothing() {
    let mut cluster = Scenario::with(Beam, "a b");
    cluster.set_local("me!");
    cluster.dialled.clear();
    cluster.dead.insert("b".into());
    cluster.list("a c");
    cluster.wait(2);
    assert!(cluster.is_connected("a") && !cluster.is_connected("b"));
    assert!(cluster.dialled.is_empty());
}

#[test]
fn a_machine_dies_while_its_source_fails_or_is_empty() {
    let faults: [fn(&mut Scenario); 4] = [
        |it| it.fail("timeout"),
        |it| it.list(""),
        // Nor does a connection close if the source lists the node again during the check, or may not remove it.
        |it| {
            it.list("a");
            it.wait(1);
            it.list("a b");
        },
        |it| {
            it.never_prune();
            it.list("a");
        },
    ];
    for fault in faults {
        let mut cluster = Scenario::with(Beam, "a b");
        cluster.dead.insert("b".into());
        fault(&mut cluster);
        cluster.wait(60);
        assert!(cluster.is_connected("b"));
    }
}

#[test]
fn a_connection_stays_while_another_topology_lists_its_node_or_none_ever_did() {
    let mut cluster = Scenario::with(Beam, "a b");
    cluster.add_service("other", "a b");
    cluster.report_connection("shell", Ok(()));
    cluster.dead.extend(["b".into(), "shell".into()]);
    cluster.list("a");
    cluster.wait(60);
    assert!(cluster.is_connected("b") && cluster.is_connected("shell"));
}

#[test]
fn an_attribute_changes() {
    for (connect, expected) in [(Connect::Keyed, &["eu", "us"][..]), (Beam, &["eu"]), (Tcp, &["eu"])] {
        let mut cluster = Scenario::with(connect, "a/7~eu");
        cluster.list("a/7~us");
        cluster.wait(1);
        cluster.check("a");

        let zones = Vec::from_iter(cluster.dialled.iter().filter_map(|node| node.entry("zone")));
        assert_eq!(zones, expected, "{connect:?}");
        assert_eq!(cluster.dialled[0].incarnation(), Some(7));
        assert_eq!(cluster.count(EventKind::NodeDown, "a"), expected.len() - 1);
    }
}

#[test]
fn pods_terminate() {
    for connect in [NONE, Tcp] {
        let mut cluster = Scenario::with(connect, "a b c");
        cluster.list("a b! c!");
        cluster.check("a b:leaving c:leaving");
        cluster.list("a");
        cluster.check("a");
        cluster.check_health(Health::Running);
        cluster.list("a!");
        cluster.list("");
        cluster.check("");
        cluster.check_health(Health::Running);
    }
}

#[test]
fn the_pods_of_a_dead_machine_are_evicted() {
    let mut cluster = Scenario::with_detector(NONE, false, "a b c d");
    cluster.declare("b", Unreachable);
    cluster.list("a b! c! d!");
    cluster.check("a b:down c:leaving d:leaving");

    // One machine dies during the drain, while the other pod just ends.
    cluster.declare("c", Unreachable);
    cluster.declare("d", Stopped);
    cluster.check("a b:down c:down d:leaving");
    cluster.list("a");
    cluster.check("a");
}

#[test]
fn a_node_disappears_from_the_answers() {
    let mut cluster = Scenario::with(NONE, "a b c");
    cluster.list("a b");
    cluster.wait_ms(9_900);
    cluster.check("a b c");
    cluster.wait_ms(100);
    cluster.check("a b");

    let mut cluster = Scenario::with(Tcp, "a b c");
    cluster.list("a b");
    cluster.wait(5);
    cluster.check("a b c");
    cluster.crash("c");
    cluster.check("a b");
}

#[test]
fn the_local_pod_terminates() {
    let mut cluster = Scenario::with(NONE, "a");
    for (list, state) in
        [("a me", "up"), ("a me!", "leaving"), ("a me", "up"), ("me!", "leaving"), ("a", "leaving")]
    {
        cluster.list(list);
        assert_eq!(cluster.local_state(), state, "{list}");
    }
    for interrupt in INTERRUPTIONS {
        cluster.list("a me!");
        interrupt(&mut cluster);
        assert_eq!(cluster.local_state(), "leaving");
        cluster.list("a me");
        assert_eq!(cluster.local_state(), "up");
    }
}

/// Without a connector, an unready pod isn't `up` on its own daemon either.
#[test]
fn the_local_pod_is_not_ready() {
    let mut cluster = Scenario::with(NONE, "a");
    for (list, state) in [("a me", "up"), ("a me?", "down"), ("a me", "up")] {
        cluster.list(list);
        assert_eq!(cluster.local_state(), state, "{list}");
        assert!(cluster.membership.snapshot().is_local_serving());
    }

    // With a connector, the connections decide, as they do for any other pod.
    let mut cluster = Scenario::with(Tcp, "a");
    cluster.list("a me?");
    assert_eq!(cluster.local_state(), "up");
}

#[test]
fn what_a_source_says_about_the_local_node_outlasts_a_restart() {
    for interrupt in INTERRUPTIONS {
        let mut cluster = Scenario::with(NONE, "a");
        let zone = |cluster: &Scenario| {
            cluster.membership.snapshot().members["me@h"].attributes.get("zone").map(str::to_owned)
        };
        cluster.list("a me~north?");
        assert_eq!(zone(&cluster).as_deref(), Some("north"));

        cluster.events.clear();
        interrupt(&mut cluster);
        assert_eq!(cluster.local_state(), "down");
        cluster.list("a me~north?");
        cluster.check_no_events();

        // The node's own attributes take precedence.
        cluster.set_local("me~south");
        assert_eq!(zone(&cluster).as_deref(), Some("south"));
    }
}

#[test]
fn a_list_gives_the_local_node_neither_a_hold_nor_a_role() {
    let mut cluster = Scenario::with(NONE, "a");
    let listed = node("me~north").attribute("maintenance", "on Sundays").attribute("roles", "primary");
    cluster.report(Report::Reset(View::complete([listed])));
    let snapshot = cluster.membership.snapshot();
    assert_eq!(Vec::from_iter(snapshot.members["me@h"].attributes.iter()), [("zone", "north")]);
}

/// With `prune.leaving`, the local node isn't `up` while the list only has other nodes with its basename.
#[test]
fn the_service_does_not_select_the_local_pod() {
    let list = |cluster: &mut Scenario, name: &str| {
        cluster.report(Report::Reset(View::complete([crate::Node::try_new(name).unwrap()])));
    };
    for (is_complete_source, listed, state) in
        [(true, "me@elsewhere", "down"), (true, "db@elsewhere", "up"), (false, "me@elsewhere", "up")]
    {
        let mut cluster = Scenario::with(NONE, "a");
        cluster.set_missing_is_leaving(is_complete_source);
        list(&mut cluster, listed);
        assert_eq!(cluster.local_state(), state, "{listed}");
    }
}

#[test]
fn a_pod_leaves_one_of_two_services() {
    let mut cluster = Scenario::with(NONE, "a b");
    cluster.set_missing_is_leaving(true);
    cluster.list("a b me");
    cluster.add_service("canary", "a b me");
    cluster.events.clear();

    cluster.list("a");
    cluster.check("a b");
    cluster.wait(60);
    cluster.check("a b");
    assert_eq!(cluster.local_state(), "up");
    assert!(cluster.events.iter().all(|event| event.kind != EventKind::NodeDown));

    // The Service that has dropped the pod no longer vouches for it.
    let mut cluster = Scenario::with(NONE, "a b");
    cluster.set_missing_is_leaving(true);
    cluster.add_service("canary", "a b?");
    cluster.check("a b");
    cluster.list("a");
    cluster.check("a b:down");
}

#[test]
fn a_deselected_pod_still_finds_out_who_is_up_but_joins_no_erlang_cluster() {
    for (connect, expected) in [(Tcp, "b"), (Beam, "b:discovered")] {
        let mut cluster = Scenario::with(connect, "a");
        cluster.set_missing_is_leaving(true);
        cluster.list("a me");
        cluster.accept("b");
        cluster.list("b");
        cluster.wait(10);
        cluster.check(expected);
    }
}

#[test]
fn a_new_incarnation_keeps_the_readiness_of_its_pod_until_the_source_has_answered() {
    for (list, state) in [("a me?", "down"), ("a me", "up"), ("me", "up")] {
        let mut cluster = Scenario::new(NONE);
        cluster.set_missing_is_leaving(true);
        cluster.run();
        cluster.list("me");
        cluster.list(list);
        cluster.restart();
        cluster.set_local("me/2");
        assert_eq!(cluster.local_state(), state, "{list}");
    }
}

/// The member is `down` until it has a new connection, even if it answers sooner. Only a daemon that has restarted
/// without its state trusts the old connection.
#[test]
fn a_dead_machine_is_replaced_under_the_same_name() {
    let lose = |connect| {
        let mut cluster = Scenario::with_detector(connect, false, "a/1 b/1");
        cluster.list("a b");
        cluster.cut_off("b/1");
        cluster.wait(20);
        cluster.accept("b");
        cluster
    };

    // The control: after a network fault, the same incarnation answers, and the connection still works.
    let mut cluster = lose(Beam);
    cluster.answer_probes("b/1");
    cluster.check("a b");

    // At first, only the new pod's sidecar runs. Then its Erlang node starts, and later it connects.
    let mut cluster = lose(Beam);
    for answer in ["b?", "b/2"] {
        cluster.answer_probes(answer);
        cluster.wait(10);
        cluster.check("a b:down");
    }
    cluster.restart();
    cluster.report_connection("b", Ok(()));
    cluster.answer_probes("b/2");
    assert_eq!(cluster.code("b"), Some(ReasonCode::ConnectionLost));
    cluster.report_connection("b", Err("the connection was replaced".into()));
    cluster.report_connection("b", Ok(()));
    cluster.check("a b");

    // Erlang would have closed a dead connection after 75 s.
    let mut cluster = lose(Beam);
    cluster.answer_probes("b/2");
    cluster.wait(54);
    cluster.check("a b:down");
    cluster.wait(1);
    cluster.check("a b");

    // Any other connector has closed the old connection.
    let mut cluster = lose(Tcp);
    let attempts = cluster.membership.dials();
    cluster.answer_probes("b/2");
    cluster.check("a b:down");
    cluster.wait(1);
    cluster.check("a b");
    assert_ne!(cluster.membership.dials(), attempts);
}

#[test]
fn only_a_serving_peer_shows_that_a_starting_node_has_joined() {
    let start = |connect, list| {
        let mut cluster = Scenario::new(connect);
        cluster.use_detector(true);
        cluster.run();
        cluster.list(list);
        cluster
    };
    let has_joined = |cluster: &Scenario| {
        let snapshot = cluster.membership.snapshot();
        let peers = snapshot.serving_peers();
        peers.is_empty() || peers.iter().any(|peer| peer.has_been_reached())
    };

    // There is nobody to join in a cold start, nor in a list that is about another service.
    assert!(has_joined(&start(NONE, "me? a? b% c!")));
    assert!(has_joined(&start(NONE, "a b")));

    // The other new pod has the same wrong secret.
    let mut cluster = start(NONE, "me? a b?");
    cluster.answer_probes("b");
    assert!(!has_joined(&cluster));
    cluster.restart();
    cluster.list("me? a b?");
    assert!(!has_joined(&cluster));

    // The peer's own check may be waiting for this node.
    cluster.answer_probes("a#");
    assert!(has_joined(&cluster));

    // A firewall lets the probes pass, but not Erlang's connections.
    let mut cluster = start(Beam, "me? a");
    cluster.answer_probes("a");
    cluster.wait(30);
    assert!(!has_joined(&cluster));

    // A node with libcluster has no failure detector.
    let mut cluster = start(Beam, "me? a");
    cluster.report_connection("a", Ok(()));
    assert!(has_joined(&cluster));
}

#[test]
fn a_source_removes_a_node_before_it_stops() {
    for connect in [NONE, Tcp] {
        let mut cluster = Scenario::with(connect, "a b c");
        cluster.set_missing_is_leaving(true);
        cluster.list("a b");
        cluster.check("a b c:leaving");
        cluster.list("a b c");
        cluster.check("a b c");
        cluster.list("a b");
        cluster.wait(9);
        cluster.list("a b");
        cluster.check("a b c:leaving");
        cluster.wait(1);
        cluster.check("a b");
    }
    for interrupt in INTERRUPTIONS {
        let mut cluster = Scenario::with(NONE, "a b");
        cluster.list("a b me");
        cluster.list("a");
        cluster.set_missing_is_leaving(true);
        interrupt(&mut cluster);
        cluster.check("a b:leaving");
        cluster.list("a");
        cluster.check("a");
        assert_eq!(cluster.local_state(), "leaving");
    }
    let mut cluster = Scenario::with(NONE, "a");
    cluster.set_missing_is_leaving(true);
    for (list, state) in [("a", "up"), ("a me", "up"), ("a", "leaving"), ("a me", "up")] {
        cluster.list(list);
        assert_eq!(cluster.local_state(), state, "{list}");
    }
}

/// With `prune.leaving`, the member is `leaving` until the list's topology removes it, and then `up` again.
#[test]
fn a_list_drops_a_node_that_gossip_keeps() {
    for connect in [NONE, Tcp, Beam] {
        let mut cluster = Scenario::with(connect, "a b");
        cluster.set_missing_is_leaving(true);
        cluster.add_gossip("a b");
        cluster.list("a b me");

        // The daemon must treat its own node as it treats b.
        cluster.list("a");
        cluster.wait_ms(9_900);
        cluster.check("a b:leaving");
        assert_eq!(cluster.local_state(), "leaving");
        assert!(cluster.membership.is_terminating());

        cluster.wait_ms(100);
        cluster.check("a b");
        assert_eq!(cluster.local_state(), "up");
        assert!(!cluster.membership.is_terminating());

        // Neither later lists nor a reload bring the old verdict back.
        cluster.events.clear();
        cluster.list("a");
        cluster.replace_strategy(false);
        cluster.list("a");
        cluster.wait(60);
        assert_eq!(cluster.local_state(), "up");
        assert_eq!(cluster.count(EventKind::NodeDown, "me"), 0);
    }
}

/// A daemon never removes its own node. What the list last said about it stands until a restart or a new source.
/// With `prune.leaving`, the node is usually `leaving`.
#[test]
fn a_list_drops_the_local_node_for_good() {
    type Removal = fn(&mut Scenario);
    let removals: [Removal; 2] = [|it| it.list("a"), |it| it.leave("me")];

    for connect in [NONE, Tcp] {
        for (listed, remove) in
            ["a me", "a me?", "a me!"].into_iter().flat_map(|it| removals.map(|r| (it, r)))
        {
            let mut cluster = Scenario::with(connect, "a");
            cluster.set_missing_is_leaving(true);
            cluster.list(listed);
            remove(&mut cluster);
            cluster.wait(3_600);
            assert_eq!(cluster.local_state(), "leaving", "{listed}");
            assert!(cluster.membership.snapshot().is_local_serving());

            for interrupt in INTERRUPTIONS {
                interrupt(&mut cluster);
                cluster.list("a");
                cluster.wait(60);
                assert_eq!(cluster.local_state(), "leaving", "{listed}");
            }
            cluster.list("a me");
            assert_eq!(cluster.local_state(), "up", "{listed}");
        }
    }
}

#[test]
fn such_a_source_loses_its_data() {
    let mut cluster = Scenario::with(NONE, "a b c");
    cluster.set_missing_is_leaving(true);
    for list in ["a b c me", "", "a", "a b", "a b c me"] {
        cluster.list(list);
        cluster.wait(1);
        cluster.check("a b c");
        assert_eq!(cluster.local_state(), "up");
    }
}

#[test]
fn most_nodes_disappear_from_the_answers() {
    for (list, left) in [("a b", "a b"), ("j k l m n o p q r", "j k l m n o p q r")] {
        let mut cluster = Scenario::with(NONE, NINE);
        for _second in 0..=10 {
            cluster.list(list);
            cluster.wait(1);
        }
        cluster.check(left);
    }
}

#[test]
fn a_service_is_deleted_and_created_again_after_30_s() {
    for connect in [NONE, Tcp] {
        let mut cluster = Scenario::with(connect, NINE);
        cluster.list("");
        cluster.wait(30);
        cluster.list(NINE);
        assert_eq!(cluster.count(EventKind::NodeDown, "a"), 0);
        cluster.check(NINE);
    }
}

#[test]
fn prune_after_can_be_longer_than_the_wait_after_an_empty_list() {
    let mut cluster = Scenario::with(NONE, "a b c");
    cluster.prune_after(600);
    cluster.list("a b");
    cluster.wait(599);
    cluster.check("a b c");
    cluster.wait(1);
    cluster.check("a b");
}

#[test]
fn a_dns_name_is_scaled_to_zero_and_back() {
    let mut cluster = Scenario::with(NONE, "a b");
    cluster.list("");
    cluster.wait(299);
    cluster.check("a b");
    cluster.wait(1);
    cluster.check("");
    cluster.list("a b");
    cluster.check("a b");

    let mut cluster = Scenario::with(Tcp, "a b");
    cluster.list("");
    cluster.wait(30);
    cluster.crash("a");
    cluster.check("b");
}

#[test]
fn all_pods_are_unready_for_20_s() {
    let unready = "a? b? c?";
    let mut cluster = Scenario::with(NONE, "a b c");
    cluster.list(unready);
    cluster.check("a:down b:down c:down");
    cluster.wait(20);
    cluster.list("a b c");
    cluster.check("a b c");

    let mut cluster = Scenario::with(Tcp, "a b c");
    cluster.list(unready);
    cluster.wait(20);
    cluster.list("a b c");
    cluster.check_no_events();
}

#[test]
fn one_pod_of_three_crash_loops() {
    let mut cluster = Scenario::with(NONE, "a b c");
    for _crash in 0..5 {
        cluster.list("a b? c");
        cluster.check("a b:down c");
        cluster.wait(40);
        cluster.list("a b c");
        cluster.check("a b c");
        cluster.wait(5);
    }
    assert_eq!(cluster.count(EventKind::NodeDown, "b"), 5);
    assert!(
        !cluster.events.iter().any(|event| event.node.as_ref().is_some_and(|node| node.as_str() != "b@h"))
    );
}

#[test]
fn a_list_or_a_registry_is_unreachable_for_an_hour() {
    for connect in [NONE, Tcp] {
        let mut cluster = Scenario::with(connect, "a b c");
        cluster.fail("403");
        cluster.wait(3_600);
        cluster.list("a b c");
        cluster.check_no_events();
    }
}

#[test]
fn lists_stay_incomplete() {
    let mut cluster = Scenario::with(NONE, "a b");
    cluster.list_some("a");
    cluster.wait(86_400);
    cluster.check_no_events();
    cluster.forget("a");
    cluster.forget("b");
    cluster.check("a");
}

#[test]
fn the_daemon_runs_out_of_file_descriptors_or_buffers() {
    let mut cluster = Scenario::with(Tcp, "a b");
    for (availability, health) in
        [(Err("too many open files".into()), Health::Degraded), (Ok(()), Health::Running)]
    {
        let input = ConnectorInput::Availability(availability);
        cluster.membership.handle_connector(CONNECTOR, input, cluster.now());
        cluster.wait(60);
        cluster.check("a b");
        assert_eq!(cluster.membership.snapshot().topologies[&topology()].health, health);
    }
}

#[test]
fn a_dns_server_returns_eight_of_20_addresses() {
    let all: Vec<_> = (0..20).map(|number| format!("x{number:02}")).collect();
    for connect in [NONE, Tcp] {
        let mut cluster = Scenario::with(connect, &all.join(" "));
        for round in 0..100 {
            let selection: Vec<_> = all.iter().cycle().skip(round * 7).take(8).cloned().collect();
            cluster.list_some(&selection.join(" "));
            cluster.wait(30);
        }
        cluster.check_no_events();
    }
}

#[test]
fn a_topology_is_renamed() {
    for connect in [NONE, Tcp, Beam] {
        let mut cluster = Scenario::with(connect, "a b c");
        cluster.rename_topology("new", "a b c");
        cluster.wait(60);
        cluster.check("a b c");
        assert_eq!(cluster.count(EventKind::NodeDown, "a"), 0);
    }
}

/// The other name's members still come and go. A node that was gone before a restart or a new source could belong to
/// either name, so the failed-source rule keeps it.
#[test]
fn one_of_two_dns_names_never_answers_again() {
    let mut cluster = Scenario::new(NONE);
    cluster.run();
    cluster.list_part("first", "a b");
    cluster.list_part("second", "c d");
    cluster.check("a b c d");
    for _second in 0..=10 {
        cluster.list_part("first", "a");
        cluster.wait(1);
    }
    cluster.check("a c d");
    cluster.wait(3_600);
    cluster.check("a c d");

    // The nodes of the silent name stay after a restart of the daemon, too.
    cluster.restart();
    cluster.announce_part("second");
    cluster.list_part("first", "a");
    cluster.wait(3_600);
    cluster.check("a c d");
    cluster.list_part("second", "d");
    cluster.wait(10);
    cluster.check("a d");
}

#[test]
fn a_list_spells_a_host_differently() {
    let mut cluster = Scenario::new(NONE);
    cluster.use_detector(true);
    cluster.run();
    cluster.list("a");
    cluster.membership.set_name_at_address(&name("a"), "a@H".parse().unwrap(), cluster.now());
    cluster.declare("a", Unanswered);
    let member = &cluster.membership.snapshot().members["a@h"];
    assert_eq!(member.reason.as_ref().unwrap().message(), "the daemon at its address belongs to a@H");
    assert_eq!(member.reason_code(), Some(ReasonCode::Unanswered));
}

#[test]
fn a_node_returns_with_a_new_address() {
    let mut cluster = Scenario::with(Tcp, "a:1.1 b:1.2");
    cluster.crash("a");
    cluster.wait(120);
    cluster.check("a:down b");
    cluster.accept("a");
    cluster.list("a:1.3 b:1.2");
    cluster.wait(1);
    cluster.check("a b");
}

#[test]
fn four_of_five_gossip_nodes_stop() {
    for connect in [NONE, Tcp] {
        let mut cluster = Scenario::with_heartbeats(connect, "a b c d e");
        cluster.beat("e");
        cluster.leave("a b");
        cluster.leave("c d");
        cluster.check("e");
    }
}

#[test]
fn a_node_is_killed_and_started_again() {
    for pause in [1, 60, 600] {
        let mut cluster = Scenario::with_heartbeats(Tcp, "a/1 b/1");
        cluster.beat("b/1");
        cluster.crash("a");
        cluster.check("a:down b");
        cluster.wait(pause);
        cluster.check("a:down b");
        cluster.accept("a");
        cluster.beat("a/2 b/1");
        cluster.wait(1);
        cluster.check("a b");

        let mut cluster = Scenario::with_heartbeats(NONE, "a/1 b/1");
        cluster.beat("b/1");
        cluster.wait(pause);
        cluster.check(if pause < 30 { "a b" } else { "a:down b" });
        cluster.beat("a/2 b/1");
        cluster.check("a b");
        assert_eq!(cluster.count(EventKind::NodeDown, "a"), 1, "after {pause} s");
        assert_eq!(cluster.count(EventKind::NodeUp, "a"), 1, "after {pause} s");
    }
}

#[test]
fn a_crashed_node_does_not_return() {
    for connect in [NONE, Tcp] {
        let mut cluster = Scenario::with_heartbeats(connect, "a b");
        cluster.beat("b");
        cluster.crash("a");
        cluster.wait(3_600);
        cluster.check("a:down b");
        cluster.wait(30);
        cluster.check("b");
    }
}

#[test]
fn the_network_is_split_for_two_hours() {
    for (connect, nodes) in [(NONE, NINE), (Tcp, NINE)] {
        let mut cluster = Scenario::with_heartbeats(connect, nodes);
        cluster.beat("");
        cluster.crash(nodes);
        cluster.wait(7_200);
        cluster.check("");
        cluster.accept(nodes);
        cluster.beat(nodes);
        cluster.wait(1);
        cluster.check(nodes);
    }
    let mut cluster = Scenario::with(Tcp, NINE);
    cluster.crash(NINE);
    cluster.wait(7_200);
    cluster.accept(NINE);
    // An attempt that hangs, and the wait after it.
    cluster.wait(8);
    cluster.check(NINE);
}

#[test]
#[ignore = "make test-long"]
fn long_a_laptop_sleeps_for_a_night() {
    const NIGHT: Duration = Duration::from_hours(8);
    for connect in [NONE, Tcp] {
        let mut laptop = Scenario::with_heartbeats(connect, "a b");
        laptop.set_clock(NIGHT);
        laptop.crash("a b");
        laptop.accept("a b");
        laptop.wait(10);
        laptop.check("a b");

        let mut other = Scenario::with_heartbeats(connect, "a laptop");
        other.beat("a");
        other.crash("laptop");
        other.wait(NIGHT.as_secs());
        other.check("a");
        other.accept("laptop");
        other.beat("a laptop");
        other.wait(1);
        other.check("a laptop");
    }
}

#[test]
fn the_clock_is_set_to_another_year() {
    let decades = Duration::from_hours(24 * 365 * 56);
    for clocks in [[Duration::ZERO, decades], [decades, Duration::ZERO]] {
        let mut cluster = Scenario::with_heartbeats(Tcp, "a b c");
        for clock in clocks {
            cluster.set_clock(clock);
            cluster.wait(60);
        }
        cluster.check_no_events();

        let mut cluster = Scenario::with(NONE, "a b c");
        cluster.set_clock(clocks[0]);
        cluster.list("a b");
        cluster.set_clock(clocks[1]);
        cluster.wait_ms(9_900);
        cluster.check("a b c");
        cluster.wait_ms(100);
        cluster.check("a b");
    }
}

#[test]
fn a_virtual_machine_is_restored_from_a_snapshot() {
    for connect in [NONE, Tcp] {
        let mut cluster = Scenario::with_heartbeats(connect, "a/2 b");
        cluster.crash("a");
        cluster.accept("a");
        cluster.beat("a/1 b");
        cluster.wait(1);
        cluster.check("a b");
        assert_eq!(cluster.count(EventKind::NodeDown, "a"), 1);
        cluster.wait(60);
        assert_eq!(cluster.count(EventKind::NodeUp, "a"), 1);
    }
}

#[test]
fn two_nodes_use_one_name() {
    let mut cluster = Scenario::with(Tcp, "a b");
    for _answer in 0..12 {
        cluster.list("a:1.1 a:1.2 b");
        cluster.wait(5);
        cluster.check("a b");
    }
    assert_eq!(cluster.address("a"), "1.2");
    cluster.crash("a");
    cluster.accept("a");
    cluster.list("a:1.1 b");
    cluster.wait(1);
    cluster.check("a b");
    assert_eq!(cluster.address("a"), "1.1");
    assert_eq!(cluster.count(EventKind::NodeDown, "a"), 1);
}

#[test]
#[ignore = "make test-long"]
fn long_one_of_1001_nodes_is_reachable() {
    let mut cluster = Scenario::new(Tcp);
    cluster.run();
    let unreachable: Vec<_> = (0..1_000).map(|number| format!("x{number}")).collect();
    let unreachable = unreachable.join(" ");
    for wait in [0, 1, 300] {
        cluster.list(&unreachable);
        cluster.wait(wait);
        cluster.accept("a");
        cluster.list(&format!("a {unreachable}"));
        cluster.wait(1);
        assert!(cluster.members().starts_with("a x0:discovered"), "after {wait} s");
        cluster.list(&unreachable);
        cluster.wait(20);
    }
}

#[test]
fn a_proxy_closes_each_connection() {
    let mut cluster = Scenario::with(Tcp, "a b");
    cluster.close_connections("a");
    cluster.wait(3_600);
    cluster.check("a:down b");
    assert!(cluster.count(EventKind::NodeUp, "a") <= 1, "{:?}", cluster.count(EventKind::NodeUp, "a"));
}

#[test]
fn the_daemon_restarts_with_its_state() {
    let mut cluster = Scenario::with(NONE, "a b c");
    cluster.restart();
    assert!(cluster.membership.snapshot().is_complete(), "no client has to wait");
    cluster.wait(1);
    cluster.list("a b c");
    cluster.check_no_events();

    // A node that is not ready stays while the source does not answer.
    cluster.list("a b? c");
    cluster.restart();
    cluster.wait(7_200);
    cluster.check("a b:down c");

    let mut cluster = Scenario::with(Tcp, "a b c");
    cluster.restart();
    cluster.fail("503");
    cluster.wait(1);
    cluster.check("a b c");
    assert_eq!(cluster.count(EventKind::NodeLeft, "a"), 0);

    for connect in [NONE, Beam] {
        let mut cluster = Scenario::with_heartbeats(connect, "a b");
        cluster.beat("");
        cluster.restart();
        cluster.listen();
        for node in ["a", "b"] {
            cluster.report_connection(node, Ok(()));
        }
        cluster.wait(5);
        cluster.beat("a b");
        cluster.wait(60);
        cluster.check_no_events();
    }
}

/// Clients receive the first list when it is complete.
#[test]
fn the_daemon_restarts_without_its_state() {
    let is_complete = |cluster: &Scenario| cluster.membership.snapshot().is_complete();
    for connect in [NONE, Tcp, Beam] {
        let mut cluster = Scenario::with(connect, "a b c");
        cluster.restart_without_state();
        cluster.fail("503");
        cluster.wait(1);
        assert!(!is_complete(&cluster), "a failure is not an answer");
        cluster.list("a b c");
        assert!(is_complete(&cluster));
        cluster.wait(1);
        cluster.check("a b c");

        let mut cluster = Scenario::with_heartbeats(connect, "a b");
        cluster.restart_without_state();
        cluster.listen();
        cluster.beat("a");
        cluster.wait(1);
        assert!(!is_complete(&cluster), "another node may be silent for a moment");
        cluster.beat("a b");
        cluster.listened();
        assert!(is_complete(&cluster));
        cluster.wait(1);
        cluster.check("a b");
    }
    let mut cluster = Scenario::new(NONE);
    cluster.run();
    cluster.announce_part("second");
    cluster.list_part("first", "a b");
    assert!(!is_complete(&cluster), "the second part has not answered");
    cluster.list_part("second", "");
    assert!(is_complete(&cluster));
}

#[test]
fn the_daemon_is_frozen_for_60_s() {
    let mut cluster = Scenario::with_heartbeats(NONE, "a b");
    for seconds in [60, TTL.as_secs()] {
        cluster.freeze(seconds);
        cluster.wait(60);
        // The first input afterwards can also be a report.
        cluster.freeze(seconds);
        cluster.fail("no route");
        cluster.wait(60);
    }
    cluster.check("a b");
    cluster.check_no_events();
}

#[test]
fn any_input_can_be_the_first_after_a_freeze() {
    type Input = fn(&mut Scenario);
    let inputs: [(&str, Input); 19] = [
        ("seeds", |it| it.set_seeds(Ok(()))),
        ("changed topology", |it| it.limit(100)),
        ("changed pruning", |it| it.set_missing_is_leaving(true)),
        ("new topology", |it| it.add_service("other", "")),
        ("forget", |it| it.forget("z")),
        ("local node", |it| it.set_local("me~eu")),
        ("local hosts", |it| it.membership.set_local_hosts(["h".to_owned()].into(), it.now())),
        ("unreachable hosts", |it| {
            let tested = TestedHosts { unreachable: [[10, 0, 0, 1].into()].into(), ..TestedHosts::default() };
            assert!(it.membership.set_tested_hosts(&name("a"), tested, it.now()).is_some());
        }),
        ("connector", |it| it.membership.handle_connector(CONNECTOR, ConnectorInput::Started, it.now())),
        ("removed connector", |it| it.membership.remove_connector(CONNECTOR, it.now())),
        ("removed topology", |it| it.membership.remove_topology(&"other".parse().unwrap(), it.now())),
        ("new source", |it| it.membership.replace_source(&topology(), it.now())),
        ("started strategy", |it| it.membership.strategy_started(&topology(), it.now())),
        ("restarted strategy", Scenario::restart_strategy),
        ("health", |it| it.fail("no route")),
        ("report", |it| it.leave("z")),
        ("observation", |it| it.declare("z", Unreachable)),
        ("candidate", |it| it.observe_candidate(&name("z"), Observation::Unanswered)),
        ("timeout", |it| it.membership.handle_timeout(it.now())),
    ];

    for (name, input) in inputs {
        let mut cluster = Scenario::with_heartbeats(NONE, "a b");
        cluster.freeze(3_600);
        input(&mut cluster);
        // A strategy that has restarted must report a list before its next heartbeats.
        cluster.listen();
        cluster.wait(60);
        assert_eq!(cluster.count(EventKind::NodeDown, "a"), 0, "{name}");
        cluster.check("a b");
    }
}

#[test]
fn the_daemon_of_a_beam_node_stops() {
    let mut cluster = Scenario::with_heartbeats(Beam, "a b");
    cluster.beat("b");
    cluster.wait(7_200);
    cluster.check_no_events();
}

#[test]
fn a_beam_node_restarts_without_its_daemon() {
    let mut cluster = Scenario::with_heartbeats(Beam, "a b");
    cluster.beat("b");
    cluster.wait(600);
    cluster.crash("a");
    cluster.accept("a");
    cluster.wait(600);
    cluster.check("a:down b");
    cluster.beat("a b");
    cluster.wait(1);
    cluster.check("a b");

    let mut cluster = Scenario::with(Beam, "a b");
    cluster.crash("a");
    cluster.wait(600);
    cluster.accept("a");
    cluster.wait(8);
    cluster.check("a b");
}

/// libcluster 3.5.0 connects a node only when its heartbeat arrives (`Cluster.Strategy.Gossip`). See also
/// hashicorp/consul#843.
#[test]
fn a_node_of_another_cluster_gets_the_name_of_a_crashed_node() {
    for (connect, pause) in
        [Tcp, Beam].into_iter().flat_map(|connect| [0, 5, 60].map(|pause| (connect, pause)))
    {
        let mut cluster = Scenario::with_heartbeats(connect, "a b");
        cluster.beat("a");
        cluster.crash("b");
        cluster.wait(pause);
        cluster.accept("b");
        cluster.wait(3);
        cluster.beat("");
        cluster.restart();
        // A strategy can report its health before its first list.
        cluster.listened();
        cluster.wait(1);
        cluster.listen();
        cluster.beat("a");
        cluster.wait(600);
        assert_eq!(cluster.count(EventKind::NodeUp, "b"), 0, "{connect:?} after {pause} s");
    }

    // The node had announced itself after a failed attempt, long before the next one was due.
    let mut cluster = Scenario::with_heartbeats(Tcp, "a b");
    cluster.crash("b");
    cluster.wait(600);
    cluster.beat("a");
    cluster.accept("b");
    cluster.wait(600);
    cluster.check("a b:down");
}

#[test]
fn a_beam_pod_drains() {
    let mut cluster = Scenario::with(Beam, "a b");
    cluster.list("a! b");
    cluster.report_connection("a", Err("disconnected".into()));
    cluster.wait(60);
    cluster.check("a:leaving b");
    assert_eq!(cluster.count(EventKind::NodeUp, "a"), 0, "it is not connected again");

    // The daemon of the pod that drains does not connect it again either.
    cluster.list("a b me!");
    cluster.report_connection("b", Err("disconnected".into()));
    cluster.wait(60);
    cluster.check("a:down b:down");

    // New attributes of the local node change nothing about that.
    cluster.set_local("me~eu");
    cluster.wait(60);
    cluster.check("a:down b:down");

    // The daemon can learn the name of its node after the answer.
    let mut cluster = Scenario::with(Beam, "a pod");
    cluster.list("a pod!");
    cluster.set_local("pod");
    cluster.report_connection("a", Err("disconnected".into()));
    cluster.wait(60);
    cluster.check("a:down");

    // If two parts of a source disagree about the local node, the last answer decides.
    let mut cluster = Scenario::new(Beam);
    cluster.run();
    cluster.accept("a");
    cluster.list_part("first", "me");
    cluster.list_part("second", "me!");
    cluster.list_part("first", "a me");
    cluster.wait(1);
    cluster.check("a");
}

#[test]
fn a_hundred_nodes_crash_and_return_under_new_names() {
    let mut cluster = Scenario::with_heartbeats(NONE, "a");
    cluster.limit(10);
    for number in 0..100 {
        let node = format!("x{number}");
        cluster.beat(&format!("a {node}"));
        assert!(cluster.members().contains(&node));
        cluster.wait(40);
    }
    assert!(cluster.members().split(' ').count() <= 10, "{}", cluster.members());
}

#[test]
fn a_machine_loses_power() {
    for connect in [NONE, Tcp, Beam] {
        let mut cluster = Scenario::with_detector(connect, false, "a/1 b/1");
        cluster.cut_off("a/1");
        cluster.wait(60);
        cluster.check("a:down b");
        assert_eq!(cluster.disconnected.len(), usize::from(connect == Tcp), "{connect:?}");
        cluster.restart();
        cluster.list("a b");
        cluster.declare("a", Unanswered);
        cluster.answer_probes("b/1");
        cluster.wait(1);
        cluster.check("a:down b");
        assert_eq!(cluster.code("a"), Some(ReasonCode::Unreachable));
        cluster.accept("a");
        cluster.answer_probes("a/2");
        if connect == Beam {
            // The new Erlang node connects, which replaces the dead connection.
            cluster.report_connection("a", Err("the connection was replaced".into()));
            cluster.report_connection("a", Ok(()));
        }
        cluster.wait(1);
        cluster.check("a b");
    }
}

#[test]
fn only_the_daemon_of_a_node_is_killed() {
    for (connect, expected) in [(NONE, "a:down"), (Tcp, "a"), (Beam, "a")] {
        let mut cluster = Scenario::with_detector(connect, false, "a/1");
        cluster.declare("a/1", Stopped);
        cluster.check(expected);
        if connect == Beam {
            // The new daemon answers before it has attached to its node.
            cluster.answer_probes("a? a/1");
            cluster.check_no_events();
        }
    }
}

/// The simulation of the detector shows that an unreachable node becomes `stopped`.
#[test]
fn a_node_returns_without_a_daemon() {
    let mut cluster = Scenario::with_detector(Beam, false, "a/1");
    cluster.answer_probes("a/1$");
    cluster.declare("a/1", Stopped);
    cluster.check("a:down");
    cluster.crash("a");
    cluster.accept("a");
    cluster.wait(10);
    cluster.check("a");
}

#[test]
fn an_application_fails_its_check_or_drains() {
    for connect in [NONE, Tcp] {
        let mut cluster = Scenario::with_detector(connect, false, "a");
        cluster.answer_probes("a#");
        cluster.check("a:down");
        assert_eq!(
            cluster.events.last().unwrap().reason,
            Some(ReasonCode::CheckFailed.because("its check fails"))
        );
        cluster.answer_probes("a!");
        cluster.wait(60);
        cluster.check("a:leaving");
        cluster.answer_probes("a");
        cluster.check("a");

        // The connections to new members are faster than their first answers.
        cluster.accept("b c");
        cluster.list("a b c");
        cluster.answer_probes("b! c#");
        cluster.check("a b:leaving c:discovered");
        assert_eq!(cluster.count(EventKind::NodeUp, "b") + cluster.count(EventKind::NodeUp, "c"), 0);
    }
}

#[test]
fn a_check_passes_only_with_peers() {
    for has_heartbeats in [false, true] {
        let mut cluster = Scenario::with_detector(Beam, has_heartbeats, "a/1");
        cluster.crash("a");
        cluster.answer_probes("a/1#");
        if has_heartbeats {
            cluster.beat("a/1#");
        }
        cluster.wait(4);
        cluster.accept("a");
        cluster.wait(10);
        cluster.check("a:down");
        assert_eq!(cluster.membership.snapshot().members["a@h"].topologies[0].connection.as_str(), "up");
    }
}

#[test]
fn draining_is_cancelled_while_a_node_is_not_ready() {
    let mut cluster = Scenario::with_detector(NONE, false, "a");
    cluster.list("a b?");
    cluster.answer_probes("a! b!");
    cluster.list("a? b?");
    cluster.check("a:leaving b:leaving");
    cluster.restart();
    cluster.answer_probes("a b");
    cluster.check("a:down b:discovered");
}

#[test]
fn heartbeats_stop_and_the_node_still_answers() {
    for connect in [NONE, Tcp, Beam] {
        let mut cluster = Scenario::with_detector(connect, true, "a/1 b/1 c/1");
        cluster.answer_probes("b/1!");
        cluster.beat("");
        cluster.wait(7_200);
        cluster.check("a b:leaving c");
        cluster.answer_probes("b/1");
        assert_eq!(cluster.count(EventKind::NodeUpdated, "a"), 0);

        // The hour starts when the answers end.
        cluster.crash("c");
        cluster.declare("c/1", Unreachable);
        cluster.wait(3_599);
        cluster.check("a b c:down");
        cluster.wait(1);
        cluster.check("a b");

        cluster.answer_probes("a/1$");
        cluster.check("b");
    }
}

#[test]
fn a_listed_node_has_never_run() {
    let mut cluster = Scenario::with_detector(NONE, false, "a");
    cluster.list("a b");
    cluster.check("a b:discovered");
    cluster.declare("b", Unanswered);
    cluster.wait(7_200);
    cluster.check("a b:discovered");
    assert_eq!(cluster.code("b"), Some(ReasonCode::Unanswered));
    cluster.events.clear();
    cluster.restart();
    cluster.list("a b");
    cluster.declare("b", Unanswered);
    assert_eq!(cluster.count(EventKind::NodeUpdated, "b"), 0);
    cluster.use_detector(false);
    cluster.check("a b");
}

/// `b` is dead, `c` dies after the reload, and `d` lives behind a firewall that drops probes.
#[test]
fn a_reload_turns_the_failure_detector_off() {
    let mut cluster = Scenario::with_detector(NONE, true, "a/1 b/1 c/1 d/1");
    cluster.beat("");
    let rare = ["a/1", "b/1", "c/1", "d/1"].map(|name| node(name).with_ttl(TTL * 50));
    cluster.report(Report::Reset(View::partial(rare).with_ttl(TTL)));
    cluster.wait(TTL.as_secs() * 2);
    cluster.declare("b/1 d/1", Unreachable);
    cluster.use_detector(false);
    cluster.wait(10);
    cluster.check("a b:down c d:down");
    assert_eq!(cluster.membership.snapshot().confirmed_up().count(), 3, "`/ready` does not change");
    cluster.beat("a/1 d/1");
    cluster.wait(TTL.as_secs() - 9);
    cluster.check("a b:down c:down d");
    assert_eq!((cluster.count(EventKind::NodeDown, "a"), cluster.count(EventKind::NodeUp, "b")), (0, 0));
}

#[test]
fn a_reload_turns_the_failure_detector_off_during_an_outage_of_a_registry() {
    let entries = || ["a/1", "b/1", "c/1"].map(|name| node(name).with_lease(TTL));
    for restarts_strategy in [false, true] {
        let mut cluster = Scenario::with_detector(NONE, true, "a/1 b/1 c/1");
        cluster.beat("");
        cluster.report(Report::Reset(View::partial(entries()).with_ttl(TTL)));
        cluster.report(Report::Reset(View::partial([])));
        cluster.fail("the store does not respond");
        cluster.declare("b/1 c/1", Unreachable);
        if restarts_strategy {
            cluster.restart_strategy();
            cluster.report(Report::Reset(View::partial([])));
        }
        cluster.use_detector(false);
        cluster.wait(600);
        cluster.check("a b:down c:down");
        cluster.beat("a/1 c/1");
        cluster.check("a b:down c");
        assert_eq!((cluster.count(EventKind::NodeDown, "a"), cluster.count(EventKind::NodeUp, "b")), (0, 0));
    }
}

/// A plugin upgrade restarts the strategy, which may then find that its password has changed.
#[test]
fn a_restarted_registry_that_cannot_reach_its_store_loses_no_member() {
    let mut cluster = Scenario::with_heartbeats(NONE, "a b");
    cluster.beat("");
    cluster.restart_strategy();
    cluster.fail("password authentication failed");
    cluster.wait(7_200);
    cluster.check("a b");
    assert!(cluster.membership.snapshot().unconfirmed.is_empty());

    // The other nodes need a moment to get back into the store.
    cluster.listen();
    cluster.wait(8);
    cluster.check_no_events();

    cluster.beat("a");
    cluster.wait(60);
    cluster.check("a b:down");
}

/// Returns the report of a registry with these entries.
fn registry(names: &str) -> Report {
    let entries = names.split_whitespace().map(|name| node(name).with_lease(TTL));
    Report::Reset(View::partial(entries).with_ttl(TTL))
}

#[test]
fn a_reload_turns_the_failure_detector_off_while_a_registry_still_lists_a_dead_member() {
    let mut cluster = Scenario::with_detector(NONE, true, "a/1 b/1 c/1");
    cluster.beat("");
    cluster.report(registry("a/1 b/1 c/1"));
    cluster.declare("a/1 b/1 c/1", Unreachable);
    cluster.wait(2);
    cluster.use_detector(false);
    cluster.wait(TTL.as_secs() - 1);
    cluster.report(registry("a/1 b/1 c/2"));
    cluster.check("a:down b:down c");
    cluster.wait(1);
    cluster.report(registry("b/1 c/2"));
    cluster.check("a:down b c");
}

#[test]
fn a_daemon_restarts_without_the_failure_detector_while_a_registry_still_lists_a_dead_member() {
    for reloads_first in [false, true] {
        let mut cluster = Scenario::with_detector(NONE, true, "a/1 b/1 c/1");
        cluster.beat("");
        cluster.report(registry("a/1 b/1 c/1"));
        cluster.declare("a/1 b/1 c/1", Unreachable);
        // The nodes still reach the registry for a while.
        for _ in 0..2 * TTL.as_secs() {
            cluster.wait(1);
            cluster.report(registry("a/1 b/1 c/1"));
        }
        cluster.use_detector(!reloads_first);
        cluster.restart_without_detector();
        cluster.check("a:down b:down c:down");
        cluster.report(registry("a/1 b/1 c/2"));
        cluster.check("a:down b:down c");
        cluster.wait(TTL.as_secs());
        cluster.report(registry("b/1 c/2"));
        cluster.check("a:down b c");
    }
}

#[test]
fn all_machines_lose_power_and_one_returns() {
    for (connect, has_heartbeats) in [(NONE, false), (NONE, true), (Beam, false), (Beam, true)] {
        let mut cluster = Scenario::with_detector(connect, has_heartbeats, "a/1 b/1");
        cluster.beat("");
        cluster.restart();
        cluster.check_no_events();
        assert_eq!(cluster.membership.snapshot().confirmed_up().count(), 1, "only the local node counts");
        cluster.answer_probes("b/1");
        cluster.report_connection("b", Ok(()));
        cluster.declare("a", Unanswered);
        cluster.check("a:down b");
        assert_eq!(cluster.code("a"), Some(ReasonCode::Unanswered));
        assert_eq!(cluster.membership.snapshot().confirmed_up().count(), 2);
    }

    // A node with libcluster has never answered, so it has until its heartbeat time-out.
    let mut cluster = Scenario::with_heartbeats(NONE, "a");
    cluster.use_detector(true);
    cluster.declare("a", Unanswered);
    cluster.restart();
    cluster.declare("a", Unanswered);
    cluster.listen();
    cluster.wait(60);
    cluster.check_no_events();
}

#[test]
fn the_strategy_of_a_topology_is_replaced() {
    // The new source lacks the dead node.
    let mut cluster = Scenario::with_heartbeats(NONE, "a b");
    cluster.beat("b");
    cluster.wait(60);
    cluster.replace_strategy(false);
    cluster.list("b");
    cluster.check("a:down b");
    cluster.wait(10);
    cluster.check("b");
    assert_eq!(cluster.count(EventKind::NodeUp, "a"), 0);

    for (before, after) in [(false, true), (true, false), (true, true), (false, false)] {
        let mut cluster = Scenario::with_detector(NONE, before, "a/1 b/1");
        cluster.declare("a/1", Frozen);
        cluster.replace_strategy(after);
        if after {
            cluster.listen();
        } else {
            cluster.list("a b");
        }
        cluster.wait(60);
        cluster.check("a:down b");
        assert_eq!((cluster.count(EventKind::NodeUp, "a"), cluster.count(EventKind::NodeDown, "b")), (0, 0));
    }
}

#[test]
fn a_listed_node_restarts_quickly() {
    for has_heartbeats in [false, true] {
        let mut cluster = Scenario::with_detector(NONE, has_heartbeats, "a/5");
        // The last start has a clock that was set back.
        for (number, start) in ["a/6", "a/2"].into_iter().enumerate() {
            cluster.answer_probes(start);
            cluster.wait(5);
            if has_heartbeats {
                cluster.beat(start);
            }
            cluster.check("a");
            let counts = [EventKind::NodeDown, EventKind::NodeUp].map(|kind| cluster.count(kind, "a"));
            assert_eq!(counts, [number + 1; 2]);
        }
        assert_eq!(cluster.events[0].reason.as_ref().unwrap().code(), Some(ReasonCode::Restarted));
    }
}

#[test]
fn two_incarnations_of_one_name_overlap() {
    // The heartbeats show the later incarnation first. It may have no failure detector.
    let mut cluster = Scenario::with_detector(NONE, true, "a/1");
    cluster.beat("a/2");
    cluster.events.clear();
    cluster.answer_probes("a/1$");
    cluster.declare("a/1", Stopped);
    cluster.check_no_events();

    // The heartbeats of the later incarnation are lost.
    let mut cluster = Scenario::with_detector(NONE, true, "a/1");
    cluster.answer_probes("a/2");
    cluster.events.clear();
    cluster.beat("a/1!");
    cluster.beat("");
    cluster.leave("a/1");
    cluster.check_no_events();
    cluster.declare("a/2", Unreachable);
    cluster.check("a:down");

    // After a restart of the daemon, the earlier incarnation is the first to send a heartbeat.
    for has_detector in [false, true] {
        let mut cluster = Scenario::with_heartbeats(NONE, "a/2");
        cluster.use_detector(has_detector);
        cluster.restart();
        cluster.listen();
        cluster.events.clear();
        cluster.beat("a/1!");
        cluster.leave("a/1");
        cluster.wait(9);
        cluster.check_no_events();
        // The later incarnation has ended in the meantime.
        cluster.wait(2);
        cluster.check("a:leaving");
    }
}

#[test]
fn the_daemon_is_cut_off() {
    let is_isolated = |cluster: &Scenario| cluster.membership.snapshot().is_isolated;
    for (connect, has_heartbeats) in [(NONE, false), (NONE, true), (Beam, false), (Tcp, true)] {
        let mut cluster = Scenario::with_detector(connect, has_heartbeats, "a/1 b/1");
        cluster.beat("");
        cluster.declare("a/1", Unreachable);
        assert!(!is_isolated(&cluster));
        cluster.declare("b/1", Unreachable);
        assert!(is_isolated(&cluster) && cluster.events.last().unwrap().is_isolated);
        cluster.crash("a b");
        cluster.restart();
        assert!(is_isolated(&cluster));
        cluster.answer_probes("b/1");
        assert!(!is_isolated(&cluster));

        // The last peer leaves.
        cluster.answer_probes("b/1$");
        cluster.declare("b/1", Stopped);
        assert!(!is_isolated(&cluster));
        cluster.restart();
        assert!(!is_isolated(&cluster));
    }

    let mut cluster = Scenario::with_heartbeats(NONE, "a b");
    cluster.beat("");
    cluster.wait(7_200);
    cluster.check("");
    assert!(is_isolated(&cluster), "the members have only expired");

    let mut cluster = Scenario::with(Tcp, "a");
    cluster.restart();
    assert!(!is_isolated(&cluster), "the connection ended with the daemon");
    cluster.wait(1);
    cluster.crash("a");
    assert!(is_isolated(&cluster));
    cluster.list("");
    assert!(!is_isolated(&cluster), "the source confirms that the node does not exist");
}

#[test]
fn all_seeds_are_gone() {
    let mut cluster = Scenario::with_seeds(Allow::default());
    cluster.learn("a/1 b/1");
    cluster.set_seeds(Err("no seed answers"));
    cluster.wait(3_600);
    cluster.check("a b");
    assert_eq!(cluster.membership.snapshot().topologies.values().next().unwrap().health, Health::Degraded);
}

/// The node is `discovered` until no answering seed lists it, and is neither dialed nor restored.
#[test]
fn a_seed_names_a_node_that_has_died() {
    let mut cluster = Scenario::with_seeds(Allow::default());
    cluster.learn("a/1");
    cluster.observe_candidate(node("b").name(), Observation::Unanswered);
    cluster.check("a");
}

/// Losing several machines at once, or the last few, isn't flapping, unless only one remote member was answering.
#[test]
fn the_daemon_is_cut_off_twice_within_a_minute() {
    let mut cluster = Scenario::with_detector(NONE, false, "a/1 b/1");
    for _outage in 0..2 {
        cluster.declare("a/1", Unreachable);
        cluster.declare("b/1", Unreachable);
        cluster.wait(5);
        cluster.answer_probes("a/1 b/1");
        cluster.check("a b");
        cluster.wait(5);
    }
}

#[test]
fn a_node_is_cut_off_for_2_s_in_each_5_s() {
    let mut cluster = Scenario::with_detector(NONE, false, "a/1");
    let mut states = String::new();
    for _outage in 0..8 {
        cluster.declare("a/1", Unreachable);
        cluster.check("a:down");
        assert_eq!(cluster.code("a"), Some(ReasonCode::Unreachable));
        cluster.wait(1);
        cluster.answer_probes("a/1");
        states += if cluster.members() == "a" { "U" } else { "d" };
        cluster.wait(4);
    }
    // The member is up after the first outage, and 15 s after it answers again.
    assert_eq!(states, "UdddUddd");
    assert_eq!(cluster.events.iter().filter(|event| event.node.is_some()).count(), 5);
    cluster.wait(1);
    cluster.check("a");

    // It is stable after 10 s, and a restart ends the damping immediately.
    cluster.declare("a/1", Unreachable);
    cluster.answer_probes("a/1");
    cluster.wait_ms(9_900);
    cluster.check("a:down");
    cluster.wait_ms(100);
    cluster.check("a");
    for start in ["a/2", "a/3"] {
        cluster.declare("a", Unreachable);
        cluster.answer_probes(start);
        cluster.check("a");
    }

    // Other results are not damped.
    for liveness in [Stopped, Stopped, Frozen, Frozen] {
        cluster.declare("a/3", liveness);
        cluster.answer_probes("a/3");
        cluster.check("a");
    }
}

#[test]
fn a_strategy_reports_a_node_as_silent() {
    let mut cluster = Scenario::with_heartbeats(Connect::None, "");
    let mut apply = |upserts, silent, expected| {
        let mut changes = script::changes(nodes(upserts), nodes(""));
        changes.silent = nodes(silent);
        cluster.report(Report::Apply(changes));
        cluster.wait(60);
        cluster.check(expected);
        cluster.code("a")
    };
    apply("a/2", "", "a");
    // Neither an earlier incarnation nor an unknown node changes anything.
    apply("", "a/1 b", "a");
    assert_eq!(apply("", "a", "a:down"), Some(ReasonCode::Silent));
    apply("a/2", "a", "a");
}

#[test]
fn a_node_dies_while_such_a_strategy_restarts() {
    for restarts_daemon in [false, true] {
        let mut cluster = Scenario::with_heartbeats(NONE, "");
        let report = |cluster: &mut Scenario, upserts| {
            cluster.report(Report::Reset(View::partial([])));
            cluster.report(Report::Apply(script::changes(nodes(upserts), nodes(""))));
            cluster.listened();
        };
        report(&mut cluster, "a b");
        cluster.wait(600);
        cluster.check("a b");
        if restarts_daemon {
            cluster.restart();
        } else {
            cluster.restart_strategy();
        }
        report(&mut cluster, "a");
        cluster.wait(29);
        cluster.check("a b");
        cluster.wait(600);
        cluster.check("a b:down");
    }
}

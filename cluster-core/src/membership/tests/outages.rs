//! The dead-member rule: what happens to a connection when the failure detector loses its member.

use cluster_types::Allow;

use super::scenario::{
    Connect::{self, Beam, Exec, Tcp},
    Scenario,
};
use crate::{
    log::event::EventKind,
    membership::observation::Liveness::{Frozen, Stopped, Unanswered, Unreachable},
};

/// Returns clusters whose members `a` and `b` come from a list, from gossip and from seeds.
fn with_each_source(connect: Connect) -> [Scenario; 3] {
    let mut gossip = Scenario::with_detector(connect, true, "a/1 b/1");
    gossip.beat("b/1");

    let mut seeds = Scenario::with_seeds_and_connector(Allow::default(), connect);
    seeds.accept("a b");
    seeds.learn("a/1 b/1");
    seeds.wait(60);
    seeds.check("a b");

    [with_list(connect), gossip, seeds]
}

fn with_list(connect: Connect) -> Scenario {
    let mut cluster = Scenario::with_detector(connect, false, "a/1 b/1");
    cluster.list("a b");
    cluster
}

#[test]
fn an_unreachable_member_is_disconnected_at_once_and_reconnected_when_it_answers() {
    // The same incarnation returns after a partition, and the next one after a reboot.
    for (connect, returning) in [(Tcp, "a/1"), (Tcp, "a/2"), (Exec, "a/1"), (Exec, "a/2")] {
        for mut cluster in with_each_source(connect) {
            cluster.cut_off("a/1");
            assert_eq!(cluster.disconnected, ["a"]);
            cluster.wait(90);
            cluster.check("a:down b");
            assert!(!cluster.is_connected("a"));

            cluster.accept("a");
            cluster.answer_probes(returning);
            cluster.wait_ms(10);
            cluster.check("a b");
            assert_eq!(cluster.disconnected, ["a"]);
        }
    }
}

#[test]
fn a_connector_that_opts_out_keeps_the_connection() {
    for mut cluster in with_each_source(Beam) {
        cluster.cut_off("a/1");
        cluster.wait(90);
        cluster.check("a:down b");
        assert!(cluster.disconnected.is_empty());
    }
}

#[test]
fn a_stopped_or_frozen_daemon_closes_nothing_until_its_machine_dies() {
    for liveness in [Stopped, Frozen] {
        for mut cluster in with_each_source(Exec) {
            cluster.declare("a/1", liveness);
            cluster.wait(90);
            assert!(cluster.disconnected.is_empty());

            cluster.cut_off("a/1");
            assert_eq!(cluster.disconnected, ["a"]);
        }
    }
}

#[test]
fn a_node_without_a_daemon_stays_connected() {
    let mut cluster = Scenario::with(Exec, "a");
    cluster.use_detector(true);
    cluster.declare("a", Unanswered);
    cluster.wait(90);
    assert!(cluster.disconnected.is_empty());
}

#[test]
fn a_blocked_detector_port_closes_the_connection_once_for_each_outage() {
    for mut cluster in with_each_source(Exec) {
        for outages in 1..=2 {
            for _ in 0..3 {
                cluster.declare("a/1", Unreachable);
                cluster.wait(60);
                assert!(cluster.is_connected("a"));
            }
            cluster.answer_probes("a/1");
            cluster.check("a b");
            assert_eq!(cluster.disconnected.len(), outages);
        }
    }
}

#[test]
fn a_node_whose_daemon_has_stopped_gets_its_connection_back_after_an_outage() {
    for mut cluster in with_each_source(Exec) {
        cluster.declare("a/1", Stopped);
        cluster.cut_off("a/1");
        cluster.wait(60);
        assert!(!cluster.is_connected("a"));

        cluster.accept("a");
        cluster.declare("a/1", Stopped);
        cluster.wait(10);
        assert!(cluster.is_connected("a"));
    }
}

#[test]
fn a_member_that_answers_during_the_disconnect_comes_up_only_once() {
    let mut cluster = with_list(Exec);
    cluster.declare("a/1", Unreachable);
    cluster.answer_probes("a/1");
    cluster.check("a:down b");
    cluster.wait(1);
    cluster.check("a b");
    assert_eq!(cluster.count(EventKind::NodeUp, "a"), 1);
}

#[test]
fn an_attempt_that_began_before_the_death_leaves_no_connection_behind() {
    let mut cluster = with_list(Exec);
    cluster.list("a b c");
    cluster.accept("c");
    cluster.answer_probes("c/1");
    cluster.answer_probes("c/2");
    assert!(!cluster.is_connected("c"));

    cluster.cut_off("c/2");
    cluster.wait(1);
    assert_eq!(cluster.disconnected, ["c"]);
}

#[test]
fn a_connector_that_refuses_is_not_asked_again() {
    let mut cluster = with_list(Exec);
    cluster.kept.insert("a".into());
    cluster.cut_off("a/1");
    cluster.answer_probes("a/1");
    cluster.wait(1);
    cluster.check("a b");
    assert_eq!(cluster.disconnected, ["a"]);
}

#[test]
fn a_failing_disconnect_is_retried_but_does_not_keep_the_member_out() {
    let mut cluster = with_list(Exec);
    cluster.disconnect_error = Some("no such session");
    cluster.cut_off("a/1");
    cluster.wait(10);
    assert!(cluster.disconnected.len() > 1);

    cluster.dialled.clear();
    cluster.accept("a");
    cluster.answer_probes("a/2");
    cluster.wait_ms(20);
    cluster.check("a b");
    assert_eq!(cluster.dialled.len(), 1);
}

#[test]
fn a_draining_node_disconnects_a_dead_machine_and_dials_nothing() {
    let mut cluster = with_list(Exec);
    cluster.set_local("me!");
    cluster.dialled.clear();
    cluster.cut_off("a/1");
    cluster.wait(10);
    assert_eq!(cluster.disconnected, ["a"]);
    assert!(cluster.dialled.is_empty());
}

#[test]
fn a_restart_of_the_daemon_does_not_lose_the_disconnect() {
    let mut cluster = with_list(Exec);
    cluster.cut_off("a/1");
    cluster.restart();
    cluster.disconnected.clear();
    for node in ["a", "b"] {
        cluster.report_connection(node, Ok(()));
    }
    assert_eq!(cluster.disconnected, ["a"]);
}

#[test]
fn attempts_to_reach_dead_machines_do_not_hold_up_the_other_disconnects() {
    let nodes = Vec::from_iter((0..200).map(|index| format!("n{index:03}/1"))).join(" ");
    let mut cluster = Scenario::with_detector(Exec, false, &nodes);
    cluster.cut_off(&nodes);
    cluster.wait(1);
    assert_eq!(cluster.disconnected.len(), 200);
}

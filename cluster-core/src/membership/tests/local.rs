//! The local node: it is a member that is never connected.

use cluster_types::{Health, ReasonCode};
use expect_test::expect;

use super::{
    check,
    scenario::{Connect, Scenario},
    script::name,
};
use crate::log::event::EventKind;

#[test]
fn the_local_node_is_neither_connected_nor_removed() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        tcp will answer ok
        t is [a me]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
            0.0 node_up a up t=up
        t +[me~eu] -[]
            0.0 node_updated me~eu up
        tcp up me
        tcp reports [a me]
        unmanaged of t
            []
        t is [a]
        t is [a]
        t +[] -[me]
        wait 60 s
        forget me
    "#]]);
}

#[test]
fn a_changed_local_node_is_updated() {
    check(expect![[r#"
        local me/2:1.1~eu
            0.0 node_updated me/2:1.1~eu up
        local me/2:1.1~eu
    "#]]);
}

/// Reports about the node and its connection no longer matter, and the previous local node is removed.
#[test]
fn a_member_can_become_the_local_node() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [a b c]
            0.0 node_discovered a discovered t=connecting
            0.0 node_discovered b discovered t=connecting
            0.0 node_discovered c discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
            0.0 -> tcp connect b
        tcp answers a ok
            0.0 node_up a up t=up
            0.0 -> tcp connect c
        local a
            0.0 node_down me down: the local node was renamed
            0.0 node_left me: the local node was renamed
            0.0 node_updated a up
        local b
            0.0 node_down a down: the local node was renamed
            0.0 node_left a: the local node was renamed
            0.0 node_up b up
            0.0 -> tcp cancel b
        t is [a b c]
            0.0 node_discovered a discovered t=connecting
            0.0 -> tcp connect a
    "#]]);
}

/// Other members and connections do not change.
#[test]
fn the_local_node_is_down_while_it_is_absent() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        tcp will answer ok
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
            0.0 node_up a up t=up
        present
        absent: connection closed
            0.0 node_down me down: connection closed
        absent: no such node
            0.0 node_updated me down: no such node
        local me/2
            0.0 node_updated me/2 down: no such node
        present
            0.0 node_up me/2 up
    "#]]);
}

#[test]
fn a_local_node_that_was_never_present_is_discovered() {
    check(expect![[r#"
        absent: not attached yet
            0.0 node_down me down: not attached yet
        local a
            0.0 node_left me: the local node was renamed
            0.0 node_discovered a discovered
            0.0 node_updated a discovered: not attached yet
        local a/2
            0.0 node_updated a/2 discovered: not attached yet
        present
            0.0 node_up a/2 up
    "#]]);
}

/// A registry may still return the entry that the node wrote while it was draining.
#[test]
fn the_own_entry_in_a_registry_does_not_make_the_local_node_leaving() {
    let mut cluster = Scenario::with_heartbeats(Connect::None, "a");
    cluster.list("a me!");
    assert_eq!(cluster.local_state(), "up");
}

#[test]
fn the_local_node_does_not_count_toward_members_max() {
    let mut cluster = Scenario::with(Connect::None, "a b");
    cluster.limit(2);
    cluster.list("a b me?");
    assert_eq!(cluster.local_state(), "down");

    cluster.limit(3);
    cluster.list("a b me z");
    cluster.check("a b z");
}

#[test]
fn the_local_node_is_never_shown_as_missing() {
    let mut cluster = Scenario::with(Connect::None, "");
    cluster.list("me");
    for (list, includes_self) in [("", true), ("a", false)] {
        cluster.list(list);
        cluster.check_health(Health::Running);
        let status = &cluster.membership.snapshot().topologies["t"];
        assert_eq!((status.missing.len(), status.includes_self), (0, includes_self));
        assert_eq!(cluster.membership.forget(&name("me"), cluster.now()), []);
    }
}

#[test]
fn a_new_source_need_not_list_the_local_node() {
    let mut cluster = Scenario::with(Connect::None, "a");
    cluster.set_missing_is_leaving(true);
    cluster.list("a me");
    cluster.replace_strategy(false);
    cluster.list("db");
    cluster.wait(60);
    assert_eq!(cluster.count(EventKind::NodeDown, "me"), 0);
}

#[test]
fn a_terminating_local_node_is_leaving_until_it_has_left() {
    let mut cluster = Scenario::with(Connect::None, "a");
    cluster.list("a me!");
    for (code, state) in [(ReasonCode::CheckFailed, "leaving"), (ReasonCode::Left, "down")] {
        let mut local = cluster.membership.anchor_entry().unwrap().clone();
        local.absence = Some(code.because("it has ended"));
        cluster.membership.set_locals([local], cluster.now());
        assert_eq!(cluster.local_state(), state);
        assert!(cluster.membership.is_terminating());
    }
}

#[test]
fn an_application_on_a_held_machine_still_joins_its_cluster() {
    let mut cluster = Scenario::with(Connect::Beam, "a b");
    cluster.set_local("me!");
    let mut local = cluster.membership.anchor_entry().unwrap().clone();
    local.keeps_dialing = true;
    cluster.membership.set_locals([local], cluster.now());

    cluster.list("a b me");
    assert!(cluster.is_connected("a") && cluster.is_connected("b"));
    assert_eq!(cluster.local_state(), "leaving");
}

//! Connections that a connector refuses to end, and problems of connectors.

use expect_test::expect;

use super::{check, script::name, world::World};
use crate::members::member::MemberState;

/// The node is not a member, the connector gets no second disconnect request, and `explain` has the reason.
/// The connection can end later, or the node can be reported again.
#[test]
fn a_retained_connection_is_unmanaged() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [a:1.1]
            0.0 node_discovered a:1.1 discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a:1.1
        tcp answers a ok
            0.0 node_up a:1.1 up t=up
        t +[] -[a]
            0.0 node_down a:1.1 down t=down: the node left
            0.0 node_left a: the node left
            0.0 -> tcp disconnect a
        tcp answers a kept
        explain a
            tcp up, 0 failures, next None
                kept: it would cost others
                0.0 None
        unmanaged of t
            ["a"]
        wait 1000 s
        t +[a:1.2] -[]
            1000.0 node_discovered a:1.2 discovered t=up
            1000.0 node_up a:1.2 up t=up
        explain a
            by t: a@h{".address": "1.2"} since 1000.0 renewed 1000.0 expires None
            tcp up, 0 failures, next None
                0.0 None
        t +[] -[a]
            1000.0 node_down a:1.2 down t=down: the node left
            1000.0 node_left a: the node left
            1000.0 -> tcp disconnect a
        tcp answers a kept
        tcp down a
        explain a
            nothing
    "#]]);
}

/// It also stays if it should have been made again at another address.
#[test]
fn a_retained_connection_is_used_if_its_node_returned() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [a:1.1]
            0.0 node_discovered a:1.1 discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a:1.1
        tcp answers a ok
            0.0 node_up a:1.1 up t=up
        t +[] -[a]
            0.0 node_down a:1.1 down t=down: the node left
            0.0 node_left a: the node left
            0.0 -> tcp disconnect a
        t +[a:1.1] -[]
            0.0 node_discovered a:1.1 discovered t=up
            0.0 node_up a:1.1 up t=up
        tcp answers a kept
        t +[a:1.2] -[]
            0.0 node_updated a:1.2 up t=up
        unmanaged of t
            []
        explain a
            by t: a@h{".address": "1.2"} since 0.0 renewed 0.0 expires None
            tcp up, 0 failures, next None
                0.0 None
        wait 100 s
    "#]]);
}

#[test]
fn an_attempt_that_ends_as_retained_has_failed() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
        tcp answers a kept
            0.0 connect_failed a discovered t=down: it would cost others
    "#]]);
}

/// A problem does not prevent attempts to connect. If the connector stops, the topology shows that instead.
#[test]
fn topologies_show_problems_of_their_connector() {
    check(expect![[r#"
        topology t by erl
            0.0 topology_changed t
            0.0 -> erl list
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> erl connect a
        erl problem: cookie is readable by others
            0.0 topology_changed t: connector erl: cookie is readable by others
        erl problem: cookie is readable by others
        t is [a b]
            0.0 node_discovered b discovered t=connecting
            0.0 -> erl connect b
        erl unavailable: no BEAM node yet
            0.0 topology_changed t: connector erl is unavailable: no BEAM node yet
        erl available
            0.0 topology_changed t: connector erl: cookie is readable by others
        erl problem: none
            0.0 topology_changed t
        erl problem: cookie is readable by others
            0.0 topology_changed t: connector erl: cookie is readable by others
        erl stops
            0.0 topology_changed t: connector erl is unavailable: it crashed
        erl starts
            0.0 topology_changed t
            0.0 -> erl list
            0.0 -> erl connect a
            0.0 -> erl connect b
    "#]]);
}

/// After a short connection, the next one counts as up when it has lasted for ten seconds. The connector may
/// be stopped during this time, or no topology may report the node.
#[test]
fn a_connection_lasts_whatever_happens_meanwhile() {
    let stops = "tcp stops\nwait 11 s\ntcp starts\ntcp up a";
    let leaves = "tcp will answer failed: busy\nt +[] -[a]\nwait 11 s\nt is [a]";
    for meanwhile in [stops, leaves] {
        let mut world = World::new();
        world.run_script("topology t by tcp\nt is [a]\ntcp answers a ok\ntcp down a\ntcp up a");
        assert_eq!(world.membership.snapshot().members[&name("a")].state, MemberState::Down);
        world.run_script(meanwhile);
        assert_eq!(world.membership.snapshot().members[&name("a")].state, MemberState::Up);
    }
}

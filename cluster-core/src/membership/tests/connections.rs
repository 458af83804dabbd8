//! Connections: how they are made, lost and removed, and what happens when their connector restarts.

use cluster_types::Health;
use expect_test::expect;

use super::{
    check,
    scenario::{CONNECTOR, Connect, Scenario, topology},
};
use crate::membership::ConnectorInput;

#[test]
fn a_reported_node_is_connected_and_reconnected_after_a_loss() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [a:1.1]
            0.0 node_discovered a:1.1 discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a:1.1
        tcp answers a ok
            0.0 node_up a:1.1 up t=up
        wait 10 s
        tcp down a
            10.0 node_down a:1.1 down t=down: it broke
        wait 1 s
            10.7 -> tcp connect a:1.1
        tcp answers a ok
            11.0 node_up a:1.1 up t=up
    "#]]);
}

/// The nodes are not members, and the connections cause no events. They are never ended, and are listed with
/// the topology. When a node is reported later, its connection is used.
#[test]
fn connections_to_unreported_nodes_are_unmanaged() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        tcp up a b
        unmanaged of t
            ["a", "b"]
        wait 1000 s
        t is [a]
            1000.0 node_discovered a discovered t=up
            1000.0 node_up a up t=up
            1000.0 topology_changed t
        unmanaged of t
            ["b"]
        tcp down b
        unmanaged of t
            []
        topology u by tcp
            1000.0 topology_changed u
        tcp up c
        unmanaged of u
            ["c"]
    "#]]);
}

/// The node connected first. The result of the attempt changes nothing.
#[test]
fn a_node_that_connects_during_an_attempt_is_up() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
        tcp up a
            0.0 node_up a up t=up
        tcp answers a failed: exists
        wait 60 s
    "#]]);
}

/// An Erlang node reports a connection only after the handshake, so no proxy can feign it.
#[test]
fn a_persistent_connection_is_up_immediately_after_a_short_one() {
    check(expect![[r#"
        topology t by erl
            0.0 topology_changed t
            0.0 -> erl list
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> erl connect a
        erl answers a ok
            0.0 node_up a up t=up
        erl down a
            0.0 node_down a down t=down: it broke
        erl up a
            0.0 node_up a up t=up
    "#]]);
}

/// The next attempt waits until the current one has ended.
#[test]
fn a_node_has_one_operation_at_a_time() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
        tcp up a
            0.0 node_up a up t=up
        tcp down a
            0.0 node_down a down t=down: it broke
        wait 3 s
        tcp answers a ok
            3.0 -> tcp connect a
        tcp answers a ok
        wait 10 s
            13.0 node_up a up t=up
    "#]]);
}

/// The late result of the connector is ignored.
#[test]
fn an_attempt_is_cancelled_when_its_node_leaves() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
        t +[] -[a]
            0.0 node_left a: the node left
            0.0 -> tcp cancel a
        tcp answers a ok
        wait 60 s
    "#]]);
}

/// Node `a` returns while it is being disconnected, so it is connected again. Node `c` returns before that,
/// so its connection stays.
#[test]
fn a_node_that_returns_while_it_is_disconnected_is_connected_again() {
    check(expect![[r#"
        topology t by erl
            0.0 topology_changed t
            0.0 -> erl list
        t is [a b c d e f]
            0.0 node_discovered a discovered t=connecting
            0.0 node_discovered b discovered t=connecting
            0.0 node_discovered c discovered t=connecting
            0.0 node_discovered d discovered t=connecting
            0.0 node_discovered e discovered t=connecting
            0.0 node_discovered f discovered t=connecting
            0.0 topology_changed t
            0.0 -> erl connect a
            0.0 -> erl connect b
        erl reports [a b c d e f]
            0.0 node_up a up t=up
            0.0 node_up b up t=up
            0.0 node_up c up t=up
            0.0 node_up d up t=up
            0.0 node_up e up t=up
            0.0 node_up f up t=up
        erl answers a ok
        erl answers b ok
        t +[] -[a b c]
            0.0 node_down a down t=down: the node left
            0.0 node_left a: the node left
            0.0 node_down b down t=down: the node left
            0.0 node_left b: the node left
            0.0 node_down c down t=down: the node left
            0.0 node_left c: the node left
            0.0 -> erl disconnect a
            0.0 -> erl disconnect b
        t +[a c] -[]
            0.0 node_discovered a discovered t=up
            0.0 node_up a up t=up
            0.0 node_discovered c discovered t=up
            0.0 node_up c up t=up
        erl answers a ok
            0.0 node_down a down t=down: it was disconnected
            0.0 -> erl connect a
        wait 2 s
    "#]]);
}

#[test]
fn a_failed_disconnect_is_repeated_until_the_node_returns() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
        tcp answers a ok
            0.0 node_up a up t=up
        t +[] -[a]
            0.0 node_down a down t=down: the node left
            0.0 node_left a: the node left
            0.0 -> tcp disconnect a
        tcp answers a failed: busy
        wait 1 s
            0.7 -> tcp disconnect a
        tcp answers a failed: busy
        unmanaged of t
            []
        t +[a] -[]
            1.0 node_discovered a discovered t=up
            1.0 node_up a up t=up
        wait 60 s
    "#]]);
}

#[test]
fn late_results_and_earlier_generations_are_ignored() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
        tcp answers a failed: refused
            0.0 connect_failed a discovered t=down: refused
        tcp answers a ok
        tcp up a (generation 3)
            0.0 node_up a up t=up
        tcp down a (generation 2)
        tcp reports [] (generation 2)
        tcp answers a ok
        tcp down a (generation 3)
            0.0 node_down a down t=down: it broke
    "#]]);
}

/// Connections that outlive their connector become unknown instead.
#[test]
fn a_new_generation_ends_the_earlier_connections() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        topology u by erl
            0.0 topology_changed u
            0.0 -> erl list
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
        u is [b c]
            0.0 node_discovered b discovered u=connecting
            0.0 node_discovered c discovered u=connecting
            0.0 topology_changed u
            0.0 -> erl connect b
            0.0 -> erl connect c
        tcp up a
            0.0 node_up a up t=up
        erl up b c
            0.0 node_up b up u=up
            0.0 node_up c up u=up
        tcp up x (generation 2)
            0.0 node_down a down t=down: its connector began a new generation of connections
        erl reports [b] (generation 2)
            0.0 node_down c down u=down: the connector does not list it any more
    "#]]);
}

#[test]
fn connections_end_with_their_connector_and_are_made_again() {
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
        tcp up x
        tcp stops
            0.0 node_down a down t=down: it crashed
            0.0 topology_changed t: connector tcp is unavailable: it crashed
        wait 5 s
        tcp up b
        tcp starts
            5.0 topology_changed t
            5.0 -> tcp connect a
            5.0 -> tcp connect b
        wait 1 s
            5.2 -> tcp connect c
    "#]]);
}

/// An unknown connection counts as up.
#[test]
fn connections_that_outlive_their_connector_are_unknown_until_listed() {
    check(expect![[r#"
        topology t by erl
            0.0 topology_changed t
            0.0 -> erl list
        t is [a b]
            0.0 node_discovered a discovered t=connecting
            0.0 node_discovered b discovered t=connecting
            0.0 topology_changed t
            0.0 -> erl connect a
            0.0 -> erl connect b
        erl up a b
            0.0 node_up a up t=up
            0.0 node_up b up t=up
        erl stops
            0.0 node_updated a up t=unknown: it crashed
            0.0 node_updated b up t=unknown: it crashed
            0.0 topology_changed t: connector erl is unavailable: it crashed
        wait 20 s
        erl starts
            20.0 topology_changed t
            20.0 -> erl list
        erl lists [a]
            20.0 node_updated a up t=up
            20.0 node_down b down t=down: the connector does not list it any more
    "#]]);
}

/// This also applies if the connector restarts repeatedly.
#[test]
fn connections_are_unknown_for_at_most_thirty_seconds() {
    check(expect![[r#"
        topology t by erl
            0.0 topology_changed t
            0.0 -> erl list
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> erl connect a
        erl up a
            0.0 node_up a up t=up
        erl stops
            0.0 node_updated a up t=unknown: it crashed
            0.0 topology_changed t: connector erl is unavailable: it crashed
        wait 15 s
        erl starts
            15.0 topology_changed t
            15.0 -> erl list
        erl stops
            15.0 topology_changed t: connector erl is unavailable: it crashed
        wait 14 s
        wait 2 s
            30.0 node_down a down t=down: its connector restarted and does not list it
    "#]]);
}

#[test]
fn a_node_that_left_while_its_connector_was_stopped_is_disconnected() {
    check(expect![[r#"
        topology t by erl
            0.0 topology_changed t
            0.0 -> erl list
        t is [a b c]
            0.0 node_discovered a discovered t=connecting
            0.0 node_discovered b discovered t=connecting
            0.0 node_discovered c discovered t=connecting
            0.0 topology_changed t
            0.0 -> erl connect a
            0.0 -> erl connect b
        erl up a b
            0.0 node_up a up t=up
            0.0 node_up b up t=up
        t +[] -[b]
            0.0 node_down b down t=down: the node left
            0.0 node_left b: the node left
        erl stops
            0.0 node_updated a up t=unknown: it crashed
            0.0 topology_changed t: connector erl is unavailable: it crashed
        t +[] -[a]
            0.0 node_down a down t=down: the node left
            0.0 node_left a: the node left
        erl starts
            0.0 topology_changed t
            0.0 -> erl list
            0.0 -> erl connect c
        erl lists [a b]
            0.0 -> erl disconnect a
    "#]]);
}

/// Connections that changed after the request may be missing from the list, or still be in it.
#[test]
fn a_list_does_not_override_later_changes() {
    check(expect![[r#"
        topology t by erl
            0.0 topology_changed t
            0.0 -> erl list
        t is [a b c]
            0.0 node_discovered a discovered t=connecting
            0.0 node_discovered b discovered t=connecting
            0.0 node_discovered c discovered t=connecting
            0.0 topology_changed t
            0.0 -> erl connect a
            0.0 -> erl connect b
        erl up a b
            0.0 node_up a up t=up
            0.0 node_up b up t=up
        erl lists [a b]
        wait 30 s
            0.2 -> erl connect c
            6.0 -> erl cancel a
            6.0 -> erl cancel b
            6.2 connect_failed c discovered t=down: the connector did not answer within 5s
            6.2 -> erl cancel c
            7.2 -> erl connect c
            13.2 -> erl cancel c
            15.2 -> erl connect c
            21.2 -> erl cancel c
            24.4 -> erl connect c
            30.0 -> erl list
        erl up c
            30.0 node_up c up t=up
        erl down a
            30.0 node_down a down t=down: it broke
        erl lists [a b]
        wait 30 s
            30.4 -> erl cancel c
            30.7 -> erl connect a
            36.7 connect_failed a down t=down: the connector did not answer within 5s
            36.7 -> erl cancel a
            37.2 -> erl connect a
            43.2 -> erl cancel a
            44.7 -> erl connect a
            50.7 -> erl cancel a
            54.5 -> erl connect a
            60.0 -> erl list
        erl lists [c]
            60.0 node_down b down t=down: the connector does not list it any more
    "#]]);
}

/// A late answer is ignored, and a failed request is repeated soon.
#[test]
fn the_list_is_requested_at_the_start_and_at_intervals() {
    check(expect![[r#"
        topology t by erl
            0.0 topology_changed t
            0.0 -> erl list
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> erl connect a
        erl lists []
        erl up a
            0.0 node_up a up t=up
        erl stops
            0.0 node_updated a up t=unknown: it crashed
            0.0 topology_changed t: connector erl is unavailable: it crashed
        erl starts
            0.0 topology_changed t
            0.0 -> erl list
        erl stops
            0.0 topology_changed t: connector erl is unavailable: it crashed
        erl starts
            0.0 topology_changed t
            0.0 -> erl list
        erl gives no list, failed: timeout
        wait 1 s
            1.0 -> erl list
        erl lists [a]
            1.0 node_updated a up t=up
        wait 29 s
        wait 31 s
            31.0 -> erl list
            37.0 -> erl cancel list
            38.0 -> erl list
            44.0 topology_changed t: connector erl cannot list its connections: the connector did not answer within 5s
            44.0 -> erl cancel list
            45.6 -> erl list
            51.6 -> erl cancel list
            54.2 -> erl list
            60.2 -> erl cancel list
        erl lists []
        erl lists []
        wait 29 s
            64.5 -> erl list
            70.5 -> erl cancel list
            76.3 -> erl list
            82.3 -> erl cancel list
    "#]]);
}

#[test]
fn a_connector_fails_to_list_its_connections() {
    check(expect![[r#"
        topology t by erl
            0.0 topology_changed t
            0.0 -> erl list
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> erl connect a
        erl answers a ok
            0.0 node_up a up t=up
        erl gives no list, failed: no socket
        wait 1 s
            1.0 -> erl list
        erl gives no list, failed: no socket
            1.0 topology_changed t: connector erl cannot list its connections: no socket
        wait 2 s
            3.0 -> erl list
        erl lists [a]
            3.0 topology_changed t
    "#]]);
}

#[test]
fn a_connector_without_a_list_gets_only_one_list_request() {
    check(expect![[r#"
        topology t by erl
            0.0 topology_changed t
            0.0 -> erl list
        erl gives no list, ok
        wait 3600 s
    "#]]);
}

/// This applies only to connectors that use addresses. An additional address, or another order, changes no
/// connection.
#[test]
fn a_node_with_a_new_address_is_connected_again() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        topology u by erl
            0.0 topology_changed u
            0.0 -> erl list
        tcp will answer ok
        erl will answer ok
        t is [a:1.1]
            0.0 node_discovered a:1.1 discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a:1.1
            0.0 node_up a:1.1 up t=up
        u is [a:1.1]
            0.0 node_updated a:1.1 up t=up u=connecting
            0.0 topology_changed u
            0.0 -> erl connect a:1.1
            0.0 node_updated a:1.1 up t=up u=up
        t +[a:1.2:1.1] -[]
            0.0 node_updated a:1.2:1.1 up t=up u=up
        t +[a:1.2] -[]
            0.0 node_updated a:1.2:1.1 up t=up u=up
            0.0 -> tcp disconnect a
            0.0 node_updated a:1.2:1.1 up t=down u=up: it was disconnected
            0.0 -> tcp connect a:1.2
            0.0 node_updated a:1.2:1.1 up t=up u=up
        wait 1 s
    "#]]);
}

#[test]
fn the_connections_of_a_removed_connector_stay() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
        tcp answers a ok
            0.0 node_up a up t=up
        remove tcp
            0.0 node_down a down t=down: its connector was removed
        wait 60 s
    "#]]);
}

#[test]
fn a_connection_lost_during_its_disconnect_is_forgotten() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
        tcp answers a ok
            0.0 node_up a up t=up
        t +[] -[a]
            0.0 node_down a down t=down: the node left
            0.0 node_left a: the node left
            0.0 -> tcp disconnect a
        tcp down a
        explain a
            tcp down, 0 failures, next None
                0.0 None
        tcp stops
            0.0 topology_changed t: connector tcp is unavailable: it crashed
        explain a
            nothing
    "#]]);
}

#[test]
fn a_connector_cannot_add_strangers_without_end() {
    let mut scenario = Scenario::with(Connect::Tcp, "a");
    let now = scenario.now();
    let strangers = (0..20_000).map(|number| format!("stranger{number}@h").parse().unwrap()).collect();
    let list = ConnectorInput::Listed { generation: 1, operation: None, nodes: strangers };
    scenario.membership.handle_connector(CONNECTOR, list, now);

    let status = scenario.membership.snapshot().topologies[&topology()].clone();
    assert_eq!(status.health, Health::Degraded);
    assert!(status.reason.as_ref().unwrap().message().contains("10000 or more connections"));
    assert!(scenario.membership.connectors[&CONNECTOR].connections().len() <= 10_001);
}

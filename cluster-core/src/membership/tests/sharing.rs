//! Nodes that several topologies report.

use expect_test::expect;

use super::check;

/// The connection ends when no topology reports the node any more.
#[test]
fn topologies_with_the_same_connector_share_a_connection() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        topology u by tcp
            0.0 topology_changed u
        tcp will answer ok
        t is [a~eu]
            0.0 node_discovered a~eu discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
            0.0 node_up a~eu up t=up
        u is [a~us]
            0.0 node_updated a~eu up t=up u=up
            0.0 topology_changed u
        t +[] -[a]
            0.0 node_updated a~us up u=up: the node left
        u +[] -[a]
            0.0 node_down a~us down u=down: the node left
            0.0 node_left a: the node left
            0.0 -> tcp disconnect a
    "#]]);
}

#[test]
fn an_address_from_another_topology_does_not_end_the_connection() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        topology u by tcp
            0.0 topology_changed u
        tcp will answer ok
        u is [a:1.1]
            0.0 node_discovered a:1.1 discovered u=connecting
            0.0 topology_changed u
            0.0 -> tcp connect a:1.1
            0.0 node_up a:1.1 up u=up
        t is [a:2.2]
            0.0 node_updated a:2.2:1.1 up t=up u=up
            0.0 topology_changed t
        wait 5 s
    "#]]);
}

#[test]
fn a_member_is_up_while_one_of_its_connections_is_up() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        topology u by erl
            0.0 topology_changed u
            0.0 -> erl list
        tcp will answer ok
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
            0.0 node_up a up t=up
        u is [a]
            0.0 node_updated a up t=up u=connecting
            0.0 topology_changed u
            0.0 -> erl connect a
        erl will answer ok
            0.0 node_updated a up t=up u=up
        tcp will be silent
        tcp down a
            0.0 node_updated a up t=down u=up: it broke
        u +[] -[a]
            0.0 node_down a down t=down: the node left
            0.0 -> erl disconnect a
    "#]]);
}

#[test]
fn a_topology_without_a_connector_does_not_decide_if_another_has_one() {
    check(expect![[r#"
        topology n by none
            0.0 topology_changed n
        topology t by tcp
            0.0 topology_changed t
        n is [a]
            0.0 node_discovered a discovered n=none
            0.0 node_up a up n=none
            0.0 topology_changed n
        t is [a]
            0.0 node_down a down n=none t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
        tcp will answer ok
            0.0 node_up a up n=none t=up
        tcp will be silent
        tcp down a
            0.0 node_down a down n=none t=down: it broke
        t +[] -[a]
            0.0 node_up a up n=none: the node left
    "#]]);
}

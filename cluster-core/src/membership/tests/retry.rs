//! Failed attempts to connect, and connectors that are not available.

use expect_test::expect;

use super::{super::Dials, check, world::World};
use crate::log::event::EventKind;

/// The waits grow up to the maximum. `connect_failed` is sent for the first failure, and for each new reason.
#[test]
fn failed_attempts_are_repeated_indefinitely() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        tcp will answer failed: refused
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
            0.0 connect_failed a discovered t=down: refused
        wait 60 s
            0.7 -> tcp connect a
            2.1 -> tcp connect a
            4.6 -> tcp connect a
            9.1 -> tcp connect a
            16.9 -> tcp connect a
            23.1 -> tcp connect a
            28.2 -> tcp connect a
            33.7 -> tcp connect a
            40.0 -> tcp connect a
            44.5 -> tcp connect a
            49.8 -> tcp connect a
            57.4 -> tcp connect a
        tcp will answer failed: no route
        wait 10 s
            65.0 -> tcp connect a
            65.0 connect_failed a discovered t=down: no route
            69.2 -> tcp connect a
        tcp will answer ok
        wait 20 s
            76.3 -> tcp connect a
            76.3 node_up a up t=up
        tcp will answer failed: no route
        tcp down a
            90.0 node_down a down t=down: it broke
        wait 2 s
            90.8 -> tcp connect a
            90.8 connect_failed a down t=down: no route
            91.7 -> tcp connect a
    "#]]);
}

#[test]
#[ignore = "make test-long"]
fn long_the_wait_between_attempts_is_limited() {
    let mut world = World::new();
    world.run_script("topology t by tcp\ntcp will answer failed: refused\nt is [a b c]\nwait 86400 s");
    let attempts = world.output.matches("-> tcp connect").count();
    // Half of a wait is random: with a cap of 8 s it is 4 to 8 s.
    assert!((3 * 10_800..=3 * 21_600).contains(&attempts), "{attempts} attempts");
    let events = world.events.iter().filter(|event| event.kind == EventKind::ConnectFailed).count();
    assert_eq!(events, 3);
    let failed = u64::try_from(attempts).unwrap();
    assert_eq!(world.membership.dials(), Dials { connected: 0, failed });
    world.run_script("tcp will answer ok\nwait 10 s");
    assert_eq!(world.membership.dials(), Dials { connected: 3, failed });
}

/// Such an attempt has not failed. It causes no event, and starts again as soon as possible.
#[test]
fn an_attempt_starts_again_when_its_connector_is_available() {
    check(expect![[r#"
        topology t by erl
            0.0 topology_changed t
            0.0 -> erl list
        erl will be silent
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> erl connect a
        erl unavailable: no BEAM node yet
            0.0 topology_changed t: connector erl is unavailable: no BEAM node yet
        wait 60 s
            6.0 -> erl cancel list
            6.0 -> erl cancel a
            7.0 -> erl list
            13.0 -> erl cancel list
            14.9 -> erl list
            20.9 -> erl cancel list
            24.1 -> erl list
            30.1 -> erl cancel list
            35.4 -> erl list
            41.4 -> erl cancel list
            45.7 -> erl list
            51.7 -> erl cancel list
            57.5 -> erl list
        erl will answer ok
        erl available
            60.0 topology_changed t
            60.0 -> erl connect a
            60.0 node_up a up t=up
    "#]]);
}

/// There is one `topology_changed`, and all nodes are connected when the connector is available again.
#[test]
fn an_unavailable_connector_starts_no_attempts() {
    check(expect![[r#"
        topology t by erl
            0.0 topology_changed t
            0.0 -> erl list
        erl unavailable: no BEAM node yet
            0.0 topology_changed t: connector erl is unavailable: no BEAM node yet
        erl unavailable: no BEAM node yet
        t is [a b]
            0.0 node_discovered a discovered t=connecting
            0.0 node_discovered b discovered t=connecting
        wait 3 s
        t +[c] -[a]
            3.0 node_left a: the node left
            3.0 node_discovered c discovered t=connecting
        wait 3 s
            6.0 -> erl cancel list
        erl available
            6.0 topology_changed t
            6.0 -> erl connect c
            6.0 -> erl connect b
    "#]]);
}

#[test]
fn at_most_dials_max_attempts_start_at_the_same_time() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [c d]
            0.0 node_discovered c discovered t=connecting
            0.0 node_discovered d discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect c
            0.0 -> tcp connect d
        wait 1 s
        t +[a b] -[]
            1.0 node_discovered a discovered t=connecting
            1.0 node_discovered b discovered t=connecting
            1.0 -> tcp connect a
            1.0 -> tcp connect b
        tcp answers d ok
            1.0 node_up d up t=up
        tcp answers c failed: refused
            1.0 connect_failed c discovered t=down: refused
        tcp answers a ok
            1.0 node_up a up t=up
        wait 1 s
            1.7 -> tcp connect c
    "#]]);
}

/// It counts as failed and is repeated. Its late result is ignored.
#[test]
fn an_attempt_without_a_result_is_cancelled_after_its_deadline() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
        wait 6 s
            6.0 connect_failed a discovered t=down: the connector did not answer within 5s
            6.0 -> tcp cancel a
        tcp answers a ok
        wait 1 s
            6.7 -> tcp connect a
        tcp answers a ok
            7.0 node_up a up t=up
    "#]]);
}

#[test]
fn a_disconnect_without_a_result_is_repeated() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        tcp will answer ok
        t is [a]
            0.0 node_discovered a discovered t=connecting
            0.0 topology_changed t
            0.0 -> tcp connect a
            0.0 node_up a up t=up
        tcp will be silent
        t +[] -[a]
            0.0 node_down a down t=down: the node left
            0.0 node_left a: the node left
            0.0 -> tcp disconnect a
        wait 6 s
            6.0 -> tcp cancel a
        wait 1 s
            6.7 -> tcp disconnect a
    "#]]);
}

#[test]
fn nodes_that_left_while_the_connector_was_unavailable_are_not_connected() {
    let mut world = World::new();
    world.run_script("topology t by tcp\ntcp unavailable: no BEAM node yet\nt is [x]");
    for _ in 0..50 {
        world.run_script("t +[a b] -[] for 5 s\nt +[b!] -[a]\nt +[b] -[]\nt +[] -[b]");
    }
    world.run_script("tcp stops\ntcp starts");
    let dials = world.output.lines().filter(|line| line.contains("-> tcp connect")).count();
    assert_eq!(dials, 1, "only x is still a member");
}

/// `explain` also shows which topologies report the node, and until when.
#[test]
fn explain_shows_the_last_attempts_and_the_next_one() {
    check(expect![[r#"
        topology t by tcp
            0.0 topology_changed t
        t receives heartbeats
        t has [] for 30 s
            0.0 topology_changed t
        t +[] -[a/3]
        t +[a/4] -[] for 60 s
            0.0 node_discovered a/4 discovered t=connecting
            0.0 -> tcp connect a
        tcp answers a failed: refused
            0.0 connect_failed a/4 discovered t=down: refused
        wait 1 s
        t +[a/4] -[] for 60 s
            1.0 -> tcp connect a
        tcp answers a failed: no route
            1.0 connect_failed a/4 discovered t=down: no route
        explain a
            by t: a@h{".incarnation": "4"} since 0.0 renewed 1.0 expires Some(61.0)
            tcp down, 2 failures, next Some(2.4)
                0.0 Some("refused")
                1.0 Some("no route")
        explain b
            nothing
        t is []
            1.0 node_left a: no longer reported by its strategy
        t is []
        explain a
            nothing
    "#]]);
}

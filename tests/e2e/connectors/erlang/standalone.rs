//! The mode `standalone`: the daemon is itself a hidden Erlang node.

use test_support::free_port;

use super::{A, B, Beam, Site, by_epmd, check_no_nodedown, set};
use crate::harness::host::Host;

const M: &str = "m@127.0.0.1";
const N: &str = "n@127.0.0.1";
const STANDALONE: &str = "mode = \"standalone\"";

/// Waits until a node is connected to exactly these hidden nodes.
#[track_caller]
fn wait_hidden(beam: &Beam, nodes: &[&str]) {
    let nodes = set(nodes.iter().copied());
    beam.wait_until(&format!("hidden connections to {nodes:?}"), || beam.hidden() == nodes);
}

/// The daemon answers pings and is registered at epmd. It does not connect the nodes to each other.
#[test]
#[ignore = "needs erlang"]
fn connects_to_the_listed_nodes() {
    let site = Site::new();
    let beams = [A, B].map(|node| site.beam(node, &[]));
    let host = site.host(M, &by_epmd(&[A, B]), STANDALONE);
    host.wait_up(&[A, B, M]);
    host.check_members_match_events();
    for beam in &beams {
        wait_hidden(beam, &[M]);
        assert_eq!(beam.eval(&format!("net_adm:ping('{M}').")), "pong");
        assert_eq!(beam.eval("nodes()."), "[]");
    }
    assert_eq!(site.epmd.names(), set(["a", "b", "m"]));
}

#[test]
#[ignore = "needs erlang"]
fn nodes_with_libcluster_connect_to_the_daemon() {
    let site = Site::new();
    let beam = site.beam(A, &[]);
    assert_eq!(beam.eval(&format!("steered:gossip({}, {{230,1,1,251}}).", site.gossip_port)), "ok");
    let host = site.host(M, &site.by_gossip(), STANDALONE);
    beam.wait_line(&format!("connected to {M}"));
    wait_hidden(&beam, &[M]);
    assert_eq!(beam.eval(&format!("net_adm:ping('{M}').")), "pong");
    host.wait("the local node to be up", |view| view.state(M) == Some("up"));
}

#[test]
#[ignore = "needs erlang"]
fn connects_again_after_a_lost_connection() {
    let site = Site::new();
    let mut a = site.beam(A, &[]);
    let host = site.host(M, &by_epmd(&[A]), STANDALONE);
    host.wait_up(&[A, M]);
    a.kill();
    host.wait("a down", |view| view.state(A) == Some("down"));
    a.restart();
    host.wait_up(&[A, M]);
    assert_eq!(a.eval(&format!("erlang:disconnect_node('{M}').")), "true");
    host.wait("a up again", |view| view.events_of("node_up", A).count() == 3 && view.state(A) == Some("up"));
    wait_hidden(&a, &[M]);
}

/// A restart of epmd closes no connection.
#[test]
#[ignore = "needs erlang"]
fn registers_again_after_a_restart_of_epmd() {
    let mut site = Site::new();
    let a = site.beam(A, &[]);
    let host = site.host(M, &by_epmd(&[A]), STANDALONE);
    host.wait_up(&[A, M]);
    site.epmd.kill();
    site.epmd.restart();
    site.epmd.wait_names("the registration of the daemon", |names| names.contains("m"));
    let b = site.beam(B, &[]);
    assert_eq!(b.eval(&format!("net_adm:ping('{M}').")), "pong");
    wait_hidden(&a, &[M]);
    assert_eq!(host.view().count("node_down"), 0, "{}", host.view());
}

/// When the daemon stops, it is no longer registered at epmd, and the nodes stay connected to each other.
#[test]
#[ignore = "needs erlang"]
fn unregisters_when_it_stops() {
    let site = Site::new();
    let beams = [A, B].map(|node| site.beam(node, &[]));
    beams[1].await_ready();
    assert_eq!(beams[0].eval(&format!("net_kernel:connect_node('{B}').")), "true");
    let host = site.host(M, &by_epmd(&[A, B]), STANDALONE);
    host.wait_up(&[A, B, M]);
    assert!(host.terminate().success(), "{}", host.log());
    site.epmd.wait_names("the daemon to be unregistered", |names| !names.contains("m"));
    for beam in &beams {
        wait_hidden(beam, &[]);
    }
    check_no_nodedown(&beams);
}

/// A node that no strategy reports can connect to the daemon, but is not a member. The topology lists it as
/// unmanaged.
#[test]
#[ignore = "needs erlang"]
fn lists_unmanaged_connections() {
    let site = Site::new();
    let beams = [A, B].map(|node| site.beam(node, &[]));
    let host = site.host(M, &by_epmd(&[A]), STANDALONE);
    host.wait_up(&[A, M]);
    assert_eq!(beams[1].eval(&format!("net_adm:ping('{M}').")), "pong");
    host.wait_for("the unmanaged connection", || {
        let unmanaged = host.topology("t")["unmanaged"].clone();
        (unmanaged.as_array()?.iter().any(|node| node == B)).then_some(())
    });
    host.wait_up(&[A, M]);
    wait_hidden(&beams[1], &[M]);
}

/// The daemon and a node connect to each other at about the same time, again and again. Each time, one
/// connection remains.
#[test]
#[ignore = "needs erlang"]
fn simultaneous_connections_with_a_node_result_in_one() {
    // The connection from the node with the greater name remains, so test both orders.
    for node in [A, "z@127.0.0.1"] {
        let site = Site::new();
        let beam = site.beam(node, &[]);
        let host = site.host(M, &by_epmd(&[node]), STANDALONE);
        host.wait_up(&[node, M]);
        for round in 0..20 {
            // The daemon waits about 100 ms before its first attempt.
            let milliseconds = 10 * round;
            let again = beam.eval(&format!(
                "erlang:disconnect_node('{M}'), timer:sleep({milliseconds}), net_kernel:connect_node('{M}')."
            ));
            assert!(["true", "false"].contains(&again.as_str()), "{again}");
            wait_hidden(&beam, &[M]);
        }
        host.wait_up(&[node, M]);
        assert_eq!(beam.eval(&format!("net_adm:ping('{M}').")), "pong");
    }
}

#[test]
#[ignore = "needs erlang"]
fn simultaneous_connections_of_two_daemons_result_in_one() {
    let site = Site::new();
    let nodes = [M, N];
    let mut hosts = nodes.map(|node| site.host(node, &by_epmd(&nodes), STANDALONE));
    for round in 0..10 {
        for host in &hosts {
            host.wait_up(&nodes);
        }
        for host in &hosts {
            if round % 2 == 0 {
                host.kill();
            } else {
                assert!(host.terminate().success(), "{}", host.log());
            }
        }
        // epmd frees a name when it detects the end of the daemon.
        site.epmd.wait_names("no registered names", |names| names.is_empty());
        hosts.iter_mut().for_each(Host::restart);
    }
    for host in &hosts {
        host.wait_up(&nodes);
    }
}

/// A standalone daemon connects to nodes that their own daemons connect to each other.
#[test]
#[ignore = "needs erlang"]
fn works_next_to_daemons_of_the_nodes() {
    let site = Site::new();
    let pairs = [A, B].map(|node| site.pair(node, &[], &by_epmd(&[A, B]), ""));
    let standalone = site.host(M, &by_epmd(&[A, B]), STANDALONE);
    standalone.wait_up(&[A, B, M]);
    super::wait_formed(&pairs);
    check_no_nodedown(pairs.iter().map(|pair| &pair.beam));
}

/// After `net_ticktime`, a frozen node is `down`. It is up again when it continues.
#[test]
#[ignore = "needs erlang"]
fn a_frozen_node_is_down_until_it_continues() {
    let site = Site::new();
    let a = site.beam(A, &["-kernel", "net_ticktime", "8"]);
    let host = site.host(M, &by_epmd(&[A]), "mode = \"standalone\", net_ticktime = \"8s\"");
    host.wait_up(&[A, M]);
    a.freeze();
    host.wait("a down", |view| view.events_of("node_down", A).count() == 1);
    a.thaw();
    host.wait_up(&[A, M]);
    wait_hidden(&a, &[M]);
}

/// With a fixed port for all nodes, epmd is not needed.
#[test]
#[ignore = "needs erlang"]
fn connects_without_epmd() {
    let site = Site::new();
    site.epmd.kill();
    let port = free_port().to_string();
    let node = "a@127.0.0.2";
    let arguments = ["-erl_epmd_port", &port, "-kernel", "inet_dist_use_interface", "{127,0,0,2}"];
    let beam = site.beam(node, &arguments);
    let options = format!("mode = \"standalone\", port = {port}, listen = \"127.0.0.1\"");
    let host = site.host(M, &by_epmd(&[node]), &options);
    host.wait_up(&[node, M]);
    assert_eq!(beam.eval(&format!("erlang:disconnect_node('{M}'), net_adm:ping('{M}').")), "pong");
}

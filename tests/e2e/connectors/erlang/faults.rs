//! Failures of epmd, of a daemon, and of nodes that freeze.

use super::{A, ALL, B, C, LENIENT, Pair, Site, by_epmd, check_no_nodedown, wait_connected, wait_formed};

/// If epmd ends, all connections stay. After its restart, nodes register again, and a new node is connected.
#[test]
#[ignore = "needs erlang"]
fn long_a_restart_of_epmd_disconnects_no_node() {
    let mut site = Site::new();
    let pairs = [A, B].map(|node| site.pair(node, &[], &by_epmd(&ALL), ""));
    wait_formed_two(&pairs);
    site.epmd.kill();
    for pair in &pairs {
        pair.host.wait("the failure", |view| view.events_of("connect_failed", C).count() >= 1);
    }
    site.epmd.restart();
    // Nodes register again after two seconds. A new node that starts earlier would learn of a node that it
    // cannot reach yet. OTP takes that for a partition (prevent_overlapping_partitions), with or without
    // `cluster-host`.
    site.epmd.wait_names("both nodes to register again", |names| {
        ["a", "b"].iter().all(|name| names.contains(*name))
    });
    let c = site.pair(C, &[], &by_epmd(&ALL), "");
    wait_formed(pairs.iter().chain([&c]));
    check_no_nodedown(pairs.iter().chain([&c]).map(|pair| &pair.beam));
}

fn wait_formed_two(pairs: &[Pair; 2]) {
    for (pair, other) in [(&pairs[0], B), (&pairs[1], A)] {
        pair.host.wait(other, |view| view.state(other) == Some("up"));
        pair.beam.wait_nodes([other]);
    }
}

/// Two daemons connect their nodes to each other at the same time, again and again. Each time, one connection
/// remains.
#[test]
#[ignore = "needs erlang"]
fn long_simultaneous_connections_result_in_one() {
    let site = Site::new();
    let strategy = by_epmd(&[A, B]);
    let pairs = [A, B].map(|node| site.pair(node, LENIENT, &strategy, ""));
    wait_formed(&pairs);
    for round in 1..=20 {
        let (beam, other) = (&pairs[round % 2].beam, pairs[(round + 1) % 2].beam.node());
        assert_eq!(beam.eval(&format!("erlang:disconnect_node('{other}').")), "true", "round {round}");
        wait_connected(pairs.iter().map(|pair| &pair.beam));
    }
    wait_formed(&pairs);
}

/// After the net tick time, a frozen node is `down` for its own daemon and for the others. It is up again
/// when it continues.
#[test]
#[ignore = "needs erlang"]
fn long_a_frozen_node_is_down_until_it_continues() {
    let site = Site::new();
    let trio = site.trio(&["-kernel", "net_ticktime", "8"], &by_epmd(&ALL), "");
    let [a, b, c] = &trio;
    c.beam.freeze();
    for pair in [a, b] {
        pair.host.wait("c down", |view| view.events_of("node_down", C).count() >= 1);
    }
    c.host.wait("the local node to be down", |view| view.events_of("node_down", C).count() >= 1);
    c.beam.thaw();
    wait_formed(&trio);
}

/// With the default tick, only the failure detector can report the node.
#[test]
#[ignore = "needs erlang"]
fn long_the_failure_detector_reports_a_frozen_node_that_stays_connected() {
    let site = Site::new();
    let (nodes, cookie, port) = (by_epmd(&[A, B]), site.cookie_option(), test_support::free_port());
    let pairs = [A, B].map(|node| Pair {
        beam: site.beam(node, &[]),
        host: site.launch(format!(
            "[node]\nname = '{node}'\n[failure_detector]\nsecret = 'secret'\nport = {port}\n\
             [topologies.t]\n{nodes}\nconnect = {{ erlang = {{ {cookie} }} }}\n"
        )),
    });
    wait_formed(&pairs);
    let [a, b] = &pairs;
    b.beam.freeze();
    for pair in &pairs {
        pair.host
            .wait("b frozen", |view| view.events_of("node_down", B).any(|it| it["reason_code"] == "frozen"));
    }
    b.beam.thaw();
    wait_formed(&pairs);
    check_no_nodedown([&a.beam, &b.beam]);
}

#[test]
#[ignore = "needs erlang"]
fn long_a_frozen_daemon_disconnects_no_node() {
    use rustix::process::Signal;
    let site = Site::new();
    let trio = site.trio(&["-kernel", "net_ticktime", "8"], &by_epmd(&ALL), "");
    let [a, b, c] = &trio;
    c.host.signal(Signal::STOP);
    c.beam.wait_until("the end of the daemon's connection", || c.beam.hidden().is_empty());
    check_no_nodedown([&a.beam, &b.beam, &c.beam]);
    c.host.signal(Signal::CONT);
    c.beam.wait_until("the daemon to connect again", || c.beam.hidden().len() == 1);
    wait_formed(&trio);
    check_no_nodedown([&a.beam, &b.beam, &c.beam]);
}

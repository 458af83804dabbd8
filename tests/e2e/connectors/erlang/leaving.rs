//! Connections of a node when its daemon stops, and when a strategy no longer reports a member.

use std::fs;

use super::{A, ALL, B, Beam, C, LENIENT, Pair, Site, by_epmd, check_no_nodedown, reasons, wait_formed};
use crate::harness::host::outcome;

/// Waits until the node has closed the connection of its daemon.
#[track_caller]
fn wait_without_daemon(pair: &Pair) {
    pair.beam.wait_until("the end of the daemon's connection", || pair.beam.hidden().is_empty());
}

#[test]
#[ignore = "needs erlang"]
fn long_a_stopped_or_killed_daemon_disconnects_no_node() {
    let site = Site::new();
    let [a, b, mut c] = site.trio(&[], &by_epmd(&ALL), "");
    for gently in [true, false] {
        if gently {
            assert!(c.host.terminate().success(), "{}", c.host.log());
        } else {
            c.host.kill();
        }
        wait_without_daemon(&c);
        a.beam.wait_nodes([B, C]);
        c.beam.wait_nodes([A, B]);
        assert_eq!(a.host.view().count("node_down"), 0, "{}", a.host.view());
        c.host.restart();
        wait_formed([&a, &b, &c]);
        check_no_nodedown([&a.beam, &b.beam, &c.beam]);
    }
}

/// When a reload restarts the connector, the node stays up with all connections.
#[test]
#[ignore = "needs erlang"]
fn long_a_reload_of_the_connector_disconnects_no_node() {
    let site = Site::new();
    let trio = site.trio(&[], &by_epmd(&ALL), "disconnect_live = \"auto\"");
    for option in ["disconnect_live = \"never\"", "disconnect_live = \"auto\"", "disconnect_live = \"never\""]
    {
        for pair in &trio {
            let text = fs::read_to_string(pair.host.config_file()).unwrap();
            let (before, after) = text.split_once("disconnect_live = ").unwrap();
            let (_, after) = after.split_once(" }").unwrap();
            let text = format!("{before}{option} }}{after}");
            fs::write(pair.host.config_file(), text).unwrap();
            let (code, text, errors) = outcome(&pair.host.cli("reload"));
            assert_eq!((code, errors.as_str()), (Some(0), ""), "{text}");
        }
        wait_formed(&trio);
        for pair in &trio {
            pair.host.wait_for("all connections in the new instance", || {
                let view = pair.host.view();
                let connections = ALL
                    .iter()
                    .filter_map(|node| view.members.get(*node)?["topologies"][0]["connection"].as_str());
                (connections.filter(|connection| *connection == "up").count() == 2).then_some(())
            });
            assert_eq!(pair.host.view().count("node_down"), 0, "{}", pair.host.view());
        }
    }
    check_no_nodedown(trio.iter().map(|pair| &pair.beam));
}

const BY_LOCAL_EPMD: &str = "strategy = \"local_epmd\"\nprune = { after = \"1s\" }";

/// Closes the node's connection to epmd, so it is no longer registered there. The node itself does not react.
#[track_caller]
fn unregister(site: &Site, beam: &Beam) {
    let closed = beam.eval(&format!(
        "[port_close(P) || P <- erlang:ports(), {{ok, {{_, {}}}}} <- [inet:peername(P)]].",
        site.epmd.port()
    ));
    assert_eq!(closed, "[true]");
    let name = beam.node().split_once('@').unwrap().0;
    site.epmd.wait_names("the name to disappear", |names| !names.contains(name));
}

/// A running node that the strategy no longer reports leaves the member list, but stays connected. With the
/// defaults of OTP, to disconnect it would disconnect other nodes too. The topology lists the connection as
/// unmanaged.
#[test]
#[ignore = "needs erlang"]
fn long_a_running_node_stays_connected_with_otp_defaults() {
    for (arguments, option) in
        [(&[][..], ""), (&["-kernel", "connect_all", "true"], ""), (LENIENT, "disconnect_live = \"never\"")]
    {
        let site = Site::new();
        let mut trio = site.trio(arguments, BY_LOCAL_EPMD, option);
        unregister(&site, &trio[2].beam);
        for pair in &trio[..2] {
            pair.host.wait("c to leave", |view| view.events_of("node_left", C).count() == 1);
            pair.host.wait_for("the unmanaged connection", || {
                let unmanaged = pair.host.topology("t")["unmanaged"].clone();
                (unmanaged.as_array()?.iter().any(|node| node == C)).then_some(())
            });
            let reasons = reasons(&pair.host, "node_left", C);
            assert!(!reasons[0].is_empty(), "the event must have a reason");
        }
        // A restarted daemon also keeps this connection.
        trio[0].host.kill();
        trio[0].host.restart();
        trio[0].host.wait_up(&[A, B]);
        trio[0].beam.wait_nodes([B, C]);
        check_no_nodedown(trio.iter().map(|pair| &pair.beam));
    }
}

/// A running node that the strategy no longer reports is disconnected if this affects no other node, or with
/// `disconnect_live = "always"`.
#[test]
#[ignore = "needs erlang"]
fn long_a_running_node_is_disconnected_if_otp_keeps_the_others() {
    for (arguments, option) in
        [(LENIENT, ""), (&["-kernel", "connect_all", "false"], ""), (LENIENT, "disconnect_live = \"always\"")]
    {
        let site = Site::new();
        let trio = site.trio(arguments, BY_LOCAL_EPMD, option);
        // Otherwise, its own daemon would connect it again.
        trio[2].host.kill();
        unregister(&site, &trio[2].beam);
        for (pair, other) in [(&trio[0], B), (&trio[1], A)] {
            pair.host.wait("c to leave", |view| view.events_of("node_left", C).count() == 1);
            pair.beam.wait_nodes([other]);
            let downs = pair.beam.nodedowns();
            assert!(downs.iter().all(|down| down.starts_with(C)), "{downs:?}");
        }
        trio[2].beam.wait_nodes::<&str>([]);
    }
}

#[test]
#[ignore = "needs erlang"]
fn long_a_node_that_ended_leaves() {
    let site = Site::new();
    let [a, b, c] = site.trio(&[], BY_LOCAL_EPMD, "");
    c.host.terminate();
    c.beam.terminate();
    for (pair, other) in [(&a, B), (&b, A)] {
        pair.host.wait_up(&[A, B]);
        pair.beam.wait_nodes([other]);
        pair.host.check_members_match_events();
    }
}

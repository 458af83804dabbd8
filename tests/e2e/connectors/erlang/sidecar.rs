//! A daemon next to its Erlang node: it requests connections from the node, and detects lost connections.

use std::fs;

use test_support::free_port;

use super::{
    A, ALL, B, Beam, C, COOKIE, LENIENT, Pair, Site, by_epmd, check_no_nodedown, reasons, wait_formed,
    wait_refused,
};
use crate::harness::host::private_directory;

/// Three nodes in a configured list are connected, each by its own daemon.
#[test]
#[ignore = "needs erlang"]
fn smoke_erlang_three_form_by_a_list() {
    let site = Site::new();
    let trio = site.trio(&[], &by_epmd(&ALL), "");
    for pair in &trio {
        pair.host.check_members_match_events();
        let view = pair.host.view();
        for node in ALL.iter().filter(|node| **node != pair.beam.node()) {
            assert_eq!(view.members[*node]["topologies"][0]["connection"], "up", "{view}");
        }
        assert_eq!(pair.host.topology("t")["connector"], "erlang");
        assert_eq!(pair.beam.hidden().len(), 1, "the connection of its daemon");
    }
    check_no_nodedown(trio.iter().map(|pair| &pair.beam));
}

/// Three nodes whose daemons receive each other's heartbeats are connected, without any list.
#[test]
#[ignore = "needs erlang"]
fn smoke_erlang_three_form_by_gossip() {
    let site = Site::new();
    let trio = site.trio(&[], &site.by_gossip(), "");
    for pair in &trio {
        pair.host.check_members_match_events();
    }
    check_no_nodedown(trio.iter().map(|pair| &pair.beam));
}

/// Three nodes that are registered at the same epmd are connected.
#[test]
#[ignore = "needs erlang"]
fn smoke_erlang_three_form_by_the_local_epmd() {
    let site = Site::new();
    site.trio(&[], "strategy = \"local_epmd\"", "");
}

/// Nodes on the hosts in `.hosts.erlang` are connected. Changes of the file take effect.
#[test]
#[ignore = "needs erlang"]
fn long_two_form_by_a_hosts_file() {
    let site = Site::new();
    let home = private_directory();
    let file = home.path().join(".hosts.erlang");
    fs::write(&file, "'127.0.0.9'.\n").unwrap();
    let beams = [A, B].map(|node| site.beam(node, &[]));
    let config = format!(
        "[node]\nname = \"{A}\"\n[topologies.t]\nstrategy = \"erlang_hosts\"\nconnect = {{ erlang = {{ {} }} }}\n",
        site.cookie_option()
    );
    let host = site.launch_with(config, &[("HOME", home.path().to_str().unwrap())]);
    host.wait("the local node to be up", |view| view.state(A) == Some("up"));
    fs::write(&file, "'127.0.0.9'.\n'127.0.0.1'.\n").unwrap();
    host.wait_up(&[A, B]);
    super::wait_connected(&beams);
}

/// Nodes with `cluster-host` and nodes that imitate libcluster form one cluster. They only have heartbeats in common.
#[test]
#[ignore = "needs erlang"]
fn long_connects_nodes_with_a_libcluster_stand_in() {
    let site = Site::new();
    let libcluster = [C, "d@127.0.0.1"].map(|node| {
        let beam = site.beam(node, &[]);
        for function in ["gossip", "send_heartbeats"] {
            let call = format!("steered:{function}({}, {{230,1,1,251}}).", site.gossip_port);
            assert_eq!(beam.eval(&call), "ok");
        }
        beam
    });
    let pairs = [A, B].map(|node| site.pair(node, &[], &site.by_gossip(), ""));
    for pair in &pairs {
        pair.host.wait_up(&[A, B, C, "d@127.0.0.1"]);
    }
    super::wait_connected(pairs.iter().map(|pair| &pair.beam).chain(&libcluster));
}

/// A topology without `connect` uses the connector `erlang`, with the cookie in the home directory.
#[test]
#[ignore = "needs erlang"]
fn long_the_default_connector_is_erlang() {
    let site = Site::new();
    let beams = [A, B].map(|node| site.beam(node, &[]));
    let home = private_directory();
    fs::rename(site.write_cookie("other", COOKIE), home.path().join(".erlang.cookie")).unwrap();
    let config = format!("[node]\nname = \"{A}\"\n[topologies.t]\n{}\n", by_epmd(&[A, B]));
    let host = site.launch_with(config, &[("HOME", home.path().to_str().unwrap())]);
    host.wait_up(&[A, B]);
    super::wait_connected(&beams);
}

/// A release has its cookie in `RELEASE_COOKIE`. The option `epmd_port` replaces `ERL_EPMD_PORT`.
#[test]
#[ignore = "needs erlang"]
fn long_reads_the_cookie_from_the_environment() {
    let site = Site::new();
    let beams = [A, B].map(|node| site.beam(node, &[]));
    let config = format!(
        "[node]\nname = \"{A}\"\n[topologies.t]\n{}\n\
         connect = {{ erlang = {{ cookie_env = \"RELEASE_COOKIE\", epmd_port = {} }} }}\n",
        by_epmd(&[A, B]),
        site.epmd.port()
    );
    // No epmd listens on the port in ERL_EPMD_PORT.
    let unused_port = free_port().to_string();
    let host = site.launch_with(config, &[("RELEASE_COOKIE", COOKIE), ("ERL_EPMD_PORT", &unused_port)]);
    host.wait_up(&[A, B]);
    super::wait_connected(&beams);
    assert!(!host.log().contains(COOKIE), "a cookie is never logged");
}

#[test]
#[ignore = "needs erlang"]
fn long_a_node_killed_with_its_daemon_is_down_until_it_restarts() {
    let site = Site::new();
    let [a, b, mut c] = site.trio(&[], &by_epmd(&ALL), "");
    c.host.kill();
    c.beam.kill();
    for pair in [&a, &b] {
        pair.host.wait("c down", |view| view.state(C) == Some("down"));
    }
    a.beam.wait_nodes([B]);
    b.beam.wait_nodes([A]);
    c.beam.restart();
    c.host.restart();
    wait_formed([&a, &b, &c]);
    for pair in [&a, &b] {
        let downs = pair.beam.nodedowns();
        assert!(downs.iter().all(|down| down.starts_with(C)), "{downs:?}");
        pair.host.check_members_match_events();
    }
}

/// The daemon of a node has crashed. When the node restarts, the daemons of the other nodes connect it.
#[test]
#[ignore = "needs erlang"]
fn long_a_node_restarts_without_its_daemon() {
    let site = Site::new();
    let [a, b, mut c] = site.trio(&[], &by_epmd(&ALL), "");
    c.host.kill();
    c.beam.kill();
    for pair in [&a, &b] {
        pair.host.wait("c down", |view| view.state(C) == Some("down"));
    }
    c.beam.restart();
    for pair in [&a, &b] {
        pair.host.wait_up(&ALL);
    }
    c.beam.wait_nodes([A, B]);
}

/// A node with the name and the cookie of a crashed node is not connected, because it sends no heartbeats to
/// this cluster. libcluster 3.5.0 does not connect it either.
#[test]
#[ignore = "needs erlang"]
fn long_a_foreign_node_with_the_name_of_a_crashed_node_is_not_connected() {
    let site = Site::new();
    let gossip =
        site.by_gossip().replace("heartbeat_interval", "heartbeat_timeout = \"5s\", heartbeat_interval");
    let [a, mut b] = [A, B].map(|node| site.pair(node, &[], &gossip, ""));
    wait_formed([&a, &b]);
    b.host.kill();
    b.beam.kill();
    b.beam.restart();
    a.host.wait("b to be silent", |view| !view.members[B]["topologies"][0]["removed_at"].is_null());
    assert_eq!(a.host.view().events_of("node_up", B).count(), 1);
    b.beam.wait_nodes::<&str>([]);
    b.host.restart();
    wait_formed([&a, &b]);
}

#[test]
#[ignore = "needs erlang"]
fn long_the_daemon_connects_its_node_again_after_a_restart() {
    for by_list in [true, false] {
        let site = Site::new();
        let strategy = if by_list { by_epmd(&ALL) } else { site.by_gossip() };
        let [a, b, mut c] = site.trio(&[], &strategy, "");
        c.beam.kill();
        c.host.wait("the local node to be down", |view| view.state(C).is_some_and(|state| state != "up"));
        for pair in [&a, &b] {
            pair.host.wait("c down", |view| view.state(C) != Some("up"));
        }
        c.beam.restart();
        wait_formed([&a, &b, &c]);
        assert_eq!(c.host.view().events_of("node_up", C).count(), 2);
    }
}

#[test]
#[ignore = "needs erlang"]
fn long_a_lost_connection_is_made_again() {
    let site = Site::new();
    let trio = site.trio(LENIENT, &by_epmd(&ALL), "");
    let [a, b, c] = &trio;
    assert_eq!(a.beam.eval(&format!("erlang:disconnect_node('{B}').")), "true");
    a.host.wait("the lost connection", |view| view.events_of("node_down", B).count() == 1);
    b.host.wait("the lost connection", |view| view.events_of("node_down", A).count() == 1);
    wait_formed(&trio);
    assert_eq!(a.host.view().events_of("node_up", B).count(), 2);
    assert_eq!(c.host.view().count("node_down"), 0, "the third node is not affected");
    check_no_nodedown([&c.beam]);
}

/// With the default settings of OTP, one lost connection disconnects all three nodes. The daemons connect
/// them again.
#[test]
#[ignore = "needs erlang"]
fn long_a_cluster_that_otp_disconnects_is_connected_again() {
    let site = Site::new();
    let trio = site.trio(&[], &by_epmd(&ALL), "");
    assert_eq!(trio[0].beam.eval(&format!("erlang:disconnect_node('{B}').")), "true");
    trio[0].host.wait("the lost connection", |view| view.events_of("node_down", B).count() >= 1);
    wait_formed(&trio);
}

/// Hidden nodes, such as daemons and tools of operators, never become members.
#[test]
#[ignore = "needs erlang"]
fn long_hidden_nodes_are_not_members() {
    let site = Site::new();
    let strategy = by_epmd(&[A, B]);
    let a = site.pair(A, &[], &strategy, "");
    a.beam.await_ready();
    let tool = site.beam("tool@127.0.0.1", &["-hidden"]);
    assert_eq!(tool.eval(&format!("net_kernel:connect_node('{A}').")), "true");
    // Start a second daemon for the same node, as during an upgrade.
    let second = site.host(A, &strategy, "");
    a.beam.wait_until("three hidden connections", || a.beam.hidden().len() == 3);
    let b = site.pair(B, &[], &strategy, "");
    for host in [&a.host, &second, &b.host] {
        host.wait_up(&[A, B]);
        assert_eq!(host.view().count("node_discovered"), 2, "{}", host.view());
    }
    assert!(a.beam.hidden().contains(tool.node()));
}

/// epmd lists remote shells like nodes, but `local_epmd` ignores them.
#[test]
#[ignore = "needs erlang"]
fn long_remote_shells_are_not_members() {
    let site = Site::new();
    let strategy = "strategy = \"local_epmd\"";
    let a = site.pair(A, &[], strategy, "");
    let shells =
        ["rem-9fa1-a@127.0.0.1", "a_maint_4711@127.0.0.1"].map(|shell| site.beam(shell, &["-hidden"]));
    a.beam.await_ready();
    for shell in &shells {
        assert_eq!(shell.eval(&format!("net_kernel:connect_node('{A}').")), "true");
    }
    let b = site.pair(B, &[], strategy, "");
    // Node b starts after the shells. When b is a member, the strategy has also seen the shells.
    for host in [&a.host, &b.host] {
        host.wait_up(&[A, B]);
        assert_eq!(host.view().count("node_discovered"), 2, "{}", host.view());
    }
    a.beam.wait_until("three hidden connections", || a.beam.hidden().len() == 3);
}

#[test]
#[ignore = "needs erlang"]
fn long_connects_nodes_with_short_names() {
    let site = Site::new();
    let nodes = ["a@localhost", "b@localhost"];
    let pairs = nodes.map(|node| Pair {
        beam: Beam::start(&["-sname", node, "-setcookie", COOKIE], site.epmd.port()),
        host: site.host(node, &by_epmd(&nodes), ""),
    });
    wait_formed(&pairs);
}

/// With a fixed port for all nodes, epmd is not needed.
#[test]
#[ignore = "needs erlang"]
fn long_connects_nodes_without_epmd() {
    let site = Site::new();
    site.epmd.kill();
    let port = free_port().to_string();
    let nodes = ["a@127.0.0.1", "b@127.0.0.2"];
    let pairs = nodes.map(|node| {
        let interface = format!("{{{}}}", node.split_once('@').unwrap().1.replace('.', ","));
        let arguments = ["-erl_epmd_port", &port, "-kernel", "inet_dist_use_interface", &interface];
        site.pair(node, &arguments, &by_epmd(&nodes), &format!("port = {port}"))
    });
    wait_formed(&pairs);
}

#[test]
#[ignore = "needs erlang"]
fn long_connects_nodes_over_ipv6() {
    let site = Site::new();
    let nodes = ["a@::1", "b@::1"];
    let pairs = nodes.map(|node| site.pair(node, &["-proto_dist", "inet6_tcp"], &by_epmd(&nodes), ""));
    wait_formed(&pairs);
}

/// A node that two topologies report is one member with one connection.
#[test]
#[ignore = "needs erlang"]
fn long_two_topologies_share_a_connection() {
    let site = Site::new();
    let b = site.pair(B, &[], &site.by_gossip(), "");
    let connect = format!("connect = {{ erlang = {{ {} }} }}", site.cookie_option());
    let a = Pair {
        beam: site.beam(A, &[]),
        host: site.launch(format!(
            "[node]\nname = \"{A}\"\n[topologies.t]\n{}\n{connect}\n[topologies.u]\n{}\n{connect}\n",
            by_epmd(&[B]),
            site.by_gossip()
        )),
    };
    wait_formed([&a, &b]);
    a.host.wait("both topologies to report the node", |view| {
        view.members[B]["topologies"].as_array().is_some_and(|topologies| topologies.len() == 2)
    });
    assert_eq!(a.beam.hidden().len(), 1, "topologies with equal connectors share one");
}

/// A missing node does not delay the connections of the others.
#[test]
#[ignore = "needs erlang"]
fn long_connects_a_node_that_starts_later() {
    let site = Site::new();
    let pairs = [A, B].map(|node| site.pair(node, &[], &by_epmd(&ALL), ""));
    for pair in &pairs {
        wait_refused(&pair.host, C, &["not registered at epmd"]);
        pair.beam.wait_nodes([A, B].iter().filter(|node| **node != pair.beam.node()));
    }
    let c = site.pair(C, &[], &by_epmd(&ALL), "");
    wait_formed(pairs.iter().chain([&c]));
    // The reason can change, because it names the unknown nodes that epmd has, and `b` may be one of them at first.
    let failures = reasons(&pairs[0].host, "connect_failed", C);
    let is_repeated = failures.windows(2).any(|pair| pair[0] == pair[1]);
    assert!(!is_repeated, "the same reason causes one event: {failures:?}");
}

//! Reasons why a node is not connected. They name the problem, so that operators can fix it.

use expect_test::expect;
use test_support::free_port;

use super::{A, B, Beam, COOKIE, Pair, Site, by_epmd, has_all, wait_degraded, wait_refused};
use crate::harness::doctor::Setup;

/// If the node rejects the cookie of its daemon, no node is up, and the topology has the reason.
#[test]
#[ignore = "needs erlang"]
fn long_reports_another_cookie_of_the_local_node() {
    let site = Site::new();
    let wrong = site.write_cookie("wrong", "vanilla");
    let a = site.beam(A, &[]);
    let host = site.host_with(A, &by_epmd(&[B]), &format!("cookie_file = \"{}\"", wrong.display()));
    wait_degraded(&host, &["rejected the cookie"]);
    assert!(host.view().up().is_empty(), "{}", host.view());
    assert!(a.hidden().is_empty());
    assert!(!host.log().contains("vanilla"), "a cookie is never logged");
}

#[test]
#[ignore = "needs erlang"]
fn long_reports_another_cookie_of_a_member() {
    let site = Site::new();
    let a = site.pair(A, &[], &by_epmd(&[B]), "");
    let _b = Beam::start(&["-name", B, "-setcookie", "vanilla"], site.epmd.port());
    wait_refused(&a.host, B, &["rejected the cookie"]);
    assert_ne!(a.host.view().state(B), Some("up"));
    assert!(a.beam.nodes().is_empty());
}

/// DNS yields addresses, but the node was started with another host in its name.
#[test]
#[ignore = "needs erlang"]
fn long_reports_the_name_of_a_node_that_has_another_one() {
    let site = Site::new();
    let _b = site.beam("b@h1.test", &[]);
    let a = site.pair(A, &[], &by_epmd(&[B]), "");
    wait_refused(&a.host, B, &["b@h1.test answers at 127.0.0.1:"]);
}

#[test]
#[ignore = "needs erlang"]
fn long_reasons_are_true_with_ipv6() {
    let site = Site::new();
    // The epmd of the site listens only on IPv4.
    let port = free_port().to_string();
    let node = "b@::1";
    let ipv6 = ["-proto_dist", "inet6_tcp", "-kernel", "inet_dist_use_interface", "{0,0,0,0,0,0,0,1}"];
    let b = site.beam(node, &[&ipv6[..], &["-erl_epmd_port", &port]].concat());
    let _a = site.beam(A, &["-erl_epmd_port", &port, "-kernel", "inet_dist_use_interface", "{127,0,0,1}"]);
    let host = site.host(A, &by_epmd(&[node]), &format!("port = {port}"));
    wait_refused(&host, node, &["-proto_dist inet6_tcp"]);
    b.eval("erlang:set_cookie(vanilla).");
    wait_refused(&host, node, &["rejected the cookie"]);
}

/// The reason shows whether the node is not registered or epmd does not run, with the address of epmd. The
/// Erlang node does not receive the names, because it would store them.
#[test]
#[ignore = "needs erlang"]
fn long_distinguishes_a_missing_node_from_a_missing_epmd() {
    let site = Site::new();
    let far = "far@127.0.0.9";
    let a = site.pair(A, &[], &by_epmd(&[B, far]), "");
    let at = |address: &str| format!("{address}:{}", site.epmd.port());
    wait_refused(&a.host, B, &["not registered at epmd", &at("127.0.0.1")]);
    wait_refused(&a.host, far, &["epmd", &at("127.0.0.9")]);
    check_unknown(&a.beam, &[B, far]);
    a.host.wait("the local node to be up", |view| view.state(A) == Some("up"));
}

#[test]
#[ignore = "needs erlang"]
fn long_names_the_node_that_epmd_lists_instead() {
    let site = Site::new();
    let _renamed = site.beam("b-new@127.0.0.1", &[]);
    let a = site.pair(A, &[], &by_epmd(&[B]), "");
    wait_refused(&a.host, B, &["b is not registered at epmd", "; registered there: b-new@127.0.0.1"]);
}

/// Checks that a node has no atoms with these names.
#[track_caller]
fn check_unknown(beam: &Beam, names: &[&str]) {
    for name in names {
        let atom =
            beam.eval(&format!("try list_to_existing_atom(\"{name}\") catch error:badarg -> unknown end."));
        assert_eq!(atom, "unknown");
    }
}

/// The port answers at none of the addresses.
#[test]
#[ignore = "needs erlang"]
fn long_reports_a_missing_node_with_a_fixed_port() {
    let site = Site::new();
    let port = free_port().to_string();
    let arguments = ["-erl_epmd_port", &port, "-kernel", "inet_dist_use_interface", "{127,0,0,1}"];
    let missing = "b@127.0.0.2";
    let a = site.pair(A, &arguments, &by_epmd(&[missing]), &format!("port = {port}"));
    wait_refused(&a.host, missing, &[&format!("cannot connect to 127.0.0.2:{port}")]);
    check_unknown(&a.beam, &[missing]);
}

/// Erlang nodes with short names cannot connect to nodes with long names.
#[test]
#[ignore = "needs erlang"]
fn long_refuses_a_configuration_that_mixes_short_and_long_names() {
    let site = Site::new();
    for (own, other) in [(A, "b@localhost"), ("a@localhost", B)] {
        let host = site.host(own, &by_epmd(&[other]), "");
        assert_eq!(host.wait_end().code(), Some(2));
        let log = host.log();
        assert!(log.contains("hosts[0]") && log.contains("short") && log.contains("long"), "{log}");
    }
}

/// The reason explains the problem. OTP itself would only return `false`.
#[test]
#[ignore = "needs erlang"]
fn long_reports_a_discovered_node_with_a_short_name() {
    let site = Site::new();
    let a = site.pair(A, &[], &site.by_gossip(), "");
    let short = "b@localhost";
    let _b = Pair {
        beam: Beam::start(&["-sname", short, "-setcookie", COOKIE], site.epmd.port()),
        host: site.host(short, &site.by_gossip(), ""),
    };
    wait_refused(&a.host, short, &["short", "long"]);
    a.host.wait("the local node to be up", |view| view.state(A) == Some("up"));
}

/// Until the local node starts, no node is up. A single event has the reason, and suggests
/// `connect = "none"`.
#[test]
#[ignore = "needs erlang"]
fn long_waits_for_the_local_node() {
    let site = Site::new();
    let host = site.host(A, &by_epmd(&[A, B]), "");
    let hint = ["connect = \"none\""];
    wait_degraded(&host, &hint);
    assert!(host.view().up().is_empty(), "{}", host.view());
    let b = site.pair(B, &[], &by_epmd(&[A, B]), "");
    b.host.wait("an attempt to connect to a", |view| view.events_of("connect_failed", A).count() == 1);
    let _a = site.beam(A, &[]);
    host.wait_up(&[A, B]);
    let view = host.view();
    let changes = view.events.iter().filter(|event| event["type"] == "topology_changed");
    assert_eq!(changes.filter(|event| has_all(event, &hint)).count(), 1, "{view}");
    assert_eq!(view.count("connect_failed"), 0, "no connection is tried without the local node: {view}");
    host.wait_for("the topology to run", || (host.topology("t")["health"] == "running").then_some(()));
}

/// `mix release` writes the cookie with mode 0644. The topology runs anyway. The log and `doctor` have a
/// warning, which disappears when the mode is changed.
#[test]
#[ignore = "needs erlang"]
fn long_readable_cookie_is_only_a_warning() {
    use std::{fs, os::unix::fs::PermissionsExt as _};
    let site = Site::new();
    let file = site.write_cookie("COOKIE", COOKIE);
    let set_mode = |mode| fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
    set_mode(0o644);
    let _beams = [A, B].map(|node| site.beam(node, &[]));
    let host = site.host_with(A, &by_epmd(&[A, B]), &format!("cookie_file = \"{}\"", file.display()));
    host.wait_up(&[A, B]);
    host.wait_for("the topology to run", || (host.topology("t")["health"] == "running").then_some(()));
    host.wait_for("the warning", || host.log().contains("readable by other users").then_some(()));
    assert!(!host.log().contains(COOKIE), "a cookie is never logged");

    let config = fs::read_to_string(host.config_file()).unwrap();
    let setup = Setup::new(&config, site.plugins.path());
    let setup = setup.env("ERL_EPMD_PORT", &site.epmd.port().to_string());
    let diagnose = || setup.diagnose_with(&["--api", &host.api()]);
    diagnose().check_warned(&expect![[r#"
        warn cookie [t] every user of this machine can read the cookie in cookie_file
          fix: run chmod 0400, or chmod 0440 for a group
        no check failed, but there is a warning: cookie (t): every user of this machine can read the cookie in cookie_file; to fix it: run chmod 0400, or chmod 0440 for a group.
    "#]]);
    set_mode(0o400);
    diagnose().check_passed();
}

//! Problems with the connector `erlang`.

use std::{fs, os::unix::fs::PermissionsExt as _};

use expect_test::expect;
use test_support::free_port;

use super::{A, B, Beam, COOKIE, Site, by_epmd, tls::Certificates};
use crate::harness::doctor::Setup;

/// Returns a setup for the node `a` that should connect to `b`. `erlang` are the options of the connector.
fn setup(site: &Site, erlang: &str) -> Setup {
    setup_of(site, &by_epmd(&[A, B]), erlang)
}

fn setup_of(site: &Site, strategy: &str, erlang: &str) -> Setup {
    let config = format!(
        "[node]\nname = \"{A}\"\n[topologies.t]\n{strategy}\nconnect = {{ erlang = {{ {erlang} }} }}\n"
    );
    Setup::new(&config, site.plugins.path()).env("ERL_EPMD_PORT", &site.epmd.port().to_string())
}

fn pair(site: &Site) -> [Beam; 2] {
    let beams = [A, B].map(|node| site.beam(node, &[]));
    beams.iter().for_each(Beam::await_ready);
    beams
}

/// All checks pass in a working cluster, and they leave no connection open.
#[test]
#[ignore = "needs erlang"]
fn long_passes_in_a_working_cluster() {
    let site = Site::new();
    let beams = pair(&site);
    setup(&site, &site.cookie_option()).diagnose().check_passed();
    for beam in &beams {
        assert!(beam.nodes().is_empty() && beam.nodedowns().is_empty(), "{}", beam.log());
        beam.wait_until("the end of the connections of doctor", || beam.hidden().is_empty());
    }
}

/// Either the other node or the local node has another cookie than the configured one.
#[test]
#[ignore = "needs erlang"]
fn long_reports_another_cookie() {
    let site = Site::new();
    let a = site.beam(A, &[]);
    let b = Beam::start(&["-name", B, "-setcookie", "vanilla"], site.epmd.port());
    for beam in &[&a, &b] {
        beam.await_ready();
    }
    setup(&site, &site.cookie_option()).diagnose().check(&expect![[r#"
        fail same cookie [t, b@127.0.0.1] b@127.0.0.1 has another cookie than the one in cookie_file
          fix: write the result of erlang:get_cookie() on b@127.0.0.1 to cookie_file, or start b@127.0.0.1 with the cookie there
        check failed: same cookie (t, b@127.0.0.1): b@127.0.0.1 has another cookie than the one in cookie_file; to fix it: write the result of erlang:get_cookie() on b@127.0.0.1 to cookie_file, or start b@127.0.0.1 with the cookie there.
    "#]]);
    let wrong = site.write_cookie("wrong", "vanilla");
    let report = setup(&site, &format!("cookie_file = {wrong:?}")).diagnose();
    report.check(&expect![[r#"
        fail same cookie [t] a@127.0.0.1 has another cookie than the one in cookie_file
          fix: write the result of erlang:get_cookie() on a@127.0.0.1 to cookie_file, or start a@127.0.0.1 with the cookie there
        check failed: same cookie (t): a@127.0.0.1 has another cookie than the one in cookie_file; to fix it: write the result of erlang:get_cookie() on a@127.0.0.1 to cookie_file, or start a@127.0.0.1 with the cookie there.
    "#]]);
    assert!(!report.json.to_string().contains("vanilla"), "a cookie is never shown");
}

#[test]
#[ignore = "needs erlang"]
fn long_reports_a_cookie_file_that_is_missing_or_readable_by_all() {
    let site = Site::new();
    let _beams = pair(&site);
    let missing = site.secrets.path().join("missing");
    let report = setup(&site, &format!("cookie_file = {missing:?}")).diagnose();
    report.check(&expect![[r#"
        fail cookie [t] no cookie in cookie_file: the secret's file cannot be read: No such file or directory (os error 2)
          fix: write the cookie of the cluster (erlang:get_cookie() on a node) to that file, readable by the user of cluster-host; without Erlang, set connect = "none"
        check failed: cookie (t): no cookie in cookie_file: the secret's file cannot be read: No such file or directory (os error 2); to fix it: write the cookie of the cluster (erlang:get_cookie() on a node) to that file, readable by the user of cluster-host; without Erlang, set connect = "none".
    "#]]);
    let open = site.write_cookie("open", COOKIE);
    fs::set_permissions(&open, fs::Permissions::from_mode(0o644)).unwrap();
    let report = setup(&site, &format!("cookie_file = {open:?}")).diagnose();
    report.check_warned(&expect![[r#"
        warn cookie [t] every user of this machine can read the cookie in cookie_file
          fix: run chmod 0400, or chmod 0440 for a group
        no check failed, but there is a warning: cookie (t): every user of this machine can read the cookie in cookie_file; to fix it: run chmod 0400, or chmod 0440 for a group.
    "#]]);
}

#[test]
#[ignore = "needs erlang"]
fn long_reports_an_epmd_that_does_not_run_or_has_another_port() {
    let site = Site::new();
    let beams = pair(&site);
    let (port, other) = (site.epmd.port(), free_port());
    let cookie = site.cookie_option();
    let report = setup(&site, &format!("{cookie}, epmd_port = {other}")).diagnose();
    report.hide(&port, "EPMD").hide(&other, "OTHER").check(&expect![[r#"
        fail epmd [t] cannot connect to epmd on 127.0.0.1:OTHER: connection refused, but a is registered at epmd on 127.0.0.1:EPMD
          fix: set epmd_port = EPMD in connect = { erlang = { … } }
        fail epmd [t, b@127.0.0.1] cannot connect to epmd on 127.0.0.1:OTHER: connection refused, but b is registered at epmd on 127.0.0.1:EPMD
          fix: set epmd_port = EPMD in connect = { erlang = { … } }
        check failed: epmd (t): cannot connect to epmd on 127.0.0.1:OTHER: connection refused, but a is registered at epmd on 127.0.0.1:EPMD; to fix it: set epmd_port = EPMD in connect = { erlang = { … } }.
    "#]]);
    drop(beams);
    site.epmd.kill();
    setup(&site, &cookie).diagnose().hide(&port, "EPMD").check(&expect![[r#"
        fail epmd [t] cannot connect to epmd on 127.0.0.1:EPMD: connection refused
          fix: start a@127.0.0.1, which starts epmd; if its ERL_EPMD_PORT is not EPMD, set epmd_port; if it runs without epmd, set port
        fail epmd [t, b@127.0.0.1] cannot connect to epmd on 127.0.0.1:EPMD: connection refused
          fix: start b@127.0.0.1, which starts epmd; if its ERL_EPMD_PORT is not EPMD, set epmd_port; if it runs without epmd, set port
        check failed: epmd (t): cannot connect to epmd on 127.0.0.1:EPMD: connection refused; to fix it: start a@127.0.0.1, which starts epmd; if its ERL_EPMD_PORT is not EPMD, set epmd_port; if it runs without epmd, set port.
    "#]]);
}

#[test]
#[ignore = "needs erlang"]
fn long_reports_nodes_that_are_not_registered_at_epmd() {
    let site = Site::new();
    let a = site.beam(A, &[]);
    a.await_ready();
    let cookie = site.cookie_option();
    setup(&site, &cookie).diagnose().hide(&site.epmd.port(), "EPMD").check(&expect![[r#"
        fail epmd [t, b@127.0.0.1] b is not registered at epmd on 127.0.0.1:EPMD; registered there: a
          fix: start b@127.0.0.1 with this name (-name b@127.0.0.1)
        check failed: epmd (t, b@127.0.0.1): b is not registered at epmd on 127.0.0.1:EPMD; registered there: a; to fix it: start b@127.0.0.1 with this name (-name b@127.0.0.1).
    "#]]);
    a.kill();
    site.epmd.wait_names("no registered names", std::collections::BTreeSet::is_empty);
    setup(&site, &cookie).diagnose().hide(&site.epmd.port(), "EPMD").check(&expect![[r#"
        fail epmd [t] a is not registered at epmd on 127.0.0.1:EPMD; registered there: no nodes
          fix: start a@127.0.0.1 with this name (-name a@127.0.0.1), or correct [node].name; without a BEAM node, set connect = "none"
        fail epmd [t, b@127.0.0.1] b is not registered at epmd on 127.0.0.1:EPMD; registered there: no nodes
          fix: start b@127.0.0.1 with this name (-name b@127.0.0.1)
        check failed: epmd (t): a is not registered at epmd on 127.0.0.1:EPMD; registered there: no nodes; to fix it: start a@127.0.0.1 with this name (-name a@127.0.0.1), or correct [node].name; without a BEAM node, set connect = "none".
    "#]]);
}

#[test]
#[ignore = "needs erlang"]
fn long_reports_a_frozen_node() {
    let site = Site::new();
    let [_a, b] = pair(&site);
    b.freeze();
    let report = setup(&site, &site.cookie_option()).diagnose();
    let summary = report.json["summary"].as_str().unwrap().to_owned();
    b.thaw();
    assert!(
        summary.starts_with("check failed: handshake (t, b@127.0.0.1): no response from 127.0.0.1:"),
        "{summary}"
    );
    assert!(summary.contains("to fix it: check b@127.0.0.1"), "{summary}");
}

#[test]
#[ignore = "needs erlang"]
fn long_reports_that_only_one_side_uses_tls() {
    let site = Site::new();
    let certificates = Certificates::make();
    let arguments = certificates.arguments();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let beams = [A, B].map(|node| site.beam(node, &arguments));
    beams.iter().for_each(Beam::await_ready);
    // An Erlang node loads its TLS code with the first connection, which takes seconds on a busy machine.
    for (from, to) in [(&beams[0], B), (&beams[1], A)] {
        from.wait_until("a connection", || from.eval(&format!("net_kernel:connect_node('{to}').")) == "true");
        from.eval(&format!("erlang:disconnect_node('{to}')."));
    }
    let cookie = site.cookie_option();
    let plain = setup(&site, &cookie).diagnose();
    plain.check(&expect![[r#"
        fail tls [t] the node requires TLS
          fix: set its options: connect = { erlang = { tls = { cacertfile = "…", certfile = "…" } } }
        fail tls [t, b@127.0.0.1] the node requires TLS
          fix: set its options: connect = { erlang = { tls = { cacertfile = "…", certfile = "…" } } }
        check failed: tls (t): the node requires TLS; to fix it: set its options: connect = { erlang = { tls = { cacertfile = "…", certfile = "…" } } }.
    "#]]);
    let both = format!("{cookie}, {}", certificates.options());
    setup(&site, &both).diagnose().check_passed();
    drop(beams);
    let _beams = pair(&site);
    let report = setup(&site, &both).diagnose();
    let summary = report.json["summary"].as_str().unwrap();
    assert_eq!(report.code, Some(1));
    assert!(
        summary.starts_with("check failed: tls (t): ") && summary.contains("-proto_dist inet_tls"),
        "{summary}"
    );
}

/// Names in the configuration are checked before anything else, and discovered names later.
#[test]
#[ignore = "needs erlang"]
fn long_reports_a_mix_of_short_and_long_names() {
    let site = Site::new();
    let a = site.beam(A, &[]);
    a.await_ready();
    let cookie = site.cookie_option();
    setup_of(&site, &by_epmd(&["b@localhost"]), &cookie).diagnose().check(&expect![[r#"
        fail config [] DIR/host.toml:5: topologies.t.config.hosts[0]: the local node a@127.0.0.1 has a long name and host localhost makes a short one: Erlang never connects the two; start all nodes with -name and a host with a dot, or all with -sname
          fix: edit line 5 of DIR/host.toml
        check failed: config: DIR/host.toml:5: topologies.t.config.hosts[0]: the local node a@127.0.0.1 has a long name and host localhost makes a short one: Erlang never connects the two; start all nodes with -name and a host with a dot, or all with -sname; to fix it: edit line 5 of DIR/host.toml.
    "#]]);
    let plugins =
        crate::harness::host::Plugins::with(&[crate::harness::host::EPMD, crate::harness::host::FAULTY]);
    let config = format!(
        "[node]\nname = \"{A}\"\n[topologies.t]\nstrategy = \"fixed\"\nconfig = {{ nodes = [\"b@localhost\"] }}\nconnect = {{ erlang = {{ {cookie} }} }}\n"
    );
    let setup = Setup::new(&config, plugins.path()).env("ERL_EPMD_PORT", &site.epmd.port().to_string());
    setup.diagnose().check(&expect![[r#"
        fail name [t, b@localhost] b@localhost has a short name and a@127.0.0.1 a long one, and Erlang never connects the two (-sname: no dot after the @, -name: a host with a dot or an address)
          fix: start both with -name, or both with -sname; then correct [node].name and the source of b@localhost
        check failed: name (t, b@localhost): b@localhost has a short name and a@127.0.0.1 a long one, and Erlang never connects the two (-sname: no dot after the @, -name: a host with a dot or an address); to fix it: start both with -name, or both with -sname; then correct [node].name and the source of b@localhost.
    "#]]);
}

#[test]
#[ignore = "needs erlang"]
fn long_reports_another_node_at_the_address() {
    let site = Site::new();
    let port = free_port();
    let port_text = port.to_string();
    let beam = site.beam(
        A,
        &["-kernel", "inet_dist_listen_min", &port_text, "-kernel", "inet_dist_listen_max", &port_text],
    );
    beam.await_ready();
    let options = format!("{}, port = {port}", site.cookie_option());
    setup(&site, &options).diagnose().hide(&port, "PORT").check(&expect![[r#"
        fail name [t, b@127.0.0.1] a@127.0.0.1 answers at 127.0.0.1:PORT instead of b@127.0.0.1
          fix: replace b@127.0.0.1 with a@127.0.0.1 in the config, or start the node as b@127.0.0.1
        check failed: name (t, b@127.0.0.1): a@127.0.0.1 answers at 127.0.0.1:PORT instead of b@127.0.0.1; to fix it: replace b@127.0.0.1 with a@127.0.0.1 in the config, or start the node as b@127.0.0.1.
    "#]]);
}

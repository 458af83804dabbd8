//! Strategies that fail, or find no nodes.

use std::fs;

use expect_test::expect;
use test_support::free_port;

use super::Setup;
use crate::harness::host::{BASIC, EPMD, Plugins};

fn config(strategy: &str, options: &str) -> String {
    format!("[topologies.t]\nstrategy = \"{strategy}\"\nconnect = \"none\"\nconfig = {{ {options} }}\n")
}

#[test]
fn reports_a_missing_or_empty_node_list() {
    let plugins = Plugins::with(&[BASIC]);
    let path = plugins.path().join("nodes");
    let setup = Setup::new(&config("file", &format!("path = {path:?}")), plugins.path());
    setup.diagnose().check(&expect![[r#"
        fail discovery [t] PLUGINS/nodes: the file does not exist
          fix: create the file; it may be empty
        check failed: discovery (t): PLUGINS/nodes: the file does not exist; to fix it: create the file; it may be empty.
    "#]]);
    fs::write(&path, "").unwrap();
    setup.diagnose().check(&expect![[r#"
        fail discovery [t] file responds, but finds no nodes
          fix: change its config so that it selects your nodes: cluster-host strategies file
        check failed: discovery (t): file responds, but finds no nodes; to fix it: change its config so that it selects your nodes: cluster-host strategies file.
    "#]]);
    fs::write(&path, "b@127.0.0.1\n").unwrap();
    setup.diagnose().check_passed();
}

#[test]
fn reports_an_http_server_that_does_not_run() {
    let plugins = Plugins::with(&[BASIC]);
    let port = free_port();
    let options = format!("url = \"http://127.0.0.1:{port}/nodes\", select = \"$.nodes[*]\"");
    let setup = Setup::new(&config("http", &options), plugins.path());
    setup.diagnose_with(&["--without-daemon"]).hide(&port, "PORT").check(&expect![[r#"
        fail discovery [t] GET http://127.0.0.1:PORT/…: cannot connect: Connection refused (os error 111) (3 attempts)
          fix: check that the server runs, the port, firewalls, and any proxy
        check failed: discovery (t): GET http://127.0.0.1:PORT/…: cannot connect: Connection refused (os error 111) (3 attempts); to fix it: check that the server runs, the port, firewalls, and any proxy.
    "#]]);
}

#[test]
fn reports_a_missing_hosts_erlang_file() {
    let plugins = Plugins::with(&[EPMD]);
    let home = crate::harness::host::private_directory();
    let setup = Setup::new(&config("erlang_hosts", ""), plugins.path());
    let setup = setup.env("ROOTDIR", home.path().join("otp").to_str().unwrap());
    let setup = setup.env("HOME", home.path().to_str().unwrap());
    setup.diagnose().hide(&home.path().display(), "HOME").check(&expect![[r#"
        fail discovery [t] no .hosts.erlang found: tried DIR/.hosts.erlang, HOME/.hosts.erlang, HOME/otp/.hosts.erlang
          fix: create the file, with a line 'host.name'. for each host
        check failed: discovery (t): no .hosts.erlang found: tried DIR/.hosts.erlang, HOME/.hosts.erlang, HOME/otp/.hosts.erlang; to fix it: create the file, with a line 'host.name'. for each host.
    "#]]);
}

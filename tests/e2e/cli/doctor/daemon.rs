//! Problems with the running daemon: it is stopped, has an older configuration or another node, or cannot
//! connect a node.

use std::fs;

use expect_test::expect;
use test_support::free_port;

use super::Setup;
use crate::harness::{
    host::{FAULTY, Host, Launch, Plugins},
    lan::Lan,
};

const A: &str = "a@127.0.0.1";
const B: &str = "b@127.0.0.1";
const FAST: &str = "heartbeat_interval = \"500ms\"";

#[test]
fn reports_that_the_daemon_does_not_run() {
    let lan = Lan::new();
    let config = lan.config(A, FAST);
    let hosts = [lan.start_with(config.clone()), lan.start(B, FAST)];
    for host in &hosts {
        host.wait_up(&[A, B]);
    }
    let setup = Setup::new(&config, lan.plugins.path());
    setup.diagnose_with(&["--api", &hosts[0].api()]).check_passed();
    hosts[0].terminate();
    let report = setup.diagnose_with(&["--api", &hosts[0].api()]);
    report.hide(&hosts[0].socket().display(), "SOCKET").check(&expect![[r#"
        fail daemon [] cannot reach cluster-host at unix:SOCKET: the socket does not exist
          fix: start the daemon with 'cluster-host run --config FILE', or check the address
        check failed: daemon: cannot reach cluster-host at unix:SOCKET: the socket does not exist; to fix it: start the daemon with 'cluster-host run --config FILE', or check the address.
    "#]]);
}

#[test]
fn reports_that_the_configuration_was_not_reloaded() {
    let lan = Lan::new();
    let config = format!("{}[reload]\nwatch = false\n", lan.config(A, FAST));
    let hosts = [lan.start_with(config.clone()), lan.start(B, FAST)];
    for host in &hosts {
        host.wait_up(&[A, B]);
    }
    let newer = config.replace("500ms", "400ms");
    fs::write(hosts[0].config_file(), &newer).unwrap();
    let setup = Setup::new(&newer, lan.plugins.path());
    let api = hosts[0].api();
    setup.diagnose_with(&["--api", &api]).hide(&hosts[0].socket().display(), "SOCKET").check(&expect![[r#"
        fail daemon [] the configuration file has changed since the daemon at unix:SOCKET read it (changed: lan)
          fix: run 'cluster-host reload'
        fail restart [] the daemon doesn't run the configuration or the plugins on disk
          fix: run 'cluster-host reload', which either applies the files or says why it can't
        check failed: daemon: the configuration file has changed since the daemon at unix:SOCKET read it (changed: lan); to fix it: run 'cluster-host reload'.
    "#]]);
    assert!(hosts[0].cli("reload").status.success());
    setup.diagnose_with(&["--api", &api]).check_passed();
}

/// The node name in the configuration differs from that of the daemon.
#[test]
fn reports_a_daemon_of_another_node() {
    let lan = Lan::new();
    let own = lan.start(A, FAST);
    // Start the second daemon later. In the same millisecond, both nodes would have the same incarnation.
    own.wait_up(&[A]);
    let other = lan.start(B, FAST);
    for host in &[&own, &other] {
        host.wait_up(&[A, B]);
    }
    let setup = Setup::new(&lan.config(A, FAST), lan.plugins.path());
    let report = setup.diagnose_with(&["--api", &other.api()]);
    report.hide(&other.socket().display(), "SOCKET").check(&expect![[r#"
        fail daemon [] the local node of the daemon at unix:SOCKET is b@127.0.0.1, not a@127.0.0.1
          fix: set --instance or --api to the daemon of this configuration, or --config to the file of that daemon; if the file uses environment variables, set them as they are for the daemon
        check failed: daemon: the local node of the daemon at unix:SOCKET is b@127.0.0.1, not a@127.0.0.1; to fix it: set --instance or --api to the daemon of this configuration, or --config to the file of that daemon; if the file uses environment variables, set them as they are for the daemon.
    "#]]);
}

/// The result is the same with and without the daemon. With `--node`, only this node is checked.
#[test]
fn reports_that_no_service_listens_on_a_node() {
    let plugins = Plugins::with(&[FAULTY]);
    let port = free_port();
    let config = format!(
        "[node]\nname = \"{A}\"\n[topologies.t]\nstrategy = \"fixed\"\nconfig = {{ nodes = [\"{B}\"] }}\nconnect = {{ tcp = {{ port = {port}, hold = true }} }}\n"
    );
    let setup = Setup::new(&config, plugins.path());
    setup.diagnose().hide(&port, "PORT").check(&expect![[r#"
        fail tcp [t, b@127.0.0.1] 127.0.0.1:PORT: Connection refused (os error 111)
          fix: start the service of b@127.0.0.1, check that it listens on port PORT, and allow the port in the firewall
        check failed: tcp (t, b@127.0.0.1): 127.0.0.1:PORT: Connection refused (os error 111); to fix it: start the service of b@127.0.0.1, check that it listens on port PORT, and allow the port in the firewall.
    "#]]);
    let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
    host.wait("a failure", |view| view.events_of("connect_failed", B).count() > 0);
    let api = host.api();
    setup.diagnose_with(&["--api", &api]).hide(&port, "PORT").check(&expect![[r#"
        fail tcp [t, b@127.0.0.1] 127.0.0.1:PORT: Connection refused (os error 111)
          fix: start the service of b@127.0.0.1, check that it listens on port PORT, and allow the port in the firewall
        check failed: tcp (t, b@127.0.0.1): 127.0.0.1:PORT: Connection refused (os error 111); to fix it: start the service of b@127.0.0.1, check that it listens on port PORT, and allow the port in the firewall.
    "#]]);
    let other = setup.diagnose_with(&["--api", &api, "--node", "c@127.0.0.1"]);
    other.hide(&port, "PORT").check(&expect![[r#"
        fail discovery [t, c@127.0.0.1] fixed does not find it, but it finds on the same host: b@127.0.0.1
          fix: check that c@127.0.0.1 is running, that this is its name, and that fixed selects it
        fail member [c@127.0.0.1] the daemon has no such member
          fix: run 'cluster-host explain c@127.0.0.1' for its last events and similar names
        check failed: discovery (t, c@127.0.0.1): fixed does not find it, but it finds on the same host: b@127.0.0.1; to fix it: check that c@127.0.0.1 is running, that this is its name, and that fixed selects it.
    "#]]);

    let listener = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
    setup.diagnose().check_passed();
    drop(listener);
}

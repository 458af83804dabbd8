//! Connectors: `tcp`, a connector from a plugin file, and `exec`.

use std::{fs, net::TcpListener, path::Path};

use test_support::free_port;

use crate::harness::{
    host::{FAULTY, GOSSIP, Host, Launch, Plugins, TCP_CONNECTOR, private_directory},
    lan::Lan,
};

const SELF: &str = "self@127.0.0.1";
const APP: &str = "app@127.0.0.1";

fn start(plugins: &Plugins, topologies: &str) -> Host {
    let config = format!("[node]\nname = \"{SELF}\"\n{topologies}");
    Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
}

/// With `tcp` and with the connector of a plugin file, a node is `up` while the connection is open. If the
/// other side closes it, the node is `down`, and a new connection is made.
#[test]
fn tcp_built_in_and_from_a_file() {
    let plugins = Plugins::with(&[FAULTY, TCP_CONNECTOR]);
    for connector in ["tcp", "tcp-from-file"] {
        let service = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = service.local_addr().unwrap().port();
        let host = start(
            &plugins,
            &format!(
                "[topologies.t]\nstrategy = \"fixed\"\nconfig = {{ nodes = [\"{APP}\", \"{SELF}\"] }}\nconnect = {{ {connector} = {{ port = {port}, hold = true }} }}\n"
            ),
        );
        let (connection, _) = service.accept().unwrap();
        host.wait_up(&[APP, SELF]);
        assert_eq!(host.view().members[APP]["topologies"][0]["connection"], "up");
        assert_eq!(host.topology("t")["connector"], connector);
        drop(connection);
        host.wait("the end of the connection", |view| view.events_of("node_down", APP).count() == 1);
        let down = host.view().events_of("node_down", APP).next().unwrap().clone();
        assert!(
            down["reason"].as_str().is_some_and(|reason| reason.contains("closed by the other side")),
            "{down}"
        );
        let (_connection, _) = service.accept().unwrap();
        host.wait("a new connection", |view| view.events_of("node_up", APP).count() == 2);
        host.check_members_match_events();
    }
}

/// A node that does not respond stays `discovered`. The connector tries again, but the same error causes only
/// one event.
#[test]
fn tcp_tries_again_until_the_node_responds() {
    let plugins = Plugins::with(&[FAULTY]);
    let port = free_port();
    let host = start(
        &plugins,
        &format!(
            "[topologies.t]\nstrategy = \"fixed\"\nconfig = {{ nodes = [\"{APP}\"] }}\nconnect = {{ tcp = {{ port = {port}, hold = true }} }}\nopts = {{ retry = {{ first = \"50ms\", cap = \"200ms\" }} }}\n"
        ),
    );
    host.wait("the failure", |view| view.events_of("connect_failed", APP).count() == 1);
    let (code, text, _) = crate::harness::host::outcome(&host.cli(&format!("explain {APP}")));
    assert_eq!(code, Some(0));
    assert!(text.contains("Connection refused"), "{text}");
    host.wait_for("more attempts", || {
        let explained = host.get(&format!("/v1/members/{APP}"));
        (explained["connections"][0]["failures"].as_u64() >= Some(3)).then_some(())
    });
    let view = host.view();
    assert_eq!(view.events_of("connect_failed", APP).count(), 1, "the same reason causes one event: {view}");
    assert_eq!(view.state(APP), Some("discovered"));
    let service = test_support::listen(port);
    let (_connection, _) = service.accept().unwrap();
    host.wait_up(&[APP, SELF]);
}

/// Creates a script that logs its arguments, and fails for nodes whose name begins with `bad`. Returns an
/// `exec` connector that uses it, and a function that returns the logged arguments.
fn logging_script(directory: &Path) -> (String, impl Fn() -> Vec<String>) {
    let (script, journal) = (directory.join("connect.sh"), directory.join("journal"));
    let text = format!(
        "echo \"$@\" >> {0}\ncase $2 in bad*) echo no such node >&2; exit 1;; esac\n",
        journal.display()
    );
    fs::write(&script, text).unwrap();
    fs::write(&journal, "").unwrap();
    let list = directory.join("connections");
    let connect = format!(
        "connect = {{ exec = {{ connect = [\"sh\", \"{0}\", \"connect\"], disconnect = [\"sh\", \"{0}\", \"disconnect\"], list = [\"cat\", \"{1}\"] }} }}",
        script.display(),
        list.display()
    );
    (connect, move || fs::read_to_string(&journal).unwrap().lines().map(str::to_owned).collect())
}

/// The last argument of a command is the node name. Its exit code is the result, and its standard error is
/// the reason of a failure. The local node is not connected, and no node is disconnected when the daemon
/// stops.
#[test]
fn exec_connects_nodes_with_commands() {
    let plugins = Plugins::with(&[FAULTY]);
    let scratch = private_directory();
    let (connect, journal) = logging_script(scratch.path());
    fs::write(scratch.path().join("connections"), format!("{APP}\n")).unwrap();
    let host = start(
        &plugins,
        &format!(
            "[topologies.t]\nstrategy = \"fixed\"\nconfig = {{ nodes = [\"{APP}\", \"bad@10.0.0.9\", \"{SELF}\"] }}\n{connect}\n"
        ),
    );
    host.wait("a connection and a failure", |view| {
        view.state(APP) == Some("up") && view.events_of("connect_failed", "bad@10.0.0.9").count() == 1
    });
    let failed = host.view().events_of("connect_failed", "bad@10.0.0.9").next().unwrap().clone();
    assert!(failed["reason"].as_str().is_some_and(|reason| reason.contains("no such node")), "{failed}");
    assert!(host.terminate().success());
    let journal = journal();
    assert!(!journal.iter().any(|call| call.contains(SELF) || call.starts_with("disconnect")), "{journal:?}");
}

/// The command disconnects a node that leaves. The next listing shows a lost connection, and the command
/// makes it again.
#[test]
fn exec_disconnects_and_notices_lost_connections() {
    let lan = Lan::with(Plugins::with(&[GOSSIP]));
    let scratch = private_directory();
    let (connect, journal) = logging_script(scratch.path());
    let list = scratch.path().join("connections");
    fs::write(&list, "bob@127.0.0.1\ncarol@127.0.0.1\n").unwrap();
    let opts = "opts.list_interval = \"1s\"";
    let config =
        lan.config("alice@127.0.0.1", "").replace("connect = \"none\"", &format!("{connect}\n{opts}"));
    assert!(config.contains(opts), "{config}");
    let alice = lan.start_with(config);
    let (bob, _carol) = (lan.start("bob@127.0.0.1", ""), lan.start("carol@127.0.0.1", ""));
    alice.wait_up(&["alice@127.0.0.1", "bob@127.0.0.1", "carol@127.0.0.1"]);
    assert!(bob.terminate().success());
    alice.wait("bob to leave", |view| view.events_of("node_left", "bob@127.0.0.1").count() == 1);
    alice.wait_for("the disconnect command", || {
        journal().contains(&"disconnect bob@127.0.0.1".to_owned()).then_some(())
    });
    fs::write(&list, "").unwrap();
    alice.wait("the lost connection to carol", |view| {
        view.events_of("node_down", "carol@127.0.0.1").count() == 1
    });
    let connects = || journal().iter().filter(|call| *call == "connect carol@127.0.0.1").count();
    alice.wait_for("the next connection to carol", || (connects() >= 2).then_some(()));
}

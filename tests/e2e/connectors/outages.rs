//! Connectors hear of a dead machine. `cluster-core` and the simulation check how soon.

use std::{fs, net::TcpListener};

use crate::harness::{
    host::{EPMD, GOSSIP, Host, Launch, Plugins, TCP_CONNECTOR},
    lab::{self, Lab},
    recipe::SECRET,
};

/// The machine that fails. A partition separates it from the first three.
const VICTIM: usize = 5;
const PORT: u16 = 9000;

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_connections_follow_a_partition_and_a_reboot_with_seeds() {
    lab::run(VICTIM, |lab| partition_and_reboot(lab, &format!("seeds = ['{}']", lab.address(1))));
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_connections_follow_a_partition_and_a_reboot_with_gossip() {
    lab::run(VICTIM, |lab| partition_and_reboot(lab, "strategy = 'authenticated_gossip'"));
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_connections_follow_a_partition_and_a_reboot_with_a_list() {
    lab::run(VICTIM, |lab| {
        let nodes = lab.nodes([1, 2, 3, VICTIM]);
        partition_and_reboot(lab, &format!("strategy = 'epmd'\nconfig.hosts = {nodes:?}"));
    });
}

fn partition_and_reboot(lab: &Lab, source: &str) {
    let plugins = Plugins::with(&[EPMD, GOSSIP, TCP_CONNECTOR]);
    let start = |machine, connect: &str| {
        let name = lab.node(machine);
        let config = format!(
            "cluster = 'test'\nsecret = '{SECRET}'\nnode.name = '{name}'\n[topologies.t]\n{source}\n{connect}"
        );
        let plugins = plugins.path().to_owned();
        Host::start(Launch { config, plugins, starter: lab.starter(machine), ..Launch::default() })
    };
    let listen = || lab.within(VICTIM, || TcpListener::bind(("0.0.0.0", PORT)).unwrap());

    // None of these connectors would notice a dead machine by itself.
    let plugin =
        start(1, &format!("connect.tcp-from-file = {{ port = {PORT}, hold = true, dead_after = '1h' }}"));
    let exec = start(2, &exec_connector("/run/closing"));
    let opted_out = start(3, &format!("{}\nkeep_unreachable = true", exec_connector("/run/keeping")));
    let service = listen();
    let mut victim = start(VICTIM, "connect = 'none'");

    let node = lab.node(VICTIM);
    let expect = |state, sockets, last_command| {
        for host in [&plugin, &exec] {
            wait_state(host, &node, state);
        }
        plugin.wait_for("the plugin's socket", || (open_sockets(&plugin) == sockets).then_some(()));
        exec.wait_for(last_command, || {
            (commands("/run/closing", &node).pop()? == last_command).then_some(())
        });
    };
    expect("up", 1, "connect");
    wait_state(&opted_out, &node, "up");

    lab.partition();
    expect("down", 0, "disconnect");
    wait_state(&opted_out, &node, "down");
    lab.heal();
    expect("up", 1, "connect");
    wait_state(&opted_out, &node, "up");

    // The machine loses power, so nobody hears its sockets close.
    lab.partition();
    victim.kill();
    drop(service);
    expect("down", 0, "disconnect");
    lab.heal();
    let _service = listen();
    victim.restart();
    expect("up", 1, "connect");

    assert!(commands("/run/keeping", &node).iter().all(|command| command == "connect"));
}

/// Returns an `exec` connector that dials the service, and records each successful command in a directory.
fn exec_connector(journal: &str) -> String {
    fs::create_dir(journal).unwrap();
    format!(
        "[topologies.t.connect.exec]\n\
         connect = ['bash', '-c', 'true < /dev/tcp/$${{0#*@}}/{PORT} && echo connect >> {journal}/$$0']\n\
         disconnect = ['bash', '-c', 'echo disconnect >> {journal}/$$0']"
    )
}

fn commands(journal: &str, node: &str) -> Vec<String> {
    let text = fs::read_to_string(format!("{journal}/{node}")).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

/// Waits until a member is `up` and answers the failure detector, or is `down` and unreachable.
#[track_caller]
fn wait_state(host: &Host, node: &str, state: &str) {
    let liveness = if state == "up" { "alive" } else { "unreachable" };
    host.wait_for(liveness, || {
        host.try_get(&format!("/v1/members/{node}")).ok().filter(|it| it["failure_detector"] == liveness)
    });
    host.wait(state, |view| view.state(node) == Some(state));
}

/// Counts the connections from a daemon's machine to the service that are in the state 01, which is `ESTABLISHED`.
fn open_sockets(host: &Host) -> usize {
    let sockets = fs::read_to_string(format!("/proc/{}/net/tcp", host.pid())).unwrap();
    sockets.matches(&format!(":{PORT:04X} 01 ")).count()
}

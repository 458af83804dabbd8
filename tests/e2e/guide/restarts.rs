//! Restarts an application and a daemon that are set up as in the guides.

use std::net::SocketAddr;

use test_support::{
    server::{Reply, Server},
    write_file,
};

use crate::harness::{
    host::{Host, Launch, Plugins, outcome, private_directory},
    lab,
    recipe::blocks,
};

/// Runs the `cluster-host` commands that the drain guide's unit has under this key.
fn run_unit(host: &Host, key: &str) {
    let guide = include_str!("../../../docs/reference/node.md");
    let prefix = format!("{key}=-+/usr/bin/cluster-host ");
    for command in guide.lines().filter_map(|line| line.strip_prefix(&prefix)) {
        let (code, _, errors) = outcome(&host.cli(&command.replace(" --instance web", "")));
        assert_eq!(code, Some(0), "{errors}");
    }
}

#[test]
fn the_guides_unit_brings_an_application_back_whose_proxy_kept_the_port_open() {
    const NODE: &str = "web@127.0.0.1";
    let (plugins, directory) = (Plugins::with(&[]), private_directory());
    let stopped = directory.path().join("stopped");
    let is_stopped = stopped.clone();
    let proxy = Server::http(move |_| Reply::new(if is_stopped.exists() { 503 } else { 200 }, ""));
    let config =
        format!("node = {{ name = '{NODE}', check = {{ http = '{}', interval = '50ms' }} }}", proxy.url("/"));
    let host = Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() });
    host.wait_up(&[NODE]);

    run_unit(&host, "ExecStop");
    assert_eq!(host.view().state(NODE), Some("leaving"));
    write_file(&stopped, "");
    let before = proxy.requests().len();
    host.wait_for("several failed checks", || (proxy.requests().len() > before + 4).then_some(()));

    run_unit(&host, "ExecStartPost");
    assert_eq!(host.view().state(NODE), Some("down"));
    std::fs::remove_file(stopped).unwrap();
    host.wait_up(&[NODE]);
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_node_with_the_config_of_the_seeds_guide_stays_a_member_while_its_daemon_restarts() {
    lab::run(2, |lab| {
        let config = blocks("seeds.md", "toml").remove(0).replace("10.0.0.2", "10.77.0.2");
        let _applications = [1, 2].map(|machine| {
            lab.within(machine, || {
                Server::at(SocketAddr::from((lab.address(machine), 8080)), |_| Reply::ok(""))
            })
        });
        let [mut restarted, seed] = [1, 2].map(|machine| {
            let plugins = lab.plugins().to_owned();
            Host::start(Launch {
                config: config.clone(),
                plugins,
                starter: lab.starter(machine),
                ..Launch::default()
            })
        });
        let nodes = ["web@10.77.0.1", "web@10.77.0.2"];
        seed.wait_up(&nodes);
        restarted.wait_up(&nodes);

        restarted.terminate();
        restarted.restart_with_state();
        restarted.wait_up(&nodes);
        seed.wait_up(&nodes);
        assert_eq!(seed.view().count("node_left"), 0);
    });
}

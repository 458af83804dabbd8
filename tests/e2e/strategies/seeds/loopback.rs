//! Seeds and `allow` on loopback, where each daemon has its own port.

use std::{fs, path::Path};

use test_support::{free_port, write_file};

use super::{CLUSTER, edit_config, wait_status};
use crate::harness::{
    doctor::Setup,
    host::{BASIC, GOSSIP, Host, Launch, Plugins, outcome, private_directory},
};

const NODES: [&str; 3] = ["a@127.0.0.1", "b@127.0.0.1", "c@127.0.0.1"];

/// Returns the config file of a daemon whose failure detector has this port. Without a node, it is a watcher.
fn config(node: Option<&str>, port: u16, rest: &str) -> String {
    let node = node.map(|name| format!("node = {{ name = '{name}', service = 'web' }}")).unwrap_or_default();
    format!(
        "{CLUSTER}\nsecret = 'the secret of the tests'\nreload.watch = false\n{node}\n\
         failure_detector = {{ bind = '127.0.0.1', port = {port}, timeout = '10s' }}\n{rest}\n"
    )
}

fn seeds(port: u16) -> String {
    format!("seeds = ['127.0.0.1:{port}']")
}

fn start(plugins: &Path, config: String) -> Host {
    Host::start(Launch { config, plugins: plugins.into(), ..Launch::default() })
}

#[track_caller]
fn reload(host: &Host, old: &str, new: &str) {
    edit_config(host, old, new);
    let (code, out, errors) = outcome(&host.cli("reload"));
    assert_eq!(code, Some(0), "{out}{errors}");
}

/// Returns how many times a member has been added or removed, or has changed its state.
fn changes(host: &Host) -> usize {
    let view = host.view();
    let is_change = |kind: &&str| kind.starts_with("node_") && *kind != "node_updated";
    view.events.iter().filter_map(|event| event["type"].as_str()).filter(is_change).count()
}

#[test]
fn a_seed_is_an_address_or_a_host_name() {
    let (plugins, port) = (Plugins::with(&[]), free_port());
    let by_name = format!("seeds = ['localhost:{port}']");
    let hosts = [
        config(Some(NODES[0]), port, &seeds(port)),
        config(Some(NODES[1]), free_port(), &seeds(port)),
        config(Some(NODES[2]), free_port(), &by_name),
    ]
    .map(|config| start(plugins.path(), config));

    for host in &hosts {
        host.wait_up(&NODES);
    }
}

#[test]
fn status_says_that_a_seed_has_no_topology_of_this_name() {
    let (plugins, port) = (Plugins::with(&[]), free_port());
    let _seed =
        start(plugins.path(), config(Some(NODES[0]), port, &format!("[topologies.lan]\n{}", seeds(port))));
    let host = start(plugins.path(), config(Some(NODES[1]), free_port(), &seeds(port)));

    wait_status(&host, &[&format!("the seed 127.0.0.1:{port} has no topology named default")]);
    host.wait_up(&[NODES[1]]);
}

#[test]
fn doctor_says_which_seeds_answer() {
    let plugins = Plugins::with(&[]);
    let [running, dead] = [free_port(), free_port()];
    let seed = start(plugins.path(), config(Some(NODES[0]), running, &seeds(running)));
    seed.wait_up(&[NODES[0]]);

    let both = format!("seeds = ['127.0.0.1:{running}', '127.0.0.1:{dead}']");
    let config = config(Some(NODES[1]), free_port(), &both);
    let results = |config: &str| {
        let report = Setup::new(config, plugins.path()).diagnose();
        let checks = report.json["checks"].as_array().unwrap();
        let rows = Vec::from_iter(checks.iter().filter(|row| row["check"] == "seeds"));
        [running, dead].map(|port| {
            let row =
                rows.iter().find(|row| row["details"].to_string().contains(&format!("127.0.0.1:{port}")));
            row.unwrap_or_else(|| panic!("no row for port {port}: {checks:#?}"))["result"].clone()
        })
    };
    assert_eq!(results(&config), ["pass", "warn"]);
    assert_eq!(results(&config.replace("the secret", "another secret")), ["warn", "warn"]);
}

#[test]
fn editing_the_list_changes_no_member() {
    let plugins = Plugins::with(&[]);
    let [old, new, typo] = [free_port(), free_port(), free_port()];
    let daemons = [(None, free_port()), (Some(NODES[0]), old), (Some(NODES[1]), free_port())];
    let hosts = daemons.map(|(node, port)| start(plugins.path(), config(node, port, &seeds(old))));
    for host in &hosts {
        host.wait_up(&NODES[..2]);
    }
    let before = hosts.each_ref().map(changes);

    for host in &hosts {
        reload(host, &seeds(old), &seeds(typo));
    }
    for host in &hosts {
        host.wait_health("default", "degraded", &["no seed answers"]);
    }
    assert_eq!(hosts.each_ref().map(changes), before);

    // The next seed is a new daemon that knows nobody yet, and the watcher is the first to ask it.
    let seed = start(plugins.path(), config(Some(NODES[2]), new, &seeds(new)));
    for host in &hosts {
        reload(host, &seeds(typo), &seeds(new));
        host.wait_health("default", "running", &[]);
    }
    seed.wait_up(&NODES);
    for host in &hosts {
        host.wait_up(&NODES);
        let view = host.view();
        assert_eq!((view.count("node_left"), view.count("node_down")), (0, 0), "{view}");
    }
}

#[test]
fn a_reload_switches_between_a_list_a_source_and_gossip_with_a_list() {
    let (plugins, directory) = (Plugins::with(&[BASIC, GOSSIP]), private_directory());
    let (port, file) = (free_port(), directory.path().join("seeds"));
    write_file(
        &file,
        &format!(r#"[{{"name": "any@h", "attributes": {{"failure_detector": "127.0.0.1:{port}"}}}}]"#),
    );

    let list = seeds(port);
    let source = format!("seeds = true\nstrategy = 'file'\nconfig.path = {file:?}");
    // No other daemon uses gossip's port, so it can't find any member by itself.
    let gossip = format!(
        "{list}\nstrategy = 'authenticated_gossip'\n\
         config = {{ multicast_if = '127.0.0.1', port = {}, secret = 'the secret of gossip' }}",
        free_port()
    );
    let start = |node, port| {
        start(plugins.path(), config(Some(node), port, &format!("[topologies.default]\n{list}")))
    };
    let _seed = start(NODES[0], port);
    let host = start(NODES[1], free_port());
    host.wait_up(&NODES[..2]);

    let mut current = &list;
    for (next, strategy) in [(&source, "file"), (&gossip, "authenticated_gossip"), (&list, "seeds")] {
        reload(&host, current, next);
        current = next;
        host.wait_topology("default", strategy, |topology| {
            topology["strategy"] == strategy
                && topology["health"] == "running"
                && topology["seeds_answer"] == true
        });

        // The topology still learns about nodes that come and go.
        let newcomer = start(NODES[2], free_port());
        host.wait_up(&NODES);
        newcomer.terminate();
        host.wait_up(&NODES[..2]);
    }

    let view = host.view();
    for kind in ["node_left", "node_down"] {
        assert_eq!(view.events_of(kind, NODES[0]).count(), 0, "{view}");
    }
}

#[test]
fn allow_limits_a_listing_strategy_and_a_reload_narrows_it() {
    let (plugins, directory) = (Plugins::with(&[BASIC]), private_directory());
    let file = directory.path().join("nodes");
    write_file(&file, "a@10.0.0.1\nb@10.1.0.1\nc@192.0.2.1\nd@name.example");
    let config = format!(
        "reload.watch = false\n\
         [topologies.t]\nstrategy = 'file'\nconfig.path = {file:?}\nconnect = 'none'\nallow = ['10.0.0.0/8']"
    );
    let host = start(plugins.path(), config.clone());
    host.wait_up(&["a@10.0.0.1", "b@10.1.0.1"]);

    let report = Setup::new(&config, plugins.path()).diagnose().text();
    assert!(report.contains("warn allow [t] it excludes c@192.0.2.1, d@name.example"), "{report}");

    // Without its source, the topology would otherwise keep all of its members.
    fs::remove_file(&file).unwrap();
    reload(&host, "10.0.0.0/8", "10.0.0.0/16");
    host.wait_up(&["a@10.0.0.1"]);
}

//! Reloads of the configuration and of plugin files. Only changed parts restart, no node is lost, and an
//! invalid configuration changes nothing.

use std::{
    collections::BTreeSet,
    fs,
    net::{TcpListener, TcpStream},
    os::unix::fs::symlink,
    path::Path,
};

use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::{slope, write_file};

use crate::harness::{
    host::{FAULTY, GOSSIP, Host, Launch, Plugins, built, outcome},
    lan::Lan,
};

const SELF: &str = "self@127.0.0.1";
const A: &str = "a@127.0.0.1";
const B: &str = "b@127.0.0.1";
const C: &str = "c@127.0.0.1";
/// Disables automatic reloads, so only `cluster-host reload` and SIGHUP apply changes.
const MANUAL: &str = "reload = { watch = false }\n";

/// Returns a configuration with these topologies: name, nodes, and additional lines.
fn config(head: &str, topologies: &[(&str, &[&str], &str)]) -> String {
    let topology = |(name, nodes, options): &(&str, &[&str], &str)| {
        format!("[topologies.{name}]\nstrategy = \"fixed\"\nconfig = {{ nodes = {nodes:?} }}\n{options}\n")
    };
    format!("{head}[node]\nname = \"{SELF}\"\n{}", topologies.iter().map(topology).collect::<String>())
}

/// Options of a topology without connections, whose missing nodes are removed immediately.
const NONE: &str = "connect = \"none\"\nprune = { after = \"0s\" }";

fn start(plugins: &Plugins, config: String) -> Host {
    Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
}

/// Replaces the configuration, runs `reload`, and returns its output.
#[track_caller]
fn reload(host: &Host, config: &str) -> String {
    assert!(config.contains(MANUAL), "the daemon would reload the file before the command does");
    write_file(&host.config_file(), config);
    let (code, text, errors) = outcome(&host.cli("reload"));
    assert_eq!((code, errors.as_str()), (Some(0), ""), "{text}\n{}", host.log());
    text
}

/// Waits until all topologies are `running`, and returns the revision.
#[track_caller]
fn wait_running(host: &Host) -> u64 {
    host.wait_for("all topologies to run", || {
        let answer = host.get("/v1/topologies");
        let mut topologies = answer["topologies"].as_array().unwrap().iter();
        topologies.all(|topology| topology["health"] == "running").then_some(())
    });
    host.check_members_match_events();
    host.view().revision
}

/// Checks that only these nodes were ever `down`, and that only they have left.
#[track_caller]
fn check_only_lost(host: &Host, lost: &[&str]) {
    let view = host.view();
    let nodes = |kind: &str| -> BTreeSet<String> {
        let of_kind = view.events.iter().filter(|event| event["type"] == kind);
        of_kind.filter_map(|event| Some(event["node"].as_str()?.to_owned())).collect()
    };
    let lost: BTreeSet<String> = lost.iter().copied().map(str::to_owned).collect();
    assert_eq!((nodes("node_down"), nodes("node_left")), (lost.clone(), lost), "{view}");
    host.check_members_match_events();
}

/// Unchanged topologies keep running. A node that moves from a removed to a new topology stays up.
#[test]
fn adds_and_removes_topologies() {
    let plugins = Plugins::with(&[FAULTY]);
    let host = start(&plugins, config(MANUAL, &[("one", &[A, B], NONE), ("two", &[C], NONE)]));
    host.wait_up(&[SELF, A, B, C]);
    let text = reload(&host, &config(MANUAL, &[("three", &[B], NONE), ("two", &[C], NONE)]));
    assert_eq!(text, "added      three\nremoved    one\n1 topology unchanged\n");
    host.wait_up(&[SELF, B, C]);
    check_only_lost(&host, &[A]);
    assert_eq!(host.topology("two")["restarts"], 0);
    let topologies = host.get("/v1/topologies");
    let names: Vec<_> = topologies["topologies"].as_array().unwrap().iter().map(|one| &one["name"]).collect();
    assert_eq!(names, ["three", "two"]);
    let text = reload(&host, &config(MANUAL, &[("three", &[B], NONE), ("two", &[C], NONE)]));
    assert_eq!(text, "no changes\n");
}

/// The other nodes keep a node whose topology is renamed, removed next to another one, or removed and added
/// again.
#[test]
fn peers_keep_a_node_whose_topology_is_replaced() {
    const ALICE: &str = "alice@127.0.0.1";
    const BOB: &str = "bob@127.0.0.1";
    let lan = Lan::new();
    let with = |topologies: &[&str], zone: &str| {
        let config = lan.config(ALICE, "");
        let (head, topology) = config.split_once("[topologies.lan]").unwrap();
        let topology = format!("[topologies.lan]{topology}");
        let topologies =
            topologies.iter().map(|name| topology.replace("topologies.lan", &format!("topologies.{name}")));
        format!("{MANUAL}{head}attributes = {{ zone = \"{zone}\" }}\n{}", topologies.collect::<String>())
    };
    let (alice, bob) = (lan.start_with(with(&["lan"], "0")), lan.start(BOB, ""));
    bob.wait_up(&[ALICE, BOB]);
    let steps: [&[&str]; 6] = [&["office"], &["office", "lan"], &["lan"], &[], &["lan"], &["lan"]];
    for (zone, topologies) in steps.iter().enumerate() {
        let zone = zone.to_string();
        reload(&alice, &with(topologies, &zone));
        if !topologies.is_empty() {
            // Only a heartbeat that was sent and accepted after the reload has this attribute.
            bob.wait("a heartbeat after the reload", |view| {
                view.members[ALICE]["attributes"]["zone"] == *zone
            });
        }
    }
    check_only_lost(&bob, &[]);
}

/// Other nodes do not answer a node that they know. So the new topology has to wait for their next
/// heartbeats.
#[test]
fn a_renamed_gossip_topology_keeps_its_members() {
    let lan = Lan::new();
    let before = format!("{MANUAL}{}", lan.config(SELF, ""));
    let (host, other) = (lan.start_with(before.clone()), lan.start(B, "heartbeat_interval = \"1s\""));
    host.wait_up(&[SELF, B]);
    other.wait_up(&[SELF, B]);
    reload(&host, &before.replace("topologies.lan", "topologies.office"));
    host.wait("the end of the old topology", |view| {
        view.members.get(B).is_some_and(|member| member["topologies"][0]["name"] == "office")
    });
    check_only_lost(&host, &[]);
}

/// After a change of the strategy's options, nodes of both results stay up. The others leave with the first
/// new result, even if they are the majority.
#[test]
fn a_changed_strategy_replaces_its_nodes() {
    let plugins = Plugins::with(&[FAULTY]);
    let nodes: Vec<String> = (0..20).map(|index| format!("n{index}@127.0.0.1")).collect();
    let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
    let host = start(&plugins, config(MANUAL, &[("one", &nodes, NONE)]));
    host.wait("all nodes", |view| view.up().len() == nodes.len() + 1);
    assert_eq!(
        reload(&host, &config(MANUAL, &[("one", &[nodes[0], C], NONE)])),
        "changed    one\n0 topologies unchanged\n"
    );
    host.wait_up(&[SELF, nodes[0], C]);
    check_only_lost(&host, &nodes[1..]);
}

/// The old nodes stay until the changed strategy has a result.
#[test]
fn a_changed_strategy_that_fails_keeps_the_nodes() {
    let plugins = Plugins::with(&[FAULTY]);
    let host = start(&plugins, config(MANUAL, &[("one", &[A, B], NONE)]));
    host.wait_up(&[SELF, A, B]);
    let failing = config(MANUAL, &[("one", &[C], NONE)]).replace("] }", "], error = \"403\" }");
    reload(&host, &failing);
    host.wait_for("its failure", || {
        host.topology("one")["reason"].as_str().is_some_and(|reason| reason.contains("403")).then_some(())
    });
    host.wait_up(&[SELF, A, B]);
    reload(&host, &config(MANUAL, &[("one", &[A, C], NONE)]));
    host.wait_up(&[SELF, A, C]);
    check_only_lost(&host, &[B]);
}

/// `reload` prints the errors. It also refuses changes that need a restart of the daemon.
#[test]
fn refuses_an_invalid_configuration() {
    let plugins = Plugins::with(&[FAULTY]);
    let valid = config(MANUAL, &[("one", &[A], NONE)]);
    let host = start(&plugins, valid.clone());
    host.wait_up(&[SELF, A]);
    let revision = wait_running(&host);
    for (config, parts) in [
        (
            "[topologies]\none.strategy = 5\ntwo.conect = 1".to_owned(),
            &["host.toml:2: ", "host.toml:3: ", "conect"][..],
        ),
        (config(MANUAL, &[("one", &["nobody"], NONE)]), &["topologies.one.config.nodes[0]"]),
        (valid.replace("\"fixed\"", "\"fixd\""), &["did you mean `fixed`?"]),
        (
            valid.replace(SELF, "other@127.0.0.1"),
            &["node.name cannot be changed by a reload; restart cluster-host"],
        ),
    ] {
        write_file(&host.config_file(), &config);
        for command in ["reload", "reload --dry-run"] {
            let (code, text, errors) = outcome(&host.cli(command));
            assert_eq!((code, text.as_str()), (Some(2), ""), "{errors}");
            assert!(parts.iter().all(|part| errors.contains(part)), "{errors}");
        }
    }
    assert_eq!(host.topology("one")["health"], "running");
    assert_eq!(host.view().revision, revision, "the refused reload must cause no event");
    host.wait_line("the current configuration stays in use");
    fs::remove_file(host.config_file()).unwrap();
    let (code, _, errors) = outcome(&host.cli("reload"));
    assert!(code == Some(2) && errors.contains("host.toml: cannot open the file"), "{code:?} {errors}");
}

/// `reload --dry-run` prints which topologies would change and which nodes would join or leave, and changes
/// nothing.
#[test]
fn a_dry_run_shows_the_changes() {
    let plugins = Plugins::with(&[FAULTY]);
    let host = start(&plugins, config(MANUAL, &[("one", &[A, B], NONE), ("two", &[B], NONE)]));
    host.wait_up(&[SELF, A, B]);
    let revision = wait_running(&host);
    write_file(&host.config_file(), &config(MANUAL, &[("one", &[SELF, A, C], NONE), ("three", &[B], NONE)]));
    let (code, text, errors) = outcome(&host.cli("reload --dry-run"));
    assert_eq!((code, errors.as_str()), (Some(0), ""));
    assert_eq!(
        text,
        format!(
            "add        three\n    + {B}\nchange     one\n    + {C}\n    - {B}\nremove     two\n    - {B}\n0 topologies unchanged; this was a dry run\n"
        )
    );
    let (_, text, _) = outcome(&host.cli("reload --dry-run --json"));
    let answer: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(answer["topologies"]["changed"], json!(["one"]));
    assert_eq!(answer["previews"]["one"]["joins"], json!([C]));
    assert_eq!(host.view().revision, revision, "the dry run must cause no event");
}

/// For a gossip topology, a dry run finds the nodes of the same cluster, without announcing the local node.
#[test]
fn a_dry_run_of_gossip_sends_no_heartbeats() {
    let lan = Lan::new();
    let other = lan.start(B, "heartbeat_interval = \"100ms\"");
    let text = lan.config(SELF, "");
    let (head, _) = text.split_once("[topologies").unwrap();
    let host = lan.start_with(format!("{MANUAL}{head}"));
    host.wait_up(&[SELF]);
    write_file(&host.config_file(), &format!("{MANUAL}{text}"));
    let (code, text, errors) = outcome(&host.cli("reload --dry-run"));
    assert_eq!((code, errors.as_str()), (Some(0), ""));
    assert!(text.starts_with(&format!("add        lan\n    + {B}\n")), "{text}");
    other.wait_up(&[B]);
    assert_eq!(other.view().events_of("node_discovered", SELF).count(), 0, "{}", other.view());
}

/// The daemon reloads when the configuration file or a symbolic link to it changes. With `watch = false`, it
/// reloads on SIGHUP.
#[test]
fn reloads_when_the_config_file_changes() {
    let plugins = Plugins::with(&[FAULTY]);
    let host = start(&plugins, config("", &[("one", &[A], NONE)]));
    host.wait_up(&[SELF, A]);
    write_file(&host.config_file(), &config("", &[("one", &[A, B], NONE)]));
    host.wait_up(&[SELF, A, B]);
    // An invalid configuration is logged once, and the next valid one takes effect.
    write_file(&host.config_file(), "[node");
    host.wait_for("the log line about the error", || {
        host.log().contains("the current configuration stays in use").then_some(())
    });
    write_file(&host.config_file(), &config("", &[("one", &[A, C], NONE)]));
    host.wait_up(&[SELF, A, C]);
    check_only_lost(&host, &[B]);
    // Kubernetes updates a mounted ConfigMap in this way: it replaces the directory behind a symbolic link.
    let directory = host.config_file().parent().unwrap().to_owned();
    for (version, nodes) in [("v1", [B, C]), ("v2", [A, B])] {
        fs::create_dir(directory.join(version)).unwrap();
        fs::write(directory.join(version).join("host.toml"), config("", &[("one", &nodes, NONE)])).unwrap();
        symlink(version, directory.join("..new")).unwrap();
        fs::rename(directory.join("..new"), directory.join("..data")).unwrap();
        if version == "v1" {
            symlink("..data/host.toml", directory.join("link")).unwrap();
            fs::rename(directory.join("link"), host.config_file()).unwrap();
        }
        host.wait_up(&[SELF, nodes[0], nodes[1]]);
    }

    let host = start(&plugins, config(MANUAL, &[("one", &[A], NONE)]));
    host.wait_up(&[SELF, A]);
    write_file(&host.config_file(), &config(MANUAL, &[("one", &[A, B], NONE)]));
    host.signal(Signal::HUP);
    host.wait_up(&[SELF, A, B]);
}

/// Tools for deployment replace a link to the release, or a complete directory.
#[test]
fn reloads_when_a_directory_above_the_config_file_is_replaced() {
    let plugins = Plugins::with(&[FAULTY]);
    let host = start(&plugins, config("", &[("one", &[A], NONE)]));
    host.wait_up(&[SELF, A]);
    let at = |path: &str| host.config_file().with_file_name(path);
    let write = |path: &str, node: &str| {
        fs::create_dir_all(at(path)).unwrap();
        write_file(&at(path).join("host.toml"), &config("", &[("one", &[node], NONE)]));
    };
    let link = |target: &str, path: &Path| {
        symlink(target, at("link")).unwrap();
        fs::rename(at("link"), path).unwrap();
    };
    write("releases/1/etc", B);
    link("releases/1", &at("current"));
    link("current/etc/host.toml", &host.config_file());
    host.wait_up(&[SELF, B]);

    write("releases/2/etc", C);
    link("releases/2", &at("current"));
    host.wait_up(&[SELF, C]);

    fs::remove_dir_all(at("releases")).unwrap();
    host.wait_for("the error", || {
        host.log().contains("the current configuration stays in use").then_some(())
    });
    for node in [A, B] {
        write("releases/2/etc", node);
        host.wait_up(&[SELF, node]);
    }
}

/// When a plugin file is replaced, its strategies restart and no node is lost. An invalid file stops nothing.
#[test]
fn a_replaced_plugin_file_restarts_its_strategies() {
    let plugins = Plugins::with(&[FAULTY, GOSSIP]);
    let lan = Lan::new();
    let text = lan.config(SELF, "")
        + "[topologies.one]\nstrategy = \"fixed\"\nconnect = \"none\"\nconfig = { nodes = [\""
        + A
        + "\"] }\n";
    let host = start(&plugins, text);
    let other = lan.start(B, "");
    host.wait_up(&[SELF, A, B]);
    for (file, topology) in [(FAULTY, "one"), (GOSSIP, "lan")] {
        let path = plugins.path().join(file);
        let reloads = || host.log().matches(&format!("; restarted {topology}; 1 as before")).count();
        let rebuilt = [fs::read(built(file)).unwrap(), b"another build".to_vec()].concat();
        fs::write(path.with_extension("new"), rebuilt).unwrap();
        fs::rename(path.with_extension("new"), &path).unwrap();
        host.wait_for("the reload with the new file", || (reloads() == 1).then_some(()));
        host.wait_for("the topology to run", || {
            (host.topology(topology)["health"] == "running").then_some(())
        });
        fs::write(path.with_extension("new"), "not a library").unwrap();
        fs::rename(path.with_extension("new"), &path).unwrap();
        host.wait_line(&format!("plugin file {} rejected", path.display()));
        assert_eq!(host.topology(topology)["health"], "running");
        crate::harness::host::copy(&built(file), &path.with_extension("new"));
        fs::rename(path.with_extension("new"), &path).unwrap();
        host.wait_for("the reload with a valid file", || (reloads() == 2).then_some(()));
    }
    other.wait_up(&[SELF, B]);
    for host in [&host, &other] {
        check_only_lost(host, &[]);
    }
}

/// Topologies with the same connector options share a connector, which runs as long as one of them exists.
/// After a change of its options, a new connector makes the connections again. Other connections stay open.
#[test]
fn a_changed_connector_only_replaces_its_own_connections() {
    let plugins = Plugins::with(&[FAULTY]);
    let (first, second) =
        (TcpListener::bind("127.0.0.1:0").unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let connect = |listener: &TcpListener, more: &str| {
        let port = listener.local_addr().unwrap().port();
        format!("connect = {{ tcp = {{ port = {port}, hold = true{more} }} }}")
    };
    let (one, two) = (connect(&first, ""), connect(&second, ""));
    let host =
        start(&plugins, config(MANUAL, &[("one", &[A], &one), ("also", &[B], &one), ("two", &[C], &two)]));
    let connections: [TcpStream; 3] = [&first, &first, &second].map(|listener| listener.accept().unwrap().0);
    host.wait_up(&[SELF, A, B, C]);
    // After one of two topologies is removed, the other keeps its connection.
    reload(&host, &config(MANUAL, &[("one", &[A], &one), ("two", &[C], &two)]));
    host.wait_up(&[SELF, A, C]);
    check_only_lost(&host, &[B]);
    // A change of limits restarts nothing.
    let slower = format!("{one}\nopts = {{ deadline = \"9s\" }}");
    assert_eq!(
        reload(&host, &config(MANUAL, &[("one", &[A], &slower), ("two", &[C], &two)])),
        "adjusted   one\n1 topology unchanged\n"
    );
    check_only_lost(&host, &[B]);
    // With another port, only this connection is made again.
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    reload(&host, &config(MANUAL, &[("one", &[A], &connect(&other, "")), ("two", &[C], &two)]));
    let (_connection, _) = other.accept().unwrap();
    host.wait("the new connection", |view| view.events_of("node_up", A).count() == 2);
    host.wait_up(&[SELF, A, C]);
    let view = host.view();
    assert_eq!((view.count("node_left"), view.events_of("node_down", C).count()), (1, 0), "{view}");
    // Without a connector, a node is up as long as the strategy reports it, so no node goes down.
    reload(&host, &config(MANUAL, &[("one", &[A], NONE), ("two", &[C], NONE)]));
    host.wait_for("members without connections", || {
        let connections = host
            .view()
            .members
            .values()
            .filter(|member| member["topologies"][0]["connection"] == "none")
            .count();
        (connections == 2).then_some(())
    });
    assert_eq!(host.view().events_of("node_down", C).count(), 0);
    host.check_members_match_events();
    drop(connections);
}

/// Changed addresses and attributes of the local node take effect immediately, on all nodes.
#[test]
fn changes_the_attributes_of_the_local_node() {
    let lan = Lan::new();
    let text = format!("{MANUAL}{}", lan.config(SELF, ""));
    let (host, other) = (lan.start_with(text.clone()), lan.start(B, ""));
    other.wait_up(&[SELF, B]);
    let described = text.replace("[topologies.lan]", "attributes = { zone = \"eu-1\" }\n[topologies.lan]");
    assert_eq!(reload(&host, &described), "changed    [node]\n1 topology unchanged\n");
    for host in [&host, &other] {
        host.wait("the zone", |view| view.members[SELF]["attributes"]["zone"] == "eu-1");
        check_only_lost(host, &[]);
    }
}

/// Reloads this number of times while heartbeats arrive. No node may go down, and the event stream must be
/// complete. Returns the memory in KiB, the number of descriptors and the number of threads after each
/// reload.
fn reload_repeatedly(times: usize) -> [Vec<u64>; 3] {
    let lan = Lan::with(Plugins::with(&[GOSSIP, FAULTY]));
    let text = |round: usize| {
        let gossip = lan.config(SELF, &format!("heartbeat_interval = \"{}ms\"", 200 + round % 2));
        let nodes = [A.to_owned(), format!("n{}@127.0.0.1", round % 3)];
        format!(
            "{MANUAL}{gossip}[topologies.one]\nstrategy = \"fixed\"\n{NONE}\nopts = {{ isolation = \"in-process\" }}\nconfig = {{ nodes = {nodes:?} }}\n"
        )
    };
    let host = lan.start_with(text(0));
    let other = lan.start(B, "");
    host.wait_up(&[SELF, A, B, "n0@127.0.0.1"]);
    let mut usage = [const { Vec::new() }; 3];
    for round in 1..=times {
        assert_eq!(reload(&host, &text(round)), "changed    lan\nchanged    one\n0 topologies unchanged\n");
        host.wait_up(&[SELF, A, B, &format!("n{}@127.0.0.1", round % 3)]);
        let now = [host.memory_kib(), host.descriptors(), host.threads() as u64];
        usage.iter_mut().zip(now).for_each(|(samples, sample)| samples.push(sample));
    }
    check_only_lost(&host, &["n0@127.0.0.1", "n1@127.0.0.1", "n2@127.0.0.1"]);
    check_only_lost(&other, &[]);
    usage
}

#[test]
fn no_node_goes_down_in_ten_reloads() {
    reload_repeatedly(10);
}

#[test]
#[ignore = "make lab SUITE=soak"]
fn soak_reloads_leave_nothing_behind() {
    let usage = reload_repeatedly(200);
    for (samples, (what, growth_max)) in
        usage.iter().zip([("KiB of memory", 10.0), ("descriptors", 0.05), ("threads", 0.05)])
    {
        let growth = slope(samples);
        assert!(growth < growth_max, "{what} grow by {growth} with each reload: {samples:?}");
    }
}

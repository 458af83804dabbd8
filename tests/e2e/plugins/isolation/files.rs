//! Files change while a plugin runs: the plugin itself, and those that its configuration names.

use std::{fs, os::unix::fs::symlink, path::Path, process::Command};

use super::confinement::has_landlock;
use crate::harness::{
    c_plugin,
    host::{EPMD, FAULTY, Host, Launch, Plugins, built, private_directory},
};

/// Starts a daemon with the example in C, which reads its nodes from a file.
fn start(plugins: &Plugins, file: &Path, more: &str) -> Host {
    let config = c_plugin::config(file.to_str().unwrap()) + more;
    Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
}

/// `cp` empties the file, and writes to it. That would crash a process that has mapped the file.
#[test]
#[ignore = "make test-long"]
fn a_plugin_can_be_overwritten_while_it_runs() {
    for isolation in ["in-process", "process"] {
        let (plugins, directory) = (Plugins::with(&[]), private_directory());
        let (plugin, nodes) = (c_plugin::build(&plugins, &[]), directory.path().join("nodes"));
        fs::write(&nodes, "a@h").unwrap();
        let host = start(&plugins, &nodes, &format!("opts.isolation = '{isolation}'"));
        host.wait_up(&["a@h"]);
        fs::write(&plugin, "").unwrap();
        fs::write(&nodes, "a@h b@h").unwrap();
        host.wait_up(&["a@h", "b@h"]);

        let next = Plugins::with(&[]);
        let next = c_plugin::build(&next, &[("(file, \"%511s\", name)", "(file, \"%*s %511s\", name)")]);
        fs::write(&nodes, "a@h b@h a@h c@h").unwrap();
        fs::write(&plugin, fs::read(next).unwrap()).unwrap();
        host.wait_up(&["b@h", "c@h"]);
        assert_eq!(host.topology("hall")["restarts"], 0, "{}", host.log());
    }
}

#[test]
fn without_memfd_a_private_copy_is_loaded() {
    for isolation in ["in-process", "process"] {
        let (plugins, directory) = (Plugins::with(&[]), private_directory());
        let (plugin, at) = (c_plugin::build(&plugins, &[]), |name| directory.path().join(name));
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/e2e/plugins/isolation/without_memfd.c");
        assert!(Command::new("cc").args([source, "-o"]).arg(at("filter")).status().unwrap().success());
        fs::write(at("nodes"), "a@h").unwrap();
        let host = Host::start(Launch {
            config: c_plugin::config(at("nodes").to_str().unwrap())
                + &format!("opts.isolation = '{isolation}'"),
            plugins: plugins.path().to_owned(),
            starter: vec![at("filter").to_str().unwrap().to_owned()],
            ..Launch::default()
        });
        host.wait_up(&["a@h"]);
        // Only root can read the maps of the daemon itself.
        if isolation == "process" {
            let maps = fs::read_to_string(format!("/proc/{}/maps", super::children(&host)[0])).unwrap();
            assert!(maps.contains("/plugin (deleted)"));
        }
        fs::write(&plugin, "").unwrap();
        fs::write(at("nodes"), "a@h b@h").unwrap();
        host.wait_up(&["a@h", "b@h"]);
    }
}

/// Otherwise, a plugin that replaces a file of its own would restart without end.
#[test]
fn a_new_file_in_an_allowed_directory_causes_no_restart() {
    for option in ["read", "write"] {
        let (plugins, directory) = (Plugins::with(&[]), private_directory());
        c_plugin::build(&plugins, &[]);
        let (nodes, new) = (directory.path().join("nodes"), directory.path().join("new"));
        fs::write(&nodes, "").unwrap();
        let host =
            start(&plugins, &nodes, &format!("opts.isolation.process.{option} = [{:?}]", directory.path()));
        // The plugin reads once per second, and the daemon looks for new files as often.
        let names = ["a@h", "b@h", "c@h", "d@h"];
        for count in 1..=names.len() {
            fs::write(&new, names[..count].join(" ")).unwrap();
            fs::rename(&new, &nodes).unwrap();
            host.wait_up(&names[..count]);
        }
        assert!(!host.log().contains("plugin process restarts"), "{}", host.log());
    }
}

#[test]
fn a_file_of_the_config_can_be_replaced() {
    let (plugins, directory) = (Plugins::with(&[]), private_directory());
    c_plugin::build(&plugins, &[]);
    let at = |name: &str| directory.path().join(name);
    let host = start(&plugins, &at("nodes"), "opts.max_restarts = 1");
    host.wait_health("hall", "degraded", &["No such file"]);
    let mut nodes = Vec::new();
    for round in 0..5 {
        nodes.push(format!("n{round}@h"));
        if round < 3 {
            // As `sed -i` and editors do it.
            fs::write(at("new"), nodes.join(" ")).unwrap();
            fs::rename(at("new"), at("nodes")).unwrap();
        } else {
            // As the kubelet updates a ConfigMap.
            fs::create_dir(at(&format!("..{round}"))).unwrap();
            fs::write(at(&format!("..{round}/nodes")), nodes.join(" ")).unwrap();
            for (target, link) in [(format!("..{round}"), "..data"), ("..data/nodes".to_owned(), "nodes")] {
                symlink(target, at("new")).unwrap();
                fs::rename(at("new"), at(link)).unwrap();
            }
        }
        host.wait_up(&nodes);
    }
    host.wait_health("hall", "running", &[]);
    assert!(!host.log().contains("Permission denied"), "{}", host.log());
}

/// The plugin opens a neighbour of the file that its configuration names.
#[test]
fn a_refusal_of_the_sandbox_names_the_path_and_the_option() {
    let (plugins, directory) = (Plugins::with(&[]), private_directory());
    let neighbour = directory.path().join("neighbour");
    let changes = [
        ("fopen(self->path,", &*format!("fopen({neighbour:?},")),
        (
            "strerror(errno)",
            &format!("errno == EACCES ? \"{}: Permission denied\" : \"\"", neighbour.display()),
        ),
    ];
    c_plugin::build(&plugins, &changes);
    fs::write(&neighbour, "a@h").unwrap();
    fs::write(directory.path().join("target"), "").unwrap();
    let nodes = directory.path().join("nodes");
    symlink("target", &nodes).unwrap();
    let option = format!("isolation = {{ process = {{ read = [{neighbour:?}] }} }}");
    if has_landlock() {
        let host = start(&plugins, &nodes, "");
        host.wait_health("hall", "degraded", &[&format!("does not allow it to read {neighbour:?}")]);
        assert!(host.topology("hall")["help"].as_str().unwrap().contains(&option));
    }
    start(&plugins, &nodes, &format!("opts.{option}")).wait_up(&["a@h"]);

    // Without a path in the message, none is guessed.
    c_plugin::build(&plugins, &changes[..1]);
    if has_landlock() {
        let host = start(&plugins, &nodes, "");
        host.wait_health("hall", "degraded", &["Permission denied; the plugin runs in a sandbox"]);
        assert!(host.topology("hall")["help"].as_str().unwrap().contains("read = […]"));
    }
}

#[test]
fn only_shipped_plugins_run_in_the_daemon() {
    let plugins = Plugins::with(&[EPMD, FAULTY]);
    let changes = [
        ("\"strategy-c\"", "\"strategy-ec2\""),
        ("__strategy_c ", "__strategy_ec2 "),
        ("    FILE *file", "    abort();\n    FILE *file"),
    ];
    c_plugin::build(&plugins, &changes);
    let more = "[topologies.ours]\nstrategy = 'epmd'\nconfig.hosts = ['a@h']\nconnect = 'none'\n\
                [topologies.other]\nstrategy = 'fixed'\nconfig.nodes = ['b@h']\nconnect = 'none'";
    let host = start(&plugins, &built(EPMD), more);
    host.wait_health("hall", "degraded", &["SIGABRT"]);
    host.wait_up(&["a@h", "b@h"]);
    let places = ["hall", "other", "ours"].map(|name| host.topology(name)["isolation"].take());
    assert_eq!(places, ["process", "process", "in-process"]);
}

//! Which process loads a plugin file, and what happens if that file changes.

use std::{fs, path::Path, process::Command};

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
fn long_a_plugin_can_be_overwritten_while_it_runs() {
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
        let source =
            concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/e2e/plugins/isolation/without_memfd.c");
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

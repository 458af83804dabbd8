//! What an in-process plugin prints stays out of the output that other programs parse.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    process::Stdio,
};

use serde_json::{Value, json};

use crate::harness::{
    c_plugin,
    host::{Plugins, cluster_host, outcome},
};

const GREETING: &str = "client library 1.2";

/// Returns the C example with a library that prints when it's loaded, and the path of its list.
fn chatty_plugin() -> (Plugins, String) {
    let plugins = Plugins::with(&[]);
    let greet = format!(
        "__attribute__((constructor)) static void greet(void) {{ puts({GREETING:?}), fflush(stdout); }}\nLIBCLUSTER_EXPORT"
    );
    c_plugin::build(&plugins, &[("LIBCLUSTER_EXPORT", &greet)]);
    let nodes = plugins.path().join("nodes");
    fs::write(&nodes, "web@127.0.0.1").unwrap();
    (plugins, nodes.to_str().unwrap().to_owned())
}

#[test]
fn a_command_prints_only_json() {
    let (plugins, nodes) = chatty_plugin();
    let file = plugins.path().join("host.toml");
    fs::write(&file, c_plugin::config(&nodes) + "opts.isolation = 'in-process'").unwrap();
    let options =
        ["--json", "--config", file.to_str().unwrap(), "--plugins", plugins.path().to_str().unwrap()];

    for command in [&["check"][..], &["doctor", "--without-daemon"]] {
        let (_, out, errors) = outcome(&cluster_host(&[command, &options].concat()));
        assert!(serde_json::from_str::<Value>(&out).is_ok(), "{out}");
        assert!(errors.contains(GREETING), "{errors}");
    }
}

#[test]
fn a_parent_process_reads_only_messages() {
    let (plugins, nodes) = chatty_plugin();
    let mut command = test_support::tied(env!("CARGO_BIN_EXE_cluster-host-bare"));
    command.args(["run", "--stdio", "--plugins"]).arg(plugins.path());
    let mut daemon =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();

    let topology =
        json!({ "strategy": "machines", "config": { "file": nodes }, "opts": { "isolation": "in-process" } });
    let start = json!({ "incarnation": 1, "config": { "topologies": { "hall": topology } } });
    writeln!(daemon.stdin.as_mut().unwrap(), "{start}").unwrap();

    let mut lines = BufReader::new(daemon.stdout.take().unwrap()).lines().map(Result::unwrap);
    let found = lines.find(|line| {
        assert!(serde_json::from_str::<Value>(line).is_ok(), "{line}");
        line.contains("web@127.0.0.1")
    });
    assert!(found.is_some());
    daemon.kill().unwrap();
    daemon.wait().unwrap();
}

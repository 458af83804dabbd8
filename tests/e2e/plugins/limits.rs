//! A plugin that abuses each of the daemon's functions in turn. `abusive.c` has the abuses.

use std::{path::Path, time::Duration};

use test_support::{now, wait_until};

use crate::harness::{
    c_plugin,
    host::{Host, Launch, Plugins},
};

/// The memory limit of the sidecar in our Kubernetes manifests.
const MEMORY_KIB_MAX: u64 = 128 * 1024;
const SLOWED: &str = "the plugin is slowed down";

/// Each abuse by a strategy, with what the daemon's log has to say about it.
const OF_STRATEGIES: [(&str, &str); 15] = [
    ("heartbeat", SLOWED),
    ("log", "the plugin logs too much"),
    ("status", SLOWED),
    ("exited", "failed: huge"),
    ("small reports", "n0@10.0.0.1"),
    ("long lists", "the list has 240000 nodes, but members_max is 1000"),
    ("long changes", "new nodes are ignored"),
    ("large changes", "new nodes are ignored"),
    ("endless pages", "a list was refused: it has more than 262144 entries"),
    ("endless bytes", "a list was refused: it has more than 32 MiB"),
    ("oversized chunk", "a list was refused: one of its chunks has more than"),
    ("malformed list", "a list was refused"),
    ("describe", "answer has more than 512 KiB"),
    ("validate", "answer has more than 4096 KiB"),
    ("start", "huge"),
];
/// The same for a connector.
const OF_CONNECTORS: [(&str, &str); 6] = [
    ("availability", SLOWED),
    ("local", SLOWED),
    ("connection", "nodes that no topology lists"),
    ("completed", SLOWED),
    ("endless connections", "a list was refused: it has more than 262144 entries"),
    ("long connections", "nodes that no topology lists"),
];

fn build() -> Plugins {
    let plugins = Plugins::with(&[]);
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let include = root.join("crates/cluster-sdk/include");
    c_plugin::compile(
        &root.join("tests/e2e/plugins/abusive.c"),
        &include,
        &plugins.path().join("libabusive.so"),
    );
    plugins
}

/// Lets the abuse go on for at least `time`, and checks that the daemon bears it and names it.
fn check(plugins: &Plugins, isolation: &str, abuser: &str, (abuse, message): (&str, &str), time: Duration) {
    // The plugin maps a gigabyte, from which it passes its texts.
    let isolation = if isolation == "process" { "{ process.memory_mib_max = 2048 }" } else { "'in-process'" };
    let connect = match abuser {
        "connector" => format!("{{ abusive = {{ isolation = {isolation} }} }}"),
        _ => "'none'".to_owned(),
    };
    let config = format!(
        "[topologies.t]\nstrategy = 'abusive'\nmembers_max = 1000\nopts.isolation = {isolation}\nconnect = {connect}"
    );
    let env = [("ABUSE", abuse), ("ABUSER", abuser)].map(|(name, value)| (name.to_owned(), value.to_owned()));
    let host =
        Host::start(Launch { config, plugins: plugins.path().into(), env: env.into(), ..Launch::default() });

    // The daemon can name an abuse before its API listens.
    host.get("/v1/status");
    let began = now();
    host.wait_line(message);
    wait_until("the end of the abuse", || {
        host.try_get("/v1/status").unwrap();
        assert!(host.cli("topologies").stderr.is_empty());
        began.elapsed() >= time
    });
    assert_eq!(host.client().get("/healthz").unwrap().status(), 200, "{abuse}, {isolation}");

    let peak = host.peak_memory_kib();
    println!("{abuse}, {isolation}: {} MiB, and {} KiB of log", peak / 1024, host.log().len() / 1024);
    assert!(peak < MEMORY_KIB_MAX, "{abuse}, {isolation}: {peak} KiB");
    assert!(host.log().len() < 4 << 20, "{abuse}, {isolation}: {} bytes of log", host.log().len());
}

fn check_all(isolation: &str) {
    let plugins = build();
    for (abuser, abuses) in [("strategy", &OF_STRATEGIES[..]), ("connector", &OF_CONNECTORS[..])] {
        for abuse in abuses {
            check(&plugins, isolation, abuser, *abuse, Duration::from_secs(3));
        }
    }
}

#[test]
fn lines_below_the_log_level_do_not_crowd_out_an_error() {
    check(&build(), "process", "strategy", ("hidden log", "a step"), Duration::ZERO);
}

#[test]
fn an_endless_list_is_refused_before_its_commit() {
    let plugins = build();
    for isolation in ["process", "in-process"] {
        check(&plugins, isolation, "strategy", ("endless pages", "a list was refused"), Duration::ZERO);
    }
}

#[test]
#[ignore = "keeps both cores busy for over a minute"]
fn long_no_abuse_by_a_plugin_process_hurts_the_daemon() {
    check_all("process");
    check(&build(), "process", "strategy", ("print", "the plugin logs too much"), Duration::from_secs(3));
}

#[test]
#[ignore = "keeps both cores busy for over a minute"]
fn long_no_abuse_by_an_in_process_plugin_hurts_the_daemon() {
    check_all("in-process");
}

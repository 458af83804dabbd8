//! `cluster-host discover`, which runs a single strategy.

use serde_json::{Value, json};

use crate::harness::{
    host::{FAULTY, GOSSIP, Plugins, cluster_host, outcome},
    lan::Lan,
};

/// Runs `discover`, and returns the exit code, the standard output and the standard error.
fn discover(strategy: &str, config: &str, more: &[&str]) -> (Option<i32>, String, String) {
    let plugins = Plugins::with(&[FAULTY, GOSSIP]);
    let directory = plugins.path().to_str().unwrap();
    let arguments = ["discover", strategy, "--plugins", directory, "--config", config];
    let (code, out, errors) = outcome(&cluster_host(&[&arguments, more].concat()));
    (code, out, errors.replace(directory, "DIR"))
}

/// The first result may be complete or partial, and the strategy may continue or end.
#[test]
fn prints_the_first_result_as_text_or_json() {
    let (code, out, errors) = discover("fixed", "{ nodes = ['b@h', 'a@h'], ttl = 90000 }", &[]);
    let table = "complete view: 2 nodes, for 1m30s\n\
                 NAME  ADDRESSES  INCARNATION  ATTRIBUTES\n\
                 a@h   -          -            -\n\
                 b@h   -          -            -\n";
    assert_eq!((code, out.as_str(), errors.as_str()), (Some(0), table, ""));
    let (code, out, _) = discover("static_list", r#"{"nodes": ["a@h"], "partial": true}"#, &["--json"]);
    let node = json!({ "name": "a@h", "addresses": [], "attributes": {}, "incarnation": null, "leaving": false, "ready": true });
    let view = json!({
        "strategy": "static_list", "completeness": "partial", "ttl_ms": null, "health": "running", "reason": null,
        "nodes": [node],
    });
    assert_eq!((code, serde_json::from_str::<Value>(&out).unwrap()), (Some(0), view));
    let (code, out, _) = discover("fixed", "{ nodes = [] }", &[]);
    assert_eq!((code, out.as_str()), (Some(0), "complete view: 0 nodes\n"));
    let (code, out, _) = discover("finishes", "{ nodes = ['a@h'] }", &[]);
    assert_eq!((code, out.lines().next()), (Some(0), Some("complete view: 1 node")));
}

/// Without a discovery result, the exit code is 1 and the reason is printed, even if the strategy blocks its
/// thread.
#[test]
fn prints_the_reason_when_nothing_is_found() {
    for (strategy, config, timeout, reason) in [
        ("static_list", "{ nodes = [], error = 'no answer' }", "30s", "degraded: no answer"),
        ("fails", "{}", "30s", "the strategy failed: "),
        ("panics", "{}", "30s", "the strategy panicked: "),
        ("slow", "{}", "300ms", "slow: no view within 300ms"),
        ("stuck", "{}", "300ms", "stuck: no view within 300ms"),
        ("fixt", "{}", "30s", "no plugin has the strategy \"fixt\" (searched DIR); did you mean `fixed`?"),
    ] {
        let (code, out, errors) = discover(strategy, config, &["--timeout", timeout, "--log-level", "off"]);
        assert_eq!((code, out.as_str()), (Some(1), ""), "{strategy}: {errors}");
        assert!(errors.starts_with(&format!("cluster-host: {reason}")), "{strategy}: {errors}");
    }
}

/// An invalid config is a usage error: the exit code is 2, and the strategy does not run.
#[test]
fn prints_the_errors_of_the_config() {
    let (code, out, errors) = discover("fixed", "{ node = ['a@h'] }", &[]);
    assert_eq!((code, out.as_str()), (Some(2), ""), "{errors}");
    assert_eq!(errors.lines().count(), 1, "{errors}");
    assert!(errors.contains("cluster-host: config: node: unknown key; did you mean `nodes`?"), "{errors}");
    for (config, reason) in [
        ("{ nodes = ", "cluster-host: --config: line 1: invalid TOML: "),
        ("@/nowhere", "cluster-host: /nowhere: cannot open the file: "),
    ] {
        let (code, _, errors) = discover("fixed", config, &[]);
        assert!(code == Some(2) && errors.starts_with(reason), "{errors}");
    }
}

/// `discover gossip` finds only the nodes of the cluster that `--cluster` names. It listens until the
/// time-out.
#[test]
fn gossip_finds_only_nodes_of_the_named_cluster() {
    let lan = Lan::new();
    let host = lan.start("b@127.0.0.1", "heartbeat_interval = \"100ms\"");
    host.wait_up(&["b@127.0.0.1"]);
    let config = format!("{{ port = {}, multicast_if = '127.0.0.1' }}", lan.port);
    let (code, out, errors) = discover("gossip", &config, &["--cluster", "test", "--timeout", "30s"]);
    assert!(code == Some(0) && out.contains("b@127.0.0.1"), "{out}{errors}");
    let (code, out, errors) = discover("gossip", &config, &["--timeout", "3s"]);
    assert_eq!((code, out.as_str()), (Some(0), "partial view: 0 nodes, for 30s\n"), "{errors}");
}

#[test]
fn a_strategy_that_listens_finds_all_nodes() {
    let lan = Lan::new();
    let names = ["a", "b", "c", "d", "e"].map(|name| format!("{name}@127.0.0.1"));
    let hosts = names.each_ref().map(|name| lan.start(name, ""));
    hosts[0].wait_up(&names);
    let config = format!("{{ port = {}, multicast_if = '127.0.0.1' }}", lan.port);
    let (code, out, errors) = discover("gossip", &config, &["--cluster", "test", "--timeout", "30s"]);
    assert!(code == Some(0) && out.starts_with("partial view: 5 nodes"), "{out}{errors}");
}

//! Faulty strategies do not affect other topologies of the same daemon.

use serde_json::{Value, json};

use crate::harness::{
    host::{FAULTY, GOSSIP, Host, Launch, Plugins},
    lan::Lan,
};

pub(crate) const SELF: &str = "self@127.0.0.1";
pub(crate) const STEADY: [&str; 2] = ["x@10.0.0.1", "y@10.0.0.2"];
const NODES: [&str; 4] = ["a@10.0.0.1", "b@10.0.0.2", "c@10.0.0.3", "d@10.0.0.4"];

/// Values of the option `isolation`. Faults must have the same effect with each of them.
const ISOLATIONS: [&str; 2] = ["in-process", "process"];

/// Starts a daemon with a topology `steady` that works, and a topology `faulty` in the process of the daemon.
fn host(plugins: &Plugins, faulty: &str) -> Host {
    isolated(plugins, "in-process", faulty)
}

/// Like `host`, with this isolation of the topology `faulty`.
fn isolated(plugins: &Plugins, isolation: &str, faulty: &str) -> Host {
    let config = format!(
        r#"
[node]
name = "{SELF}"
[topologies.steady]
strategy = "fixed"
connect = "none"
config = {{ nodes = {STEADY:?} }}
[topologies.faulty]
connect = "none"
opts.isolation = "{isolation}"
opts.restart_delay = "50ms"
{faulty}
"#
    );
    Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
}

/// Returns each case with each isolation.
fn with_each_isolation<T: Copy>(cases: &[T]) -> impl Iterator<Item = (T, &'static str)> {
    cases.iter().flat_map(|case| ISOLATIONS.map(|isolation| (*case, isolation)))
}

/// Checks that the topology `steady` runs without a restart, and that its nodes were never down.
#[track_caller]
pub(crate) fn check_steady(host: &Host) {
    let started = || Some(host.topology("steady")).filter(|steady| steady["health"] != "starting");
    let steady = host.wait_for("steady to start", started);
    assert_eq!((&steady["health"], &steady["restarts"]), (&json!("running"), &json!(0)));
    host.wait("the nodes of steady", |view| STEADY.iter().all(|node| view.state(node) == Some("up")));
    let view = host.view();
    for node in STEADY {
        assert_eq!(view.state(node), Some("up"), "{node}");
        assert_eq!(view.events_of("node_down", node).count(), 0, "{node}");
    }
    host.check_members_match_events();
}

/// If a strategy panics, fails or suddenly reports no nodes, all nodes stay up: its own and those of other
/// topologies.
#[test]
fn a_broken_strategy_costs_no_node() {
    let plugins = Plugins::with(&[FAULTY]);
    let strategies = [("panics", "restarts"), ("fails", "restarts"), ("reports_empty", "missing")];
    for ((strategy, symptom), isolation) in with_each_isolation(&strategies) {
        let host = isolated(
            &plugins,
            isolation,
            &format!(
                "strategy = \"{strategy}\"\nopts.max_restarts = 1000\nconfig = {{ nodes = {NODES:?}, after_ms = 100 }}"
            ),
        );
        let all: Vec<&str> = STEADY.iter().chain(&NODES).copied().chain([SELF]).collect();
        host.wait_up(&all);
        host.wait_topology("faulty", strategy, |topology| match &topology[symptom] {
            Value::Array(missing) => missing.len() == NODES.len(),
            restarts => restarts.as_u64() >= Some(2),
        });
        host.wait_up(&all);
        let view = host.view();
        assert_eq!((view.count("node_down"), view.count("node_left")), (0, 0), "{strategy}: {view}");
        check_steady(&host);
    }
}

/// When a strategy ends, the topology, its event and the log have the reason, including the message of a
/// panic.
#[test]
fn reports_why_a_strategy_ended() {
    let plugins = Plugins::with(&[FAULTY]);
    for ((strategy, reason), isolation) in
        with_each_isolation(&[("panics", "boom after 0 ms"), ("fails", "the source is gone")])
    {
        let faulty = format!("strategy = \"{strategy}\"\nopts.restart = \"temporary\"");
        let host = isolated(&plugins, isolation, &faulty);
        let topology =
            host.wait_topology("faulty", "the topology to stop", |topology| topology["health"] == "stopped");
        let reported = topology["reason"].as_str().unwrap_or_default();
        assert!(reported.contains(reason), "{strategy}: {reported}");
        host.wait_for("the reason in the log", || host.log().contains(reason).then_some(()));
        host.wait("the event", |view| {
            let mut changes = view.events.iter().filter(|event| event["type"] == "topology_changed");
            changes.any(|event| {
                event["topology"] == "faulty"
                    && event["reason"].as_str().is_some_and(|text| text.contains(reason))
            })
        });
        check_steady(&host);
    }
}

/// A topology stops after `max_restarts` restarts within `max_seconds`. Its nodes stay, and other topologies
/// are not affected.
#[test]
fn gives_up_after_too_many_restarts() {
    let plugins = Plugins::with(&[FAULTY]);
    let fails = format!("strategy = \"fails\"\nconfig = {{ nodes = {NODES:?} }}");
    let host = host(&plugins, &format!("{fails}\nopts.max_restarts = 2\nopts.max_seconds = 600"));
    let topology =
        host.wait_topology("faulty", "the topology to stop", |topology| topology["health"] == "stopped");
    assert_eq!(topology["restarts"], 2);
    host.wait("the nodes of the stopped topology", |view| {
        NODES.iter().all(|node| view.state(node) == Some("up"))
    });
    check_steady(&host);
}

/// The daemon stops although a strategy blocks its thread or waits.
#[test]
fn stops_without_waiting_for_a_strategy() {
    let plugins = Plugins::with(&[FAULTY]);
    for (strategy, isolation) in with_each_isolation(&["stuck", "slow"]) {
        let host = isolated(&plugins, isolation, &format!("strategy = \"{strategy}\""));
        host.wait("the nodes of steady", |view| STEADY.iter().all(|node| view.state(node) == Some("up")));
        check_steady(&host);
        let status = host.terminate();
        assert!(status.success(), "{strategy}: {status}\n{}", host.log());
    }
}

/// If a strategy reports more than `members_max` nodes, the topology takes none, and shows the reason.
#[test]
fn members_max_limits_one_topology() {
    let plugins = Plugins::with(&[FAULTY]);
    let faulty = "strategy = \"too_many\"\nconfig = { count = 6 }\nmembers_max = 5";
    for isolation in ISOLATIONS {
        let host = isolated(&plugins, isolation, faulty);
        let topology = host.wait_topology("faulty", "degraded", |topology| topology["health"] == "degraded");
        let reason = topology["reason"].as_str().unwrap_or_default();
        assert_eq!(reason, "the list has 6 nodes, but members_max is 5");
        host.wait("the nodes of steady", |view| STEADY.iter().all(|node| view.state(node) == Some("up")));
        let view = host.view();
        assert_eq!(view.members.keys().filter(|name| name.starts_with('n')).count(), 0, "{view}");

        // The strategy only reports once, so the reload has to ask it again.
        let config = std::fs::read_to_string(host.config_file()).unwrap();
        std::fs::write(host.config_file(), config.replace("members_max = 5", "members_max = 6")).unwrap();
        host.wait("all six", |view| view.members.keys().filter(|name| name.starts_with('n')).count() == 6);
        check_steady(&host);
    }
}

/// Log lines of a plugin are in the log of the daemon with their topology, and its counters are in the API.
#[test]
fn logs_and_counters_are_forwarded() {
    let plugins = Plugins::with(&[FAULTY]);
    for isolation in ISOLATIONS {
        let host = isolated(&plugins, isolation, "strategy = \"noisy\"\nconfig = { times = 3 }");
        let topology =
            host.wait_topology("faulty", "its counters", |topology| topology["counters"]["rounds"] == 3);
        assert_eq!(topology["counters"]["noises"], 15);
        host.wait_topology("faulty", "its health", |topology| topology["health"] == "degraded");
        let log = host.wait_for("the log lines", || Some(host.log()).filter(|log| log.contains("a warning")));
        let line = log.lines().find(|line| line.contains("a warning")).unwrap();
        assert!(line.contains("WARN") && line.contains("faulty"), "{line}");
        assert!(!log.contains("a trace"), "the level trace is not enabled");
    }
}

/// Heartbeats continue while plugins of other topologies fail or hang.
#[test]
fn gossip_continues_while_other_topologies_fail() {
    let lan = Lan::with(Plugins::with(&[GOSSIP, FAULTY]));
    let faulty = "[topologies.panics]\nstrategy = \"panics\"\nconnect = \"none\"\nopts = { restart_delay = \"50ms\", max_restarts = 1000 }\n[topologies.stuck]\nstrategy = \"stuck\"\nconnect = \"none\"\n";
    let node = ["alice@127.0.0.1", "bob@127.0.0.1"];
    let hosts = node.map(|node| lan.start_with(lan.config(node, "heartbeat_interval = \"200ms\"") + faulty));
    for host in &hosts {
        host.wait_up(&node);
        let accepted = host.counter("lan", "datagrams_accepted");
        host.wait_for("heartbeats during the restarts", || {
            let restarted = host.topology("panics")["restarts"].as_u64() >= Some(2);
            (restarted && host.counter("lan", "datagrams_accepted") > accepted + 5).then_some(())
        });
        host.wait_up(&node);
        assert_eq!(host.view().count("node_left"), 0);
        assert_eq!(host.topology("lan")["restarts"], 0);
    }
    for host in &hosts {
        assert!(host.terminate().success(), "{}", host.log());
    }
}

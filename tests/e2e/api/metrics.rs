//! Metrics for Prometheus.

use std::fs;

use test_support::DEADLINE;

use crate::harness::{
    clients::{probe, probes},
    host::{FAULTY, Host, Launch, Plugins},
};

/// A metric name with labels, and a condition for its value.
type Sample = (&'static str, fn(f64) -> bool);

/// Waits until each of these metrics exists and meets its condition.
#[track_caller]
fn wait_samples(host: &Host, port: u16, samples: &[Sample]) {
    for (sample, is_expected) in samples {
        host.wait_for(sample, || {
            let (_, text) = probe(port, "/metrics", DEADLINE)?;
            let value =
                text.lines().find_map(|line| line.strip_prefix(sample)?.strip_prefix(' '))?.to_owned();
            is_expected(value.parse().unwrap()).then_some(())
        });
    }
}

/// Failed connections, discovery errors, restarts, rejected reloads and rejected plugin files have metrics.
#[test]
fn metrics_count_failures() {
    let plugins = Plugins::with(&[FAULTY]);
    let (port, line) = probes();
    let topology = |name: &str, strategy: &str, more: &str| {
        format!("[topologies.{name}]\nstrategy = \"{strategy}\"\n{more}\n")
    };
    let connect_with = |node: &str, program: &str| {
        format!("config = {{ nodes = [\"{node}\"] }}\nconnect = {{ exec = {{ connect = [\"{program}\"] }} }}")
    };
    let config = [
        line,
        topology("failing", "fails", "connect = \"none\""),
        topology(
            "large",
            "fixed",
            "connect = \"none\"\nmembers_max = 1\nconfig = { nodes = [\"a@h\", \"b@h\"] }",
        ),
        topology("connected", "fixed", &connect_with("x@h", "true")),
        topology("refused", "fixed", &connect_with("y@h", "false")),
    ];
    let config = config.concat();
    let host = Host::start(Launch {
        config: config.clone(),
        plugins: plugins.path().to_owned(),
        ..Launch::default()
    });
    let some: fn(f64) -> bool = |value| value >= 1.0;
    let none: fn(f64) -> bool = |value| value == 0.0;
    let samples = [
        ("cluster_connect_attempts_total{result=\"connected\"}", some),
        ("cluster_connect_attempts_total{result=\"failed\"}", some),
        ("cluster_discovery_errors_total{topology=\"failing\",kind=\"exited\"}", some),
        ("cluster_discovery_errors_total{topology=\"large\",kind=\"rejected\"}", some),
        ("cluster_discovery_errors_total{topology=\"connected\",kind=\"rejected\"}", none),
        ("cluster_restarts_total{kind=\"strategy\",name=\"failing\"}", some),
        ("cluster_restarts_total{kind=\"strategy\",name=\"connected\"}", none),
        ("cluster_topology_members{topology=\"connected\",state=\"up\"}", some),
        ("cluster_topology_members{topology=\"refused\",state=\"discovered\"}", some),
        ("cluster_events_total{type=\"connect_failed\"}", some),
        ("cluster_subscribers", some),
        ("cluster_plugin_files{state=\"usable\"}", some),
        ("cluster_plugin_files{state=\"rejected\"}", none),
        ("cluster_reload_rejected", none),
        ("process_resident_memory_bytes", |bytes| bytes > 1e6),
    ];
    wait_samples(&host, port, &samples);
    fs::write(plugins.path().join("libempty.so"), "").unwrap();
    fs::write(host.config_file(), format!("{config}\nnonsense = 1\n")).unwrap();
    wait_samples(
        &host,
        port,
        &[
            ("cluster_reloads_total{result=\"rejected\"}", some),
            ("cluster_reload_rejected", some),
            ("cluster_plugin_files{state=\"rejected\"}", some),
            ("cluster_plugin_files_rejected{reason=\"empty\"}", some),
        ],
    );
    fs::write(host.config_file(), &config).unwrap();
    wait_samples(
        &host,
        port,
        &[("cluster_reloads_total{result=\"applied\"}", some), ("cluster_reload_rejected", none)],
    );
}

#[test]
fn a_reload_changes_the_readiness_condition() {
    let plugins = Plugins::with(&[FAULTY]);
    let (port, line) = probes();
    let config = line
        + "[topologies.fixed]\nstrategy = \"fixed\"\nconnect = \"none\"\nconfig = { nodes = [\"a@h\"] }\n";
    let host = Host::start(Launch {
        config: config.clone(),
        plugins: plugins.path().to_owned(),
        ..Launch::default()
    });
    let ready: [Sample; 1] = [("cluster_ready", |value| value == 1.0)];
    wait_samples(&host, port, &ready);
    fs::write(host.config_file(), format!("ready.min_members = 2\n{config}")).unwrap();
    wait_samples(&host, port, &[("cluster_ready", |value| value == 0.0)]);
    fs::write(host.config_file(), &config).unwrap();
    wait_samples(&host, port, &ready);
}

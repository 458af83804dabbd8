//! Metrics, alert rules and the dashboard, checked with `prometheus` and `promtool` (Debian package
//! `prometheus`).

use std::{
    collections::BTreeSet,
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use serde_json::Value;
use tempfile::TempDir;
use test_support::{DEADLINE, Process, free_port, http::Client, tied};

use crate::harness::{
    clients::{probe, probes},
    host::{Host, Launch, outcome, private_directory},
    lan::Lan,
};

pub(super) fn deploy(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy").join(path)
}

fn promtool(arguments: &[&str], input: &str) -> Output {
    let mut command = Command::new("promtool");
    command.args(arguments).current_dir(deploy("prometheus"));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command
        .spawn()
        .unwrap_or_else(|error| panic!("promtool (package prometheus) cannot be run: {error}"));
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    child.wait_with_output().unwrap()
}

/// `promtool` accepts the names, types and descriptions of all metrics.
#[test]
#[ignore = "make test-long"]
fn long_prometheus_accepts_the_metrics() {
    let lan = Lan::new();
    let (port, line) = probes();
    let alice = lan.start_with(line + &lan.config("alice@127.0.0.1", ""));
    alice.wait_for("a datagram", || (alice.counter("lan", "datagrams_own") > 0).then_some(()));
    let (status, text) = probe(port, "/metrics", DEADLINE).unwrap();
    assert_eq!(status, 200);
    assert!(text.contains("cluster_gossip_datagrams_total{topology=\"lan\",result=\"own\"}"), "{text}");
    let checked = outcome(&promtool(&["check", "metrics"], &text));
    assert_eq!(checked, (Some(0), String::new(), String::new()), "{text}");
}

/// `cluster-host.test.yml` has the expected alerts for sample data.
#[test]
#[ignore = "make test-long"]
fn long_alert_rules_are_valid_and_pass_their_tests() {
    for arguments in
        [["check", "rules", "cluster-host.rules.yml"], ["test", "rules", "cluster-host.test.yml"]]
    {
        let (code, out, errors) = outcome(&promtool(&arguments, ""));
        assert_eq!(code, Some(0), "{out}{errors}");
        assert!(out.contains("SUCCESS"), "{out}{errors}");
    }
}

#[test]
#[ignore = "make test-long"]
fn long_prometheus_accepts_all_expressions_of_the_dashboard() {
    let text = fs::read_to_string(deploy("grafana/cluster-host.json")).unwrap();
    let mut found = Vec::new();
    expressions(&serde_json::from_str(&text).unwrap(), &mut found);
    assert!(found.len() > 20, "{found:?}");
    let rules = found.iter().enumerate().map(|(index, expression)| {
        let expression = expression.replace("$__rate_interval", "1m");
        format!("  - record: r{index}\n    expr: {}\n", Value::from(expression))
    });
    let scratch = private_directory();
    let file = scratch.path().join("dashboard.yml");
    fs::write(&file, format!("groups:\n- name: dashboard\n  rules:\n{}", rules.collect::<String>())).unwrap();
    let (code, out, errors) = outcome(&promtool(&["check", "rules", file.to_str().unwrap()], ""));
    assert_eq!(code, Some(0), "{out}{errors}");
}

/// Collects all expressions in the JSON of a dashboard.
fn expressions(value: &Value, found: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                match value {
                    Value::String(text) if key == "expr" => found.push(text.clone()),
                    value => expressions(value, found),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| expressions(item, found)),
        _ => {}
    }
}

/// Returns our alert rules, with this delay in place of each `for`.
pub(super) fn rules_with_delay(delay: &str) -> String {
    let rules = fs::read_to_string(deploy("prometheus/cluster-host.rules.yml")).unwrap();
    let with_delay = |line: &str| match line.trim().strip_prefix("for: ") {
        Some(_) => format!("        for: {delay}\n"),
        None => format!("{line}\n"),
    };
    rules.lines().map(with_delay).collect()
}

/// A Prometheus server. It ends when this value is dropped.
pub(super) struct Prometheus {
    process: Process,
    client: Client,
    _scratch: TempDir,
}

impl Prometheus {
    /// Starts Prometheus with these `scrape_configs`. It scrapes each second, and evaluates our alert rules
    /// without their delays.
    fn start(scrapes: &str) -> Self {
        Self::with_rules(scrapes, &rules_with_delay("0s"))
    }

    pub(super) fn with_rules(scrapes: &str, rules: &str) -> Self {
        let scratch = private_directory();
        fs::write(scratch.path().join("rules.yml"), rules).unwrap();
        let config = format!(
            "global: {{ scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s }}\n\
             rule_files: [rules.yml]\n{scrapes}"
        );
        let file = scratch.path().join("prometheus.yml");
        fs::write(&file, config).unwrap();
        let port = free_port();
        let mut command = tied("prometheus");
        command.arg(format!("--config.file={}", file.display()));
        command.arg(format!("--storage.tsdb.path={}", scratch.path().join("data").display()));
        command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
        Self { process: Process::start(&mut command), client: Client::port(port), _scratch: scratch }
    }

    fn get(&self, path: &str) -> Option<Value> {
        serde_json::from_str(self.client.get(path).ok()?.body()).ok()
    }

    fn samples(&self, expression: &str) -> Option<Vec<Value>> {
        let encoded: String = expression.bytes().map(|byte| format!("%{byte:02X}")).collect();
        self.get(&format!("/api/v1/query?query={encoded}"))?["data"]["result"].as_array().cloned()
    }

    /// Returns the instances and values of an expression, sorted.
    fn instances(&self, expression: &str) -> Option<Vec<(String, f64)>> {
        let samples = self.samples(expression)?;
        let mut instances: Vec<(String, f64)> = samples
            .iter()
            .map(|sample| {
                let instance = sample["metric"]["instance"].as_str().unwrap_or_default();
                (instance.to_owned(), sample["value"][1].as_str().unwrap().parse().unwrap())
            })
            .collect();
        instances.sort_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
        Some(instances)
    }

    /// Returns the values of an expression, sorted.
    pub(super) fn query(&self, expression: &str) -> Option<Vec<f64>> {
        let mut values: Vec<f64> = self.instances(expression)?.into_iter().map(|(_, value)| value).collect();
        values.sort_by(f64::total_cmp);
        Some(values)
    }

    /// Returns the names and instances of all firing alerts. An alert about a whole cluster has the cluster's
    /// name in place of an instance.
    fn firing(&self) -> Option<Vec<(String, String)>> {
        let answer = self.get("/api/v1/alerts")?;
        let alerts = answer["data"]["alerts"].as_array()?;
        let firing = alerts.iter().filter(|alert| alert["state"] == "firing");
        let summary = |alert: &Value| {
            let labels = &alert["labels"];
            let about = labels["instance"].as_str().or_else(|| labels["cluster"].as_str());
            Some((labels["alertname"].as_str()?.to_owned(), about?.to_owned()))
        };
        firing.map(summary).collect()
    }

    /// Like [`Self::firing`], but for all alerts that have fired so far.
    pub(super) fn fired(&self) -> Option<BTreeSet<(String, String)>> {
        let summary = |sample: &Value| {
            let labels = &sample["metric"];
            let about =
                ["instance", "exported_cluster", "cluster"].iter().find_map(|key| labels[key].as_str());
            Some((labels["alertname"].as_str()?.to_owned(), about?.to_owned()))
        };
        self.samples("last_over_time(ALERTS{alertstate='firing'}[1h])")?.iter().map(summary).collect()
    }

    #[track_caller]
    pub(super) fn wait<T>(&self, what: &str, mut find: impl FnMut(&Self) -> Option<T>) -> T {
        self.process.wait_for(what, || find(self))
    }
}

/// Returns the configuration from the guide in which a daemon lists the targets, with the ports of this test.
fn discovery(api: u16, probes: u16) -> String {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/operations/monitoring.md");
    let page = fs::read_to_string(page).unwrap();
    let mut blocks = page.split("```").filter_map(|block| block.strip_prefix("yaml\n"));
    let block = blocks.find(|block| block.contains("http_sd_configs:")).unwrap();
    let url = "url: http://127.0.0.1:4444/v1/prometheus/targets?port=4445\n";
    assert!(block.contains(url), "{block}");
    let actual = url.replace("4444", &api.to_string()).replace("4445", &probes.to_string());
    block.replace(url, &format!("{actual}        refresh_interval: 1s\n"))
}

/// Prometheus reads its targets from one daemon, so it scrapes new members, and no members that left. When
/// this daemon is killed, Prometheus keeps the last targets, and `ClusterHostDown` fires.
#[test]
#[ignore = "make test-long"]
fn long_scrapes_the_targets_that_a_daemon_lists() {
    let lan = Lan::new();
    let quick = "heartbeat_interval = \"200ms\"\nheartbeat_timeout = \"5s\"\n";
    let (api, port) = (free_port(), free_port());
    // A target is the host part of a node name, with the port that all daemons use.
    let start = |node: &str, listen: Option<String>| {
        let ip = node.split_once('@').unwrap().1;
        let line = format!("api.probe_listen = \"{ip}:{port}\"\n");
        let config = line + &lan.config(node, quick);
        let plugins = lan.plugins.path().to_owned();
        Host::start(Launch { config, plugins, listen, ..Launch::default() })
    };
    let [alice, bob, carol] = ["alice@127.0.0.1", "bob@127.0.0.2", "carol@127.0.0.3"];
    let first = start(alice, Some(format!("127.0.0.1:{api}")));
    let _bob = start(bob, None);
    let prometheus = Prometheus::start(&discovery(api, port));
    let wait = |what: &str, expected: &[(&str, f64)]| {
        let expected: Vec<_> = expected.iter().map(|(node, is_up)| ((*node).to_owned(), *is_up)).collect();
        prometheus.wait(what, |server| (server.instances("up")? == expected).then_some(()));
    };
    wait("two targets", &[(alice, 1.0), (bob, 1.0)]);
    let third = start(carol, None);
    wait("three targets", &[(alice, 1.0), (bob, 1.0), (carol, 1.0)]);
    assert!(third.terminate().success());
    wait("two targets again", &[(alice, 1.0), (bob, 1.0)]);
    first.kill();
    wait("one target that is down", &[(alice, 0.0), (bob, 1.0)]);
    let expected = ("ClusterHostDown".to_owned(), alice.to_owned());
    prometheus.wait("the alert", |server| server.firing()?.contains(&expected).then_some(()));
}

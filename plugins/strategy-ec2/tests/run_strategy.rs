//! Runs a strategy: `run_strategy STRATEGY CONFIG`. Prints each report and each change of the health as a
//! line of JSON, until its standard input ends.

use std::{io, process::ExitCode, sync::mpsc, thread, time::Duration};

use cluster_sdk::{
    Completeness, Report,
    serde_json::{self, Value, json},
    testing::TestHost,
};
use strategy_ec2::{Ec2, Ecs};

/// Time between two checks for new reports.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

fn main() -> ExitCode {
    let config = std::env::args().nth(2).unwrap_or_default();
    let config: Value = serde_json::from_str(&config).expect("the config must be JSON");
    let started = match std::env::args().nth(1).as_deref() {
        Some("ec2") => TestHost::discover::<Ec2>(config),
        Some("ecs") => TestHost::discover::<Ecs>(config),
        other => panic!("unknown strategy {other:?}"),
    };
    let host = match started {
        Ok(host) => host,
        Err(err) => {
            eprintln!("{err}");
            return ExitCode::FAILURE;
        }
    };
    let (ended, end) = mpsc::channel();
    thread::spawn(move || ended.send(io::copy(&mut io::stdin(), &mut io::sink())));
    let (mut seen, mut last) = (0, Value::Null);
    while end.recv_timeout(POLL_INTERVAL).is_err() {
        for report in host.reports() {
            println!("{}", shown(&report));
        }
        for status in host.statuses().iter().skip(seen) {
            seen += 1;
            let reason = status.reason.as_ref().map(ToString::to_string);
            let line = json!({ "health": status.health.to_string(), "reason": reason });
            // A change of the counters also is a new status.
            if line != last {
                println!("{line}");
                last = line;
            }
        }
    }
    ExitCode::SUCCESS
}

fn shown(report: &Report) -> Value {
    let Report::Reset(view) = report else { panic!("expected a list") };
    let node = |node: cluster_sdk::Node| {
        let address = node.addresses().next().map(str::to_owned);
        let state = match (node.is_leaving(), node.is_ready()) {
            (true, _) => "Leaving",
            (false, true) => "Ready",
            (false, false) => "NotReady",
        };
        (
            node.name().to_string(),
            json!({ "address": address, "attributes": node.attribute_map(), "state": state }),
        )
    };
    let nodes: serde_json::Map<String, Value> =
        view.nodes.iter().map(|record| node(record.to_node().expect("the node must be valid"))).collect();
    json!({ "is_complete": view.completeness == Completeness::Complete, "nodes": nodes })
}

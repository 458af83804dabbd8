use cluster_sdk::{
    Completeness, Reason, Report, config,
    serde_json::{Value, json},
    testing::{TestHost, TestOptions},
};
use test_support::{epmd::Epmd, free_port};

use super::*;

/// Returns the names in a complete report.
#[track_caller]
fn names(report: &Report) -> Vec<String> {
    let Report::Reset(view) = report else { panic!("no list: {report:?}") };
    assert_eq!(view.completeness, Completeness::Complete);
    view.nodes.iter().map(|node| node.to_name().unwrap().to_string()).collect()
}

/// Hidden nodes and shells are ignored. While epmd does not run, nothing is reported, and the topology shows
/// the reason.
#[test]
#[ignore = "needs erlang"]
fn long_follows_the_nodes_at_epmd() {
    let mut epmd = Epmd::start();
    let a = epmd.register("a");
    let _hidden = epmd.register_hidden("host");
    let _shell = epmd.register("rem-1a2b-a");
    let config = json!({ "polling_interval": 100, "epmd_port": epmd.port() });
    let host = TestHost::discover::<LocalEpmd>(config).unwrap();
    assert_eq!(names(&host.next_report().unwrap()), ["a@127.0.0.1"]);

    let _b = epmd.register("b");
    host.wait_for_report(|report| names(report) == ["a@127.0.0.1", "b@127.0.0.1"]).unwrap();
    drop(a);
    host.wait_for_report(|report| names(report) == ["b@127.0.0.1"]).unwrap();

    epmd.kill();
    let reason = format!("cannot connect to epmd on 127.0.0.1:{}: connection refused", epmd.port());
    host.wait_for_status(|status| status.reason.as_ref().map(Reason::message) == Some(&*reason)).unwrap();
    assert!(host.reports().iter().all(|report| names(report) == ["b@127.0.0.1"]));
    epmd.restart();
    let _b = epmd.register("b");
    host.wait_for_status(|status| status.reason.is_none()).unwrap();
    host.wait_for_report(|report| names(report) == ["b@127.0.0.1"]).unwrap();
}

#[test]
#[ignore = "needs erlang"]
fn long_uses_the_configured_host() {
    let epmd = Epmd::start();
    let _a = epmd.register("a");
    let setting = TestOptions::default().with_local(LocalNode::default());
    let host = setting.discover::<LocalEpmd>(json!({ "epmd_port": epmd.port(), "host": "db1" })).unwrap();
    assert_eq!(names(&host.next_report().unwrap()), ["a@db1"]);
}

#[test]
fn reports_that_epmd_does_not_run() {
    let host = TestHost::discover::<LocalEpmd>(json!({ "epmd_port": free_port() })).unwrap();
    host.wait_for_status(|status| {
        status
            .reason
            .as_ref()
            .is_some_and(|reason| reason.message().starts_with("cannot connect to epmd on 127.0.0.1:"))
    })
    .unwrap();
    assert!(host.reports().is_empty());
}

#[test]
fn reports_invalid_options() {
    let check = |local: &str, config: Value, errors: &[&str]| {
        let local = LocalNode::default().with_name(local.parse().ok());
        let config = config::parse::<LocalEpmdConfig>(config).unwrap();
        let found = LocalEpmd::validate(&config, &local);
        assert_eq!(found.len(), errors.len(), "{found:?}");
        for (found, begin) in found.iter().zip(errors) {
            assert!(found.to_string().starts_with(begin), "{found}");
        }
    };
    check("a@db1", json!({}), &[]);
    check("", json!({ "host": "db1" }), &[]);
    check("", json!({}), &["host: is required, because the local node has no name; set host"]);
    check(
        "a@db1",
        json!({ "host": "db1.example", "polling_interval": "10ms" }),
        &[
            "polling_interval: 10ms is too short; write at least 100ms",
            "host: the local node a@db1 has a short name and host db1.example makes",
        ],
    );
    check(
        "a@db1",
        json!({ "host": "b@db1" }),
        &["host: \"b@db1\" is not a valid host; write the part of the node names after the @"],
    );
}

use std::fs;

use cluster_sdk::{Completeness, Reason, Report, config, serde_json::json, testing::TestHost};
use tempfile::TempDir;

use super::*;
use crate::epmd::{NodeKind, testing::RealEpmd};

fn names(view: &View) -> Vec<String> {
    view.nodes.iter().map(|node| node.to_name().unwrap().to_string()).collect()
}

fn is_complete(report: &Report, wanted: &[&str]) -> bool {
    let Report::Reset(view) = report else { panic!("no list: {report:?}") };
    view.completeness == Completeness::Complete && names(view) == wanted
}

/// Creates the responses of one round. A host without nodes does not answer.
fn round(hosts: &[(&str, Option<&[&str]>)]) -> Responses {
    let answer = |host: &str, nodes: &Option<&[&str]>| match nodes {
        Some(nodes) => {
            Ok(nodes.iter().map(|node| Node::try_new(&format!("{node}@{host}")).unwrap()).collect())
        }
        None => Err(EpmdError::Timeout { at: host.to_owned() }),
    };
    hosts.iter().map(|(host, nodes)| ((*host).to_owned(), answer(host, nodes))).collect()
}

#[track_caller]
fn check(table: &mut HostTable, responses: Responses, expected: &str) {
    let (view, errors) = table.handle_responses(responses);
    let view = view.map_or_else(
        || "nothing".to_owned(),
        |view| format!("{:?} {}", view.completeness, names(&view).join(" ")),
    );
    let errors = errors.map_or_else(String::new, |errors| format!(" ({errors})"));
    assert_eq!(format!("{view}{errors}"), expected);
}

/// If a host never answered, the result is partial. If no host ever answered, there is no result.
#[test]
fn a_host_that_does_not_answer_keeps_its_nodes() {
    let silent = |hosts: &[&str]| {
        hosts.iter().map(|host| format!("epmd on {host} does not answer")).collect::<Vec<_>>().join("; ")
    };
    let mut table = HostTable::default();
    check(&mut table, round(&[("h1", None), ("h2", None)]), &format!("nothing ({})", silent(&["h1", "h2"])));
    let first = [("h1", Some(&["a", "b"][..])), ("h2", None)];
    check(&mut table, round(&first), &format!("Partial a@h1 b@h1 ({})", silent(&["h2"])));
    check(&mut table, round(&[("h1", Some(&["a"])), ("h2", Some(&["c"]))]), "Complete a@h1 c@h2");
    let second = [("h1", None), ("h2", Some(&["c", "d"][..]))];
    check(&mut table, round(&second), &format!("Complete a@h1 c@h2 d@h2 ({})", silent(&["h1"])));
    check(&mut table, round(&[("h2", Some(&[]))]), "Complete ");
    check(&mut table, round(&[("h1", None), ("h2", Some(&[]))]), &format!("Partial  ({})", silent(&["h1"])));
}

#[test]
fn a_host_that_never_answers_does_not_make_all_results_partial() {
    let mut table = HostTable::default();
    let responses = || round(&[("h1", Some(&["a"])), ("h2", None)]);
    let mut completeness = || table.handle_responses(responses()).0.unwrap().completeness;
    for _ in 0..PARTIAL_ROUNDS_MAX {
        assert_eq!(completeness(), Completeness::Partial);
    }
    assert_eq!(completeness(), Completeness::Complete);
    check(&mut table, round(&[("h1", Some(&["a"])), ("h2", Some(&["b"]))]), "Complete a@h1 b@h2");
}

#[test]
fn shortens_many_errors() {
    let reasons = |count: usize| join_errors((0..count).map(|number| number.to_string()).collect());
    assert_eq!(reasons(0), None);
    assert_eq!(reasons(4).unwrap(), "0; 1; 2; 3");
    assert_eq!(reasons(6).unwrap(), "0; 1; 2; 3; and 2 more");
}

/// The file is created, changed, made invalid and corrected. The reason contains its path, and the known
/// nodes stay.
#[test]
#[ignore = "needs erlang"]
fn long_reads_the_file_again_in_each_round() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let epmd = RealEpmd::start();
    let mut registered = Vec::new();
    for (alive, kind) in [("a", NodeKind::Visible), ("unseen", NodeKind::Hidden)] {
        registered.push(runtime.block_on(epmd.register(alive, kind)).unwrap());
    }
    let directory = TempDir::new().unwrap();
    let file = directory.path().join(".hosts.erlang");
    let shown = file.display();
    let config =
        json!({ "file": file, "polling_interval": 100, "epmd_port": epmd.port, "timeout": "infinity" });
    let host = TestHost::discover::<ErlangHosts>(config).unwrap();
    let degraded = |wanted: &str| {
        host.wait_for_status(|status| status.reason.as_ref().map(Reason::message) == Some(wanted)).unwrap();
    };
    degraded(&format!("no .hosts.erlang found: tried {shown}"));
    assert!(host.reports().is_empty());

    fs::write(&file, "'127.0.0.1'.\n").unwrap();
    host.wait_for_report(|report| is_complete(report, &["a@127.0.0.1"])).unwrap();
    host.wait_for_status(|status| status.reason.is_none()).unwrap();
    fs::write(&file, "'127.0.0.1'.\nlocalhost.\n").unwrap();
    host.wait_for_report(|report| is_complete(report, &["a@127.0.0.1", "a@localhost"])).unwrap();
    fs::write(&file, "'127.0.0.1'.\nlocalhost\n").unwrap();
    degraded(&format!("{shown}:2: expected a host followed by a dot, found \"localhost\""));
    drop(host.reports());
    fs::write(&file, "'127.0.0.1'.\n").unwrap();
    host.wait_for_report(|report| is_complete(report, &["a@127.0.0.1"])).unwrap();

    epmd.kill();
    degraded(&format!("cannot connect to epmd on 127.0.0.1:{}: connection refused", epmd.port));
    drop(host.reports());
    host.wait_for_report(|report| is_complete(report, &["a@127.0.0.1"])).unwrap();
}

#[test]
fn errors_do_not_change_the_interval() {
    let strategy = ErlangHosts::new(&ErlangHostsConfig::default()).unwrap();
    let delay = strategy.next_delay(10, Duration::from_secs(30));
    assert!((4_500..=5_500).contains(&delay.as_millis()), "{delay:?}");
}

#[test]
fn reports_invalid_options() {
    let config = json!({ "file": "/f", "polling_interval": 1 });
    let config = config::parse::<ErlangHostsConfig>(config).unwrap();
    let errors = ErlangHosts::validate(&config, &LocalNode::default());
    assert_eq!(
        errors.iter().map(ToString::to_string).collect::<Vec<_>>(),
        ["polling_interval: 1ms is too short; write at least 100ms",]
    );
}

use std::{collections::BTreeSet, fs};

use cluster_sdk::{Completeness, Reason, Report, config, serde_json::json, testing::TestHost};
use tempfile::TempDir;
use test_support::epmd::Epmd;

use super::*;

fn names(view: &View) -> Vec<String> {
    view.nodes.iter().map(|node| node.to_name().unwrap().to_string()).collect()
}

fn is_complete(report: &Report, wanted: &[&str]) -> bool {
    let Report::Reset(view) = report else { panic!("no list: {report:?}") };
    view.completeness == Completeness::Complete && names(view) == wanted
}

#[test]
#[ignore = "needs erlang"]
fn long_each_of_200_hosts_is_a_part_and_a_silent_one_is_never_taken_for_empty() {
    let epmd = Epmd::start();
    let _registered = epmd.register("a");
    let directory = TempDir::new().unwrap();
    let file = directory.path().join(".hosts.erlang");
    // These all mean 127.0.0.1, on which epmd listens: glibc reads a part that begins with 0x as hexadecimal.
    let zeros = |count| "0".repeat(count);
    let hosts = Vec::from_iter((0..200).map(|n| format!("0x{}7f.0x{}1", zeros(n / 20), zeros(n % 20))));
    let lines = String::from_iter(hosts.iter().map(|host| format!("'{host}'.\n")));
    fs::write(&file, lines + "'127.0.0.2'.\n'null'.\n").unwrap();

    let config = json!({ "file": file, "polling_interval": 100, "epmd_port": epmd.port() });
    let host = TestHost::discover::<ErlangHosts>(config).unwrap();
    let status = host.wait_for_status(|status| status.counters.get("rounds") > Some(&13)).unwrap();
    let reason = status.reason.unwrap().to_string();
    assert!(
        reason.contains("127.0.0.2") && reason.contains("\"null\" stands for a missing value"),
        "{reason}"
    );

    let mut answered = BTreeSet::new();
    for report in host.reports() {
        let Report::Reset(view) = report else { panic!("no list: {report:?}") };
        if view.completeness == Completeness::Complete {
            let part = view.part.as_deref().unwrap();
            assert_eq!(names(&view), [format!("a@{part}")]);
            answered.insert(part.to_owned());
        }
    }
    assert_eq!(answered, BTreeSet::from_iter(hosts));
}

/// The file is created, changed, made invalid and corrected. The reason contains its path, and the known
/// nodes stay.
#[test]
#[ignore = "needs erlang"]
fn long_reads_the_file_again_in_each_round() {
    let epmd = Epmd::start();
    let _registered = [epmd.register("a"), epmd.register_hidden("unseen")];
    let directory = TempDir::new().unwrap();
    let file = directory.path().join(".hosts.erlang");
    let shown = file.display();
    let config =
        json!({ "file": file, "polling_interval": 100, "epmd_port": epmd.port(), "timeout": "infinity" });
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
    host.wait_for_report(|report| is_complete(report, &["a@localhost"])).unwrap();
    fs::write(&file, "'127.0.0.1'.\nlocalhost\n").unwrap();
    degraded(&format!("{shown}:2: expected a host followed by a dot, found \"localhost\""));
    drop(host.reports());
    fs::write(&file, "'127.0.0.1'.\n").unwrap();
    host.wait_for_report(|report| is_complete(report, &["a@127.0.0.1"])).unwrap();

    epmd.kill();
    degraded(&format!("cannot connect to epmd on 127.0.0.1:{}: connection refused", epmd.port()));
    host.wait_for_report(
        |report| matches!(report, Report::Reset(it) if it.completeness == Completeness::Partial),
    )
    .unwrap();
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

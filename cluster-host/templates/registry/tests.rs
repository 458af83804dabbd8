use cluster_sdk::{
    Report,
    serde_json::json,
    testing::{TestHost, TestOptions},
};

use super::*;

#[test]
fn two_nodes_find_each_other() {
    let directory = std::env::temp_dir().join(format!("newcomer-{}", std::process::id()));
    fs::create_dir_all(&directory).unwrap();
    let start = |name: &str| {
        let mut options = TestOptions::default();
        options.local.name = Some(name.parse().unwrap());
        let config = json!({ "directory": directory });
        options.registry::<NewcomerStrategy>(config).unwrap()
    };
    let (a, b) = (start("a@h"), start("b@h"));
    for (host, other) in [(&a, "b@h"), (&b, "a@h")] {
        host.wait_for_report(|report| names(report).iter().any(|name| name == other))
            .unwrap();
    }
    drop((a, b));
    fs::remove_dir_all(directory).unwrap();
}

#[test]
fn reports_a_store_that_cannot_be_opened() {
    let config = json!({ "directory": "/does/not/exist" });
    let host = TestHost::registry::<NewcomerStrategy>(config).unwrap();
    let status = host.wait_for_status(|status| status.reason.is_some());
    let reason = status.unwrap().reason.unwrap();
    assert!(reason.message().starts_with("opening"), "{reason}");
}

/// Returns the names of the nodes that a report adds or renews.
fn names(report: &Report) -> Vec<String> {
    let nodes = match report {
        Report::Reset(view) => &view.nodes,
        Report::Apply(changes) => &changes.upserts,
    };
    let nodes = nodes.iter().map(|record| record.to_node().unwrap());
    nodes.map(|node| node.name().to_string()).collect()
}

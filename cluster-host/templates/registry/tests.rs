use cluster_sdk::{
    serde_json::json,
    testing::{TestHost, check_registry},
};

use super::*;

/// Covers an empty store, two nodes, a leave, an expiry and an older incarnation. Keep this test,
/// and point it at a fresh instance of your real store.
#[test]
fn follows_the_rules_for_registries() {
    let directory = std::env::temp_dir().join(format!("newcomer-{}", std::process::id()));
    fs::create_dir_all(&directory).unwrap();

    check_registry::<NewcomerStrategy>(json!({ "directory": directory })).unwrap();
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

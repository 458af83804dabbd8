use std::time::Duration;

use cluster_sdk::{
    serde_json::json,
    testing::{TestHost, TestOptions},
};

use super::*;

#[test]
fn finds_a_node() {
    let config = json!({ "host": "127.0.0.1" });
    let host = TestHost::discover::<NewcomerStrategy>(config).unwrap();
    let view = host.next_view().unwrap();
    assert_eq!(view.names(), ["app@127.0.0.1"]);
    assert_eq!(
        view,
        View::complete([Node::try_new("app@127.0.0.1").unwrap().address("127.0.0.1")])
    );
}

#[test]
fn template_sets_the_names() {
    let config = json!({ "host": "127.0.0.1", "name": "web@{ip}.internal" });
    let host = TestHost::discover::<NewcomerStrategy>(config).unwrap();
    assert_eq!(
        host.next_view().unwrap().names(),
        ["web@127.0.0.1.internal"]
    );
}

#[test]
fn invalid_config_is_an_error() {
    for (config, part) in [
        (json!({ "hots": "a" }), "did you mean `host`?"),
        (
            json!({ "name": "app@{address}" }),
            "unknown placeholder `{address}`",
        ),
    ] {
        let text = TestHost::discover::<NewcomerStrategy>(config)
            .unwrap_err()
            .to_string();
        assert!(text.contains(part), "{text}");
    }
}

/// The interval varies by a tenth.
#[test]
fn look_ups_have_the_interval() {
    let (options, config) = (
        TestOptions::with_fake_clock(),
        json!({ "host": "127.0.0.1", "interval": "1h" }),
    );
    let host = options.discover::<NewcomerStrategy>(config).unwrap();
    host.next_view().unwrap();
    host.run_for(Duration::from_mins(50)).unwrap();
    assert_eq!(host.reports(), []);
    host.run_for(Duration::from_mins(20)).unwrap();
    assert_eq!(host.reports().len(), 1);
}

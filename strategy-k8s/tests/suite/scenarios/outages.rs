//! Scenarios with an API server that stops and continues. No running node is removed.

use cluster_core::Health;
use serde_json::json;
use test_apiserver::objects::slice;

use super::{pod, ready};
use crate::{
    cluster::{Cluster, NAMESPACE, SLICES},
    topology::TestTopology,
};

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_detects_a_server_that_does_not_respond() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[SLICES]);
    cluster.apply(ready(&["10.0.0.1"]));
    // A watch would detect this only after a minute. Tests in virtual time cover that.
    let topology = TestTopology::start(&cluster, json!({ "poll": true, "polling_interval": "500ms" }));
    topology.wait_for(&["10.0.0.1"]);
    cluster.server().pause();
    topology.wait_for_health(Health::Degraded, &["no response within 10s"]);
    cluster.server().resume();
    topology.wait_until_healthy(&[]);
    cluster.apply(ready(&["10.0.0.1", "10.0.0.2"]));
    topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
    assert_eq!(topology.removed(), [""; 0]);
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_lists_again_if_the_watch_cannot_continue() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[SLICES]);
    cluster.apply(ready(&["10.0.0.1", "10.0.0.2"]));
    let topology = TestTopology::start(&cluster, json!({}));
    topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
    // The watch receives no event for this object, so its position becomes outdated.
    cluster.apply(slice(NAMESPACE, "another").label("app", "another").endpoint(pod("10.0.0.9")));
    cluster.server().kill();
    cluster.server().compact();
    topology.wait_for_health(Health::Degraded, &["endpointslices in namespace demo"]);
    cluster.start_again();
    cluster.apply(ready(&["10.0.0.2", "10.0.0.3"]));
    topology.wait_for(&["10.0.0.2", "10.0.0.3"]);
    topology.wait_until_healthy(&[]);
    assert_eq!(topology.removed(), ["myapp@10.0.0.1"]);
    assert!(topology.reports().0 > 1, "the objects were not listed again: {:?}", topology.reports());
}

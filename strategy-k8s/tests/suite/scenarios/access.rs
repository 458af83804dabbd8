//! Scenarios with permissions and tokens.

use cluster_core::Health;
use serde_json::{Value, json};
use test_apiserver::objects::{Endpoint, endpoints};

use super::ready;
use crate::{
    cluster::{Cluster, ENDPOINTS, NAMESPACE, NEXT_TOKEN, Permissions, SLICES, TOKEN},
    topology::TestTopology,
};

/// These are the permissions of libcluster. The Service is selected by its labels or by its name. A note
/// contains the missing Role.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_uses_endpoints_if_slices_are_forbidden() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[ENDPOINTS]);
    cluster.apply(ready(&["10.0.0.9"]));
    let service = |addresses: &[&str]| {
        let ready = addresses.iter().map(|address| super::pod(address)).collect::<Vec<_>>();
        endpoints(NAMESPACE, "myapp").label("app", "myapp").subset(ready, [Endpoint::not_ready("10.0.0.8")])
    };
    cluster.apply(service(&["10.0.0.1"]));
    for options in [json!({}), json!({ "kubernetes_selector": null, "kubernetes_service_name": "myapp" })] {
        cluster.apply(service(&["10.0.0.1"]));
        let topology = TestTopology::start(&cluster, options);
        topology.wait_for(&["10.0.0.1"]);
        topology.wait_until_healthy(&["may not list endpointslices", "Endpoints are used", "kind: Role\n"]);
        cluster.apply(service(&["10.0.0.1", "10.0.0.2"]));
        topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
    }
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_polls_if_watching_is_forbidden() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[Permissions::new("discovery.k8s.io", "endpointslices", &["list"])]);
    cluster.apply(ready(&["10.0.0.1"]));
    let topology = TestTopology::start(&cluster, json!({ "polling_interval": "500ms" }));
    topology.wait_for(&["10.0.0.1"]);
    topology.wait_until_healthy(&[
        "polling every 500ms",
        "may list endpointslices but not watch",
        "kind: Role\n",
    ]);
    cluster.apply(ready(&["10.0.0.2"]));
    topology.wait_for(&["10.0.0.2"]);
}

/// The suggested manifest is applied as it is printed.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_the_suggested_role_is_sufficient() {
    let cluster = Cluster::start();
    cluster.apply(ready(&["10.0.0.1"]));
    let topology = TestTopology::start(&cluster, json!({}));
    let reason = topology
        .wait_for_health(Health::Denied, &["may not list endpointslices in namespace demo", "Apply:\n"]);
    let (_, yaml) = reason.split_once("Apply:\n").unwrap();
    let objects: Vec<Value> = serde_saphyr::from_multiple(yaml).unwrap();
    let kinds: Vec<_> = objects.iter().map(|object| object["kind"].as_str().unwrap()).collect();
    assert_eq!(kinds, ["Role", "RoleBinding"], "{yaml}");
    for object in objects {
        cluster.apply(object);
    }
    topology.wait_for(&["10.0.0.1"]);
    cluster.apply(ready(&["10.0.0.1", "10.0.0.2"]));
    topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
    // Without the permission to watch, there would be another list and a note.
    assert_eq!(topology.reports(), (1, 1));
    topology.wait_until_healthy(&[]);
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_uses_a_corrected_token() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[SLICES]);
    cluster.apply(ready(&["10.0.0.1"]));
    let topology = TestTopology::start_with_token(&cluster, json!({}), "invalid-token");
    let reason = topology.wait_for_health(Health::Denied, &["does not accept the token", "(401)"]);
    assert!(!reason.contains("invalid-token"), "{reason}");
    topology.account().write_token(TOKEN);
    topology.wait_for(&["10.0.0.1"]);
    topology.wait_until_healthy(&[]);
}

/// White space around the token is ignored.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_uses_a_rotated_token() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[SLICES]);
    cluster.apply(ready(&["10.0.0.1"]));
    let topology = TestTopology::start_with_token(
        &cluster,
        json!({ "poll": true, "polling_interval": "500ms" }),
        &format!("{TOKEN}\n"),
    );
    topology.wait_for(&["10.0.0.1"]);
    topology.account().write_token("invalid-token\n");
    topology.wait_for_health(Health::Denied, &["does not accept the token"]);
    topology.account().write_token(&format!("{NEXT_TOKEN}\n"));
    topology.wait_until_healthy(&[]);
    cluster.apply(ready(&["10.0.0.1", "10.0.0.2"]));
    topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
    assert_eq!(topology.removed(), [""; 0]);
}

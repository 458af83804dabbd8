//! Scenarios that find nodes and their changes.

use cluster_core::Health;
use serde_json::json;
use test_apiserver::objects::{Endpoint, pod, slice};

use super::{named, pod as endpoint, ready};
use crate::{
    cluster::{Cluster, NAMESPACE, PODS, SLICES},
    topology::TestTopology,
};

/// The list is one complete report, with the attributes of each pod.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_reports_a_complete_list() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[SLICES]);
    cluster.apply(named("myapp-abc").endpoint(endpoint("10.0.0.1").zone("zone-a")));
    cluster
        .apply(named("myapp-def").endpoint(endpoint("10.0.0.2")).endpoint(Endpoint::not_ready("10.0.0.3")));
    let topology = TestTopology::start(&cluster, json!({}));
    topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
    topology.wait_until_healthy(&[]);
    assert_eq!(topology.reports(), (1, 0));
    let attributes = topology.node("10.0.0.1").attribute_map();
    for (key, value) in [("namespace", "demo"), ("pod", "pod-10-0-0-1"), ("zone", "zone-a")] {
        assert_eq!(attributes.get(key).map(String::as_str), Some(value), "{key} of {attributes:?}");
    }
}

/// A new pod is reported as a change. Pods that disappear without terminating first are left out of a
/// complete view.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_reports_new_and_removed_pods() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[SLICES]);
    cluster.apply(ready(&["10.0.0.1"]));
    let topology = TestTopology::start(&cluster, json!({}));
    topology.wait_for(&["10.0.0.1"]);
    cluster.apply(ready(&["10.0.0.1", "10.0.0.2"]));
    topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
    cluster.apply(ready(&["10.0.0.2"]));
    topology.wait_for(&["10.0.0.2"]);
    cluster.delete_slice("myapp-abc");
    topology.wait_for(&[]);
    cluster.apply(ready(&["10.0.0.3"]));
    topology.wait_for(&["10.0.0.3"]);
    assert_eq!(topology.reports(), (4, 1));
    assert_eq!(topology.removed(), ["myapp@10.0.0.1", "myapp@10.0.0.2"]);
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_a_terminating_pod_is_leaving_until_its_endpoint_disappears() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[SLICES]);
    cluster.apply(ready(&["10.0.0.1", "10.0.0.2"]));
    let topology = TestTopology::start(&cluster, json!({}));
    topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
    let leaving = Endpoint::terminating("10.0.0.2").pod("pod-10-0-0-2");
    cluster.apply(named("myapp-abc").endpoint(endpoint("10.0.0.1")).endpoint(leaving));
    topology.wait_until("the second to leave", |nodes| nodes["myapp@10.0.0.2"].is_leaving());
    assert!(!topology.node("10.0.0.1").is_leaving());
    let ending = Endpoint::ending("10.0.0.2").pod("pod-10-0-0-2");
    cluster.apply(named("myapp-abc").endpoint(endpoint("10.0.0.1")).endpoint(ending));
    cluster.apply(ready(&["10.0.0.1"]));
    topology.wait_for(&["10.0.0.1"]);
}

/// A pod is found from when it has an address, ready or not, until it has ended.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_finds_pods_without_a_service() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[PODS]);
    let running = |name: &str, ip: &str| pod(NAMESPACE, name).label("app", "myapp").node("node-a").ip(ip);
    cluster.create_pod(running("a", "10.0.0.1"));
    cluster.create_pod(running("b", "10.0.0.2").not_ready());
    cluster.create_pod(running("c", "10.0.0.3").phase("Succeeded"));
    cluster.create_pod(running("d", "10.0.0.4").phase("Failed"));
    cluster.create_pod(pod(NAMESPACE, "e").label("app", "myapp").node("node-a").phase("Pending"));
    let topology = TestTopology::start(&cluster, json!({ "kubernetes_ip_lookup_mode": "pods" }));
    topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
    cluster.patch_pod_status(
        "e",
        &json!({"podIP": "10.0.0.5", "podIPs": [{"ip": "10.0.0.5"}], "phase": "Running"}),
    );
    topology.wait_for(&["10.0.0.1", "10.0.0.2", "10.0.0.5"]);
    cluster.patch_pod_status("e", &json!({ "phase": "Failed" }));
    topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
    cluster.terminate_pod("a");
    topology.wait_until("the first to leave", |nodes| nodes["myapp@10.0.0.1"].is_leaving());
    cluster.remove_pod("a");
    topology.wait_for(&["10.0.0.2"]);
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_removes_an_object_that_no_longer_matches() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[SLICES]);
    cluster.apply(ready(&["10.0.0.1"]));
    let moved = |app: &str| {
        slice(NAMESPACE, "myapp-def").service("myapp").label("app", app).endpoint(endpoint("10.0.0.2"))
    };
    cluster.apply(moved("myapp"));
    let topology = TestTopology::start(&cluster, json!({}));
    topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
    cluster.apply(moved("another"));
    topology.wait_for(&["10.0.0.1"]);
    cluster.apply(moved("myapp"));
    topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
}

/// The pod is removed together with the last Service.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_a_pod_of_two_services_is_one_node() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[SLICES]);
    cluster.apply(ready(&["10.0.0.1", "10.0.0.2"]));
    let headless = |addresses: &[&str]| {
        let slice = slice(NAMESPACE, "headless-abc").service("headless").label("app", "myapp");
        slice.endpoints(addresses.iter().map(|address| endpoint(address)))
    };
    cluster.apply(headless(&["10.0.0.1", "10.0.0.2"]));
    let topology = TestTopology::start(&cluster, json!({}));
    topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
    cluster.apply(ready(&["10.0.0.1"]));
    cluster.apply(headless(&["10.0.0.1", "10.0.0.2", "10.0.0.3"]));
    topology.wait_for(&["10.0.0.1", "10.0.0.2", "10.0.0.3"]);
    assert_eq!(topology.removed(), [""; 0]);
    cluster.apply(headless(&["10.0.0.1", "10.0.0.3"]));
    topology.wait_for(&["10.0.0.1", "10.0.0.3"]);
}

/// Pods with only IPv6 are found too.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_prefers_the_configured_ip_family() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[SLICES]);
    let six =
        |name: &str, address: &str, pod: &str| named(name).ipv6().endpoint(Endpoint::ready(address).pod(pod));
    cluster.apply(six("myapp-six", "fd00:10:244::1", "pod-10-0-0-1"));
    let topology = TestTopology::start(&cluster, json!({ "prefer": "ipv6" }));
    topology.wait_for(&["fd00:10:244::1"]);
    cluster.apply(ready(&["10.0.0.1"]));
    cluster.apply(
        slice(NAMESPACE, "other-six")
            .service("six")
            .label("app", "myapp")
            .ipv6()
            .endpoint(Endpoint::ready("fd00:10:244::2").pod("pod-six")),
    );
    topology.wait_for(&["fd00:10:244::1", "fd00:10:244::2"]);
    assert_eq!(topology.removed(), [""; 0]);
    let four = TestTopology::start(&cluster, json!({}));
    four.wait_for(&["10.0.0.1", "fd00:10:244::2"]);
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_joins_all_pages_into_one_report() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[SLICES]);
    for index in 0..501 {
        let address = format!("10.1.{}.{}", index / 250, index % 250 + 1);
        cluster.apply(named(&format!("myapp-{index:03}")).endpoint(endpoint(&address)));
    }
    let topology = TestTopology::start(&cluster, json!({}));
    topology.wait_until("501 nodes", |nodes| nodes.len() == 501);
    assert_eq!(topology.reports(), (1, 0));
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_merges_several_namespaces() {
    let cluster = Cluster::start();
    cluster.create_namespace("other");
    let elsewhere = |address: &str| {
        slice("other", "x").service("myapp").label("app", "myapp").endpoint(endpoint(address))
    };
    cluster.apply(ready(&["10.0.0.1"]));
    cluster.apply(elsewhere("10.0.0.2"));
    cluster.grant(NAMESPACE, &[SLICES]);
    let topology = TestTopology::start(&cluster, json!({ "kubernetes_namespace": ["demo", "other"] }));
    topology.wait_for_health(Health::Denied, &["in namespace other"]);
    topology.wait_for(&["10.0.0.1"]);
    cluster.grant("other", &[SLICES]);
    topology.wait_for(&["10.0.0.1", "10.0.0.2"]);
    topology.wait_until_healthy(&[]);
    assert_eq!(topology.node("10.0.0.2").attribute_map()["namespace"], "other");
    cluster.apply(elsewhere("10.0.0.3"));
    topology.wait_for(&["10.0.0.1", "10.0.0.3"]);

    cluster.grant_everywhere(&[SLICES]);
    let all = TestTopology::start(&cluster, json!({ "kubernetes_namespace": "*" }));
    all.wait_for(&["10.0.0.1", "10.0.0.3"]);
}

/// The server returns an empty list for a namespace that does not exist.
#[test]
#[ignore = "make lab SUITE=servers"]
fn real_explains_an_empty_namespace() {
    let cluster = Cluster::start();
    cluster.grant_everywhere(&[SLICES]);
    let topology = TestTopology::start(&cluster, json!({ "kubernetes_namespace": "nowhere" }));
    topology.wait_until_healthy(&["nothing matches the selector"]);
    topology.wait_for(&[]);
}

#[test]
#[ignore = "make lab SUITE=servers"]
fn real_reports_an_invalid_selector() {
    let cluster = Cluster::start();
    cluster.grant(NAMESPACE, &[SLICES]);
    let topology = TestTopology::start(&cluster, json!({ "kubernetes_selector": "app===x!" }));
    let words = ["cannot list endpointslices in namespace demo", "unable to parse requirement", "(400)"];
    topology.wait_for_health(Health::Degraded, &words);
}

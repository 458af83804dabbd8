//! Tests that the options of libcluster have the same effect here: on the requests, and on the names of
//! nodes.
//!
//! The expected names in `tests/fixtures/libcluster/kubernetes` are those of libcluster 3.5.0 for the same
//! responses.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use test_apiserver::{
    ApiServer,
    objects::{Endpoint, pod, slice},
};

use crate::{
    config::{KubernetesConfig, Mode},
    environment::PodEnvironment,
    object::{Endpoints, Object, Pod, Scope},
    pod_table::PodTable,
    policy::{OwnPod, Policy},
    testing::{config, follow, simulate},
};

/// Returns the names of the nodes for the items of a list.
fn names<O: Object>(config: &KubernetesConfig, environment: &PodEnvironment, items: Value) -> Vec<String> {
    let objects: Vec<O> = serde_json::from_value(items).unwrap();
    let mut table = PodTable::new(Policy::new(config, environment, OwnPod::default()));
    table.handle_list(Scope::All, objects);
    let nodes = table.view(Scope::All).nodes;
    let nodes = nodes.iter().map(|node| node.to_node().unwrap());
    nodes.filter(cluster_sdk::Node::is_ready).map(|node| node.name().to_string()).collect()
}

/// Returns the items of a response that libcluster received. Some have no name, which a real server always
/// sends.
fn recorded(file: &str) -> Value {
    let path = format!("{}/../tests/fixtures/libcluster/kubernetes/{file}", env!("CARGO_MANIFEST_DIR"));
    let mut list: Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    for (index, item) in list["items"].as_array_mut().unwrap().iter_mut().enumerate() {
        let item = item.as_object_mut().unwrap();
        let metadata = item.entry("metadata").or_insert(json!({}));
        metadata.as_object_mut().unwrap().entry("name").or_insert(json!(format!("item-{index}")));
    }
    list["items"].clone()
}

/// Only ready addresses are used. Services without addresses are ignored.
#[test]
fn mode_ip_uses_ready_addresses_of_endpoints() {
    let items = recorded("endpoints-two-addresses.resp.json");
    let found = names::<Endpoints>(&config(json!({})), &PodEnvironment::default(), items);
    assert_eq!(found, ["myapp@10.0.0.1", "myapp@10.0.0.2"]);
}

/// libcluster gives a pod without a host name the name `myapp@.svc.prod-ns…`. Here, it is ignored, like
/// failed pods.
#[test]
fn mode_hostname_ignores_pods_without_host_name() {
    let config = config(json!({
        "mode": "hostname", "kubernetes_service_name": "svc", "kubernetes_ip_lookup_mode": "pods",
    }));
    let found = names::<Pod>(&config, &PodEnvironment::default(), recorded("pods-mixed-phase.resp.json"));
    assert_eq!(found, ["myapp@p-0.svc.prod-ns.svc.cluster.local"]);
}

/// libcluster ignores `CLUSTER_DOMAIN` in names, and creates an invalid DNS name for an IPv6 address in the
/// mode `:dns`.
#[test]
fn each_mode_gives_the_names_of_libcluster() {
    let item = |address: &str| {
        json!([{ "metadata": { "name": "svc", "namespace": "ns" }, "subsets": [{ "addresses": [{
            "ip": address, "hostname": "db-0", "targetRef": { "kind": "Pod", "name": "db-0", "namespace": "ns" },
        }] }] }])
    };
    let rows = [
        (Mode::Ip, "10.1.2.3", json!({}), None, "app@10.1.2.3"),
        (Mode::Ip, "fd00::1", json!({}), None, "app@fd00::1"),
        (Mode::Dns, "10.1.2.3", json!({}), None, "app@10-1-2-3.ns.pod.cluster.local"),
        (Mode::Dns, "fd00::1", json!({}), None, "app@fd00--1.ns.pod.cluster.local"),
        (
            Mode::Dns,
            "10.1.2.3",
            json!({ "kubernetes_cluster_name": "k8s" }),
            None,
            "app@10-1-2-3.ns.pod.k8s.local",
        ),
        (Mode::Dns, "10.1.2.3", json!({}), Some("corp.example."), "app@10-1-2-3.ns.pod.corp.example"),
        (Mode::Hostname, "10.1.2.3", json!({}), None, "app@db-0.db.ns.svc.cluster.local"),
        (
            Mode::Hostname,
            "10.1.2.3",
            json!({ "kubernetes_cluster_name": "k8s" }),
            None,
            "app@db-0.db.ns.svc.k8s.local",
        ),
        (
            Mode::Hostname,
            "10.1.2.3",
            json!({ "cluster_domain": "here.example" }),
            Some("not.here"),
            "app@db-0.db.ns.svc.here.example",
        ),
    ];
    for (mode, address, options, domain, expected) in rows {
        let mode = format!("{mode:?}").to_lowercase();
        let mut all =
            json!({ "kubernetes_node_basename": "app", "mode": mode, "kubernetes_service_name": "db" });
        all.as_object_mut().unwrap().extend(options.as_object().unwrap().clone());
        let environment =
            PodEnvironment { cluster_domain: domain.map(str::to_owned), ..PodEnvironment::default() };
        assert_eq!(names::<Endpoints>(&config(all), &environment, item(address)), [expected]);
    }
}

#[test]
fn sends_the_selectors_and_the_namespace() {
    let rows = [
        (
            json!({ "kubernetes_selector": "app=myapp,tier in (a,b)" }),
            "endpointslices",
            "app=myapp,tier in (a,b)",
        ),
        (json!({ "kubernetes_namespace": "prod-ns" }), "endpointslices", "app=myapp"),
        (
            json!({ "kubernetes_ip_lookup_mode": "pods", "kubernetes_use_cached_resources": true }),
            "pods",
            "app=myapp",
        ),
        (json!({ "field_selector": "metadata.name=x" }), "endpointslices", "app=myapp"),
        (json!({ "kubernetes_ip_lookup_mode": "endpoint_slices" }), "endpointslices", "app=myapp"),
        (
            json!({ "kubernetes_selector": null, "kubernetes_service_name": "svc" }),
            "endpointslices",
            "kubernetes.io/service-name=svc",
        ),
    ];
    simulate(async || {
        for (options, plural, selector) in rows {
            let server = ApiServer::new();
            let config = config(options.clone());
            let recorder = follow(&server, &config, None);
            recorder.until("the watch", |_| server.watches() == 1).await;
            let namespace = options["kubernetes_namespace"].as_str().unwrap_or("demo");
            let version = if config.kubernetes_use_cached_resources { "0" } else { "" };
            for request in server.requests() {
                assert!(
                    request.path.ends_with(&format!("/namespaces/{namespace}/{plural}")),
                    "{}",
                    request.path
                );
                assert_eq!(request.query_value("labelSelector"), selector, "{options}");
                let field = options["field_selector"].as_str().unwrap_or_default();
                assert_eq!(request.query_value("fieldSelector"), field, "{options}");
                if request.is_list() {
                    assert_eq!(request.query_value("resourceVersion"), version, "{options}");
                }
            }
        }
    });
}

/// Unlike in libcluster, pods that have ended are ignored.
#[test]
fn all_lookup_modes_find_the_same_nodes() {
    simulate(async || {
        let server = ApiServer::new();
        for (index, address) in ["10.0.0.1", "10.0.0.2"].into_iter().enumerate() {
            server.apply(pod("demo", &format!("p-{index}")).label("app", "myapp").ip(address));
        }
        server.apply(pod("demo", "done").label("app", "myapp").ip("10.0.0.8").phase("Succeeded"));
        server.apply(pod("demo", "failed").label("app", "myapp").ip("10.0.0.9").phase("Failed"));
        let ready = || ["10.0.0.1", "10.0.0.2"].iter().enumerate();
        let named = |(index, address): (usize, &&str)| Endpoint::ready(address).pod(&format!("p-{index}"));
        let slice =
            slice("demo", "myapp-1").service("myapp").label("app", "myapp").endpoints(ready().map(named));
        server.apply(slice.to_endpoints());
        server.apply(slice);
        let expected = ["myapp@10.0.0.1", "myapp@10.0.0.2"];
        let by_slices = follow(&server, &config(json!({})), None);
        by_slices.until_nodes(&expected).await;
        let by_pods = follow(&server, &config(json!({ "kubernetes_ip_lookup_mode": "pods" })), None);
        by_pods.until_nodes(&expected).await;
        server.without_slices();
        let by_endpoints = follow(&server, &config(json!({})), None);
        by_endpoints.until_nodes(&expected).await;
        let all: BTreeSet<_> = expected.iter().map(|name| (*name).to_owned()).collect();
        assert_eq!(
            [by_slices.names(), by_pods.names(), by_endpoints.names()],
            [all.clone(), all.clone(), all]
        );
    });
}

//! Tests of nodes from SRV records.

use cluster_sdk::serde_json::json;
use test_support::knot::Knot;

use super::Topology;
use crate::{Dns, KubernetesDnsSrv};

const ZONE: &str = "cluster.local.";

/// Several ports of a target are one node. The nodes have the names of libcluster, and the addresses that the
/// server added.
#[test]
#[ignore = "needs knotd"]
fn smoke_dns_finds_changes_of_pods() {
    let records = "app.prod.svc 60 SRV 0 50 4369 app-0.app.prod.svc\napp.prod.svc 60 SRV 0 50 9100 app-0.app.prod.svc\n\
                   app-0.app.prod.svc 60 A 10.0.0.7";
    let knot = Knot::start(&[(ZONE, records)]);
    let options = json!({ "service": "app", "namespace": "prod", "application_name": "shop" });
    let topology = Topology::start::<KubernetesDnsSrv>(&knot.address(), options);
    let first = "shop@app-0.app.prod.svc.cluster.local";
    let second = "shop@app-1.app.prod.svc.cluster.local";
    let view = topology.wait_complete(&[first]);
    assert!(view.nodes.conflicts().is_empty(), "the two records are ports of one pod");
    let node = view.nodes.iter().next().unwrap().to_node().unwrap();
    assert_eq!(node.addresses().collect::<Vec<_>>(), ["10.0.0.7"]);
    knot.change(ZONE, &[], &["app.prod.svc 60 SRV 0 50 4369 app-1.app.prod.svc.cluster.local."]);
    topology.wait_complete(&[first, second]);
    let gone =
        [4369, 9100].map(|port| format!("app.prod.svc 60 SRV 0 50 {port} app-0.app.prod.svc.cluster.local."));
    knot.change(ZONE, &gone.each_ref().map(String::as_str), &[]);
    topology.wait_complete(&[second]);
    topology.wait_healthy();
    // The name disappears together with the last pod.
    knot.change(ZONE, &["app.prod.svc 60 SRV", "app-0.app.prod.svc 60 A"], &[]);
    topology.wait_complete(&[]);
    topology.wait_reason(&[], &["app.prod.svc.cluster.local. at 127.0.0.1:", "NXDOMAIN"]);
}

#[test]
#[ignore = "needs knotd"]
fn smoke_dns_uses_the_option_cluster_domain() {
    let knot = Knot::start(&[("k8s.example.", "app.prod.svc 60 SRV 0 50 4369 app-0.app.prod.svc")]);
    let options = json!({ "service": "app", "namespace": "prod", "application_name": "shop", "cluster_domain": "k8s.example" });
    let topology = Topology::start::<KubernetesDnsSrv>(&knot.address(), options);
    topology.wait_complete(&["shop@app-0.app.prod.svc.k8s.example"]);
}

/// With `resource_types: [:srv]`, `dns_cluster` 0.3 names each node after an address of a target.
#[test]
#[ignore = "needs knotd"]
fn smoke_dns_resolves_targets_to_addresses() {
    let records = "app 60 SRV 0 1 1 a\napp 60 SRV 0 1 2 a\napp 60 SRV 0 1 1 b.other.\napp 60 SRV 0 1 1 missing\n\
                   app 60 A 10.0.0.9\na 60 A 10.0.0.1\na 60 AAAA fd00::1";
    let knot = Knot::start(&[("example.", records), ("other.", "b 60 A 10.0.0.2")]);
    let start = |types, family| {
        let options = json!({ "query": "app.example", "node_basename": "app", "resource_types": types, "family": family });
        Topology::start::<Dns>(&knot.address(), options)
    };
    start(json!(["a", "srv"]), "both").wait_complete(&[
        "app@10.0.0.1",
        "app@10.0.0.2",
        "app@10.0.0.9",
        "app@fd00::1",
    ]);
    let topology = start(json!(["srv"]), "ipv4");
    let nodes = ["app@10.0.0.1", "app@10.0.0.2"];
    topology.wait_complete(&nodes);
    topology.wait_reason(&nodes, &["skipped missing.example. at ", "NXDOMAIN"]);
    knot.write_config(&["example."]);
    knot.reload();
    topology.wait_reason(&nodes, &["b.other. (A) at ", "REFUSED"]);
}

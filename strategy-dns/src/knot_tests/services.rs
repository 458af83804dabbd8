//! Tests of nodes from SRV records.

use cluster_sdk::serde_json::json;

use super::{Topology, server::Knot};
use crate::KubernetesDnsSrv;

const ZONE: &str = "cluster.local.";

/// Several ports of a target are one node. The nodes have the names of libcluster, and the addresses that the server
/// added.
#[test]
#[ignore = "needs knotd"]
fn finds_changes_of_pods() {
    let records = "app.prod.svc 60 SRV 0 50 4369 app-0.app.prod.svc\napp.prod.svc 60 SRV 0 50 9100 app-0.app.prod.svc\n\
                   app-0.app.prod.svc 60 A 10.0.0.7";
    let knot = Knot::start(&[(ZONE, records)]);
    let options = json!({ "service": "app", "namespace": "prod", "application_name": "shop" });
    let topology = Topology::start::<KubernetesDnsSrv>(&knot.address(), options);
    let first = "shop@app-0.app.prod.svc.cluster.local";
    let second = "shop@app-1.app.prod.svc.cluster.local";
    let view = topology.wait_complete(&[first]);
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
    topology.wait_degraded(&[], &["app.prod.svc.cluster.local. at 127.0.0.1:", "NXDOMAIN"]);
}

#[test]
#[ignore = "needs knotd"]
fn uses_the_option_cluster_domain() {
    let knot = Knot::start(&[("k8s.example.", "app.prod.svc 60 SRV 0 50 4369 app-0.app.prod.svc")]);
    let options = json!({ "service": "app", "namespace": "prod", "application_name": "shop", "cluster_domain": "k8s.example" });
    let topology = Topology::start::<KubernetesDnsSrv>(&knot.address(), options);
    topology.wait_complete(&["shop@app-0.app.prod.svc.k8s.example"]);
}

//! Tests of nodes from A and AAAA records.

use std::sync::atomic::{AtomicU8, Ordering};

use cluster_sdk::{Completeness, LocalNode, serde_json::json};
use test_support::knot::Knot;

use super::{
    Topology,
    fake_server::{FakeServer, add_address},
};
use crate::{Dns, KubernetesDns, KubernetesDnsSrv};

/// The nodes have the names of libcluster, and their address.
#[test]
#[ignore = "needs knotd"]
fn smoke_dns_finds_changes_of_addresses() {
    let knot = Knot::start(&[("example.", "api 60 A 127.0.0.2")]);
    let topology =
        Topology::start::<Dns>(&knot.address(), json!({ "query": "api.example", "node_basename": "app" }));
    let view = topology.wait_complete(&["app@127.0.0.2"]);
    let node = view.nodes.iter().next().unwrap().to_node().unwrap();
    assert_eq!(node.addresses().collect::<Vec<_>>(), ["127.0.0.2"]);
    assert_eq!((node.attributes().count(), node.incarnation(), view.ttl), (0, None, None));
    knot.change("example.", &[], &["api 60 A 127.0.0.3", "api 60 AAAA fd00::1"]);
    topology.wait_complete(&["app@127.0.0.2", "app@127.0.0.3", "app@fd00::1"]);
    knot.change("example.", &["api 60 A 127.0.0.2", "api 60 A 127.0.0.3"], &[]);
    topology.wait_complete(&["app@fd00::1"]);
    topology.wait_healthy();
}

/// Such a response is not a failure.
#[test]
#[ignore = "needs knotd"]
fn smoke_dns_a_name_without_addresses_has_no_nodes() {
    let knot = Knot::start(&[("example.", "api 60 A 127.0.0.2\napi 60 TXT here")]);
    let topology =
        Topology::start::<Dns>(&knot.address(), json!({ "query": "api.example", "node_basename": "app" }));
    topology.wait_complete(&["app@127.0.0.2"]);
    knot.change("example.", &["api 60 A 127.0.0.2"], &[]);
    topology.wait_complete(&[]);
    topology.0.wait_for_log("no DNS records").unwrap();
    topology.wait_healthy();
    knot.change("example.", &[], &["api 60 A 127.0.0.4"]);
    topology.wait_complete(&["app@127.0.0.4"]);
    topology.0.wait_for_log("records found again").unwrap();
    assert!(
        topology.0.statuses().iter().all(|status| status.reason.is_none()),
        "{:?}",
        topology.0.statuses()
    );
}

/// A partial list removes no node.
#[test]
#[ignore = "needs knotd"]
fn smoke_dns_without_prune_all_lists_are_partial() {
    let knot = Knot::start(&[("example.", "api 60 A 127.0.0.2")]);
    let options = json!({ "query": "api.example", "node_basename": "app", "prune": false });
    let topology = Topology::start::<Dns>(&knot.address(), options);
    topology.wait_partial(&["app@127.0.0.2"]);
    knot.change("example.", &["api 60 A 127.0.0.2"], &["api 60 A 127.0.0.3"]);
    topology.wait_partial(&["app@127.0.0.3"]);
    topology.wait_healthy();
}

#[test]
#[ignore = "needs knotd"]
fn smoke_dns_looks_up_only_the_configured_family() {
    let knot = Knot::start(&[("example.", "api 60 A 127.0.0.2\napi 60 AAAA fd00::2")]);
    let start = |family| {
        let options = json!({ "query": "api.example.", "node_basename": "app", "family": family });
        Topology::start::<Dns>(&knot.address(), options)
    };
    start("ipv4").wait_complete(&["app@127.0.0.2"]);
    start("ipv6").wait_complete(&["app@fd00::2"]);
    let options = json!({ "service": "api.example", "application_name": "app" });
    Topology::start::<KubernetesDns>(&knot.address(), options).wait_complete(&["app@127.0.0.2"]);
}

/// The target can be in another zone, without its records in the first response.
#[test]
#[ignore = "needs knotd"]
fn smoke_dns_follows_aliases() {
    let example = "api 60 CNAME b\nb 60 CNAME real\nreal 60 A 127.0.0.2\nfar 60 CNAME api.other.\nempty 60 CNAME text\ntext 60 TXT x";
    let knot = Knot::start(&[("example.", example), ("other.", "api 60 CNAME real\nreal 60 A 127.0.0.3")]);
    let start = |query: &str| {
        Topology::start::<Dns>(&knot.address(), json!({ "query": query, "node_basename": "app" }))
    };
    start("api.example").wait_complete(&["app@127.0.0.2"]);
    let far = start("far.example");
    far.wait_complete(&["app@127.0.0.3"]);
    knot.change("example.", &["far 60 CNAME api.other."], &["far 60 CNAME real"]);
    far.wait_complete(&["app@127.0.0.2"]);
    start("empty.example").wait_complete(&[]);
}

#[test]
#[ignore = "needs knotd"]
fn smoke_dns_each_of_several_names_has_its_own_list() {
    let knot = Knot::start(&[("example.", "a 60 A 127.0.0.2\nb 60 A 127.0.0.3\nb 60 A 127.0.0.2")]);
    let query = json!(["a.example", "b.example", "A.example"]);
    let topology = Topology::start::<Dns>(&knot.address(), json!({ "query": query, "node_basename": "app" }));
    topology.wait_complete(&["app@127.0.0.2", "app@127.0.0.3"]);
    knot.change("example.", &["b 60 A"], &["a 60 A 127.0.0.4"]);
    topology.wait_complete(&["app@127.0.0.2", "app@127.0.0.4"]);
    let reason =
        topology.wait_reason(&["app@127.0.0.2", "app@127.0.0.4"], &["b.example. at 127.0.0.1:", "NXDOMAIN"]);
    assert!(!reason.contains("a.example."), "{reason}");
    knot.change("example.", &[], &["b 60 A 127.0.0.5"]);
    topology.wait_complete(&["app@127.0.0.2", "app@127.0.0.4", "app@127.0.0.5"]);
    topology.wait_healthy();
}

/// `dns_cluster` 0.3 uses the basename of the local node, unless a query is a pair `{basename, query}`.
#[test]
#[ignore = "needs knotd"]
fn smoke_dns_uses_the_basename_of_the_query_or_of_the_local_node() {
    let knot = Knot::start(&[("example.", "a 60 A 127.0.0.2\nb 60 A 127.0.0.3")]);
    let query = json!(["a.example", "job@b.example", "job@a.example"]);
    let topology = Topology::start::<Dns>(&knot.address(), json!({ "query": query }));
    let mut local = LocalNode::default();
    for basename in ["shop", "shop-2"] {
        local.name = Some(format!("{basename}@127.0.0.1").parse().unwrap());
        topology.0.update(&local);
        topology.wait_complete(&[&format!("{basename}@127.0.0.2"), "job@127.0.0.2", "job@127.0.0.3"]);
    }
    topology.0.update(&LocalNode::default());
    let expected = ["shop-2@127.0.0.2", "job@127.0.0.2", "job@127.0.0.3"];
    topology.wait_reason(&expected, &["the local node has no name", "set node_basename"]);
}

/// The DNS server of Kubernetes returns all pods. So does any server that has just returned more than eight
/// records.
#[test]
#[ignore = "needs knotd"]
fn smoke_dns_an_answer_with_eight_records_removes_nodes() {
    let pod = |i| format!("app.n.svc 0 A 10.0.0.{i}\napp.n.svc 0 SRV 0 1 1 p{i}.cluster.local.\n");
    let zone = |first, last| (first..=last).map(pod).collect::<String>();
    let knot = Knot::start(&[("cluster.local.", &zone(1, 10))]);
    let (server, name) = (knot.address(), "app.n.svc.cluster.local");
    let by_address = [
        Topology::start::<Dns>(&server, json!({ "query": name, "node_basename": "app" })),
        Topology::start::<KubernetesDns>(&server, json!({ "service": name, "application_name": "app" })),
    ];
    let options = json!({ "service": "app", "namespace": "n", "application_name": "app" });
    let by_name = Topology::start::<KubernetesDnsSrv>(&server, options);
    for (first, last) in [(1, 10), (1, 8), (2, 9)] {
        knot.write_zone("cluster.local.", &zone(first, last));
        knot.reload();
        let wait = |topology: &Topology, name: fn(u8) -> String| {
            let names: Vec<_> = (first..=last).map(name).collect();
            topology.wait_complete(&names.iter().map(String::as_str).collect::<Vec<_>>());
        };
        for topology in &by_address {
            wait(topology, |i| format!("app@10.0.0.{i}"));
        }
        wait(&by_name, |i| format!("app@p{i}.cluster.local"));
    }
}

/// The server selects like Amazon Route 53.
#[test]
fn eight_of_20_records_remove_no_node() {
    let next = AtomicU8::new(0);
    let server = FakeServer::start(move |_, answer| {
        let first = next.fetch_add(7, Ordering::Relaxed) % 20;
        (first..first + 8).for_each(|last| add_address(answer, last % 20));
        for record in &mut answer.answers {
            record.ttl = 0;
        }
    });
    let options = json!({ "query": "api.example", "node_basename": "app", "family": "ipv4" });
    let topology = Topology::start::<Dns>(&server.address(), options);
    let views = std::iter::repeat_with(|| topology.0.next_view().unwrap()).take(100);
    let complete = views.filter(|view| view.completeness == Completeness::Complete);
    assert_eq!(complete.take(3).map(|view| view.nodes.len()).collect::<Vec<_>>(), [20; 3]);
}

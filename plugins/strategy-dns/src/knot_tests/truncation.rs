//! Tests of responses that do not fit into a UDP datagram.

use cluster_sdk::serde_json::json;
use test_support::knot::Knot;

use super::{
    Topology,
    fake_server::{FakeServer, add_address},
};
use crate::Dns;

#[test]
#[ignore = "needs knotd"]
fn smoke_dns_reads_300_addresses_over_tcp() {
    let address = |i: u16| format!("10.1.{}.{}", i / 200, i % 200);
    let records: Vec<_> = (0..300).map(|i| format!("api 60 A {}", address(i))).collect();
    let knot = Knot::start(&[("example.", &records.join("\n"))]);
    let topology =
        Topology::start::<Dns>(&knot.address(), json!({ "query": "api.example", "node_basename": "app" }));
    let names: Vec<_> = (0..300).map(|i| format!("app@{}", address(i))).collect();
    topology.wait_complete(&names.iter().map(String::as_str).collect::<Vec<_>>());
    topology.wait_healthy();
}

/// The truncated response is not reported.
#[test]
#[ignore = "needs knotd"]
fn smoke_dns_a_truncated_response_without_tcp_is_a_failure() {
    let fake_server = FakeServer::start(|_, answer| {
        add_address(answer, 1);
        answer.metadata.truncation = true;
    });
    let options = json!({ "query": "api.example", "node_basename": "app", "family": "ipv4" });
    let topology = Topology::start::<Dns>(&fake_server.address(), options);
    let failed = format!(
        "api.example. (A) at {}: the answer does not fit into UDP, and TCP failed",
        fake_server.address()
    );
    topology.wait_reason(&[], &[&failed, "refused", "TCP port"]);
    assert!(topology.0.reports().is_empty());
}

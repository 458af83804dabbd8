//! Tests of the number of queries.

use cluster_sdk::serde_json::{Value, json};
use test_support::{knot::Knot, wait_until};

use super::Topology;
use crate::Dns;

fn options(basename: &str, max_ttl: &str) -> Value {
    json!({ "query": "api.example", "node_basename": basename, "family": "ipv4", "max_ttl": max_ttl, "timeout": "60s" })
}

#[test]
#[ignore = "needs knotd"]
fn smoke_dns_waits_until_the_ttl_expires() {
    let records = "api 600 A 127.0.0.2";
    let (with_ttl_server, without_ttl_server) =
        (Knot::start(&[("example.", records)]), Knot::start(&[("example.", records)]));
    let with_ttl = Topology::start::<Dns>(&with_ttl_server.address(), options("app", "10m"));
    let without_ttl = Topology::start::<Dns>(&without_ttl_server.address(), options("app", "0s"));
    with_ttl.wait_complete(&["app@127.0.0.2"]);
    without_ttl.wait_complete(&["app@127.0.0.2"]);
    wait_for_queries(&without_ttl_server, 20);
    assert_eq!(with_ttl_server.queries(), 2, "the name, and the test for a wildcard");
    // Each round sends one query. libcluster has a second timer, which would be visible here.
    without_ttl
        .0
        .wait_for_status(|status| status.counters.get("rounds").is_some_and(|rounds| *rounds >= 20))
        .unwrap();
    drop(without_ttl);
}

#[test]
#[ignore = "needs knotd"]
fn smoke_dns_max_ttl_limits_the_wait() {
    let knot = Knot::start(&[("example.", "api 600 A 127.0.0.2")]);
    let topology = Topology::start::<Dns>(&knot.address(), options("app", "1s"));
    topology.wait_complete(&["app@127.0.0.2"]);
    knot.change("example.", &["api 600 A"], &["api 600 A 127.0.0.3"]);
    topology.wait_complete(&["app@127.0.0.3"]);
    // The TTL of this record is 0, so it does not delay the next query.
    knot.change("example.", &["api 600 A"], &["api 0 A 127.0.0.4"]);
    topology.wait_complete(&["app@127.0.0.4"]);
    wait_for_queries(&knot, 10);
}

fn wait_for_queries(knot: &Knot, count: u64) {
    wait_until("more queries", || knot.queries() >= count);
}

//! Tests of the servers and the search list in `resolv.conf`.

use std::{fs, path::Path};

use cluster_sdk::serde_json::{Value, json};
use test_support::write_file;

use super::{Topology, server::Knot};
use crate::Dns;

fn start(file: &Path, query: &str) -> Topology {
    let options: Value =
        json!({ "query": query, "node_basename": "app", "nameservers": null, "resolv_conf": file });
    Topology::start::<Dns>("", options)
}

#[test]
#[ignore = "needs knotd"]
fn applies_the_search_list_and_ndots() {
    let knot = Knot::start(&[
        ("a.example.", "api.x 60 A 127.0.0.2"),
        ("b.example.", "api 60 A 127.0.0.3\napi.x 60 A 127.0.0.4"),
        ("x.", "api 60 A 127.0.0.5"),
    ]);
    let scratch = tempfile::tempdir().unwrap();
    let file = scratch.path().join("resolv.conf");
    let server = format!("nameserver [127.0.0.1]:{}\nsearch a.example b.example\n", knot.port());
    fs::write(&file, &server).unwrap();
    // The default of ndots is 1: a name with one dot is first tried as absolute.
    start(&file, "api").wait_complete(&["app@127.0.0.3"]);
    start(&file, "api.x.").wait_complete(&["app@127.0.0.5"]);
    let topology = start(&file, "api.x");
    topology.wait_complete(&["app@127.0.0.5"]);
    write_file(&file, &format!("{server}options ndots:2\n"));
    topology.wait_complete(&["app@127.0.0.2"]);
    let missing = start(&file, "none.x");
    missing.wait_degraded(&[], &["none.x.a.example., none.x.b.example., none.x. at 127.0.0.1:", "NXDOMAIN"]);
}

#[test]
#[ignore = "needs knotd"]
fn the_search_ends_after_a_failure() {
    let knot = Knot::start(&[("b.example.", "api 60 A 127.0.0.3")]);
    let scratch = tempfile::tempdir().unwrap();
    let file = scratch.path().join("resolv.conf");
    fs::write(&file, format!("nameserver [127.0.0.1]:{}\nsearch a.example b.example\n", knot.port()))
        .unwrap();
    let topology = start(&file, "api");
    topology.wait_degraded(&[], &["api.a.example. (A, AAAA) at 127.0.0.1:", "REFUSED"]);
    assert!(topology.0.reports().is_empty());
}

#[test]
#[ignore = "needs knotd"]
fn uses_a_changed_file_and_reports_an_invalid_one() {
    let first = Knot::start(&[("example.", "api 60 A 127.0.0.2")]);
    let second = Knot::start(&[("example.", "api 60 A 127.0.0.3")]);
    let scratch = tempfile::tempdir().unwrap();
    let file = scratch.path().join("resolv.conf");
    let naming = |knot: &Knot| format!("nameserver [127.0.0.1]:{}\n", knot.port());
    fs::write(&file, naming(&first)).unwrap();
    let topology = start(&file, "api.example");
    topology.wait_complete(&["app@127.0.0.2"]);
    write_file(&file, &naming(&second));
    topology.wait_complete(&["app@127.0.0.3"]);
    fs::remove_file(&file).unwrap();
    let path = file.display().to_string();
    let expected = ["app@127.0.0.3"];
    topology.wait_degraded(&expected, &[&format!("cannot read {path}: No such file"), "nameservers"]);
    fs::write(&file, "nameserver dns.example\n").unwrap();
    topology.wait_degraded(
        &expected,
        &[&format!("{path}: line 1: \"dns.example\" is not a valid name server address")],
    );
    write_file(&file, "search example\n");
    topology.wait_degraded(&expected, &[&format!("{path}: no line begins with \"nameserver\"")]);
    write_file(&file, &naming(&first));
    topology.wait_complete(&["app@127.0.0.2"]);
    topology.wait_healthy();
}

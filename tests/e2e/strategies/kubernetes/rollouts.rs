//! Readiness and endpoints while pods start, terminate, and are replaced.

use serde_json::{Value, json};
use test_apiserver::objects::Endpoint;
use test_support::free_port;

use super::{A, B, C, NAMESPACE, Site, address, config, named, pod, run, service, terminating, wait_health};
use crate::harness::host::{Host, outcome};

const UNREACHED: &str = "none of the node's serving peers can be reached";

/// Waits until `cluster-host ready` gives an answer that contains this text.
#[track_caller]
fn wait_readiness(host: &Host, expected: &str) {
    host.wait_for(&format!("the readiness {expected:?}"), || {
        readiness(host).contains(expected).then_some(())
    });
}

#[track_caller]
fn wait_ready(host: &Host) {
    host.wait_for("readiness", || readiness(host).starts_with("ready:").then_some(()));
}

fn readiness(host: &Host) -> String {
    let (_, out, errors) = outcome(&host.cli("ready"));
    out + &errors
}

/// Waits until these nodes are the endpoints of the topology.
#[track_caller]
fn wait_endpoints(host: &Host, expected: &[&str]) {
    host.wait_for(&format!("the endpoints {expected:?}"), || {
        let answer = host.try_get("/v1/endpoints/t").ok()?;
        let endpoints = answer["endpoints"].as_array().map_or(&[][..], Vec::as_slice);
        let nodes: Vec<&Value> = endpoints.iter().map(|endpoint| &endpoint["node"]).collect();
        (nodes == expected).then_some(())
    });
}

fn starting(node: &str) -> Endpoint {
    named(Endpoint::not_ready(address(node)), node)
}

/// Starts the daemon of a pod that must join its peers at this port.
fn start_joining(site: &Site, port: u16) -> Host {
    let topology = format!(
        "connect = {{ tcp = {{ port = {port} }} }}\nopts = {{ retry = {{ first = \"50ms\", cap = \"200ms\" }} }}"
    );
    let config = config(A, &topology, &site.access_options());
    site.launch(format!("ready.require_peer = true\n{config}"), &[])
}

#[test]
fn a_pod_without_permission_is_not_ready_unless_it_was_before() {
    let site = Site::new();
    site.publish([A]);
    site.api.deny_namespace(NAMESPACE);
    let mut host = site.start("");

    // The warning follows the ten seconds for which any topology may hold up the start.
    host.wait_for("the warning", || {
        assert!(!readiness(&host).starts_with("ready:"));
        host.log().contains("topology t has not answered yet (denied)").then_some(())
    });
    site.api.allow_namespace(NAMESPACE);
    assert!(host.terminate().success());
    host.restart_with_state();
    wait_ready(&host);

    site.api.deny_namespace(NAMESPACE);
    assert!(host.terminate().success());
    host.restart_with_state();
    wait_health(&host, "denied", &["may not list"]);
    wait_ready(&host);
}

#[test]
fn a_starting_pod_is_ready_once_it_has_reached_a_serving_peer() {
    let site = Site::new();
    let port = free_port();
    site.api.apply(service().endpoints([starting(A), pod(B), pod(C)]));
    let host = start_joining(&site, port);
    wait_readiness(&host, UNREACHED);

    let _peer = std::net::TcpListener::bind((address(C), port)).unwrap();
    wait_ready(&host);
}

#[test]
fn a_pod_that_finds_not_even_itself_is_not_ready() {
    let site = Site::new();
    let host = start_joining(&site, free_port());
    wait_readiness(&host, "no source lists this node");

    site.api.apply(service().endpoints([starting(A)]));
    wait_ready(&host);
}

#[test]
fn peers_that_do_not_serve_hold_up_no_pod() {
    let site = Site::new();

    // With `publishNotReadyAddresses`, a Service calls even a crashing pod ready.
    let conditions = json!({ "ready": true, "serving": false, "terminating": false });
    let published = pod(B).field("conditions", conditions);
    site.api.apply(service().endpoints([starting(A), published, starting(C), terminating(super::D)]));
    let mut host = start_joining(&site, free_port());
    wait_ready(&host);

    // The pod has been ready now, so it stays ready, also when its daemon restarts.
    site.publish([A, B, C]);
    host.wait("a failed attempt", |view| view.events_of("connect_failed", C).count() > 0);
    wait_ready(&host);
    assert!(host.terminate().success());
    host.restart_with_state();
    wait_ready(&host);
}

#[test]
fn a_terminating_pod_stays_ready_and_is_the_last_resort_until_it_drains() {
    let site = Site::new();
    let host = site.start_with(&[A, B], "");
    site.api.apply(service().endpoints([terminating(A), pod(B)]));
    wait_endpoints(&host, &[B]);
    wait_ready(&host);

    site.api.apply(service().endpoints([terminating(A), terminating(B)]));
    wait_endpoints(&host, &[A, B]);
    site.api.apply(service().endpoints([terminating(A), named(Endpoint::ending(address(B)), B)]));
    wait_endpoints(&host, &[A]);

    run(&host, "drain");
    wait_endpoints(&host, &[]);
    wait_readiness(&host, "the local node is draining");
}

#[test]
fn a_daemon_sees_its_own_pod_as_the_others_do() {
    let site = Site::new();
    site.api.apply(service().endpoints([starting(A).zone("north"), pod(B)]));
    let host = site.start("");
    wait_endpoints(&host, &[B]);
    host.wait("the zone", |view| view.members.get(A).is_some_and(|own| own["attributes"]["zone"] == "north"));
    assert_eq!(host.view().state(A), Some("discovered"));

    // Kubernetes is waiting for the probe, so the probe must not wait for Kubernetes.
    wait_ready(&host);
    site.publish([A, B]);
    wait_endpoints(&host, &[A, B]);
}

#[test]
fn the_old_color_leaves_as_soon_as_the_selector_changes() {
    let site = Site::new();
    let host = site.start_with(&[A, B], "");
    site.publish([C]);
    host.wait("the new color", |view| view.state(C) == Some("up"));

    // Without `prune.leaving`, both would be up for ten more seconds.
    assert_eq!(host.view().up(), [C].into());
    wait_endpoints(&host, &[C]);
    wait_ready(&host);
}

//! Everyday operations, replayed from recordings of a real API server.

use std::collections::BTreeSet;

use test_apiserver::Scenario;

use super::{A, B, C, Site, config, pod, service, terminating};

/// Terminated pods are removed as soon as they disappear from the Service, whatever their number and the
/// option `prune`.
#[test]
fn pods_that_terminated_are_removed() {
    for name in ["scale-10-to-3", "scale-10-to-0", "recreate-10"] {
        let site = Site::new();
        let scenario = Scenario::open(name);
        site.api.apply(scenario.slice_before());
        let by_name = config(A, "connect = \"none\"\nprune = \"never\"", &site.access_options())
            .replace("kubernetes_selector = \"app=app\"", "kubernetes_service_name = \"shop-nodes\"");
        let host = site.launch(by_name, &[]);
        host.wait("ten pods and the local node", |view| view.up().len() == 11);
        site.await_watch();
        for step in scenario.steps() {
            step.happen(&site.api);
        }
        let last = scenario.steps().last().unwrap().addresses(|_| true);
        let expected: BTreeSet<_> =
            last.iter().map(|address| format!("app@{address}")).chain([A.to_owned()]).collect();
        host.wait(&format!("{name}: {expected:?}"), |view| view.members.keys().eq(&expected));
        assert_eq!(host.topology("t")["health"], "running");
        host.check_members_match_events();
    }
}

/// The application of a pod can still pass its check when its sidecar receives SIGTERM.
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn long_a_terminating_pod_leaves_when_its_daemon_stops() {
    // The failure detector needs its ports for itself.
    crate::harness::lab::run(1, |_| {
        let site = Site::new();
        site.publish([A, B]);
        let tables = "[node.check]\nexec = [\"true\"]\ntimeout = \"30s\"\n[failure_detector]\nsecret = \"s\"";
        let options = format!("{}{tables}", site.access_options());
        let [observer, ending] =
            [A, B].map(|node| site.launch(config(node, "connect = \"none\"", &options), &[]));
        observer.wait_up(&[A, B]);
        // The new pod shows when the daemon of the terminating one has received the change.
        site.api.apply(service().endpoints([pod(A), terminating(B), pod(C)]));
        ending.wait("the change", |view| view.state(C).is_some());
        ending.terminate();
        observer.wait_for("the leave message", || observer.has_saved(r#""readiness":"left""#).then_some(()));
        assert_eq!(observer.view().members[B]["reason_code"], "terminating");
    });
}

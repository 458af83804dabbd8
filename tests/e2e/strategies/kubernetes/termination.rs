//! Pods that terminate.

use super::{A, B, C, Site, config, pod, service, terminating};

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

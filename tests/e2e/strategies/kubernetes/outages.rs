//! Failures of the API server disconnect no node, and are reported.

use test_apiserver::Kind;

use super::{A, B, C, Site, check_no_node_lost, reasons, run, wait_health};

/// While the API server does not respond, the topology is `degraded` and no node is lost. After its restart,
/// missed changes arrive, whether the watch can continue or a new list is needed.
#[test]
fn nodes_stay_up_while_the_api_server_is_down() {
    let site = Site::new();
    let host = site.start_with(&[A, B], "");
    for (nodes, is_compacted) in [([A, B, C].as_slice(), false), (&[A, B], true)] {
        site.await_watch();
        site.served.stop();
        let reason = wait_health(&host, "degraded", &[&site.served.url(), "namespace demo", "onnect"]);
        let table = run(&host, "topologies");
        let row = table.lines().nth(1).unwrap_or_default();
        assert!(row.contains("degraded") && row.contains(&site.served.url()), "{table}\n{reason}");
        check_no_node_lost(&host);
        site.publish(nodes.iter().copied());
        if is_compacted {
            site.api.compact();
        }
        site.served.restart();
        wait_health(&host, "running", &[]);
        host.wait_up(nodes);
        let row = run(&host, "topologies").lines().nth(1).unwrap_or_default().to_owned();
        assert!(row.contains("running") && row.ends_with(" -"), "{row}");
    }
    // The node is missing in a new list, so it is `down` before it is removed.
    let view = host.view();
    let events_of_c = [view.events_of("node_down", C).count(), view.events_of("node_left", C).count()];
    assert_eq!((events_of_c, view.count("node_down"), view.count("node_left")), ([1, 1], 1, 1), "{view}");
    host.check_members_match_events();
    assert_eq!(
        host.counter("t", "lists"),
        2,
        "one at the start, one because the second watch could not continue"
    );
}

#[test]
fn waits_for_an_api_server_that_starts_later() {
    let site = Site::new();
    site.publish([A, B]);
    site.served.stop();
    let host = site.start("");
    wait_health(&host, "degraded", &["cannot list endpointslices", &site.served.url()]);
    site.served.restart();
    host.wait_up(&[A, B]);
    wait_health(&host, "running", &[]);
}

/// The topology shows the error of the API server, until a request succeeds.
#[test]
fn reports_errors_of_the_api_server() {
    let site = Site::new();
    let host = site.start_with(&[A, B], "poll = true\npolling_interval = \"500ms\"\n");
    for (fault, part) in [
        (test_apiserver::Fault::UNAVAILABLE, "503"),
        (test_apiserver::Fault::Garbage, "invalid response"),
        (test_apiserver::Fault::Reset, "cannot list endpointslices"),
    ] {
        site.api.fail(fault);
        let reason = wait_health(&host, "degraded", &[part]);
        assert!(!reason.contains('\n'), "{reason}");
        site.api.heal();
        wait_health(&host, "running", &[]);
    }
    check_no_node_lost(&host);
    assert!(reasons(&host).len() >= 3, "{:?}", reasons(&host));
    assert_eq!(site.api.count(|request| request.kind != Some(Kind::EndpointSlice) || request.is_watch()), 0);
}

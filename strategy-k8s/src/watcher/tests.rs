//! Tests of the watcher with an API server in memory, in virtual time.

use std::time::Duration;

use cluster_sdk::ReportError;
use serde_json::json;
use test_apiserver::{
    ApiServer, Fault, Kind as Resource, Replay, Verb,
    objects::{Endpoint, Slice, slice},
};
use tokio::time::sleep;

use super::*;
use crate::testing::{Recorder, config, follow, simulate};

const SLICE: &str = "myapp-abc";

/// Returns a slice of the Service `myapp` in the namespace `demo`, with ready pods at these addresses.
fn pods(addresses: &[&str]) -> Slice {
    let pod = |address: &&str| Endpoint::ready(address).pod(&format!("pod-{address}"));
    slice("demo", SLICE).service("myapp").label("app", "myapp").endpoints(addresses.iter().map(pod))
}

fn server(addresses: &[&str]) -> ApiServer {
    let server = ApiServer::new();
    server.apply(pods(addresses));
    server
}

/// Changes the objects without an event for existing watches, so that they must list again.
fn change_without_event(server: &ApiServer, pods: Slice) {
    server.end_watches();
    server.apply(pods);
    server.compact();
}

async fn begin(server: &ApiServer) -> Recorder {
    let recorder = follow(server, &config(json!({})), None);
    recorder.until("the watch", |request| request.is_healthy() && server.watches() == 1).await;
    recorder
}

const A: &str = "myapp@10.0.0.1";
const B: &str = "myapp@10.0.0.2";
const C: &str = "myapp@10.0.0.3";

/// Without changes, the only further request is the renewal of the watch, once a minute.
#[test]
fn reports_a_complete_list_and_then_only_changes() {
    simulate(async || {
        let server = server(&["10.0.0.1", "10.0.0.2"]);
        let recorder = begin(&server).await;
        recorder.until_nodes(&[A, B]).await;
        server.apply(pods(&["10.0.0.1", "10.0.0.2", "10.0.0.3"]));
        assert!(recorder.until_nodes(&[A, B, C]).await < Duration::from_millis(50));
        server.apply(pods(&["10.0.0.2", "10.0.0.3"]));
        assert!(recorder.until_nodes(&[B, C]).await < Duration::from_millis(50));
        server.delete(Resource::EndpointSlice, "demo", SLICE);
        recorder.until_nodes(&[]).await;
        server.apply(pods(&["10.0.0.1"]));
        recorder.until_nodes(&[A]).await;
        assert_eq!((recorder.reports(), recorder.removed().len()), (5, 3), "{}", recorder.history());

        server.forget_requests();
        sleep(Duration::from_secs(3_600)).await;
        let (lists, watches) =
            (server.count(|request| request.is_list()), server.count(|request| request.is_watch()));
        assert_eq!((lists, watches), (0, 60), "{:?}", server.requests());
        assert_eq!(recorder.reports(), 5, "{}", recorder.history());
        assert_eq!(recorder.counted("requests"), 2 + 60);
    });
}

/// The recording contains a list, a watch of one minute, the status 410 and another list.
#[test]
fn follows_the_recording_of_a_real_server() {
    simulate(async || {
        let files = [
            "endpointslices-list.json",
            "watch-endpointslices.jsonl",
            "watch-endpointslices-410.jsonl",
            "endpointslices-list.json",
        ];
        let replay = Replay::new(&files);
        let recorder = follow(&replay, &config(json!({})), None);
        recorder.until("the second list", |_| replay.is_finished()).await;
        sleep(Duration::from_secs(1)).await;
        expect_test::expect![[r#"
            0.000 Complete ["myapp@10.244.1.10", "myapp@10.244.1.12", "myapp@10.244.1.13", "myapp@10.244.2.11", "myapp@10.244.2.14", "myapp@10.244.2.19", "myapp@192.0.2.11", "myapp@198.51.100.7", "myapp@198.51.100.8", "myapp@198.51.100.9"]
            0.000 Healthy(None)
            0.000 +["myapp@10.244.1.20"] -[]
            0.000 +["myapp@10.244.1.20"] -[]
            0.000 +["myapp@10.244.1.20"] -[]
            0.000 +["myapp@10.244.1.20"] -[]
            0.000 +["myapp@10.244.1.20"] -[]
            0.000 +["myapp@10.244.1.20"] -[]
            0.000 +[] -["myapp@10.244.1.20"]
            0.000 Complete ["myapp@10.244.1.10", "myapp@10.244.1.12", "myapp@10.244.1.13", "myapp@10.244.2.14", "myapp@10.244.2.19", "myapp@192.0.2.11", "myapp@198.51.100.7", "myapp@198.51.100.8", "myapp@198.51.100.9"]
            0.000 +["myapp@10.244.2.11"] -[]
            0.500 Complete ["myapp@10.244.1.10", "myapp@10.244.1.12", "myapp@10.244.1.13", "myapp@10.244.2.11", "myapp@10.244.2.14", "myapp@10.244.2.19", "myapp@192.0.2.11", "myapp@198.51.100.7", "myapp@198.51.100.8", "myapp@198.51.100.9"]
        "#]].assert_eq(&recorder.history());
    });
}

/// The outage is reported within one second, and its end within two.
#[test]
fn keeps_the_nodes_during_an_outage_of_minutes() {
    simulate(async || {
        let server = server(&["10.0.0.1", "10.0.0.2"]);
        let recorder = begin(&server).await;
        for fault in [Fault::Reset, Fault::UNAVAILABLE, Fault::INTERNAL, Fault::TIMEOUT, Fault::Garbage] {
            server.forget_requests();
            server.fail(fault);
            server.tear_watches();
            let elapsed = recorder
                .until("the error", |recorder| matches!(recorder.health(), Health::Degraded(_)))
                .await;
            assert!(elapsed <= Duration::from_secs(1), "{fault:?}: {elapsed:?}");
            sleep(Duration::from_secs(600)).await;
            assert!(matches!(recorder.health(), Health::Degraded(_)), "{fault:?}: {}", recorder.history());
            let requests = server.requests().len();
            assert!((300..900).contains(&requests), "{fault:?}: {requests} requests in ten minutes");
            server.heal();
            let recovered = recorder.until("the recovery", Recorder::is_healthy).await;
            assert!(recovered <= Duration::from_secs(2), "{fault:?}: {recovered:?}\n{}", recorder.history());
            assert_eq!(recorder.removed(), [""; 0], "{fault:?}: {}", recorder.history());
        }
        server.apply(pods(&["10.0.0.1", "10.0.0.2", "10.0.0.3"]));
        recorder.until_nodes(&[A, B, C]).await;
    });
}

/// The watch continues at its last position. If the server refuses this, the objects are listed again
/// immediately.
#[test]
fn finds_the_changes_of_an_outage() {
    simulate(async || {
        let server = server(&["10.0.0.1", "10.0.0.2"]);
        let recorder = begin(&server).await;
        for is_compacted in [false, true] {
            server.fail(Fault::Reset);
            server.tear_watches();
            recorder.until("the error", |recorder| !recorder.is_healthy()).await;
            server.apply(pods(&["10.0.0.2", "10.0.0.3"]));
            if is_compacted {
                server.compact();
            }
            server.heal();
            server.forget_requests();
            let known = recorder.until_nodes(&[B, C]).await;
            assert!(known <= Duration::from_secs(2), "{known:?}");
            assert_eq!(server.count(|request| request.is_list()), usize::from(is_compacted));
            server.apply(pods(&["10.0.0.1", "10.0.0.2"]));
            recorder.until_nodes(&[A, B]).await;
        }
    });
}

/// The reason contains the missing Role.
#[test]
fn keeps_the_nodes_while_listing_is_forbidden() {
    simulate(async || {
        let server = server(&["10.0.0.1", "10.0.0.2"]);
        let recorder = begin(&server).await;
        for kind in [Resource::EndpointSlice, Resource::Endpoints] {
            server.deny(kind, Verb::List);
            server.deny(kind, Verb::Watch);
        }
        server.end_watches();
        let elapsed =
            recorder.until("the denial", |recorder| matches!(recorder.health(), Health::Denied(_))).await;
        assert!(elapsed <= Duration::from_secs(5), "{elapsed:?}");
        for part in [
            "may not list endpointslices in namespace demo",
            "kind: RoleBinding",
            "resources: [\"endpointslices\"]",
        ] {
            assert!(recorder.reason().contains(part), "{part} in {}", recorder.reason());
        }
        server.forget_requests();
        sleep(Duration::from_secs(3_600)).await;
        assert!(matches!(recorder.health(), Health::Denied(_)), "{}", recorder.history());
        let requests = server.requests().len();
        assert!(requests <= 500, "{requests} requests in an hour");
        for kind in [Resource::EndpointSlice, Resource::Endpoints] {
            server.allow(kind, Verb::List);
            server.allow(kind, Verb::Watch);
        }
        let recovered = recorder.until("the recovery", Recorder::is_healthy).await;
        assert!(recovered <= Duration::from_secs(30), "{recovered:?}");
        assert_eq!(
            (recorder.removed(), recorder.reason()),
            (Vec::new(), String::new()),
            "{}",
            recorder.history()
        );
    });
}

/// Such a server refuses all requests until it has read its Roles. That is not a missing Role, and no reason
/// to use Endpoints.
#[test]
fn checks_a_refusal_again_while_the_server_starts() {
    for poll in [false, true] {
        simulate(async || {
            let server = server(&["10.0.0.1", "10.0.0.2"]);
            server.apply(pods(&["10.0.0.1"]).to_endpoints());
            let recorder = follow(&server, &config(json!({ "poll": poll })), None);
            recorder.until_nodes(&[A, B]).await;
            server.fail(Fault::Reset);
            server.tear_watches();
            recorder.until("the error", |recorder| !recorder.is_healthy()).await;
            for verb in [Verb::List, Verb::Watch] {
                server.deny(Resource::EndpointSlice, verb);
            }
            server.compact();
            server.heal();
            sleep(Duration::from_millis(1_500)).await;
            for verb in [Verb::List, Verb::Watch] {
                server.allow(Resource::EndpointSlice, verb);
            }
            let recovered =
                recorder.until("the recovery", |recorder| recorder.health() == Health::Healthy(None)).await;
            assert!(recovered <= Duration::from_secs(2), "{recovered:?}");
            assert!(!recorder.history().contains(" may "), "{}", recorder.history());
            assert_eq!(
                server.count(|recorder| recorder.kind == Some(Resource::Endpoints)),
                0,
                "{:?}",
                server.requests()
            );
            assert_eq!(recorder.removed(), [""; 0]);
        });
    }
}

/// libcluster has such a Role. The Service is selected by its labels or by its name. EndpointSlices are used
/// as soon as they are permitted.
#[test]
fn uses_endpoints_while_slices_are_forbidden() {
    for options in [json!({}), json!({ "kubernetes_selector": null, "kubernetes_service_name": "myapp" })] {
        simulate(async || {
            let server = server(&["10.0.0.9"]);
            let unready = Endpoint::not_ready("10.0.0.2").pod("p-2");
            server.apply(pods(&["10.0.0.1"]).endpoint(unready).to_endpoints());
            server.apply(
                slice("demo", "x").service("other").endpoint(Endpoint::ready("10.0.0.8")).to_endpoints(),
            );
            server.deny(Resource::EndpointSlice, Verb::List);
            let recorder = follow(&server, &config(options.clone()), None);
            recorder.until_nodes(&[A, B]).await;
            assert!(recorder.node(A).is_ready() && !recorder.node(B).is_ready());
            recorder.until("the watch", |request| request.is_healthy() && server.watches() == 1).await;
            for part in ["may not list endpointslices", "Endpoints are used", "kind: Role\n"] {
                assert!(recorder.reason().contains(part), "{part} in {}", recorder.reason());
            }
            server.forget_requests();
            sleep(Duration::from_secs(610)).await;
            assert_eq!(server.count(|request| request.is_list()), 48, "one of each kind, every 25 s");
            assert_eq!(recorder.removed(), [""; 0]);

            server.allow(Resource::EndpointSlice, Verb::List);
            change_without_event(&server, pods(&["10.0.0.1", "10.0.0.2"]));
            recorder.until_nodes(&[A, B]).await;
            recorder
                .until("the end of the note", |recorder| recorder.health() == Health::Healthy(None))
                .await;
        });
    }
}

/// With Kubernetes 1.34.3, the note still claimed that slices can be listed. The Role of libcluster may lack
/// `watch`.
#[test]
fn the_note_follows_each_change_of_the_role() {
    for (poll, may_watch) in [(false, true), (false, false), (true, true)] {
        simulate(async || {
            let server = server(&["10.0.0.1"]);
            server.apply(pods(&["10.0.0.1"]).to_endpoints());
            if !may_watch {
                server.deny(Resource::Endpoints, Verb::Watch);
            }
            let recorder = follow(&server, &config(json!({ "poll": poll })), None);
            recorder.until_nodes(&[A]).await;
            sleep(Duration::from_secs(10)).await;
            server.deny(Resource::EndpointSlice, Verb::List);
            server.deny(Resource::EndpointSlice, Verb::Watch);
            server.end_watches();
            recorder.until("a note", |recorder| !recorder.reason().is_empty()).await;
            assert!(recorder.reason().starts_with("may not list endpointslices"), "{}", recorder.history());
            server.allow(Resource::EndpointSlice, Verb::List);
            server.allow(Resource::EndpointSlice, Verb::Watch);
            let elapsed =
                recorder.until("no note", |recorder| recorder.health() == Health::Healthy(None)).await;
            assert!(elapsed <= Duration::from_secs(30), "{elapsed:?}");
            assert!(!recorder.history().contains("may list"), "{}", recorder.history());
        });
    }
}

/// The Endpoints of a dual-stack Service have only its primary family, here IPv6.
#[test]
fn endpoints_of_the_other_family_rename_no_node() {
    simulate(async || {
        let server = server(&["10.0.0.1"]);
        server.apply(pods(&[]).to_endpoints());
        server.deny(Resource::EndpointSlice, Verb::List);
        let configured = follow(&server, &config(json!({ "prefer": "ipv4" })), None);
        configured.until("the watch", |_| server.watches() == 1).await;
        server.allow(Resource::EndpointSlice, Verb::List);
        let running = follow(&server, &config(json!({ "poll": true })), None);
        running.until_nodes(&[A]).await;
        server.deny(Resource::EndpointSlice, Verb::List);
        server.apply(pods(&["fd00::1"]).to_endpoints());
        for recorder in [&configured, &running] {
            recorder.until("the denial", |recorder| matches!(recorder.health(), Health::Denied(_))).await;
            assert!(
                recorder.reason().starts_with("the endpoints have no IPv4 addresses"),
                "{}",
                recorder.reason()
            );
            assert!(!recorder.history().contains("fd00"), "{}", recorder.history());
        }
        assert_eq!(running.removed(), [""; 0]);
    });
}

#[test]
fn the_note_shows_truncated_endpoints() {
    simulate(async || {
        let server = ApiServer::new();
        server.without_slices();
        let mut object = serde_json::Value::from(pods(&["10.0.0.1"]).to_endpoints());
        object["metadata"]["annotations"] = json!({ "endpoints.kubernetes.io/over-capacity": "truncated" });
        server.apply(object);
        let recorder = begin(&server).await;
        assert!(recorder.reason().contains("1 Endpoints are truncated"), "{}", recorder.reason());
    });
}

/// A label that only slices have matches no Endpoints. While slices are forbidden, this does not prove that
/// there are no pods: the topology is `denied`, a new daemon does not report an empty cluster, and a running
/// one keeps its members.
#[test]
fn an_empty_list_of_endpoints_does_not_replace_forbidden_slices() {
    for poll in [false, true] {
        simulate(async || {
            let selector = json!({ "kubernetes_selector": "kubernetes.io/service-name=myapp", "poll": poll });
            let server = server(&["10.0.0.1", "10.0.0.2"]);
            server.apply(pods(&["10.0.0.1", "10.0.0.2"]).to_endpoints());
            let running = follow(&server, &config(selector.clone()), None);
            running.until_nodes(&[A, B]).await;
            server.deny(Resource::EndpointSlice, Verb::List);
            server.deny(Resource::EndpointSlice, Verb::Watch);
            server.end_watches();
            let new = follow(&server, &config(selector.clone()), None);
            for recorder in [&running, &new] {
                recorder.until("the denial", |recorder| matches!(recorder.health(), Health::Denied(_))).await;
                for part in ["no endpoints match", "may not list endpointslices", "kind: Role\n"] {
                    assert!(recorder.reason().contains(part), "{part} in {}", recorder.reason());
                }
            }
            sleep(Duration::from_secs(3_600)).await;
            assert_eq!((running.removed(), new.reports()), (Vec::new(), 0), "{}", running.history());
        });
    }
}

#[test]
fn uses_endpoints_if_the_server_has_no_slices() {
    simulate(async || {
        let server = ApiServer::new();
        server.without_slices();
        server.apply(pods(&["10.0.0.1"]).to_endpoints());
        let recorder = begin(&server).await;
        recorder.until_nodes(&[A]).await;
        assert!(recorder.reason().contains("has no endpointslices"), "{}", recorder.reason());
    });
}

#[test]
fn polls_while_watching_is_forbidden() {
    simulate(async || {
        let server = server(&["10.0.0.1"]);
        server.deny(Resource::EndpointSlice, Verb::Watch);
        let recorder = follow(&server, &config(json!({ "polling_interval": 5_000 })), None);
        recorder.until_nodes(&[A]).await;
        recorder
            .until("the note", |recorder| recorder.reason().contains("may list endpointslices but not watch"))
            .await;
        server.apply(pods(&["10.0.0.2"]));
        let known = recorder.until_nodes(&[B]).await;
        assert!(known <= Duration::from_secs(6), "{known:?}");
        server.forget_requests();
        sleep(Duration::from_secs(60)).await;
        assert_eq!(recorder.history().matches("Healthy").count(), 2, "attempts to watch change no status");
        let requests = server.requests().len();
        assert!((10..=19).contains(&requests), "{requests} requests in a minute");
        server.allow(Resource::EndpointSlice, Verb::Watch);
        let watched = recorder.until("the watch", |_| server.watches() == 1).await;
        assert!(watched <= Duration::from_secs(30), "{watched:?}");
        recorder.until("the end of the note", |recorder| recorder.health() == Health::Healthy(None)).await;
    });
}

/// A failed list is not an empty list.
#[test]
fn polls_if_configured() {
    simulate(async || {
        let server = server(&["10.0.0.1"]);
        let config = config(
            json!({ "poll": true, "polling_interval": "2s", "kubernetes_use_cached_resources": true }),
        );
        let recorder = follow(&server, &config, None);
        recorder.until_nodes(&[A]).await;
        assert_eq!(server.requests()[0].query_value("resourceVersion"), "0");
        server.apply(pods(&["10.0.0.2"]));
        recorder.until_nodes(&[B]).await;
        server.fail(Fault::UNAVAILABLE);
        recorder.until("the error", |recorder| matches!(recorder.health(), Health::Degraded(_))).await;
        sleep(Duration::from_secs(600)).await;
        server.heal();
        let recovered = recorder.until("the recovery", Recorder::is_healthy).await;
        assert!(recovered <= Duration::from_secs(2), "{recovered:?}");
        assert_eq!(recorder.removed(), [A]);
        assert_eq!(server.count(|request| request.is_watch()), 0);
    });
}

/// The list is requested again before nodes are removed.
#[test]
fn checks_a_suddenly_empty_list_again() {
    simulate(async || {
        let server = server(&["10.0.0.1", "10.0.0.2"]);
        let recorder = begin(&server).await;
        server.fail_times(1, Fault::EmptyList);
        change_without_event(&server, pods(&["10.0.0.1", "10.0.0.2", "10.0.0.3"]));
        let known = recorder.until_nodes(&[A, B, C]).await;
        assert!(known <= Duration::from_secs(2), "{known:?}");
        assert!(recorder.history().contains("suddenly empty"), "{}", recorder.history());
        assert_eq!(recorder.removed(), [""; 0]);

        server.fail(Fault::EmptyList);
        change_without_event(&server, pods(&["10.0.0.1"]));
        recorder.until_nodes(&[]).await;
        assert!(
            recorder.is_healthy() && recorder.reason().contains("nothing matches the selector"),
            "{}",
            recorder.reason()
        );
    });
}

/// Covers invalid lines, an incomplete line, an object of another Service, and an error event.
#[test]
fn invalid_events_remove_no_node() {
    simulate(async || {
        let server = server(&["10.0.0.1", "10.0.0.2"]);
        let recorder = begin(&server).await;
        let status =
            r#"{"type":"ERROR","object":{"kind":"Status","status":"Failure","message":"failed","code":500}}"#;
        let deleted = r#"{"type":"DELETED","object":{"metadata":{"name":"another","namespace":"demo","resourceVersion":"9"},"endpoints":[{"addresses":["10.0.0.1"]}]}}"#;
        for line in ["<html>", "{\"type\":\"ADDED\"", status, deleted, "{}", "[1,2]", "\"\""] {
            server.send_raw(line);
            sleep(Duration::from_secs(5)).await;
            server.apply(pods(&["10.0.0.1", "10.0.0.2", "10.0.0.3"]));
            recorder.until_nodes(&[A, B, C]).await;
            server.apply(pods(&["10.0.0.1", "10.0.0.2"]));
            recorder.until_nodes(&[A, B]).await;
            recorder.until("the healthy topology", Recorder::is_healthy).await;
        }
        server.fail_times(3, Fault::TruncatedLine);
        server.end_watches();
        sleep(Duration::from_secs(10)).await;
        server.apply(pods(&["10.0.0.1", "10.0.0.2", "10.0.0.3"]));
        recorder.until_nodes(&[A, B, C]).await;
        assert!(recorder.removed().iter().all(|name| name == C), "{}", recorder.history());
    });
}

/// Covers a server that sends no response, one that sends it too slowly, and a watch without events.
#[test]
fn detects_a_server_that_does_not_respond() {
    simulate(async || {
        let server = server(&["10.0.0.1"]);
        let recorder = begin(&server).await;
        server.mute_watches();
        server.fail(Fault::Hang);
        let elapsed =
            recorder.until("the error", |recorder| matches!(recorder.health(), Health::Degraded(_))).await;
        assert!(elapsed <= Duration::from_secs(76), "{elapsed:?}");
        assert!(recorder.reason().contains("no response within 10s"), "{}", recorder.reason());
        server.heal();
        let recovered = recorder.until("the recovery", Recorder::is_healthy).await;
        assert!(recovered <= Duration::from_secs(12), "{recovered:?}");

        server.mute_watches();
        server.apply(pods(&["10.0.0.1", "10.0.0.2"]));
        let known = recorder.until_nodes(&[A, B]).await;
        assert!(known <= Duration::from_secs(66), "{known:?}");

        server.fail(Fault::SlowList(Duration::from_secs(1)));
        change_without_event(&server, pods(&["10.0.0.2"]));
        recorder
            .until("the error", |recorder| recorder.reason().contains("no complete list within 30s"))
            .await;
        server.heal();
        recorder.until_nodes(&[B]).await;
    });
}

/// It starts at most two watches per second, polls after a few, and tries again after minutes.
#[test]
fn polls_if_watches_end_immediately() {
    simulate(async || {
        let server = server(&["10.0.0.1"]);
        server.fail(Fault::CloseWatches);
        let recorder = follow(&server, &config(json!({})), None);
        recorder.until("the note", |recorder| recorder.reason().contains("listed but not watched")).await;
        let requests = server.requests().len();
        assert!(requests <= 8, "{requests} requests");
        server.apply(pods(&["10.0.0.2"]));
        let known = recorder.until_nodes(&[B]).await;
        assert!(known <= Duration::from_secs(6), "{known:?}");
        server.heal();
        recorder.until("the watch", |_| server.watches() == 1).await;
        recorder.until("the end of the note", |recorder| recorder.health() == Health::Healthy(None)).await;
    });
}

/// An overloaded API server asks for up to 32 s.
#[test]
fn respects_retry_after() {
    simulate(async || {
        let server = server(&["10.0.0.1"]);
        server.fail(Fault::Status(429, Some(32)));
        let recorder = follow(&server, &config(json!({})), None);
        recorder.until("the error", |recorder| recorder.reason().contains("429")).await;
        server.forget_requests();
        sleep(Duration::from_secs(60)).await;
        let requests = server.requests().len();
        assert_eq!(requests, 1, "in a minute");
        server.heal();
        recorder.until_nodes(&[A]).await;
    });
}

#[test]
fn joins_all_pages_into_one_view() {
    simulate(async || {
        let server = ApiServer::new();
        let name = |index: usize| format!("myapp-{index:04}");
        for index in 0..50 {
            let address = format!("10.1.0.{index}");
            let endpoint = Endpoint::ready(&address).pod(&format!("p-{index}"));
            server
                .apply(slice("demo", &name(index)).service("myapp").label("app", "myapp").endpoint(endpoint));
        }
        let recorder = begin(&server).await;
        assert_eq!((recorder.names().len(), server.count(|request| request.is_list())), (50, 3));
        assert_eq!(recorder.reports(), 1, "one view: {}", recorder.history().len());
    });
}

/// The server returns 410 if the token of the next page has expired.
#[test]
fn an_expired_list_is_an_error_only_if_it_repeats() {
    for poll in [false, true] {
        simulate(async || {
            let server = server(&["10.0.0.1"]);
            server.fail(Fault::Status(410, None));
            let recorder = follow(&server, &config(json!({ "poll": poll })), None);
            recorder.until("the error", |recorder| recorder.reason().contains("410")).await;
            let requests = server.requests().len();
            assert!((2..=3).contains(&requests), "{requests} requests");
            server.heal();
            recorder.until_nodes(&[A]).await;
        });
    }
}

/// The view is partial until each namespace has been listed. An error in one namespace does not affect the
/// others.
#[test]
fn merges_several_namespaces() {
    simulate(async || {
        let server = server(&["10.0.0.1"]);
        let other_namespace = |address: &str| {
            slice("other", "x")
                .service("myapp")
                .label("app", "myapp")
                .endpoint(Endpoint::ready(address).pod("x-0"))
        };
        server.apply(other_namespace("10.0.0.2"));
        server.deny_namespace("other");
        let recorder = follow(&server, &config(json!({ "kubernetes_namespace": ["demo", "other"] })), None);
        recorder.until("the denial", |recorder| matches!(recorder.health(), Health::Denied(_))).await;
        recorder.until_nodes(&[A]).await;
        // The denied namespace does not delay the removal of nodes of the other one.
        server.apply(pods(&["10.0.0.3"]));
        recorder.until_nodes(&[C]).await;
        server.apply(pods(&["10.0.0.1", "10.0.0.3"]));
        recorder.until_nodes(&[A, C]).await;
        server.allow_namespace("other");
        recorder.until_nodes(&[A, B, C]).await;
        recorder.until("the healthy topology", Recorder::is_healthy).await;
        assert_eq!(recorder.node(B).attribute_map()["namespace"], "other");

        let all = follow(&server, &config(json!({ "kubernetes_namespace": "*" })), None);
        all.until_nodes(&[A, B, C]).await;
    });
}

#[test]
fn a_namespace_is_partial_while_it_fails() {
    simulate(async || {
        let server = server(&["10.0.0.1"]);
        let recorder = follow(&server, &config(json!({ "kubernetes_namespace": ["demo", "other"] })), None);
        recorder.until("the healthy topology", Recorder::is_healthy).await;
        let last_list = || {
            let history = recorder.history();
            let [complete, partial] =
                ["Complete", "Partial"].map(|it| history.rfind(&format!("{it} [\"{A}")));
            if complete > partial { "complete" } else { "partial" }
        };

        server.deny_namespace("demo");
        server.end_watches();
        recorder.until("the denial", |recorder| matches!(recorder.health(), Health::Denied(_))).await;
        assert_eq!(last_list(), "partial");

        server.allow_namespace("demo");
        recorder.until("the recovery", Recorder::is_healthy).await;
        assert_eq!(last_list(), "complete");
    });
}

/// The token is read again for each request. If it is refused, the current content of the file is used.
#[test]
fn uses_a_new_token_immediately() {
    simulate(async || {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        std::fs::write(&path, "t-1\n").unwrap();
        let server = server(&["10.0.0.1"]);
        server.accept_tokens(&["t-1"]);
        let recorder = follow(&server, &config(json!({})), Some(&path));
        recorder.until_nodes(&[A]).await;
        server.accept_tokens(&["t-2"]);
        server.end_watches();
        recorder.until("the denial", |recorder| matches!(recorder.health(), Health::Denied(_))).await;
        assert!(recorder.reason().contains("does not accept the token"), "{}", recorder.reason());
        sleep(Duration::from_secs(600)).await;
        std::fs::write(&path, "t-2").unwrap();
        let recovered = recorder.until("the recovery", Recorder::is_healthy).await;
        assert!(recovered <= Duration::from_secs(2), "{recovered:?}");
        assert!(
            !recorder.history().contains("t-1") && !recorder.history().contains("t-2"),
            "{}",
            recorder.history()
        );
        assert_eq!(recorder.removed(), [""; 0]);

        // The token changes during a watch: the next request uses the new one, and nothing is reported.
        let history = recorder.history();
        std::fs::write(&path, "t-3").unwrap();
        server.accept_tokens(&["t-3"]);
        server.end_watches();
        sleep(Duration::from_secs(5)).await;
        assert_eq!(recorder.history(), history);
    });
}

#[test]
fn distinguishes_a_missing_token_from_missing_permissions() {
    simulate(async || {
        let server = server(&["10.0.0.1"]);
        server.accept_tokens(&["t-1"]);
        let recorder = follow(&server, &config(json!({})), None);
        recorder.until("the denial", |recorder| matches!(recorder.health(), Health::Denied(_))).await;
        assert!(
            recorder.reason().contains("mount the token of the service account"),
            "{}",
            recorder.reason()
        );
        assert!(!recorder.reason().contains("kind: Role"), "{}", recorder.reason());
    });
}

/// The next report is then complete.
#[test]
fn reports_everything_after_a_refused_report() {
    simulate(async || {
        let server = server(&["10.0.0.1"]);
        let recorder = begin(&server).await;
        recorder.refuse(Some(ReportError::TooMany));
        server.apply(pods(&["10.0.0.1", "10.0.0.2"]));
        recorder.until("the error", |recorder| recorder.reason().contains("more nodes than")).await;
        recorder.refuse(None);
        server.apply(pods(&["10.0.0.1", "10.0.0.2", "10.0.0.3"]));
        recorder.until_nodes(&[A, B, C]).await;
        recorder.until("the healthy topology", Recorder::is_healthy).await;
    });
}

/// Three pods are replaced at a time.
#[test]
#[ignore = "make test-long"]
fn long_a_rolling_update_reports_each_change_once() {
    simulate(async || {
        let server = ApiServer::new();
        let address = |index: usize| format!("10.2.{}.{}", index / 250, index % 250);
        let pod = |index: usize, leaves: bool| {
            let address = address(index);
            let endpoint = if leaves { Endpoint::terminating(&address) } else { Endpoint::ready(&address) };
            endpoint.pod(&format!("p-{index}"))
        };
        // The controller of Kubernetes creates slices with 100 pods, and pods stay in their slice.
        let publish = |pods: &[(usize, bool)], slices: &std::collections::BTreeSet<usize>| {
            for number in slices {
                let here = pods.iter().filter(|(index, _)| index % 5 == *number);
                let name = format!("myapp-{number}");
                let slice = slice("demo", &name).service("myapp").label("app", "myapp");
                server.apply(slice.endpoints(here.map(|(index, leaves)| pod(*index, *leaves))));
            }
        };
        let mut pods: Vec<(usize, bool)> = (0..500).map(|index| (index, false)).collect();
        let all = (0..5).collect();
        publish(&pods, &all);
        let recorder = begin(&server).await;
        assert_eq!(recorder.names().len(), 500);
        for batch in (0..500).collect::<Vec<_>>().chunks(3) {
            for index in batch {
                pods.push((index + 500, false));
                pods[*index].1 = true;
            }
            publish(&pods, &batch.iter().map(|index| index % 5).collect());
            sleep(Duration::from_millis(200)).await;
        }
        pods.drain(..500);
        publish(&pods, &all);
        recorder.until("the removal of the old nodes", |recorder| recorder.names().len() == 500).await;
        let removed = recorder.removed();
        let once: std::collections::BTreeSet<_> = removed.iter().collect();
        assert_eq!((removed.len(), once.len()), (500, 500));
        for index in 0..1_000 {
            let name = format!("myapp@{}", address(index));
            // An old node is reported when it appears, when it leaves, and when it is removed.
            assert_eq!(recorder.reported(&name), if index < 500 { 3 } else { 1 }, "{name}");
        }
    });
}

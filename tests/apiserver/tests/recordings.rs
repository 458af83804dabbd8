//! The responses that the server builds itself are those of a real server.
#![cfg(test)]

use http::{Request, header::AUTHORIZATION};
use http_body_util::BodyExt as _;
use serde_json::Value;
use test_apiserver::{ApiServer, Kind, Recording, Verb, objects::Slice};
use tower::Service as _;

fn items(file: &str) -> Vec<Value> {
    let list: Value = serde_json::from_str(&Recording::open(file).body).unwrap();
    list["items"].as_array().unwrap().clone()
}

async fn fetch(server: &ApiServer, request: Request<()>) -> (u16, String) {
    let response = server.clone().call(request).await.unwrap();
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (status, String::from_utf8(body.into()).unwrap())
}

#[tokio::test]
async fn refusals_are_as_recorded() {
    let server = ApiServer::new();
    server.accept_tokens(&["good"]);
    server.deny_cluster_scope();
    server.deny(Kind::EndpointSlice, Verb::List);
    server.deny(Kind::EndpointSlice, Verb::Watch);
    for name in ["anonymous", "cluster-scope", "endpointslices", "endpointslices-watch"] {
        let Recording { mut request, status, body } = Recording::open(&format!("status-403-{name}.json"));
        if name != "anonymous" {
            request.headers_mut().insert(AUTHORIZATION, "Bearer good".parse().unwrap());
        }
        let expected: Value = serde_json::from_str(&body.replace("demo:nobody", "demo:clusterer")).unwrap();
        let response = fetch(&server, request).await;
        assert_eq!((response.0, serde_json::from_str(&response.1).unwrap()), (status, expected), "{name}");
    }
}

/// The recorded changes cause the recorded events. The pod `myapp-1` is relabelled, not deleted.
#[tokio::test(start_paused = true)]
async fn watch_events_are_as_recorded() {
    let server = ApiServer::new();
    let mut version = 0;
    for mut pod in items("pods-list.json") {
        pod["kind"] = "Pod".into();
        version = server.apply(pod);
    }
    let changes = |lines: &str| {
        let mut events: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        events.retain(|event| event["type"] != "BOOKMARK");
        for event in &mut events {
            event["object"]["metadata"]["resourceVersion"] = Value::Null;
        }
        events
    };
    let recorded = changes(&Recording::open("watch-pods.jsonl").body);
    for event in &recorded {
        let mut pod = event["object"].clone();
        if event["type"] == "DELETED" {
            pod["metadata"]["labels"]["app"] = "other".into();
        }
        server.apply(pod);
    }
    let uri = format!(
        "/api/v1/namespaces/demo/pods?labelSelector=app%3Dmyapp&watch=true&resourceVersion={version}"
    );
    let sent = changes(&fetch(&server, Request::get(uri).body(()).unwrap()).await.1);
    let summary = |event: &Value| (event["type"].clone(), event["object"]["status"].clone());
    assert!(recorded.len() >= 10 && sent.iter().map(summary).eq(recorded.iter().map(summary)), "{sent:#?}");
}

/// The recorded slices and `Endpoints` objects describe the same pods.
#[test]
fn endpoints_of_a_slice_are_as_recorded() {
    let recorded = items("endpoints-list.json");
    for slice in items("endpointslices-list.json") {
        if slice["addressType"] == "IPv4" && slice["endpoints"][0]["targetRef"].is_object() {
            let converted = Value::from(Slice::from(slice).to_endpoints());
            let name = &converted["metadata"]["name"];
            let expected = recorded.iter().find(|one| one["metadata"]["name"] == *name).unwrap();
            assert_eq!(converted["metadata"]["labels"], expected["metadata"]["labels"]);
            assert_eq!(converted["subsets"], expected["subsets"]);
        }
    }
}

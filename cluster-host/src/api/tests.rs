//! Tests of the API over real sockets, with the real client or with the bytes of a request.

use std::{io, time::Duration};

use cluster_client::{
    Client, Error as ClientError, ErrorKind, EventMessage, Events, Members, Message, Response, Resync, Update,
};
use cluster_core::{Event, EventKind, Explanation, Member, MemberState};
use expect_test::expect;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpStream, UnixStream},
};

use self::fake_host::{
    EPOCH, FakeHost, RETENTION, Server, bare_member, cursor, event, member, snapshot, topology,
};
use super::Limits;
use crate::net::{BoxedStream, ListenAddress};

#[path = "../../../tests/e2e/harness/contract.rs"]
pub(super) mod contract;

mod access;
pub(crate) mod fake_host;
mod openapi;
mod sse;

/// Longest time that a step may take on a slow machine. Only a failure takes so long.
const DEADLINE: Duration = Duration::from_secs(30);

fn client(server: &Server) -> Client {
    Client::new(server.address.clone().into())
}

/// Subscribes to the events after a position.
async fn subscribe(client: &Client, since: Option<&str>) -> Result<Events, ClientError> {
    let mut events = client.events(None);
    if let Some(since) = since {
        events = events.since(since);
    }
    events.connect().await?;
    Ok(events)
}

fn up(name: &str) -> Member {
    bare_member(name, MemberState::Up)
}

fn fake() -> FakeHost {
    FakeHost::new(7, [member("n1@10.0.0.7"), up("n2@h")])
}

/// Publishes a `node_up` event.
fn publish_up(server: &Server) {
    let revision = server.log.revision() + 1;
    server.publish([event(revision, EventKind::NodeUp, Some(up("n2@h")))], [up("n2@h")]);
}

async fn next(events: &mut Events) -> Message {
    let event =
        tokio::time::timeout(DEADLINE, events.next_message()).await.expect("an event in time").unwrap();
    contract::check_event(&serde_json::from_str(&event.data).unwrap()).unwrap();
    event
}

/// Returns the remaining events of a server that stops.
async fn rest(events: &mut Events) -> Vec<Message> {
    let mut messages = Vec::new();
    while let Ok(message) = tokio::time::timeout(DEADLINE, events.next_message()).await.unwrap() {
        contract::check_event(&serde_json::from_str(&message.data).unwrap()).unwrap();
        messages.push(message);
    }
    messages
}

fn ids(events: &[Message]) -> Vec<String> {
    events.iter().map(|event| format!("{} {}", event.kind, event.id.split_once(':').unwrap().1)).collect()
}

fn status(error: &ClientError) -> u16 {
    error.status().unwrap_or_else(|| panic!("{error}"))
}

/// Connects and sends the bytes, without reading.
async fn connected(server: &Server, request: &str) -> BoxedStream {
    let mut socket: BoxedStream = match &server.address {
        ListenAddress::Unix(path) => Box::new(UnixStream::connect(path).await.unwrap()),
        ListenAddress::Tcp(address) => Box::new(TcpStream::connect(address).await.unwrap()),
    };
    socket.write_all(request.as_bytes()).await.unwrap();
    socket
}

/// Reads until the server ends the connection. If the server has not read everything, the connection is
/// reset.
async fn read_all(socket: impl AsyncRead + Unpin) -> String {
    String::from_utf8(read_all_bytes(socket).await).unwrap()
}

async fn read_all_bytes(mut socket: impl AsyncRead + Unpin) -> Vec<u8> {
    let mut answer = Vec::new();
    let read = tokio::time::timeout(DEADLINE, socket.read_to_end(&mut answer)).await;
    if let Err(error) = read.expect("the server ends the connection") {
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }
    answer
}

/// Sends a request with these lines and returns the complete response.
pub(super) async fn raw(server: &Server, lines: &[&str]) -> String {
    let request = format!("{}\r\nconnection: close\r\n\r\n", lines.join("\r\n"));
    let answer = read_all(connected(server, &request).await).await;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    let content_type = head.lines().find_map(|line| line.strip_prefix("content-type: ")).unwrap();
    let mut request_line = lines[0].split(' ');
    // A client sees the body without the sizes of its chunks.
    if !head.contains("transfer-encoding: chunked") {
        contract::check_answer(
            request_line.next().unwrap(),
            request_line.next().unwrap(),
            status,
            content_type,
            body.as_bytes(),
        );
    }
    answer
}

/// Returns a response, and checks it against `openapi.json`.
async fn get(server: &Server, path: &str) -> Result<Response, ClientError> {
    let answered = client(server).get(path).await;
    if let Ok(response) = &answered {
        contract::check_answer("GET", path, 200, "application/json", response.bytes());
    }
    answered
}

async fn post(server: &Server, path: &str) -> Result<Response, ClientError> {
    let answered = client(server).post(path).await;
    if let Ok(response) = &answered {
        contract::check_answer("POST", path, 200, "application/json", response.bytes());
    }
    answered
}

#[tokio::test]
async fn members_are_sorted_and_have_a_cursor() {
    for count in [0, 1, 2, 5_000] {
        let names: Vec<String> = (0..count).map(|number| format!("n{number:05}@h")).collect();
        let server = Server::start(FakeHost::new(7, names.iter().map(|name| up(name))), Limits::default());
        let body = get(&server, "/v1/members").await.unwrap();
        let answer: Members = body.json().unwrap();
        assert_eq!(answer.cursor(), cursor(7));
        assert_eq!(answer.local_node, Some("a@h".parse().unwrap()));
        assert!(
            answer.members.iter().map(|member| member.name.as_str()).eq(names.iter().map(String::as_str))
        );
        server.stop().await;
    }
    let server = Server::start(FakeHost::new(7, [up("n2@h")]), Limits::default());
    let body = get(&server, "/v1/members").await.unwrap();
    expect![[r#"
        {"epoch":"0192a5c7d1e8f402","revision":7,"self":"a@h","complete":true,"isolated":false,"members":[{"name":"n2@h","self":false,"state":"up","incarnation":null,"addresses":[],"attributes":{},"topologies":[],"since":"2026-01-01T00:00:00.000000Z","reason":null,"answers":true}]}
    "#]].assert_eq(&format!("{}\n", str::from_utf8(body.bytes()).unwrap()));
}

/// The text has one line per member, with its state and name. The cursor is in a header.
#[tokio::test]
async fn members_are_text_if_the_header_or_the_query_requests_it() {
    let members = [member("n1@10.0.0.7"), up("n2@h"), bare_member("n3@h", MemberState::Leaving)];
    let server = Server::start(FakeHost::new(7, members), Limits::default());
    let lines = "down n1@10.0.0.7\nup n2@h\nleaving n3@h\n";
    for (path, accept, is_text) in [
        ("/v1/members", "text/plain", true),
        ("/v1/members", "text/html, TEXT/plain;q=0.5", true),
        ("/v1/members", "application/json, text/plain, */*", false),
        ("/v1/members", "*/*", false),
        ("/v1/members?format=text", "*/*", true),
        ("/v1/members?format=json", "text/plain", false),
    ] {
        let (path, accept) = (format!("GET {path} HTTP/1.0"), format!("accept: {accept}"));
        let answer = raw(&server, &[&path, &accept]).await;
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        assert_eq!(body == lines, is_text, "{path} {accept}: {body}");
        assert_eq!(head.contains(&format!("\r\nx-cursor: {}", cursor(7))), is_text, "{head}");
        assert_eq!(head.contains("\r\ncontent-type: text/plain; charset=utf-8\r\n"), is_text, "{head}");
    }
    let refused = raw(&server, &["GET /v1/members?format=xml HTTP/1.0"]).await;
    assert!(refused.starts_with("HTTP/1.0 400 ") && refused.contains("write json or text"), "{refused}");

    let names: Vec<String> = (0..5_000).map(|number| format!("n{number:05}@h")).collect();
    let server = Server::start(FakeHost::new(7, names.iter().map(|name| up(name))), Limits::default());
    let answer = raw(&server, &["GET /v1/members?format=text HTTP/1.0"]).await;
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(body.lines().eq(names.iter().map(|name| format!("up {name}"))));
}

#[tokio::test]
async fn invalid_requests_are_rejected_with_a_reason() {
    let server = Server::start(fake(), Limits::default());
    let mut refusals = Vec::new();
    for path in [
        "/v1/events?since=yesterday",
        "/v1/events?since=",
        "/v1/events?since=0192a5c7d1e8f402:-1",
        "/v1/events?follow=perhaps",
        "/v1/members/n3@h",
        "/v1/members/n3",
        "/v1/members/%FF@h",
        "/v1",
    ] {
        let error = get(&server, path).await.unwrap_err();
        refusals.push(format!("{path}: {}: {error}\n", status(&error)));
    }
    expect![[r#"
        /v1/events?since=yesterday: 400: "yesterday" is not a valid cursor: use EPOCH:REVISION, as in an event
        /v1/events?since=: 400: "" is not a valid cursor: use EPOCH:REVISION, as in an event
        /v1/events?since=0192a5c7d1e8f402:-1: 400: "0192a5c7d1e8f402:-1" is not a valid cursor: use EPOCH:REVISION, as in an event
        /v1/events?follow=perhaps: 400: follow "perhaps" is not valid; write true or false
        /v1/members/n3@h: 404: node n3@h is unknown
        /v1/members/n3: 400: node name "n3" is not of the form name@host
        /v1/members/%FF@h: 400: Invalid URL: Invalid UTF-8 in `name`
        /v1: 404: the path /v1 does not exist; see /v1/openapi.json
    "#]].assert_eq(&refusals.concat());
    let answer = raw(&server, &["POST /v1/members HTTP/1.1", "host: x", "content-length: 0"]).await;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 405 "), "{head}");
    assert!(head.contains("content-type: application/problem+json"), "{head}");
    expect![[r#"
        {"type":"urn:problem-type:cluster-host:method-not-allowed","title":"Method Not Allowed","status":405,"detail":"/v1/members does not support POST","instance":"/v1/members"}
    "#]]
    .assert_eq(&format!("{body}\n"));
}

#[tokio::test]
async fn reload_returns_the_changes_or_the_reason_why_nothing_changed() {
    let server = Server::start(fake(), Limits::default());
    let body = post(&server, "/v1/reload?dry_run=true").await.unwrap();
    expect![[r#"
        {"dry_run":true,"topologies":{"added":["office"],"adjusted":[],"changed":[],"removed":[],"restarted":[],"unchanged":[]},"hooks":{"added":["pager"],"changed":[],"removed":[]},"plugin_files":[],"warnings":["cluster.toml:3: probably unintended"],"previews":{"office":{"joins":["b@h"],"leaves":[],"partial":false,"error":null}}}
    "#]]
    .assert_eq(&format!("{}\n", str::from_utf8(body.bytes()).unwrap()));
    let refused = post(&server, "/v1/reload").await.unwrap_err();
    assert_eq!(
        (status(&refused), refused.to_string().as_str()),
        (409, "node.name cannot be changed by a reload; restart cluster-host")
    );
    let refused = get(&server, "/v1/reload").await.unwrap_err();
    assert_eq!(status(&refused), 405);
}

#[tokio::test]
async fn forget_returns_the_topologies_that_removed_the_node() {
    let server = Server::start(fake(), Limits::default());
    let forget = async |name: &str| post(&server, &format!("/v1/members/{name}/forget")).await;
    let body = forget("missing@h").await.unwrap();
    expect![[r#"
        {"name":"missing@h","removed_from":["gossip"],"reported_by":["mesh"]}
    "#]]
    .assert_eq(&format!("{}\n", str::from_utf8(body.bytes()).unwrap()));
    let mut refusals = String::new();
    for name in ["n2@h", "a@h", "n3@h", "n3"] {
        let refused = forget(name).await.unwrap_err();
        refusals = refusals + &status(&refused).to_string() + ": " + &refused.to_string() + "\n";
    }
    expect![[r#"
        409: n2@h cannot be removed: still reported by gossip; stop its daemon, or remove it from the source of the strategy
        409: a@h is the local node and cannot be removed
        404: node n3@h is unknown
        400: node name "n3" is not of the form name@host
    "#]]
    .assert_eq(&refusals);
}

#[tokio::test]
async fn plugins_have_the_topologies_that_use_them() {
    let server = Server::start(fake(), Limits::default());
    let body = get(&server, "/v1/plugins").await.unwrap();
    let body: serde_json::Value = body.json().unwrap();
    let builtin = &body["plugins"][0];
    assert_eq!((&body["directories"], &body["problem"]), (&serde_json::json!([]), &serde_json::Value::Null));
    assert_eq!(builtin["plugin"], "cluster-loader", "{body}");
    assert_eq!(builtin["used_by"], serde_json::json!(["gossip"]), "{body}");
    assert!(builtin["connectors"].as_array().unwrap().contains(&"tcp".into()), "{body}");
}

/// A topology that was removed has no status.
#[test]
fn topology_events_have_the_health() {
    let mut changed = event(8, EventKind::TopologyChanged, None);
    changed.topology = Some("gossip".parse().unwrap());
    changed.status = Some(topology().status.into());
    let json = |event: &Event| serde_json::to_string(&EventMessage::new(EPOCH, event)).unwrap();
    assert!(
        json(&changed).contains(r#""topology":"gossip","status":{"health":"degraded","#),
        "{}",
        json(&changed)
    );
    changed.status = None;
    assert!(!json(&changed).contains("status"));
}

#[tokio::test]
async fn prometheus_targets_are_the_selected_members() {
    let server = Server::start(fake(), Limits::default());
    let targets = async |query: &str| {
        let body = get(&server, &format!("/v1/prometheus/targets?{query}")).await.unwrap();
        str::from_utf8(body.bytes()).unwrap().to_owned() + "\n"
    };
    expect![[r#"
        [{"targets":["h"],"labels":{"__meta_cluster_node":"n2@h","__meta_cluster_self":"false","__meta_cluster_state":"up","__meta_cluster_topologies":","}}]
    "#]].assert_eq(&targets("state=up").await);
    expect![[r#"
        [{"targets":["10.0.0.7:9100"],"labels":{"__meta_cluster_attribute_zone":"eu-1","__meta_cluster_node":"n1@10.0.0.7","__meta_cluster_self":"false","__meta_cluster_state":"down","__meta_cluster_topologies":",gossip,mesh,"}}]
    "#]].assert_eq(&targets("port=9100&attribute=zone=eu-1").await);
    assert_eq!(targets("service=db").await, "[]\n");
    for wrong in ["port=99999", "state=well", "ports=1", "topology=other"] {
        let refused = get(&server, &format!("/v1/prometheus/targets?{wrong}")).await.unwrap_err();
        assert_eq!(status(&refused), 400, "{wrong}");
    }
}

#[tokio::test]
async fn counts_requests_and_subscribers() {
    let server = Server::start(fake(), Limits::default());
    let lag = || server.api_counters.lag_max(server.log.revision());
    let mut stream = subscribe(&client(&server), Some(&cursor(7).to_string())).await.unwrap();
    assert_eq!((server.api_counters.subscribers(), lag()), (1, 0));
    let stalled =
        connected(&server, "GET /v1/events?since=0192a5c7d1e8f402:7 HTTP/1.1\r\nhost: x\r\n\r\n").await;
    wait_until(|| server.api_counters.subscribers() == 2).await;
    let count = u64::try_from(RETENTION).unwrap();
    let events = (8..8 + count).map(|revision| event(revision, EventKind::NodeUp, Some(member("n1@h"))));
    server.log.publish(events, snapshot(7 + count, [member("n1@h")]));
    while next(&mut stream).await.id != cursor(7 + count).to_string() {}
    assert!(lag() > 0, "the buffers of the connection are smaller than the events");
    drop((stream, stalled));
    wait_until(|| server.api_counters.subscribers() == 0).await;
    assert_eq!(lag(), 0);
    assert!(get(&server, "/v1").await.is_err());
    let requests = server.api_counters.requests().map(|(outcome, count)| (outcome.as_str(), count));
    assert_eq!(requests, [("succeeded", 2), ("rejected", 1), ("denied", 0), ("failed", 0)]);
}

#[tokio::test]
async fn explains_a_node_whose_name_is_encoded_in_the_url() {
    let server = Server::start(FakeHost::new(7, [up("a/bü@h")]), Limits::default());
    let path = format!("/v1/members/{}", cluster_client::encode("a/bü@h"));
    assert_eq!(path, "/v1/members/a%2Fb%C3%BC@h");
    let body = get(&server, &path).await.unwrap();
    let known: Explanation = body.json().unwrap();
    assert_eq!(known.name.as_str(), "a/bü@h");
}

/// A page in a browser can let its own name point to 127.0.0.1 (DNS rebinding).
#[tokio::test]
async fn requests_of_other_sites_are_rejected() {
    let server = Server::start_tcp(fake(), Limits::default());
    assert!(get(&server, "/v1/members").await.is_ok());
    let evil = raw(&server, &["GET /v1/members HTTP/1.1", "host: evil.example"]).await;
    assert!(evil.starts_with("HTTP/1.1 403 ") && !evil.contains("n1@10.0.0.7"), "{evil}");
    let script =
        raw(&server, &["GET /v1/events HTTP/1.1", "host: localhost", "origin: http://evil.example"]).await;
    assert!(script.starts_with("HTTP/1.1 403 "), "{script}");
    let post = raw(&server, &["POST /v1/members HTTP/1.1", "host: localhost"]).await;
    assert!(post.starts_with("HTTP/1.1 405 "), "{post}");
    let absent = raw(&server, &["GET /v1/members HTTP/1.0"]).await;
    assert!(absent.starts_with("HTTP/1.0 403 "), "{absent}");
}

#[tokio::test]
async fn connections_and_subscribers_beyond_the_limits_are_rejected() {
    let limits = Limits { connections_max: 3, ..Limits::default() };
    let server = Server::start(fake(), limits);
    let first = subscribe(&client(&server), None).await.unwrap();
    let second = subscribe(&client(&server), None).await.unwrap();
    let third = subscribe(&client(&server), None).await.unwrap_err();
    assert_eq!(status(&third), 503);
    assert_eq!(third.to_string(), "too many subscribers; try again later");
    // The rejected subscriber still has a connection for a moment.
    wait_until_async(async || get(&server, "/v1/members").await.is_ok()).await;
    let idle = connected(&server, "").await;
    let mut refused = None;
    wait_until_async(async || {
        refused = get(&server, "/v1/members").await.err();
        refused.as_ref().is_some_and(|error| status(error) == 503)
    })
    .await;
    assert_eq!(refused.unwrap().to_string(), "too many connections; try again later");
    drop((first, second, idle));
    wait_until_async(async || subscribe(&client(&server), None).await.is_ok()).await;
}

#[tokio::test]
async fn incomplete_and_endless_requests_are_disconnected() {
    let limits = Limits { header_read_timeout: Duration::from_millis(50), ..Limits::default() };
    let server = Server::start(fake(), limits);
    for head in ["", "GET /v1/members HTTP/1.1\r\nhost:"] {
        let answer = read_all(connected(&server, head).await).await;
        assert!(!answer.contains("200 OK"), "{answer}");
    }
    let endless = format!("GET /v1/members HTTP/1.1\r\nx: {}", "x".repeat(64 * 1024));
    let answer = read_all(connected(&server, &endless).await).await;
    assert!(answer.starts_with("HTTP/1.1 431 "), "{answer}");
}

#[tokio::test]
async fn stop_ends_all_connections_and_removes_the_socket() {
    // The connections must end before the server closes them by force.
    let server = Server::start(fake(), Limits { drain_max: DEADLINE * 2, ..Limits::default() });
    let path = match &server.address {
        ListenAddress::Unix(path) => path.clone(),
        ListenAddress::Tcp(_) => panic!("a Unix socket"),
    };
    let mut stream = subscribe(&client(&server), None).await.unwrap();
    assert_eq!(next(&mut stream).await.kind, "resync");
    let idle = connected(&server, "").await;
    let stopped = client(&server);
    tokio::time::timeout(DEADLINE, server.stop()).await.unwrap();
    assert_eq!(rest(&mut stream).await, []);
    assert_eq!(read_all(idle).await, "");
    assert!(!path.exists());
    assert_eq!(stopped.members().await.unwrap_err().kind, ErrorKind::NotRunning);

    let server = Server::start(fake(), Limits::default());
    let mut stream = subscribe(&client(&server), Some(&cursor(7).to_string())).await.unwrap();
    publish_up(&server);
    server.log.close();
    assert_eq!(ids(&rest(&mut stream).await), ["node_up 8"]);
}

async fn wait_until(mut done: impl FnMut() -> bool) {
    wait_until_async(async || done()).await;
}

async fn wait_until_async(mut done: impl AsyncFnMut() -> bool) {
    let waited = tokio::time::timeout(DEADLINE, async {
        while !done().await {
            tokio::task::yield_now().await;
        }
    });
    waited.await.expect("the condition holds in time");
}

#[tokio::test]
async fn page_is_served_under_the_same_access_rules() {
    let server = Server::start(fake(), Limits::default());
    let document = raw(&server, &["GET / HTTP/1.1", "host: localhost"]).await;
    assert!(document.starts_with("HTTP/1.1 200") && document.contains("<!doctype html>"), "{document}");
    assert!(raw(&server, &["POST / HTTP/1.1", "host: localhost"]).await.starts_with("HTTP/1.1 405"));
    server.stop().await;
    let server = Server::start_tcp(fake(), Limits::default());
    for path in ["/", "/page.css", "/page.js"] {
        let get = format!("GET {path} HTTP/1.1");
        assert!(raw(&server, &[&get, "host: localhost"]).await.starts_with("HTTP/1.1 200"), "{path}");
        assert!(raw(&server, &[&get, "host: evil.example"]).await.starts_with("HTTP/1.1 403"), "{path}");
        let head = raw(&server, &[&format!("HEAD {path} HTTP/1.1"), "host: localhost"]).await;
        assert!(head.starts_with("HTTP/1.1 200") && head.ends_with("\r\n\r\n"), "{head}");
    }
    server.stop().await;
}

#[tokio::test]
async fn an_update_of_the_node_must_be_an_object() {
    let server = Server::start(fake(), Limits::default());
    for (body, is_valid) in
        [(r#"{"draining": true}"#, true), ("[true]", false), ("[]", false), ("null", false)]
    {
        let head = format!("PATCH /v1/node HTTP/1.0\r\ncontent-length: {}", body.len());
        let answer = read_all(connected(&server, &format!("{head}\r\n\r\n{body}")).await).await;
        assert_eq!(!answer.contains("the body is not valid"), is_valid, "{body}: {answer}");
    }
}

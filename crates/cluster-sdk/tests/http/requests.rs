//! Contents of requests and responses.

use std::fs;

use cluster_sdk::{
    Secret,
    serde_json::{Value, json},
};
use test_support::server::{Reply, Server};

use super::{check, client};

/// A secret in a file is read again for each request.
#[tokio::test]
async fn request_contains_query_headers_and_secrets() {
    let server = Server::http(|request| Reply::ok(json!({ "line": request.line }).to_string()));
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("token");
    fs::write(&file, "first\n").unwrap();
    let http = client(json!({ "headers": { "X-Token": { "file": file } }, "bearer": "general" }));
    let get = || http.get(server.url("/v1/nodes?a=b")).query("tag", "a b&c").headers([("x-more", "1")]);
    let body: Value = get().json().await.unwrap();
    assert_eq!(body["line"], "GET /v1/nodes?a=b&tag=a+b%26c");
    fs::write(&file, "second\n").unwrap();
    get().bearer(&Secret::inline("special")).send().await.unwrap();
    http.post(server.url("/v1")).body_json(&json!({ "a": 1 })).send().await.unwrap();
    let [first, second, third] = &server.requests()[..] else { panic!("three requests") };
    for (request, token, authorization) in [
        (first, "first", "Bearer general"),
        (second, "second", "Bearer special"),
        (third, "second", "Bearer general"),
    ] {
        assert_eq!(
            (request.headers["x-token"].as_str(), request.headers["authorization"].as_str()),
            (token, authorization)
        );
        assert_eq!(format!("http://{}", request.headers["host"]), server.url(""));
        assert!(!request.headers.contains_key("accept-encoding"));
    }
    assert_eq!((first.headers["x-more"].as_str(), third.headers.contains_key("x-more")), ("1", false));
    assert_eq!((third.line.as_str(), third.body.as_str()), ("POST /v1", r#"{"a":1}"#));
    assert_eq!(third.headers["content-type"], "application/json");
}

/// Even if the server repeats the secret.
#[tokio::test]
async fn errors_contain_no_secret() {
    let server = Server::http(|request| {
        let token = request.headers.get("authorization").cloned().unwrap_or_default();
        Reply::new(403, json!({ "message": format!("{token} may not") }).to_string())
    });
    let http = client(json!({ "bearer": "hunter2" }));
    let err = http.get(server.url("/v1?key=hunter3")).send().await.unwrap_err();
    assert!(err.is_denied() && !err.is_temporary() && server.requests().len() == 1);
    check(
        &err,
        &format!("GET {}: 403 Forbidden: {{\"message\":\"Bearer *** may not\"}}", server.url("/…")),
        "give the token the right to read this",
    );
    assert!(!format!("{err:?} {http:?}").contains("hunter"), "{err:?} {http:?}");
}

#[tokio::test]
async fn invalid_request_is_not_sent() {
    let http = client(json!({}));
    let err = http.get("me:hunter2@api/").send().await.unwrap_err();
    check(&err, "GET: the URL must begin with http:// or https://", "");
    let server = Server::http(|_| Reply::ok("{}"));
    let url = server.url("/");
    let missing = Secret::inline("");
    let err = http.get(&url).secret("x-token", &missing).send().await.unwrap_err();
    check(&err, &format!("GET {url}: header x-token: the secret in the config is empty"), "");
    let err = http.get(&url).header("x-token", "a\nb").send().await.unwrap_err();
    check(&err, &format!("GET {url}: header x-token: the value in the config contains a character"), "");
    assert_eq!(server.requests(), []);
}

#[tokio::test]
async fn unexpected_content_is_an_error() {
    let server = Server::http(|request| match request.line.as_str() {
        "GET /html" => Reply::ok("<html>"),
        "GET /deep" => Reply::ok("[".repeat(100_000)),
        "GET /zip" => Reply::ok("…").header("content-encoding", "gzip"),
        _ => Reply::ok(r#"{ "nodes": 5 }"#),
    });
    let http = client(json!({}));
    for (path, message, help) in [
        ("/html", "unexpected response: expected value at line 1 column 1", "check the URL"),
        ("/deep", "unexpected response: recursion limit exceeded", "check the URL"),
        ("/zip", "the response has the content encoding \"gzip\"", ""),
        ("/other", "unexpected response: invalid type: map", "check the URL"),
    ] {
        let url = server.url(path);
        let request = http.get(&url);
        let err = match path {
            "/other" => request.json::<Vec<String>>().await.unwrap_err(),
            _ => request.json::<Value>().await.unwrap_err(),
        };
        check(&err, &format!("GET {}: {message}", server.url("/…")), help);
    }
}

/// Redirects to other servers are errors: headers may be secret.
#[tokio::test]
async fn redirects_on_the_same_server_are_followed() {
    let other = Server::http(|_| Reply::ok("{}"));
    let elsewhere = other.url("/v1?key=hunter2");
    let server = Server::http(move |request| match request.line.as_str() {
        "GET /old" => Reply::new(301, "").header("location", "/new?a=b"),
        "GET /round" => Reply::new(302, "").header("location", "/round"),
        "GET /away" => Reply::new(307, "").header("location", &elsewhere),
        "GET /nowhere" => Reply::new(302, "").header("location", "http://a b/"),
        "POST /old" => Reply::new(303, "").header("location", "/new"),
        "GET /bare" => Reply::new(304, ""),
        _ => Reply::ok("{}"),
    });
    let http = client(json!({ "bearer": "hunter2" }));
    http.get(server.url("/old")).send().await.unwrap();
    assert_eq!(server.requests()[1].line, "GET /new?a=b");
    let away = format!("307 Temporary Redirect to another server: {}", other.url("/…"));
    for (path, message, help) in [
        ("/round", "more than 5 redirects", "check the URL"),
        ("/away", &away, "use the URL on that server; headers may contain secrets"),
        ("/nowhere", "the server returned an invalid URL: the URL is not valid", ""),
        ("/bare", "304 Not Modified", "use the URL that the server redirects to"),
    ] {
        let err = http.get(server.url(path)).send().await.unwrap_err();
        check(&err, &format!("GET {}: {message}", server.url("/…")), help);
    }
    let err = http.post(server.url("/old")).send().await.unwrap_err();
    assert_eq!(err.status().unwrap(), 303);
    assert_eq!(other.requests(), []);
}

#[tokio::test]
async fn unchanged_response_is_taken_from_the_cache() {
    let server = Server::http(|request| {
        let tag = if request.headers.contains_key("x-new") { "\"b\"" } else { "\"a\"" };
        if request.headers.get("if-none-match").is_some_and(|have| have == tag) {
            return Reply::new(304, "");
        }
        Reply::ok(format!("[{tag}]")).header("etag", tag)
    });
    let http = client(json!({}));
    let mut seen = Vec::new();
    for is_new in [false, false, true, true, false] {
        let request = http.get(server.url("/")).revalidated();
        let request = if is_new { request.header("x-new", "1") } else { request };
        let answer = request.send().await.unwrap();
        seen.push((answer.json::<Vec<String>>().unwrap().remove(0), answer.is_unchanged()));
    }
    let expected = [("a", false), ("a", true), ("b", false), ("b", true), ("a", false)];
    assert_eq!(seen, expected.map(|(tag, is_unchanged)| (tag.to_owned(), is_unchanged)));
    http.get(server.url("/")).send().await.unwrap();
    assert!(!server.requests().last().unwrap().headers.contains_key("if-none-match"));
}

/// The codes are those in AWS's lists of common errors, and on Compute Engine's page about rate quotas.
#[tokio::test]
async fn only_a_refusal_that_is_not_throttling_is_a_denial() {
    for (status, body, is_denied) in [
        (401, "", true),
        (403, "", true),
        (403, "<Code>RequestThrottled</Code>", false),
        (403, r#"{"error":{"errors":[{"reason":"rateLimitExceeded"}]}}"#, false),
        (400, r#"{"__type":"AccessDeniedException"}"#, true),
        (400, r#"{"__type":"ClusterNotFoundException"}"#, false),
        (404, "", false),
    ] {
        let server = Server::http(move |_| Reply::new(status, body));
        let err = client(json!({})).get(server.url("/")).send().await.unwrap_err();
        assert_eq!((err.is_denied(), err.reason().is_denied()), (is_denied, is_denied), "{status} {body}");
    }
}

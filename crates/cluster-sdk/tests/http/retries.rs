//! Retries, and `Retry-After`.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use cluster_sdk::serde_json::json;
use test_support::server::{Reply, Server};
use tokio::time::{Instant, sleep};

use super::{check, client};

/// Starts a server whose first responses have an error status.
fn failing(times: usize, status: u16) -> Server {
    let count = AtomicUsize::new(0);
    Server::http(move |_| {
        if count.fetch_add(1, Ordering::Relaxed) < times { Reply::new(status, "") } else { Reply::ok("{}") }
    })
}

#[tokio::test(start_paused = true)]
async fn temporary_errors_are_retried() {
    for status in [500, 502, 503, 504] {
        let server = failing(2, status);
        client(json!({})).get(server.url("/")).send().await.unwrap();
        assert_eq!(server.requests().len(), 3);
    }
    let server = failing(9, 502);
    let err = client(json!({ "retries": 1 })).get(server.url("/")).send().await.unwrap_err();
    check(
        &err,
        &format!("GET {}: 502 Bad Gateway (2 attempts)", server.url("/")),
        "read the log of the server",
    );
    assert!(err.is_temporary());
}

#[tokio::test]
async fn permanent_errors_and_post_requests_are_not_retried() {
    for status in [400, 401, 404, 501] {
        let server = failing(9, status);
        let err = client(json!({})).get(server.url("/")).send().await.unwrap_err();
        assert_eq!((err.status().unwrap().as_u16(), server.requests().len()), (status, 1));
    }
    let server = failing(1, 503);
    let http = client(json!({}));
    http.post(server.url("/")).send().await.unwrap_err();
    assert_eq!(server.requests().len(), 1);
    let server = failing(1, 503);
    http.post(server.url("/")).repeatable().send().await.unwrap();
    assert_eq!(server.requests().len(), 2);
}

#[tokio::test]
async fn long_retry_after_pauses_all_requests_to_the_server() {
    let server = Server::http(|request| match request.line.as_str() {
        "GET /long" => Reply::new(429, "slow down").header("retry-after", "120"),
        _ => Reply::ok("{}"),
    });
    let http = client(json!({ "retries": 1 }));
    let err = http.get(server.url("/long")).send().await.unwrap_err();
    assert_eq!(err.retry_after().unwrap().as_secs(), 120);
    check(&err, &format!("GET {}: 429 Too Many Requests: slow down", server.url("/…")), "raise the interval");
    let err = http.get(server.url("/other")).send().await.unwrap_err();
    check(&err, &format!("GET {}: the server accepts no request for ", server.url("/…")), "");
    assert!(err.is_temporary() && err.retry_after().unwrap().as_secs() > 60);
    assert_eq!(server.requests().len(), 1);
    // Other clients and other servers are not paused.
    client(json!({})).get(server.url("/other")).send().await.unwrap();
    http.get(Server::http(|_| Reply::ok("{}")).url("/")).send().await.unwrap();
}

/// With a paused clock of tokio, delays take no time, and responses do not time out.
#[tokio::test(start_paused = true)]
async fn delays_take_no_time_with_a_paused_clock() {
    let server = Server::http(|request| match request.line.as_str() {
        "GET /quiet" => Reply::new(503, "").header("retry-after", "3600"),
        "GET /busy" => Reply::new(502, "").header("retry-after", "4"),
        _ => Reply::ok("{}"),
    });
    let begin = Instant::now();
    let http = client(json!({ "retries": 4 }));
    http.get(server.url("/busy")).send().await.unwrap_err();
    assert_eq!(server.requests().len(), 5);
    assert_eq!(begin.elapsed().as_secs(), 4 * 4);
    let err = client(json!({})).get(server.url("/quiet")).send().await.unwrap_err();
    assert_eq!(err.retry_after(), Some(Duration::from_secs(3600)));
    let mut refused = 0;
    while let Err(err) = http.get(server.url("/")).send().await {
        refused += 1;
        sleep(err.retry_after().unwrap()).await;
    }
    assert_eq!((refused, server.requests().len()), (1, 7));
}

//! Responses that are read while they arrive.

use std::{
    io::Write as _,
    sync::{Mutex, mpsc},
    time::Duration,
};

use cluster_sdk::serde_json::json;
use test_support::server::{Reply, Server};
use tokio::time::timeout;

use super::{answer, check, client};

#[tokio::test]
async fn a_line_survives_a_dropped_future_and_the_timeout_of_the_request() {
    let (parts, received) = mpsc::channel::<&str>();
    let received = Mutex::new(received);
    let server = Server::raw(move |mut stream| {
        answer(&mut stream, b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\none\r\n\ntw")?;
        received.lock().unwrap().iter().try_for_each(|part| stream.write_all(part.as_bytes()))
    });
    let mut lines = client(json!({ "timeout": "2s" })).get(server.url("/")).lines().await.unwrap();
    assert_eq!(lines.next().await.unwrap().unwrap().bytes(), b"one");
    assert!(timeout(Duration::from_millis(2_100), lines.next()).await.is_err());
    parts.send("o\n").unwrap();
    assert_eq!(lines.next().await.unwrap().unwrap().bytes(), b"two");
    drop(parts);
    assert!(lines.next().await.unwrap().is_none());
}

#[tokio::test]
async fn refusals_and_long_or_incomplete_lines_are_errors() {
    let http = client(json!({ "body_bytes_max": 4 }));
    let server = Server::http(|_| Reply::new(403, "no"));
    let error = http.get(server.url("/")).lines().await.unwrap_err();
    check(&error, "403 Forbidden: no", "give the token the right to read this");
    for (body, message, help) in [
        ("1234\n12345\n", "a line has more than 4 bytes", "raise body_bytes_max"),
        ("1234\n12345", "a line has more than 4 bytes", "raise body_bytes_max"),
        ("1234\n12", "the response ends within a line", ""),
    ] {
        let server = Server::http(move |_| Reply::ok(body));
        let mut lines = http.get(server.url("/")).lines().await.unwrap();
        assert_eq!(lines.next().await.unwrap().unwrap().bytes(), b"1234");
        check(&lines.next().await.unwrap_err(), message, help);
    }
}

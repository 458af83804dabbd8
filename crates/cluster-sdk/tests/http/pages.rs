//! Lists that are split into pages.

use cluster_sdk::{
    http::Pagination,
    serde_json::{Value, json},
};
use test_support::server::{ReceivedRequest, Reply, Server};

use super::{check, client};

/// Returns the number of the requested page. The list has three pages.
fn page(request: &ReceivedRequest) -> usize {
    let (_, page) = request.line.rsplit_once("page=").unwrap_or(("", "1"));
    page.parse().unwrap()
}

/// Serves a list. `next` returns the body's reference to the next page, and a header.
fn list(next: impl Fn(usize) -> (Value, Option<(&'static str, String)>) + Send + Sync + 'static) -> Server {
    Server::http(move |request| {
        let number = page(request);
        let (body, header) = if number < 3 { next(number + 1) } else { (Value::Null, None) };
        let body = json!({ "items": [number], "meta": { "next": body } }).to_string();
        header.iter().fold(Reply::ok(body), |reply, (name, value)| reply.header(name, value))
    })
}

fn token() -> Pagination {
    Pagination::Token { pointer: "/meta/next".to_owned(), query: "page".to_owned() }
}

/// The other parameters of the query stay.
#[tokio::test]
async fn all_paginations_return_the_complete_list() {
    let header = Pagination::Header { header: "X-Next".to_owned(), query: "page".to_owned() };
    for (server, next) in [
        (
            list(|next| (Value::Null, Some(("link", format!("</l?a=b&page={next}>; rel=\"next\""))))),
            Pagination::Link,
        ),
        (list(|next| (json!(format!("?a=b&page={next}")), None)), Pagination::Url("/meta/next".to_owned())),
        (list(|next| (json!(next), None)), token()),
        (list(|next| (json!(next.to_string()), None)), token()),
        (list(|next| (Value::Null, Some(("x-next", next.to_string())))), header),
    ] {
        let request = client(json!({ "bearer": "hunter2" })).get(server.url("/l?a=b"));
        assert_eq!(request.list::<usize>("/items", next.clone()).await.unwrap(), [1, 2, 3], "{next:?}");
        let lines: Vec<_> = server.requests().into_iter().map(|request| request.line).collect();
        assert_eq!(lines, ["GET /l?a=b", "GET /l?a=b&page=2", "GET /l?a=b&page=3"]);
        assert!(server.requests().iter().all(|request| request.headers["authorization"] == "Bearer hunter2"));
    }
}

#[tokio::test]
async fn failed_page_ends_the_list() {
    let server = Server::http(|request| match page(request) {
        1 => Reply::ok(r#"{ "items": [1], "meta": { "next": 2 } }"#),
        _ => Reply::new(500, ""),
    });
    let http = client(json!({ "retries": 0 }));
    let mut pages = http.get(server.url("/l")).pages(token());
    assert!(pages.next().await.unwrap().is_some());
    let message = format!("GET {}: 500 Internal", server.url("/…"));
    check(&pages.next().await.unwrap_err(), &message, "read the log of the server");
    assert!(pages.next().await.unwrap().is_none());
    assert!(http.get(server.url("/l")).list::<usize>("/items", token()).await.is_err());
    let err = http.get(server.url("/l")).list::<usize>("/itms", token()).await.unwrap_err();
    check(&err, "unexpected response: there is nothing at \"/itms\"", "check the URL");
}

#[tokio::test]
async fn invalid_next_pages_are_errors() {
    let other = Server::http(|_| Reply::ok("[]"));
    let elsewhere = other.url("/?page=2");
    let server = Server::http(move |request| {
        let next = match request.line.as_str() {
            "GET /away" => json!(elsewhere),
            "GET /self" => json!("/self"),
            "GET /list" => json!([1]),
            line => json!(format!("/on?page={}", line.len() + page(request))),
        };
        Reply::ok(json!({ "items": [], "next": next }).to_string())
    });
    let http = client(json!({ "bearer": "hunter2" }));
    for (path, message, help) in [
        ("/away", "the next page is on another server: http", ""),
        ("/self", "the page names itself as the next page", "check the URL"),
        ("/list", "/next is neither a string nor a number", "check the URL"),
        ("/on", "more than 1000 pages", ""),
    ] {
        let request = http.get(server.url(path));
        let err = request.list::<usize>("/items", Pagination::Url("/next".to_owned())).await.unwrap_err();
        check(&err, message, help);
    }
    assert_eq!(other.requests(), []);
}

use std::sync::atomic::{AtomicUsize, Ordering};

use cluster_core::Health;
use cluster_sdk::{config, serde_json::json, testing::TestHost};
use test_support::server::{Reply, Server};

use super::*;
use crate::{
    Http,
    testing::{check_config, check_failure, names, text, view, with},
};

fn start(api: &Server, token: &Value) -> TestHost {
    let config =
        json!({ "url": api.url("/"), "interval": "100ms", "headers": { "x-api": "1" }, "token": token });
    TestHost::discover::<Http>(config).unwrap()
}

/// Starts a server that issues the tokens `secret-0`, `secret-1` and so on.
fn issuer() -> Server {
    let issued = AtomicUsize::new(0);
    Server::http(move |_| {
        let token = format!("secret-{}", issued.fetch_add(1, Ordering::Relaxed));
        Reply::ok(json!({ "access_token": token, "expires_in": 3600 }).to_string())
    })
}

#[tokio::test]
async fn renews_a_token_after_half_of_its_lifetime() {
    for (output, seconds) in [
        (r#"{ "access_token": "hunter2", "expires_in": 3600 }"#, 1800),
        (r#"{ "access_token": "hunter2", "expires_in": "600" }"#, 300),
        (r#"{ "access_token": "hunter2", "expires_in": 18446744073709551615 }"#, 3600),
        (r#"{ "access_token": "hunter2" }"#, 60),
        ("hunter2", 60),
    ] {
        let config = config::parse(json!({ "command": ["echo", output] })).unwrap();
        let mut source = TokenSource::new(config, HttpOptions::default());
        let now = Instant::now();
        source.renew(now).await.unwrap();
        assert_eq!(source.current(now + Duration::from_secs(seconds - 1)), Some(Secret::inline("hunter2")));
        assert_eq!(source.current(now + Duration::from_secs(seconds)), None);
    }
}

#[test]
fn replaces_a_refused_token_without_a_failed_lookup() {
    let requests = AtomicUsize::new(0);
    let api = Server::http(move |_| match requests.fetch_add(1, Ordering::Relaxed) {
        1 => Reply::new(401, ""),
        request => Reply::ok(format!("n{request}@h")),
    });
    let issuer = issuer();
    let host = start(&api, &json!({ "url": issuer.url("/") }));
    for name in ["n0@h", "n2@h", "n3@h"] {
        assert_eq!(names(&view(&host)), [name]);
    }
    let sent: Vec<_> =
        api.requests().iter().map(|request| request.headers["authorization"].clone()).collect();
    assert_eq!(sent[..4], [0, 0, 1, 1].map(|number| format!("Bearer secret-{number}")));
    assert_eq!(host.status().unwrap().counters.get("failed_rounds").copied().unwrap_or_default(), 0);
    assert!(!issuer.requests()[0].headers.contains_key("x-api"));
}

/// The issuer answers only once.
#[test]
fn a_failed_renewal_matters_only_once_the_token_is_no_longer_valid() {
    let is_revoked = std::sync::Arc::new(AtomicUsize::new(0));
    let revoked = std::sync::Arc::clone(&is_revoked);
    let requests = AtomicUsize::new(0);
    let api = Server::http(move |_| {
        // A single 401 makes the strategy renew its token early.
        let is_refused = requests.fetch_add(1, Ordering::Relaxed) == 1 || revoked.load(Ordering::Relaxed) > 0;
        if is_refused { Reply::new(401, "") } else { Reply::ok("a@h") }
    });
    let issued = AtomicUsize::new(0);
    let issuer = Server::http(move |_| match issued.fetch_add(1, Ordering::Relaxed) {
        0 => Reply::ok(r#"{ "access_token": "hunter2", "expires_in": 3600 }"#),
        _ => Reply::new(400, ""),
    });

    let host = start(&api, &json!({ "url": issuer.url("/") }));
    for _ in 0..3 {
        assert_eq!(names(&view(&host)), ["a@h"]);
    }
    let statuses = host.statuses();
    assert!(statuses.iter().all(|status| status.health != Health::Degraded), "{statuses:?}");
    assert!(
        statuses.iter().filter_map(|it| it.reason.as_ref()).any(|it| text(it).contains("cannot get a token"))
    );

    is_revoked.store(1, Ordering::Relaxed);
    let status = host.wait_for_status(|status| status.health == Health::Degraded).unwrap();
    assert!(text(&status.reason.unwrap()).starts_with("cannot get a token"));
}

#[tokio::test]
async fn a_token_is_kept_until_it_expires() {
    let output = r#"{ "access_token": "hunter2", "expires_in": 600 }"#;
    let config = config::parse(json!({ "command": ["echo", output] })).unwrap();
    let mut source = TokenSource::new(config, HttpOptions::default());
    let now = Instant::now();
    source.renew(now).await.unwrap();

    assert_eq!(source.unexpired(now + Duration::from_secs(599)), Some(Secret::inline("hunter2")));
    assert_eq!(source.unexpired(now + Duration::from_secs(600)), None);
}

#[test]
fn a_refusal_shows_neither_the_token_nor_the_form() {
    let echo = Server::http(|request| {
        Reply::new(401, request.headers.get("authorization").unwrap_or(&request.body).clone())
    });
    let issuer = issuer();
    for (url, end) in [
        (issuer.url("/"), "401 Unauthorized: Bearer ***; set a valid token"),
        (echo.url("/"), "401 Unauthorized; check token.url, token.headers and token.form"),
    ] {
        let host = start(&echo, &json!({ "url": url, "form": { "key": "secret/1" } }));
        let status = host.wait_for_status(|status| status.health == Health::Denied).unwrap();
        let reason = text(&status.reason.unwrap());
        assert!(reason.ends_with(end) && !reason.contains("secret"), "{reason}");
    }
}

#[test]
fn sends_no_request_without_a_token() {
    let api = Server::http(|_| Reply::ok("[]"));
    let host = start(&api, &json!({ "command": ["sh", "-c", "echo hunter2; exit 1"] }));
    check_failure(&host, "cannot get a token: \"sh\" failed", "without any output");
    assert!(api.requests().is_empty());
}

#[test]
fn rejects_other_output_without_showing_it() {
    for output in
        ["", "a\nhunter2", "\"hunter2\"", r#"{"accessToken":"hunter2"}"#, r#"{"access_token":"hunter2"#]
    {
        let reason = Token::parse(output.as_bytes(), Instant::now()).unwrap_err();
        assert!(!text(&reason).contains("hunter2"));
    }
}

#[test]
fn rejects_invalid_options() {
    let url = "http://127.0.0.1/";
    for (options, error) in [
        (json!({ "token": {} }), "token: set exactly one"),
        (json!({ "token": { "url": url, "command": ["a"] } }), "token: set exactly one"),
        (json!({ "token": { "command": [] } }), "token.command: is empty"),
        (json!({ "token": { "command": ["a"], "form": { "a": "b" } } }), "token.form: has no effect"),
        (json!({ "token": { "url": url, "headers": { "Host": "a" } } }), "token.headers.Host: is set"),
        (json!({ "token": { "url": url }, "bearer": "a" }), "token: is not allowed"),
        (json!({ "token": { "url": url }, "headers": { "Authorization": "a" } }), "token: is not allowed"),
    ] {
        check_config("http", with(json!({ "url": url }), options), &[error]);
    }
    let errors = config::parse::<crate::HttpConfig>(json!({ "url": url, "token": "hunter2" })).unwrap_err();
    let errors = format!("{errors:?}");
    assert!(errors.contains("use bearer") && !errors.contains("hunter2"), "{errors}");
}

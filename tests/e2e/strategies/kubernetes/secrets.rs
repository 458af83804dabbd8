//! No output contains a token or a password, whatever fails and however much is logged.

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use test_apiserver::{Kind, Verb};

use super::{A, B, C, Site, TOKEN, access::Kubeconfig, config, run, wait_health};
use crate::harness::{host::Host, relay::Relay};

const PASSWORD: &str = "pr0xy-p4ssword";
const SECOND: &str = "t0ken-that-came-later";
const WRONG: &str = "t0ken-that-is-not-valid";

/// Returns the log, the responses of the API, and the output of all commands.
fn all_output(host: &Host) -> String {
    let mut all = host.log();
    for path in
        ["/v1/topologies", "/v1/members", "/v1/events?since=0&follow=false", &format!("/v1/members/{B}")]
    {
        all += host.client().get(path).unwrap().body();
    }
    for event in &host.view().events {
        all += &event.to_string();
    }
    for command in ["topologies", "members", "events --since 0", &format!("explain {B}")] {
        all += &run(host, command);
        all += &run(host, &format!("{command} --json"));
    }
    all
}

/// Checks that no output contains these secrets or the proxy password, in plain or encoded form.
#[track_caller]
fn check_hidden(host: &Host, secrets: &[&str]) {
    let all = all_output(host);
    assert!(all.contains("TRACE") && all.contains(B), "the log level is not trace: {all}");
    let credentials = format!("user:{PASSWORD}");
    for secret in secrets.iter().copied().chain([credentials.as_str()]) {
        for form in [secret.to_owned(), BASE64.encode(secret), secret.replace('-', "%2D")] {
            let line = all.lines().find(|line| line.contains(&form));
            assert_eq!(line, None, "the output contains {form}");
        }
    }
}

fn launch(site: &Site, options: &str) -> Host {
    let text = config(A, "connect = \"none\"", options);
    site.launch(text, &[("CLUSTER_HOST_LOG", "trace"), ("RUST_LOG", "trace")])
}

/// With log level trace, a proxy with a password, and each kind of refusal.
#[test]
fn prints_no_secrets_of_the_service_account() {
    let site = Site::new();
    site.publish([A, B]);
    let proxy = Relay::proxy();
    let options =
        format!("{}proxy_url = \"http://user:{PASSWORD}@{}\"\n", site.access_options(), proxy.address());
    let host = launch(&site, &options);
    host.wait_up(&[A, B]);
    let credentials = format!("Basic {}", BASE64.encode(format!("user:{PASSWORD}")));
    assert!(
        proxy.heads().iter().any(|head| head.contains(&credentials)),
        "the proxy must receive the credentials: {:?}",
        proxy.heads()
    );
    assert!(site.api.requests().iter().all(|request| request.has_token(TOKEN)));

    site.await_watch();
    site.account.write_token(WRONG);
    site.api.end_watches();
    wait_health(&host, "denied", &["does not accept the token"]);
    assert!(site.api.requests().iter().any(|request| request.has_token(WRONG)));
    site.api.accept_tokens(&[SECOND]);
    for kind in [Kind::EndpointSlice, Kind::Endpoints] {
        site.api.deny(kind, Verb::Watch);
        site.api.deny(kind, Verb::List);
    }
    site.api.compact();
    site.account.write_token(SECOND);
    site.publish([A, B, C]);
    site.api.compact();
    wait_health(&host, "denied", &["may not list"]);
    // Endpoints stay forbidden. Otherwise, the strategy could switch to them, and this cluster has none.
    site.api.allow(Kind::EndpointSlice, Verb::Watch);
    site.api.allow(Kind::EndpointSlice, Verb::List);
    host.wait_up(&[A, B, C]);
    site.await_watch();
    site.served.rotate_ca();
    site.api.tear_watches();
    wait_health(&host, "degraded", &["certificate"]);
    site.served.stop();
    wait_health(&host, "degraded", &["cannot"]);
    check_requests_are_logged(&host, &site);
    check_hidden(&host, &[TOKEN, SECOND, WRONG, PASSWORD]);
}

/// Checks that the log has the requests, which shows that its level is trace. The HTTP client only logs that
/// a request passed its queue; its other log lines are disabled.
#[track_caller]
fn check_requests_are_logged(host: &Host, site: &Site) {
    let is_request = |line: &&str| line.contains("DEBUG") && line.contains("processing request");
    host.wait_for("the requests in the log", || {
        let logged = host.log().lines().filter(is_request).count();
        (logged >= site.api.requests().len() / 2 && logged > 2).then_some(())
    });
}

/// A kubeconfig contains the token and the proxy password, and it may be invalid.
#[test]
fn prints_no_secrets_of_a_kubeconfig() {
    let site = Site::new();
    site.publish([A, B]);
    let proxy = Relay::proxy();
    let server = format!("server: {}", site.served.url());
    let proxied = format!("{server}\n    proxy-url: http://user:{PASSWORD}@{}", proxy.address());
    let good = Kubeconfig::of(&site).with(&server, &proxied);
    let host = launch(&site, &good.option());
    host.wait_up(&[A, B]);
    site.await_watch();
    site.api.accept_tokens(&[SECOND]);
    site.api.end_watches();
    wait_health(&host, "denied", &["does not accept the token"]);
    check_hidden(&host, &[TOKEN, PASSWORD]);

    for (text, broken) in [
        ("    token: ", "    token: [5]\n    tok: "),
        ("proxy-url: http://", "proxy-url: socks5://"),
        ("proxy-url: http://user", "proxy-url: http:// user"),
        ("current-context: good", "current-context: good: bad"),
        ("    token: ", "\ttoken: "),
    ] {
        let kubeconfig = Kubeconfig::of(&site).with(&server, &proxied).with(text, broken);
        let host = launch(&site, &kubeconfig.option());
        host.wait_for("the topology to be degraded", || {
            (host.topology("t")["health"] == "degraded").then_some(())
        });
        let output = output_without_members(&host);
        assert!(!output.contains(TOKEN) && !output.contains(PASSWORD), "{output}");
    }
}

/// Returns the log and the output of commands that need no other member.
fn output_without_members(host: &Host) -> String {
    host.log()
        + &run(host, "topologies")
        + &run(host, "topologies --json")
        + &run(host, "events --since 0 --json")
}

#[test]
fn errors_in_the_configuration_contain_no_secrets() {
    let site = Site::new();
    for option in [
        format!("proxy_url = \"socks5://user:{PASSWORD}@127.0.0.1:1\"\n"),
        format!("proxy_url = \"http://user:{PASSWORD}@ 127.0.0.1\"\n"),
        format!("proxy_url = [\"http://user:{PASSWORD}@127.0.0.1\"]\n"),
        format!("kubernetes_master = \"https://user:{PASSWORD}@127.0.0.1:1\"\n"),
    ] {
        let account = format!("kubernetes_service_account_path = {:?}\n", site.account.path());
        let host = launch(&site, &format!("{account}{option}"));
        assert!(!host.wait_end().success(), "{option}");
        let log = host.log();
        assert!(log.contains("host.toml:") && !log.contains(PASSWORD), "{log}");
    }
}

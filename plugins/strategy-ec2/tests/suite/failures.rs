//! Tests of failures: the known nodes stay, and the topology shows the reason.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use serde_json::{Value, json};

use crate::{
    cloud::Cloud,
    server::{Reply, Request, Server},
    strategy_process::{KEYS, StrategyProcess},
};

const THROTTLED: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
                         <Response><Errors><Error><Code>RequestLimitExceeded</Code>\
                         <Message>Request limit exceeded.</Message></Error></Errors>\
                         <RequestID>x</RequestID></Response>";
const EXPIRED: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
                         <Response><Errors><Error><Code>RequestExpired</Code>\
                       <Message>Request has expired.</Message></Error></Errors>\
                         <RequestID>x</RequestID></Response>";

fn config(region: &str, endpoint: &str) -> Value {
    json!({
        "filters": { "tag:cluster": ["shop"] },
        "name": "{id}@{ip}",
        "regions": [region],
        "endpoint": endpoint,
        "polling_interval": "100ms",
        "page_size": 5,
    })
}

/// Starts a proxy in front of moto. If `answer` returns a reply, the request is not forwarded.
fn start_proxy(answer: impl Fn(&Request) -> Option<Reply> + Send + Sync + 'static) -> Server {
    let cloud = Cloud::shared();
    Server::start(move |request| answer(request).unwrap_or_else(|| request.forward(cloud.port())))
}

/// A throttled source gets no extra request: the lookup ends, and the next one starts at the first page.
#[test]
fn a_throttled_request_waits_for_the_next_lookup() {
    let (cloud, region) = (Cloud::shared(), "eu-west-2");
    for _ in 0..8 {
        cloud.run_tagged(region, 2, &[("cluster", "shop")]);
    }
    let requests = AtomicUsize::new(0);
    let proxy = start_proxy(move |_| {
        let is_throttled = requests.fetch_add(1, Ordering::SeqCst) == 1;
        is_throttled.then(|| Reply::new(503, THROTTLED))
    });
    let strategy = StrategyProcess::start(&config(region, &proxy.url()), &KEYS);
    assert_eq!(strategy.wait_for_view(|view| view.is_complete).nodes.len(), 16);
    let requests = proxy.requests();
    let continues = requests.iter().take(4).map(|request| request.value("NextToken").is_some());
    assert_eq!(Vec::from_iter(continues), [false, true, false, true]);
}

/// The reason contains the error code of EC2, and no list is reported.
#[test]
fn permanent_throttling_is_an_error() {
    let proxy = start_proxy(|_| Some(Reply::new(503, THROTTLED)));
    let strategy = StrategyProcess::start(&config("eu-west-2", &proxy.url()), &KEYS);
    let reason = strategy.wait_for_health("degraded");
    assert!(reason.starts_with("region eu-west-2: POST http://127.0.0.1:"), "{reason}");
    assert!(reason.contains("RequestLimitExceeded Request limit exceeded."), "{reason}");
}

/// The list is partial, and contains the nodes of the other pages. When the page is available again, the list
/// is complete.
#[test]
fn a_failed_page_makes_the_list_partial() {
    let (cloud, region) = (Cloud::shared(), "eu-west-3");
    for _ in 0..12 {
        cloud.run_tagged(region, 2, &[("cluster", "shop")]);
    }
    let failing = Arc::new(AtomicUsize::new(1));
    let is_failing = Arc::clone(&failing);
    let proxy = start_proxy(move |request| {
        let fails = is_failing.load(Ordering::SeqCst) == 1 && request.value("NextToken").is_some();
        fails.then(|| Reply::new(400, EXPIRED))
    });
    let strategy = StrategyProcess::start(&config(region, &proxy.url()), &KEYS);
    let view = strategy.view();
    assert_eq!((view.is_complete, view.nodes.len()), (false, 10));
    let reason = strategy.wait_for_health("degraded");
    assert!(reason.contains("RequestExpired Request has expired."), "{reason}");
    failing.store(0, Ordering::SeqCst);
    let view = strategy.wait_for_view(|view| view.is_complete);
    assert_eq!(view.nodes.len(), 24);
    assert_eq!(strategy.wait_for_health("running"), "");
}

#[test]
fn a_failed_region_spoils_only_its_own_list() {
    let (cloud, region) = (Cloud::shared(), "ca-central-1");
    cloud.run_tagged(region, 3, &[("cluster", "shop")]);
    let proxy = start_proxy(|request| {
        request.headers["authorization"].contains("/sa-east-1/").then(|| Reply::new(401, EXPIRED))
    });
    let mut config = config(region, &proxy.url());
    config["regions"] = json!(["sa-east-1", region]);
    let strategy = StrategyProcess::start(&config, &KEYS);
    let view = strategy.wait_for_view(|view| !view.nodes.is_empty());
    assert_eq!((view.is_complete, view.nodes.len()), (true, 3));
    assert!(strategy.wait_for_health("denied").starts_with("region sa-east-1: "));
}

#[test]
fn an_invalid_response_is_an_error_and_not_an_empty_list() {
    for body in ["{}", "<html><body>Please log in</body></html>"] {
        let proxy = start_proxy(move |_| Some(Reply::new(200, body)));
        let strategy = StrategyProcess::start(&config("eu-west-2", &proxy.url()), &KEYS);
        let reason = strategy.wait_for_health("degraded");
        assert!(reason.contains("unexpected response"), "{reason}");
    }
}

/// The first page only has an instance without an address, and the second page fails.
#[test]
fn a_skipped_instance_does_not_hide_an_error() {
    const PAGE: &str = "<DescribeInstancesResponse><nextToken>second</nextToken><reservationSet><item>\
                        <instancesSet><item><instanceId>i-1</instanceId></item></instancesSet>\
                        </item></reservationSet></DescribeInstancesResponse>";
    let ec2 = Server::start(|request| match request.value("NextToken") {
        None => Reply::new(200, PAGE),
        Some(_) => Reply::new(400, EXPIRED),
    });
    let reason = StrategyProcess::start(&config("eu-west-2", &ec2.url()), &KEYS).wait_for_health("degraded");
    assert!(reason.contains("RequestExpired"), "{reason}");
}

//! A strategy that requests a URL, with the clock of the test host.

use std::time::Duration;

use cluster_sdk::{
    Context, Discover, Node, Result, Strategy, View,
    http::{HttpClient, Url},
    schemars::JsonSchema,
    serde::Deserialize,
    serde_json::json,
    testing::TestOptions,
};
use test_support::server::{Reply, Server};

#[derive(Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde")]
#[schemars(crate = "cluster_sdk::schemars")]
struct Config {
    url: Url,
    http: HttpClient,
}

struct Cloud;

impl Discover for Cloud {
    const NAME: &'static str = "cloud";
    type Config = Config;

    fn new(_: &Config) -> Result<Self> {
        Ok(Self)
    }
    const INTERVAL: Duration = Duration::from_secs(3600);

    async fn discover(&mut self, config: &Config, _: &Context) -> Result<View> {
        let names: Vec<String> = config.http.get(&config.url).json().await?;
        Ok(View::complete(names.iter().map(|name| Node::try_new(name)).collect::<Result<Vec<_>, _>>()?))
    }
}

/// Requests take no time by the fake clock.
#[test]
fn fake_clock_stands_still_during_requests() {
    let server = Server::http(|_| Reply::ok(r#"["a@h"]"#));
    let config = json!({ "url": server.url("/"), "http": { "timeout": "1s" } });
    let host = TestOptions::with_fake_clock().discover::<Cloud>(config).unwrap();
    host.next_view().unwrap();
    assert_eq!(host.elapsed(), Duration::ZERO);
    for _ in 0..5 {
        let before = host.elapsed();
        assert_eq!(host.next_view().unwrap().nodes.len(), 1);
        let apart = host.elapsed().checked_sub(before).unwrap();
        assert!(apart > Duration::from_secs(3200) && apart < Duration::from_secs(4000), "{apart:?}");
    }
}

/// Returns how many requests a server gets in the first ten hours, if it refuses them all.
fn refused_requests(reply: fn() -> Reply) -> usize {
    let server = Server::http(move |_| reply());
    let config = json!({ "url": server.url("/"), "http": {} });
    let host = TestOptions::with_fake_clock().discover::<Cloud>(config).unwrap();
    host.run_for(10 * Cloud::INTERVAL).unwrap();
    server.requests().len()
}

/// The bodies are the examples in the API references of EC2 and ECS. Compute Engine's code follows a long message.
#[test]
fn a_throttled_source_gets_one_request_per_interval() {
    let throttling: [fn() -> Reply; 5] = [
        || {
            let message = "Quota exceeded. ".repeat(30);
            let error = json!({ "errors": [{ "message": message, "reason": "rateLimitExceeded" }] });
            Reply::new(403, json!({ "error": error }).to_string())
        },
        || Reply::new(429, ""),
        || Reply::new(503, "").header("retry-after", "1"),
        || {
            Reply::new(
                503,
                "<Response><Errors><Error><Code>RequestLimitExceeded</Code></Error></Errors></Response>",
            )
        },
        || Reply::new(400, r#"{"__type": "ThrottlingException", "message": "Rate exceeded"}"#),
    ];
    for reply in throttling {
        assert_eq!(refused_requests(reply), 10);
    }
    assert!(refused_requests(|| Reply::new(503, "")) > 50, "a restarting source is retried quickly");
}

/// Watches a URL, and fails with the first error.
struct Watch;

impl Strategy for Watch {
    const NAME: &'static str = "watch";
    type Config = Config;

    async fn run(config: Config, _: Context) -> Result<()> {
        config.http.get(&config.url).lines().await?;
        Ok(())
    }
}

#[test]
fn a_throttled_watch_is_not_restarted_before_retry_after() {
    let server = Server::http(|_| Reply::new(429, "").header("retry-after", "90"));
    let config = json!({ "url": server.url("/"), "http": {} });
    let host = TestOptions::with_fake_clock().strategy::<Watch>(config).unwrap();
    assert!(host.exit().unwrap().to_string().contains("429"));
    assert_eq!(host.elapsed().as_secs(), 90);
}

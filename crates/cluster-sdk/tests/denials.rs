//! Each kind of strategy marks an error as denied in the same way.
#![cfg(test)]

use std::time::Duration;

use cluster_sdk::{
    Context, Discover, Error, Health, Node, Reason, Registry, Result, Strategy, View,
    anyhow::anyhow,
    discover_parts,
    http::HttpClient,
    schemars::JsonSchema,
    serde::Deserialize,
    testing::{TestHost, TestOptions},
};
use serde_json::json;
use test_support::server::{Reply, Server};

#[derive(Deserialize, JsonSchema)]
struct Config {
    /// How the source fails, or a URL to fetch.
    failure: String,
}

impl Config {
    async fn error(&self) -> Error {
        let denial = Reason::new("wrong password").with_denied(true);
        match self.failure.as_str() {
            "marked" => denial.into(),
            "wrapped" => Error::from(denial).context("logging in"),
            "as context" => anyhow!("error 42").context(denial),
            "outage" => anyhow!("connection refused"),
            url => Error::from(HttpClient::default().get(url).send().await.unwrap_err()).context("fetching"),
        }
    }
}

struct Refused;

impl Discover for Refused {
    const NAME: &'static str = "poll";
    type Config = Config;

    fn new(_: &Config) -> Result<Self> {
        Ok(Self)
    }

    async fn discover(&mut self, config: &Config, _: &Context) -> Result<View> {
        Err(config.error().await)
    }
}

impl Strategy for Refused {
    const NAME: &'static str = "watch";
    type Config = Config;

    async fn run(config: Config, ctx: Context) -> Result<()> {
        // This is all that an exit without a denial leaves as the status.
        ctx.degraded("reconnecting");
        Err(config.error().await)
    }
}

impl Registry for Refused {
    const NAME: &'static str = "registry";
    type Config = Config;

    async fn connect(config: &Config, _: &str) -> Result<Self> {
        Err(config.error().await)
    }

    async fn announce(&mut self, _: &Node, _: Duration) -> Result<()> {
        Ok(())
    }

    async fn list(&mut self) -> Result<Vec<Result<Node>>> {
        Ok(Vec::new())
    }
}

/// Only the last of its regions has the configured failure. The others are down, and fill the reason.
struct Regions;

impl Discover for Regions {
    const NAME: &'static str = "regions";
    type Config = Config;

    fn new(_: &Config) -> Result<Self> {
        Ok(Self)
    }

    async fn discover(&mut self, config: &Config, ctx: &Context) -> Result<View> {
        let look_up = async |region| match region {
            0 => Ok(View::complete([])),
            9 => Err(config.error().await),
            _ => Err(anyhow!("a region is down: {region}")),
        };
        discover_parts(ctx, 0..10, look_up).await
    }
}

fn first_problem(host: &TestHost) -> Health {
    host.wait_for_status(|status| status.reason.is_some()).unwrap().health
}

#[test]
fn a_marked_error_is_denied_in_every_kind_of_strategy() {
    let server = Server::http(|_| Reply::new(401, ""));
    for (failure, expected) in [
        ("marked", Health::Denied),
        ("wrapped", Health::Denied),
        ("as context", Health::Denied),
        (&server.url("/"), Health::Denied),
        ("outage", Health::Degraded),
    ] {
        let options = TestOptions::default();
        let config = || json!({ "failure": failure });
        assert_eq!(first_problem(&options.discover::<Refused>(config()).unwrap()), expected, "{failure}");
        assert_eq!(first_problem(&options.discover::<Regions>(config()).unwrap()), expected, "{failure}");
        assert_eq!(first_problem(&options.registry::<Refused>(config()).unwrap()), expected, "{failure}");

        let watch = options.strategy::<Refused>(config()).unwrap();
        watch.exit().unwrap();
        assert_eq!(watch.status().unwrap().health, expected, "{failure}");
    }
}

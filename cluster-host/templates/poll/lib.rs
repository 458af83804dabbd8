//! Strategy `newcomer`: each address of a host name is a node.

use cluster_sdk::{
    ConfigDuration, Context, Discover, NameTemplate, Node, Placeholders, Result, View,
    anyhow::Context as _, tokio::net::lookup_host,
};
use schemars::JsonSchema;
use serde::Deserialize;

#[cfg(test)]
mod tests;

/// Nodes behind a host name. Each of its addresses is a node.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Config {
    /// Host name or address to resolve
    host: String,
    /// Template for the names of nodes
    #[serde(default = "default_name")]
    name: NameTemplate<NewcomerStrategy>,
    /// Time between two look-ups
    #[serde(default = "default_interval")]
    interval: ConfigDuration,
}

struct NewcomerStrategy;

impl Placeholders for NewcomerStrategy {
    const POSSIBLE: &'static [&'static str] = &["host", "ip"];
}

impl Discover for NewcomerStrategy {
    const NAME: &'static str = "newcomer";
    type Config = Config;

    /// Creates the state that the lookups share, such as a client. This strategy has none.
    fn new(_: &Config) -> Result<Self> {
        Ok(Self)
    }

    fn interval(config: &Config) -> std::time::Duration {
        config.interval.get()
    }

    /// Looks up the nodes once. Return an error if this fails, never an empty view.
    ///
    /// For a wrong password, return `Reason::new(…).with_denied(true)`. That keeps a new node unready.
    async fn discover(&mut self, config: &Config, ctx: &Context) -> Result<View> {
        let host = config.host.as_str();
        let found = lookup_host((host, 0))
            .await
            .with_context(|| format!("looking up {host:?}"))?;
        // An entry that gives no valid node is skipped, with a note.
        ctx.complete_view(found.map(|address| -> Result<Node> {
            let ip = address.ip().to_string();
            let name = config.name.name(&[("host", host), ("ip", &ip)])?;
            Ok(Node::new(name).address(&ip))
        }))
    }
}

fn default_name() -> NameTemplate<NewcomerStrategy> {
    NameTemplate::from_static("app@{ip}")
}

fn default_interval() -> ConfigDuration {
    ConfigDuration::from_secs(5)
}

cluster_sdk::export_plugin!(discover: [NewcomerStrategy]);

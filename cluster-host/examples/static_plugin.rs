//! Runs a host with a strategy that is part of this program. No plugin file and no plugin directory is
//! needed.
//!
//! ```text
//! cargo run --package cluster-host --example static_plugin
//! ```
#![expect(clippy::print_stdout, reason = "the example prints its results")]

use std::{error::Error, time::Duration};

use cluster_host::{Config, Host, PluginRegistry};
use cluster_sdk::{Context, Discover, Node, Result, View, schemars, serde};
use serde_json::json;
use tokio::time::timeout;

/// Options of the strategy.
#[derive(serde::Deserialize, schemars::JsonSchema)]
#[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
#[schemars(crate = "cluster_sdk::schemars")]
struct Options {
    /// Database table with the nodes.
    table: String,
}

struct Inventory;

impl Discover for Inventory {
    const NAME: &'static str = "inventory";
    type Config = Options;

    fn new(_: &Options) -> Result<Self> {
        Ok(Self)
    }

    async fn discover(&mut self, options: &Options, _: &Context) -> Result<View> {
        // A real strategy would query a database here. If it returns an error, the previous nodes stay
        // members.
        let rows = [("web", "10.0.0.7"), ("db", "10.0.0.8")];
        let nodes = rows.map(|(role, ip)| {
            let node = Node::try_new(&format!("{role}@{ip}"))?;
            Ok(node.address(ip).attribute("table", &options.table))
        });
        Ok(View::complete(nodes.into_iter().collect::<Result<Vec<_>>>()?))
    }
}

// If the crate is also built as a plugin file, use `export_plugin!` with the same list instead.
cluster_sdk::plugin!(discover: [Inventory]);

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::result::Result<(), Box<dyn Error>> {
    let config = Config::from_json(json!({
        "topologies": {
            "shop": { "strategy": "inventory", "config": { "table": "machines" }, "connect": "none" },
        },
    }))?;
    let registry = PluginRegistry::new().with_builtin(plugin())?;
    let host = Host::builder(config, registry).start()?;
    let members = timeout(Duration::from_secs(30), host.wait_up(2)).await?.ok_or("the host has stopped")?;
    for member in members.up() {
        println!(
            "{} at {} of {:?}",
            member.name,
            member.addresses.join(", "),
            member.attributes.get("table")
        );
    }
    host.stop().await;
    Ok(())
}

//! Runs a host with a connector of this program. The connector records its connections instead of making
//! them, and refuses nodes outside of a zone.
//!
//! ```text
//! cargo run --package cluster-host --example connector
//! ```
#![expect(clippy::print_stdout, reason = "the example prints its results")]

use std::{cell::RefCell, collections::BTreeSet, error::Error, time::Duration};

use cluster_host::{Config, Host, PluginRegistry};
use cluster_sdk::{Connector, ConnectorContext, Node, NodeName, Outcome, Reason, Result, schemars, serde};
use serde_json::json;
use tokio::time::timeout;

/// Options of the connector.
#[derive(serde::Deserialize, schemars::JsonSchema)]
#[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
#[schemars(crate = "cluster_sdk::schemars")]
struct Options {
    /// Zone of the nodes that may be connected.
    zone: String,
}

struct Mesh {
    zone: String,
    connections: RefCell<BTreeSet<NodeName>>,
}

impl Connector for Mesh {
    const NAME: &'static str = "mesh";
    type Config = Options;

    async fn start(options: Options, _: ConnectorContext) -> Result<Self> {
        Ok(Self { zone: options.zone, connections: RefCell::default() })
    }

    async fn connect(&self, node: &Node) -> Outcome {
        if !node.name().as_str().ends_with(&self.zone) {
            return Outcome::Unreachable(format!("{} is not in {}", node.name(), self.zone).into());
        }
        self.connections.borrow_mut().insert(node.name().clone());
        Outcome::Done
    }

    async fn disconnect(&self, node: &NodeName) -> Outcome {
        self.connections.borrow_mut().remove(node);
        Outcome::Done
    }

    async fn list(&self) -> Result<Option<Vec<NodeName>>> {
        Ok(Some(self.connections.borrow().iter().cloned().collect()))
    }
}

cluster_sdk::plugin!(connectors: [Mesh]);

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::result::Result<(), Box<dyn Error>> {
    let config = Config::from_json(json!({
        "topologies": {
            "shop": {
                "strategy": "epmd",
                "config": { "hosts": ["a@one.eu", "b@two.eu", "c@one.us"] },
                "connect": { "mesh": { "zone": "eu" } },
            },
        },
    }))?;
    let registry = PluginRegistry::new().with_builtin(strategy_epmd::plugin())?.with_builtin(plugin())?;
    let host = Host::builder(config, registry).start()?;
    // Two nodes are up, and the third one has a reason why it is not.
    let members = host.handle().wait_until(|snapshot| {
        snapshot.up().count() == 2 && snapshot.members.values().any(|member| member.reason.is_some())
    });
    let members = timeout(Duration::from_secs(30), members).await?.ok_or("the host has stopped")?;
    for member in members.members.values() {
        println!("{}: {} {}", member.name, member.state, member.reason.as_ref().map_or("", Reason::message));
    }
    host.stop().await;
    Ok(())
}

//! Runs `cluster-host` inside of a service: starts it, follows the members, changes the configuration, and
//! stops it.
//!
//! ```text
//! cargo run --package cluster-host --example embed
//! ```
#![expect(clippy::print_stdout, reason = "the example prints its results")]

use std::{error::Error, time::Duration};

use cluster_host::{
    Config, Delivery, Event, EventKind, Host, PluginRegistry, Snapshot, Subscription, TopologyName,
};
use serde_json::json;
use tokio::time::timeout;

/// Longest time to wait for the cluster.
const TIME_LIMIT: Duration = Duration::from_secs(30);

/// Returns a configuration with a fixed list of nodes. A real service uses a strategy such as `gossip`,
/// `kubernetes` or `dns`, and a connector.
fn config(nodes: &[&str]) -> Result<Config, Box<dyn Error>> {
    Ok(Config::from_json(json!({
        "node": { "name": "service@10.0.0.1", "attributes": { "role": "api" } },
        "topologies": {
            "shop": {
                "strategy": "epmd",
                "config": { "hosts": nodes },
                "connect": "none",
                "prune": { "after": "0s" },
            },
        },
    }))?)
}

/// Prints the changes of the cluster until one of them is the last one.
async fn print_changes(
    changes: &mut Subscription<Event, Snapshot>,
    is_last: impl Fn(&str) -> bool,
) -> Result<(), Box<dyn Error>> {
    loop {
        let mut lines = Vec::new();
        match timeout(TIME_LIMIT, changes.next()).await?.ok_or("the host has stopped")? {
            // A resync contains all members. It is the first delivery, and it replaces the events that a slow
            // subscriber missed.
            Delivery::Resync { snapshot, .. } => {
                lines.extend(snapshot.members.keys().map(|node| format!("member: {node}")));
                lines.push("end of the list".to_owned());
            }
            Delivery::Events(batch) => {
                for (_revision, event) in batch.iter() {
                    let change = match event.kind {
                        EventKind::NodeUp => "up",
                        EventKind::NodeDown => "down",
                        EventKind::NodeLeft => "left",
                        _ => continue,
                    };
                    lines.extend(event.node.iter().map(|node| format!("{change}: {node}")));
                }
            }
        }
        for line in &lines {
            println!("{line}");
        }
        if lines.iter().any(|line| is_last(line)) {
            return Ok(());
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    // This program contains the plugin. `PluginRegistry::scan("plugins".as_ref())` finds the plugins in a
    // directory.
    let registry = PluginRegistry::new().with_builtin(strategy_epmd::plugin())?;
    // The plugins for the second configuration below.
    let mut plugins = registry.rescan();
    let host = Host::builder(config(&["a@10.0.0.2", "b@10.0.0.3"])?, registry).start()?;

    let members = timeout(TIME_LIMIT, host.wait_up(3)).await?.ok_or("the host has stopped")?;
    println!("{} members are up", members.up().count());

    // The subscription starts with the current members. Each later change follows.
    let mut changes = host.subscribe();
    print_changes(&mut changes, |change| change == "end of the list").await?;

    // Unchanged topologies keep running.
    let changed = host.handle().apply(config(&["a@10.0.0.2", "c@10.0.0.4"])?, &mut plugins).await?;
    println!("changed topology: {}", changed.changed.iter().map(TopologyName::as_str).collect::<String>());
    print_changes(&mut changes, |change| change == "left: b@10.0.0.3").await?;

    // The strategies announce that the node leaves, the connectors disconnect, and the subscription ends.
    host.stop().await;
    println!("stopped");
    Ok(())
}

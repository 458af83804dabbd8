//! Reads the members and the topologies of a host, and the reason why a node is not connected.
//!
//! ```text
//! cargo run --package cluster-host --example members
//! ```
#![expect(clippy::print_stdout, reason = "the example prints its results")]

use std::{error::Error, time::Duration};

use cluster_host::{Config, ConnectionState, Host, NodeName, PluginRegistry, Start};
use serde_json::json;
use tokio::{net::TcpListener, time::timeout};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    // The first node accepts TCP connections. No process listens at the address of the second one.
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    let config = Config::from_json(json!({
        "topologies": {
            "shop": {
                "strategy": "epmd",
                "config": { "hosts": ["there@127.0.0.1", "gone@127.0.0.2"] },
                "connect": { "tcp": { "port": port, "hold": true } },
            },
        },
    }))?;
    // The connector `tcp` is part of `cluster-host`, and is added like any other plugin.
    let registry = PluginRegistry::new()
        .with_builtin(strategy_epmd::plugin())?
        .with_builtin(cluster_host::connectors::plugin())?;
    let host = Host::builder(config, registry).start()?;
    // Any task can use its own clone of the handle.
    let handle = host.handle().clone();

    // Waits until one node is connected, and the attempt to connect the other one has failed.
    let attempted = handle.wait_until(|snapshot| {
        let reports = snapshot.members.values().flat_map(|member| member.topologies.iter());
        let (up, others): (Vec<_>, Vec<_>) =
            reports.partition(|report| report.connection == ConnectionState::Up);
        up.len() == 1 && others.iter().any(|report| report.reason.is_some())
    });
    let snapshot = timeout(Duration::from_secs(30), attempted).await?.ok_or("the host has stopped")?;
    for member in snapshot.members.values() {
        for report in member.topologies.iter() {
            println!("{} is {}: {} by {}", member.name, member.state, report.connection, report.name);
        }
    }
    for (name, status) in snapshot.topologies.iter() {
        println!("{name} is {}", status.health);
    }

    let gone = NodeName::try_new("gone@127.0.0.2")?;
    let explanation = handle.explain(gone).await.ok_or("the node is unknown")?;
    let reason =
        explanation.member.and_then(|member| member.reason.clone()).ok_or("the node has no reason")?;
    let message = reason.message();
    println!("gone: {}", if message.contains("refused") { "connection refused" } else { message });

    // A cursor is a position in the event log. A later subscription can continue there, without missed or
    // repeated events.
    let mut subscription = handle.log().subscribe(Start::Snapshot);
    let _members = subscription.try_next();
    let cursor = subscription.cursor();
    drop(subscription);
    assert!(handle.log().subscribe(Start::After(cursor)).try_next().is_none(), "there are no new events");
    host.stop().await;
    Ok(())
}

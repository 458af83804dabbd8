//! Tests of the public API, with real nodes on loopback. They share one process, and use no fixed port.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "the helpers of tests are tests too"
)]

mod connections;
mod discovery;
#[cfg(unix)]
mod hold;
mod membership;
mod settings;
mod waits;

use std::time::Duration;

use libcluster::{Cluster, ClusterBuilder, Secret, Snapshot, Watch};
use test_support::DEADLINE;

/// Returns a builder for a node. The timeout is long, so that a busy machine gets nobody reported.
fn node(cluster: &str) -> ClusterBuilder {
    Cluster::builder(cluster, Secret::inline("a secret for the tests"))
        .ignore_hold(true)
        .bind(([127, 0, 0, 1], 0))
        .timeout(Duration::from_secs(5))
}

async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future).await.unwrap()
}

async fn wait_until(cluster: &Cluster, condition: impl FnMut(&Snapshot) -> bool) -> Snapshot {
    match tokio::time::timeout(DEADLINE, cluster.wait_until(condition)).await {
        Ok(Some(snapshot)) => snapshot,
        _ => panic!("{} still has {:#?}", cluster.name(), cluster.members()),
    }
}

async fn wait_up(cluster: &Cluster, count: usize) {
    wait_until(cluster, |snapshot| snapshot.up().count() == count).await;
}

/// Waits for a list whose endpoints have exactly these ports.
async fn wait_ports(watch: &mut Watch, ports: &[u16]) {
    let expected = Vec::from_iter(ports.iter().map(|port| format!("127.0.0.1:{port}")));
    loop {
        let list = in_time(watch.next()).await.unwrap();
        let mut addresses = Vec::from_iter(list.endpoints.into_iter().map(|endpoint| endpoint.address));
        addresses.sort();
        if addresses == expected {
            return;
        }
    }
}

//! Joins with libcluster's defaults, and prints the number of live nodes at each change.

use std::{env, net::SocketAddr};

use anyhow::{Result, bail};
use libcluster::{Cluster, Secret};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = Vec::from_iter(env::args().skip(1));
    let [address, seed] = arguments.as_slice() else {
        bail!("usage: libcluster-node IP:PORT SEED");
    };

    let cluster = Cluster::builder("bench", Secret::env("CLUSTER_SECRET"))
        .service("bench", 8080)
        .bind(address.parse::<SocketAddr>()?)
        .seeds([seed])
        .start()?;

    let mut nodes = cluster.watch("bench");
    while let Some(list) = nodes.next().await {
        println!("nodes: {}", list.endpoints.len());
    }
    Ok(())
}

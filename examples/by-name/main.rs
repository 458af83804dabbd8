//! A service whose config file picks the strategy, so that one binary runs on a laptop and in production.
//!
//! Run it as `by-name CONFIG_FILE`, with `CLUSTER_SECRET` set. README.md explains it.

#![expect(clippy::print_stdout, reason = "printing is all that this example does")]

use std::{env, error::Error, path::PathBuf};

use cluster_loader::PluginRegistry;
use config::{Config, File};
use libcluster::{Cluster, Secret, TopologyConfig};
use serde::Deserialize;

/// The application's own settings.
#[derive(Deserialize)]
struct Settings {
    /// A directory with third parties' plugin files.
    plugins: Option<PathBuf>,
    /// The network to use, such as `eth1` or `10.0.0.0/8`, if the machine has several. Without any, write `lo`.
    interface: Option<String>,
    cluster: TopologyConfig,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let file = env::args().nth(1).ok_or("usage: by-name CONFIG_FILE")?;
    let settings: Settings =
        Config::builder().add_source(File::with_name(&file)).build()?.try_deserialize()?;

    let linked = [strategy_gossip::plugin(), strategy_dns::plugin(), strategy_k8s::plugin()];
    let topology = match &settings.plugins {
        Some(directory) => settings.cluster.resolve(&PluginRegistry::scan(directory))?,
        None => settings.cluster.resolve(&linked)?,
    };

    let mut builder = Cluster::builder("shop", Secret::env("CLUSTER_SECRET"))
        .service("cache", 8080)
        .topology("default", topology);
    if let Some(interface) = &settings.interface {
        builder = builder.interface(interface);
    }
    let cluster = builder.start()?;

    let mut caches = cluster.watch("cache");
    while let Some(list) = caches.next().await {
        let names = Vec::from_iter(list.endpoints.iter().map(|endpoint| endpoint.node.as_str()));
        println!("instances: {}", names.join(" "));
    }
    Ok(())
}

//! A node that prints how its members change, and leaves when its standard input closes.
//!
//! Run it as `portable-node NAME TOPOLOGY [ADDRESS]`, with `CLUSTER_SECRET` set. `TOPOLOGY` is a
//! [`TopologyConfig`] in JSON. It prints lines such as `b@10.0.0.2 up` and `b@10.0.0.2 down frozen`. The
//! library's log goes to standard error.

#![expect(clippy::print_stdout, reason = "the tests read its output")]

use std::{env, error::Error, io, net::IpAddr};

use libcluster::{Cluster, Delivery, Member, Secret, TopologyConfig};
use tokio::task::spawn_blocking;
use tracing_subscriber::filter::LevelFilter;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt()
        .with_max_level(LevelFilter::DEBUG)
        .with_ansi(false)
        .with_writer(io::stderr)
        .init();

    let mut arguments = env::args().skip(1);
    let name = arguments.next().ok_or("the name is missing")?;
    let config: TopologyConfig = serde_json::from_str(&arguments.next().ok_or("the topology is missing")?)?;
    let topology = config.resolve(&[strategy_gossip::plugin(), strategy_dns::plugin()])?;

    let mut builder = Cluster::builder("portable", Secret::env("CLUSTER_SECRET"))
        .name(&name)
        .service("cache", 8080)
        .topology("default", topology);
    if let Some(address) = arguments.next() {
        builder = builder.bind((address.parse::<IpAddr>()?, 0));
    }
    let cluster = builder.start()?;
    println!("listening on {}", cluster.local_addr());

    tokio::select! {
        () = print_changes(&cluster) => {}
        _closed = spawn_blocking(|| io::read_to_string(io::stdin())) => {}
    }
    cluster.leave().await;
    Ok(())
}

async fn print_changes(cluster: &Cluster) {
    let mut events = cluster.events();
    while let Some(delivery) = events.next().await {
        match delivery {
            Delivery::Resync { snapshot, .. } => snapshot.up().for_each(|member| print_member(member)),
            Delivery::Events(batch) => {
                for (_revision, event) in batch.iter() {
                    match (&event.member, &event.node) {
                        (Some(member), _) => print_member(member),
                        (None, Some(node)) => println!("{node} removed"),
                        (None, None) => println!("topology: {:?}", event.status),
                    }
                }
            }
        }
    }
}

fn print_member(member: &Member) {
    let code = member.reason.as_ref().and_then(|reason| reason.code());
    println!("{} {} {}", member.name, member.state, code.map_or("", |code| code.as_str()));
}

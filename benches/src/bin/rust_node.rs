//! The Rust node of the `scale` benchmark. `benches/scale/embedded.py` describes its input and output.

#![allow(clippy::print_stdout, reason = "benchmarks print their results")]

use std::{
    convert::Infallible,
    env,
    error::Error,
    fs, io,
    net::{Ipv4Addr, SocketAddr},
    process,
    time::Duration,
};

use libcluster::{Cluster, Node, Secret, Topology};
use serde_json::Value;

const SERVICE: &str = "s0";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let file = env::args().nth(1).ok_or("usage: rust_node FILE")?;
    let entries: Vec<Value> = serde_json::from_slice(&fs::read(file)?)?;
    let nodes: Vec<Node> = entries.into_iter().map(|entry| node(&entry)).collect::<Result<_>>()?;
    let cluster = start(nodes).await?;
    let mut events = cluster.events();
    let mut local = cluster.watch("local");
    println!("{}", process::id());

    // The node has its own thread, so waiting for a line doesn't hold it up.
    let mut version = 0_u64;
    for line in io::stdin().lines() {
        let line = line?;
        let (operation, calls) = line.split_once(' ').ok_or("a line needs two words")?;
        let mut items = 0;
        for _ in 0..calls.parse::<usize>()? {
            items += match operation {
                "endpoints" => cluster.endpoints(SERVICE)?.endpoints.len(),
                "explain" => {
                    let snapshot = cluster.members();
                    let name = snapshot.members.keys().next().ok_or("there are no members")?;
                    cluster.explain(name).await.ok_or("a member is unknown")?;
                    1
                }
                "change" => {
                    version += 1;
                    cluster.set_attribute("version", &version.to_string()).await?;
                    events.next().await.ok_or("the events have ended")?;
                    local.next().await.ok_or("the watch has ended")?;
                    1
                }
                _ => return Err(format!("there is no operation {operation}").into()),
            };
        }
        println!("{items}");
    }
    Ok(())
}

/// Reads an entry in the format of the `file` strategy.
fn node(entry: &Value) -> Result<Node> {
    let text = |pointer| entry.pointer(pointer).and_then(Value::as_str).ok_or("an entry is incomplete");
    let node = Node::try_new(text("/name")?)?.address(text("/addresses/0")?);
    Ok(node.attribute("service", text("/attributes/service")?))
}

/// Starts a node, and waits until it has these members.
async fn start(nodes: Vec<Node>) -> Result<Cluster> {
    let size = nodes.len();
    let topology = Topology::new()
        .discover(move || std::future::ready(Ok::<_, Infallible>(nodes.clone())))
        .interval(Duration::from_hours(1))
        .failure_detector(false);
    let cluster = Cluster::builder("bench", Secret::inline("only for this benchmark, 0123456789abcdef"))
        .service("local", 80)
        .bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))
        .topology("long", topology)
        .start()?;

    cluster.wait_until(|snapshot| snapshot.members.len() > size).await.ok_or("the node has stopped")?;
    Ok(cluster)
}

//! Strategy `newcomer`: follows a registry over TCP.

use cluster_sdk::{
    Changes, Context, Node, Result, Strategy, View,
    anyhow::{Context as _, bail},
    tokio::{
        io::{AsyncBufReadExt as _, BufReader},
        net::TcpStream,
    },
};
use schemars::JsonSchema;
use serde::Deserialize;

#[cfg(test)]
mod tests;

/// Nodes of a registry. It sends a line `+ NAME` for each node, then a line `=`, and then a line `+ NAME` or
/// `- NAME` for each change.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Config {
    /// Address of the registry, as HOST:PORT
    registry: String,
}

struct NewcomerStrategy;

impl Strategy for NewcomerStrategy {
    const NAME: &'static str = "newcomer";
    type Config = Config;

    /// After an error, the nodes stay members, and the strategy is restarted with growing delays.
    ///
    /// For a wrong password, return `Reason::new(…).with_denied(true)`. That keeps a new node unready.
    async fn run(config: Config, ctx: Context) -> Result<()> {
        let registry = config.registry.as_str();
        let stream = TcpStream::connect(registry).await;
        let stream = stream.with_context(|| format!("connecting to the registry {registry:?}"));
        // A new node isn't ready until its strategy has said something, and an outage mustn't hold it up.
        let stream = stream.inspect_err(|error| ctx.degraded(format!("{error:#}")))?;
        let mut lines = BufReader::new(stream).lines();
        // The first report is the complete list.
        let mut list = Some(Vec::new());
        while let Some(line) = lines.next_line().await? {
            match (line.split_once(' '), &mut list) {
                (None, Some(_)) if line == "=" => {
                    ctx.report(View::complete(list.take().unwrap_or_default()))?;
                }
                (Some(("+", name)), Some(list)) => list.push(Node::try_new(name)?),
                (Some(("+", name)), None) => ctx.apply(added(Node::try_new(name)?))?,
                (Some(("-", name)), None) => ctx.apply(removed(Node::try_new(name)?))?,
                _ => bail!("registry {registry:?} sent {line:?}, which is not a valid line"),
            }
        }
        bail!("registry {registry:?} closed the connection")
    }
}

fn added(node: Node) -> Changes {
    Changes::default().with_upserts([node])
}

fn removed(node: Node) -> Changes {
    Changes::default().with_removals([node])
}

cluster_sdk::export_plugin!(strategies: [NewcomerStrategy]);

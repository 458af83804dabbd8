//! A connector that reads the state of the local node from a file.

use std::{cell::RefCell, path::PathBuf, time::Duration};

use cluster_sdk::{Connector, ConnectorContext, LocalIdentity, Node, NodeName, Outcome, Result};
use schemars::JsonSchema;
use serde::Deserialize;

/// Interval between two reads of the file.
const READ_INTERVAL: Duration = Duration::from_millis(10);

/// Reports the state of the local node from a file. It connects to each node immediately, and never
/// disconnects one.
#[derive(Debug)]
pub struct Attaching;

/// Config of [`Attaching`].
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AttachingConfig {
    /// A file with `up NAME INCARNATION`, or with the reason why the node is down
    pub file: PathBuf,
    /// Problem to report at the start
    #[serde(default)]
    pub degraded: Option<String>,
}

impl Connector for Attaching {
    const NAME: &'static str = "attaching";
    type Config = AttachingConfig;
    const CONNECTIONS_PERSIST: bool = true;
    const TRACKS_LOCAL_NODE: bool = true;

    async fn start(config: AttachingConfig, ctx: ConnectorContext) -> Result<Self> {
        if let Some(reason) = &config.degraded {
            ctx.degraded(reason);
        }
        tokio::task::spawn_local(async move {
            let last = RefCell::new(String::new());
            loop {
                let text = std::fs::read_to_string(&config.file).unwrap_or_default();
                // The file is empty while it is written.
                if !text.is_empty() && last.replace(text.clone()) != text {
                    report(&ctx, text.trim());
                }
                tokio::time::sleep(READ_INTERVAL).await;
            }
        });
        Ok(Self)
    }

    async fn connect(&self, _: &Node) -> Outcome {
        Outcome::Done
    }

    async fn disconnect(&self, _: &NodeName) -> Outcome {
        Outcome::Retained("other nodes would lose their connections".into())
    }
}

fn report(ctx: &ConnectorContext, text: &str) {
    let identity = text.strip_prefix("up ").and_then(|identity| {
        let (name, incarnation) = identity.split_once(' ')?;
        let (name, incarnation) = (name.parse().ok()?, incarnation.parse().ok()?);
        Some(LocalIdentity::new(name, incarnation).outliving_host())
    });
    match identity {
        Some(identity) => ctx.local_up(&identity),
        None => ctx.local_down(text),
    }
}

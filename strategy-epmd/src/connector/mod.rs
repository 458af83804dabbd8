//! The connector `erlang`. It asks the local BEAM node to open and close connections, which belong to that node.
//!
//! ```text
//! cluster-host == hidden connection ==> the local BEAM node == its own connections ==> other BEAM nodes
//! ```

mod config;
mod cookie;
mod doctor;
mod probe;
mod sidecar;

use cluster_sdk::{
    Check, ConfigError, Connector, ConnectorContext, LocalNode, Node, NodeName, Outcome, Result,
};

pub use self::config::{DisconnectLive, ErlangConfig};
use self::sidecar::Sidecar;

/// The connector `erlang`.
#[derive(Debug)]
pub struct Erlang(Sidecar);

impl Connector for Erlang {
    const NAME: &'static str = "erlang";
    type Config = ErlangConfig;
    const CONNECTIONS_PERSIST: bool = true;
    const TRACKS_LOCAL_NODE: bool = true;

    fn validate(config: &ErlangConfig, local: &LocalNode) -> Vec<ConfigError> {
        config.errors(local)
    }

    async fn start(config: ErlangConfig, ctx: ConnectorContext) -> Result<Self> {
        Ok(Self(Sidecar::start(config, ctx)))
    }

    async fn connect(&self, node: &Node) -> Outcome {
        self.0.connect(node.name()).await
    }

    async fn disconnect(&self, node: &NodeName) -> Outcome {
        self.0.disconnect(node).await
    }

    async fn list(&self) -> Result<Option<Vec<NodeName>>> {
        self.0.list().await.map(Some)
    }

    async fn diagnose(config: &ErlangConfig, node: Option<&Node>, local: &LocalNode) -> Vec<Check> {
        match node {
            Some(node) => doctor::check_node(config, node.name(), local).await,
            None => doctor::check_common(config, local).await,
        }
    }

    async fn stop(&self) {
        self.0.stop();
    }
}

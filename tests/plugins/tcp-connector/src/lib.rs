//! The built-in connector `tcp` in a plugin file. Its name is `tcp-from-file`, so that it does not replace
//! `tcp`.

use cluster_loader::connectors::{Tcp, TcpConfig};
use cluster_sdk::{ConfigError, Connector, ConnectorContext, LocalNode, Node, NodeName, Outcome, Result};

/// The connector `tcp` with another name. It prefers the address in the attribute `endpoint`.
#[derive(Debug)]
pub struct TcpFromFile(Tcp);

impl Connector for TcpFromFile {
    const NAME: &'static str = "tcp-from-file";
    type Config = TcpConfig;
    const USES_ADDRESSES: bool = Tcp::USES_ADDRESSES;
    const USES_ATTRIBUTES: &'static [&'static str] = &["endpoint"];

    fn validate(config: &TcpConfig, local: &LocalNode) -> Vec<ConfigError> {
        Tcp::validate(config, local)
    }

    async fn start(config: TcpConfig, ctx: ConnectorContext) -> Result<Self> {
        Tcp::start(config, ctx).await.map(Self)
    }

    async fn connect(&self, node: &Node) -> Outcome {
        match node.attribute_map().get("endpoint") {
            Some(endpoint) => self.0.connect(&Node::new(node.name().clone()).address(endpoint)).await,
            None => self.0.connect(node).await,
        }
    }

    async fn disconnect(&self, node: &NodeName) -> Outcome {
        self.0.disconnect(node).await
    }

    async fn list(&self) -> Result<Option<Vec<NodeName>>> {
        self.0.list().await
    }

    async fn stop(&self) {
        self.0.stop().await;
    }
}

cluster_sdk::export_plugin!(connectors: [TcpFromFile]);

//! Connector `wireguard`: keeps a WireGuard `[Peer]` section for each member, in a file of its own.
//!
//! Each node announces its public key and its address in the tunnel as attributes.

use std::{
    fs,
    io::ErrorKind,
    net::IpAddr,
    path::{Path, PathBuf},
};

use cluster_sdk::{
    Connector, ConnectorContext, Node, NodeName, Outcome, Result,
    anyhow::{Context as _, ensure},
};

/// Writes a file with a `[Peer]` section for each member.
#[derive(serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
struct Config {
    /// Directory for the files, which are named `NODE.conf`
    directory: PathBuf,
    /// UDP port on which the peers run WireGuard
    port: u16,
}

struct WireGuard(Config);

impl Connector for WireGuard {
    const NAME: &'static str = "wireguard";
    type Config = Config;
    // The files outlive the connector. They are named after their nodes, so `list` and `disconnect` need no other state.
    const CONNECTIONS_PERSIST: bool = true;
    // When a node rotates its key, the daemon disconnects it and connects it again.
    const USES_ATTRIBUTES: &'static [&'static str] = &["wg_key", "wg_ip"];

    async fn start(config: Config, _: ConnectorContext) -> Result<Self> {
        Ok(Self(config))
    }

    async fn connect(&self, node: &Node) -> Outcome {
        let write = || Ok(fs::write(self.file(node.name())?, self.peer(node)?)?);
        outcome(write())
    }

    async fn disconnect(&self, node: &NodeName) -> Outcome {
        outcome(self.file(node).and_then(|file| match fs::remove_file(file) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }))
    }

    async fn list(&self) -> Result<Option<Vec<NodeName>>> {
        let name = |file: &Path| file.file_name()?.to_str()?.strip_suffix(".conf")?.parse::<NodeName>().ok();
        let mut nodes = Vec::new();
        for entry in fs::read_dir(&self.0.directory)? {
            nodes.extend(name(&entry?.path()));
        }
        Ok(Some(nodes))
    }
}

impl WireGuard {
    fn file(&self, node: &NodeName) -> Result<PathBuf> {
        ensure!(!node.as_str().contains('/'), "its name can't be that of a file");
        Ok(self.0.directory.join(format!("{node}.conf")))
    }

    /// Returns a node's section. Attributes come from other machines, so each one is checked before it's written.
    fn peer(&self, node: &Node) -> Result<String> {
        let attributes = node.attribute_map();
        let attribute = |key| attributes.get(key).with_context(|| format!("it has no attribute {key}"));

        let key = attribute("wg_key")?;
        let is_base64 = key.chars().all(|it| it.is_ascii_alphanumeric() || "+/=".contains(it));
        ensure!(key.len() == 44 && is_base64, "wg_key is not a public key");
        let inner: IpAddr = attribute("wg_ip")?.parse().context("wg_ip is not an IP address")?;

        let host = node.name().host();
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        Ok(format!("[Peer]\nPublicKey = {key}\nAllowedIPs = {inner}\nEndpoint = {host}:{}\n", self.0.port))
    }
}

fn outcome(result: Result<()>) -> Outcome {
    result.map_or_else(|error| Outcome::Unreachable(format!("{error:#}").into()), |()| Outcome::Done)
}

cluster_sdk::export_plugin!(connectors: [WireGuard]);

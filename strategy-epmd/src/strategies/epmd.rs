//! Strategy `epmd`: a fixed list of nodes.

use std::{collections::BTreeSet, future};

use cluster_sdk::{
    ConfigError, Context, Host, LocalNode, Node, NodeName, Result, Strategy, View, schemars::JsonSchema,
    serde::Deserialize,
};

use super::{ignored_timeout::IgnoredTimeout, name_type};

/// Strategy `epmd`.
#[derive(Debug)]
pub struct Epmd;

/// A fixed list of nodes.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EpmdConfig {
    /// At least one node name, exactly as started, and all short or all long. It may include the local node.
    pub hosts: Vec<String>,
    /// libcluster's option, which is ignored.
    #[serde(default)]
    pub timeout: Option<IgnoredTimeout>,
}

impl Strategy for Epmd {
    const NAME: &'static str = "epmd";
    type Config = EpmdConfig;

    fn validate(config: &EpmdConfig, local: &LocalNode) -> Vec<ConfigError> {
        if config.hosts.is_empty() {
            let message = "is empty; write the names of the nodes, for example [\"a@10.0.0.5\"]";
            return vec![ConfigError::new("hosts", message)];
        }

        let mut errors = Vec::new();
        for (index, host) in config.hosts.iter().enumerate() {
            if let Some(message) = name_error(host, local) {
                errors.push(ConfigError::new(format!("hosts[{index}]"), message));
            }
        }
        errors
    }

    async fn run(config: EpmdConfig, ctx: Context) -> Result<()> {
        // A name that is written twice is one node, as in libcluster.
        let nodes = BTreeSet::from_iter(config.hosts).into_iter().map(|host| Node::try_new(&host));
        ctx.report(View::complete(nodes.collect::<Result<Vec<_>, _>>()?))?;
        // The list never changes. The connector handles the connections.
        future::pending().await
    }
}

fn name_error(host: &str, local: &LocalNode) -> Option<String> {
    // This catches names copied from Elixir or Erlang source.
    if host.starts_with(':') || host.contains(['"', '\'']) {
        let plain = host.trim_start_matches(':').replace(['"', '\''], "");
        return Some(format!("node name {host:?} is written as an atom; write {plain:?}"));
    }
    let name = match NodeName::try_new(host) {
        Ok(name) => name,
        Err(err) => return Some(err.to_string()),
    };
    match Host::of(&name) {
        Ok(host) => name_type::mismatch(host.as_str(), local),
        Err(err) => Some(format!("{host:?} {err}; {}", err.help())),
    }
}

#[cfg(test)]
mod tests;

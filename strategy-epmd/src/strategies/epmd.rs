//! Strategy `epmd`: a fixed list of nodes.

use std::{collections::BTreeSet, future};

use cluster_sdk::{
    ConfigError, Context, LocalNode, Node, NodeName, Result, Strategy, View, schemars::JsonSchema,
    serde::Deserialize,
};

use super::{ignored_timeout::IgnoredTimeout, name_type};

/// Strategy `epmd`.
#[derive(Debug)]
pub struct Epmd;

/// Options of the `epmd` strategy, a fixed list of node names. The connector connects to these nodes, and
/// queries the epmd of their hosts. libcluster connects once. Here, each node is connected as soon as it
/// runs, and again after a lost connection.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
#[schemars(crate = "cluster_sdk::schemars")]
pub struct EpmdConfig {
    /// Names of the nodes, for example `["a@10.0.0.5", "b@10.0.0.6"]`. Use the same list on all nodes; the
    /// local node may be in it. The names must be those with which the nodes were started, and all short or
    /// all long. Required, with at least one name. In libcluster, an empty list has no effect.
    pub hosts: Vec<String>,
    /// Has no effect. It is accepted for configs of libcluster, where it is the time between two connection
    /// attempts to all nodes.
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
        let invalid = |(index, host): (usize, &String)| {
            let message = name_error(host, local)?;
            Some(ConfigError::new(format!("hosts[{index}]"), message))
        };
        config.hosts.iter().enumerate().filter_map(invalid).collect()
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
    if host.starts_with(':') || host.contains(['"', '\'']) {
        let plain = host.trim_start_matches(':').replace(['"', '\''], "");
        return Some(format!("node name {host:?} is written as an atom; write {plain:?}"));
    }
    match NodeName::try_new(host) {
        Ok(name) => name_type::mismatch(name.host(), local),
        Err(err) => Some(err.to_string()),
    }
}

#[cfg(test)]
mod tests;

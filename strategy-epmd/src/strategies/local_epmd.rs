//! Strategy `local_epmd`: all nodes of this machine.

use std::{num::NonZeroU16, time::Duration};

use cluster_erlang::{EpmdClient, default_port};
use cluster_sdk::{
    ConfigDuration, ConfigError, Context, Discover, Host, HostError, LocalNode, NodeName, Result, View,
    anyhow, schemars::JsonSchema, serde::Deserialize,
};

use super::{hidden_nodes::query_name, name_type, node_lister::NodeLister};

/// Timeout for one round.
const ROUND_TIMEOUT: Duration = Duration::from_secs(5);
/// Shortest interval.
pub(super) const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Strategy `local_epmd`.
#[derive(Debug)]
pub struct LocalEpmd {
    lister: NodeLister,
}

/// Finds the nodes in this machine's epmd, except hidden ones and releases' shells and scripts: `rem-1a2b-app`,
/// `rpc-1a2b-app`, `remsh1a2b3c4d-app`, `maint1a2b3c4d-app` and `app_maint_1234`.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct LocalEpmdConfig {
    /// Time between rounds, ±10 %, at least "100ms". Failures back off to 30 s.
    pub polling_interval: ConfigDuration,
    /// epmd's port. Default: `$ERL_EPMD_PORT`, or 4369.
    pub epmd_port: Option<NonZeroU16>,
    /// All nodes' part after the `@`, which epmd doesn't store. Default: the local node's, so a watcher needs it.
    pub host: Option<String>,
}

impl Default for LocalEpmdConfig {
    fn default() -> Self {
        Self { polling_interval: ConfigDuration::from_secs(5), epmd_port: None, host: None }
    }
}

impl Discover for LocalEpmd {
    const NAME: &'static str = "local_epmd";
    type Config = LocalEpmdConfig;

    fn new(_: &LocalEpmdConfig) -> Result<Self> {
        Ok(Self { lister: NodeLister::default() })
    }

    fn interval(config: &LocalEpmdConfig) -> Duration {
        config.polling_interval.get()
    }

    fn validate(config: &LocalEpmdConfig, local: &LocalNode) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        errors.extend(interval_error(config.polling_interval));
        let error = match (&config.host, &local.name) {
            (None, None) => {
                Some("is required, because the local node has no name; set host, or give it one".to_owned())
            }
            (None, Some(_)) => None,
            (Some(host), _) => host_error(host).or_else(|| name_type::mismatch(host, local)),
        };
        errors.extend(error.map(|message| ConfigError::new("host", message)));
        errors
    }

    async fn discover(&mut self, config: &LocalEpmdConfig, ctx: &Context) -> Result<View> {
        let local = ctx.local();
        let host = config.host.as_deref().or_else(|| local.name.as_ref().map(NodeName::host));
        let host = host.ok_or_else(|| anyhow::anyhow!("the local node has no name, and host is not set"))?;
        let epmd = EpmdClient::local(config.epmd_port.map_or_else(default_port, NonZeroU16::get));

        self.lister.query_name = query_name(ctx);
        Ok(View::complete(self.lister.members(&epmd, host, ROUND_TIMEOUT).await?))
    }
}

/// Explains why a host can't be part of a node name, if it can't.
pub(super) fn host_error(host: &str) -> Option<String> {
    let error = Host::try_new(host).err()?;
    Some(match error {
        HostError::Invalid => {
            format!("{host:?} is not a valid host; write the part of the node names after the @")
        }
        _ => format!("{host:?} {error}; {}", error.help()),
    })
}

/// Rejects a polling interval that is too short.
pub(super) fn interval_error(interval: ConfigDuration) -> Option<ConfigError> {
    let message = || format!("{interval} is too short; write at least {INTERVAL_MIN:?}");
    (interval.get() < INTERVAL_MIN).then(|| ConfigError::new("polling_interval", message()))
}

#[cfg(test)]
mod tests;

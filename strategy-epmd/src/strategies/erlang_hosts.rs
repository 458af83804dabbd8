//! Strategy `erlang_hosts`: all nodes on the hosts in the file `.hosts.erlang`.

use std::{num::NonZeroU16, path::PathBuf, time::Duration};

use cluster_erlang::{EpmdClient, default_port};
use cluster_sdk::{
    ConfigDuration, ConfigError, Context, Discover, LocalNode, Reason, Result, StrategyProperties, View,
    anyhow::Context as _, discover_parts, poll_delay, schemars::JsonSchema, serde::Deserialize,
};
use tokio::task::spawn_blocking;

use super::{
    hidden_nodes::query_name,
    hosts_file::{self, ErlangEnvironment},
    ignored_timeout::IgnoredTimeout,
    local_epmd::{host_error, interval_error},
    node_lister::NodeLister,
};

/// Timeout for all queries to one host.
const HOST_TIMEOUT: Duration = Duration::from_secs(3);

/// Strategy `erlang_hosts`.
#[derive(Debug)]
pub struct ErlangHosts {
    interval: Duration,
    lister: NodeLister,
}

/// Like `local_epmd`, for each host in `.hosts.erlang`, written as `'db1.example'.` The file is reread every round, and
/// a silent host keeps its nodes.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ErlangHostsConfig {
    /// The file's path. Default: the first `.hosts.erlang` in the current directory, `$HOME` or OTP's root (`$ROOTDIR`,
    /// or through `erl`). Without one, the topology is degraded.
    #[schemars(extend("format" = "path"))]
    pub file: Option<PathBuf>,
    /// Time between rounds, ±10 %, at least "100ms".
    pub polling_interval: ConfigDuration,
    /// epmd's port. Default: `$ERL_EPMD_PORT`, or 4369.
    pub epmd_port: Option<NonZeroU16>,
    /// libcluster's option, which is ignored.
    pub timeout: Option<IgnoredTimeout>,
}

impl Default for ErlangHostsConfig {
    fn default() -> Self {
        Self { file: None, polling_interval: ConfigDuration::from_secs(5), epmd_port: None, timeout: None }
    }
}

impl Discover for ErlangHosts {
    const NAME: &'static str = "erlang_hosts";
    type Config = ErlangHostsConfig;
    // Each host has its own timeout, and the file can list many hosts.
    const TIMEOUT: Duration = Duration::MAX;

    fn new(config: &ErlangHostsConfig) -> Result<Self> {
        Ok(Self { interval: Self::interval(config), lister: NodeLister::default() })
    }

    fn interval(config: &ErlangHostsConfig) -> Duration {
        config.polling_interval.get()
    }

    fn validate(config: &ErlangHostsConfig, _: &LocalNode) -> Vec<ConfigError> {
        interval_error(config.polling_interval).into_iter().collect()
    }

    fn properties(_: &ErlangHostsConfig, _: &LocalNode) -> StrategyProperties {
        let mut properties = StrategyProperties::default();
        properties.parts_may_be_empty = true;
        properties
    }

    async fn discover(&mut self, config: &ErlangHostsConfig, ctx: &Context) -> Result<View> {
        let hosts = read(config.file.clone()).await?;
        let port = config.epmd_port.map_or_else(default_port, NonZeroU16::get);
        self.lister.query_name = query_name(ctx);

        let look_up = async |host: String| {
            if let Some(error) = host_error(&host) {
                return Err(Reason::new(error).into());
            }
            let epmd = EpmdClient { host: host.clone(), port };
            let nodes = self.lister.members(&epmd, &host, HOST_TIMEOUT).await;
            Ok(View::complete(nodes.map_err(|err| Reason::new(err.to_string()))?))
        };
        discover_parts(ctx, hosts, look_up).await
    }

    /// Keeps the interval after an error, so that a new file or the first epmd is found in the next round.
    fn next_delay(&self, _: u32, _: Duration) -> Duration {
        poll_delay(self.interval)
    }
}

/// Reads the file on a blocking thread, since the disk may be slow.
async fn read(file: Option<PathBuf>) -> Result<Vec<String>> {
    let reading = spawn_blocking(move || match file {
        Some(file) => hosts_file::read(&[file]),
        // Search again every round, because the current directory can change.
        None => hosts_file::read(&ErlangEnvironment::read().search_path()),
    });
    let hosts = reading.await.context("reading the file of hosts")?;
    Ok(hosts?)
}

#[cfg(test)]
mod tests;

//! Strategy `erlang_hosts`: all nodes on the hosts in the file `.hosts.erlang`.

use std::{collections::BTreeMap, num::NonZeroU16, path::PathBuf, time::Duration};

use cluster_sdk::{
    ConfigDuration, ConfigError, Context, Discover, LocalNode, Node, Result, View, anyhow::Context as _,
    poll_delay, schemars::JsonSchema, serde::Deserialize,
};
use futures_util::{StreamExt as _, stream};
use tokio::task::spawn_blocking;

use super::{
    hidden_nodes::query_name,
    hosts_file::{self, ErlangEnvironment},
    ignored_timeout::IgnoredTimeout,
    local_epmd::interval_error,
    node_lister::NodeLister,
};
use crate::epmd::{EpmdClient, EpmdError, default_port};

/// Maximum number of hosts that are queried at the same time.
const CONCURRENT_HOSTS_MAX: usize = 16;
/// Timeout for all queries to one host.
const HOST_TIMEOUT: Duration = Duration::from_secs(3);
/// For how many rounds a host that has never answered makes the view partial. If the strategy has just
/// restarted, that host's nodes may still be members. But a host that is gone for good mustn't block removals
/// forever.
const PARTIAL_ROUNDS_MAX: u32 = 12;
/// Maximum number of errors that are reported in full.
const REASONS_MAX: usize = 4;

/// Strategy `erlang_hosts`.
#[derive(Debug)]
pub struct ErlangHosts {
    interval: Duration,
    table: HostTable,
    lister: NodeLister,
}

/// Finds the nodes registered with epmd on each host in `.hosts.erlang`, the file behind `net_adm:world/0`.
/// It has one host per line, with quotes and a final dot: `'db1.example'.` Unlike libcluster, the strategy
/// rereads it every round. A host that doesn't answer keeps its known nodes, but one that has never answered
/// since the strategy started counts as empty after 12 rounds. Hidden nodes and shells are ignored,
/// as with `local_epmd`.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ErlangHostsConfig {
    /// Path of the file. Default, as in libcluster: the first `.hosts.erlang` in the current directory,
    /// `$HOME`, or OTP's root (`$ROOTDIR`, or found through `erl` in `$PATH`). Without a file, the topology
    /// is degraded. Not in libcluster.
    pub file: Option<PathBuf>,
    /// Time between rounds, ±10 %, at least "100ms". Replaces libcluster's `timeout`.
    pub polling_interval: ConfigDuration,
    /// epmd's port on every host. Default: `$ERL_EPMD_PORT`, or else 4369. Not in libcluster.
    pub epmd_port: Option<NonZeroU16>,
    /// Ignored. Accepted for compatibility with libcluster; use `polling_interval` instead.
    pub timeout: Option<IgnoredTimeout>,
}

/// Last known nodes of each host.
#[derive(Debug, Default)]
struct HostTable {
    /// Hosts of the file that have answered, with the nodes of their last response.
    known: BTreeMap<String, Vec<Node>>,
    /// Number of consecutive rounds in which a host was unknown.
    partial_rounds: u32,
}

/// Response of each host in one round.
type Responses = BTreeMap<String, Result<Vec<Node>, EpmdError>>;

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
        Ok(Self {
            interval: Self::interval(config),
            table: HostTable::default(),
            lister: NodeLister::default(),
        })
    }

    fn interval(config: &ErlangHostsConfig) -> Duration {
        config.polling_interval.get()
    }

    fn validate(config: &ErlangHostsConfig, _: &LocalNode) -> Vec<ConfigError> {
        interval_error(config.polling_interval).into_iter().collect()
    }

    async fn discover(&mut self, config: &ErlangHostsConfig, ctx: &Context) -> Result<View> {
        let hosts = read(config.file.clone()).await?;
        let port = config.epmd_port.map_or_else(default_port, NonZeroU16::get);
        self.lister.query_name = query_name(ctx);
        let responses = query_hosts(hosts, port, &self.lister).await;

        let (view, errors) = self.table.handle_responses(responses);
        if let Some(errors) = errors {
            ctx.degraded(errors);
        }
        view.context("no host has answered")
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

/// Queries the epmd of each host.
async fn query_hosts(hosts: Vec<String>, port: u16, lister: &NodeLister) -> Responses {
    let queries = hosts.into_iter().map(async |host| {
        let epmd = EpmdClient { host: host.clone(), port };
        let answer = lister.members(&epmd, &host, HOST_TIMEOUT).await;
        (host, answer)
    });
    stream::iter(queries).buffer_unordered(CONCURRENT_HOSTS_MAX).collect().await
}

impl HostTable {
    /// Records one round's responses. Returns the view, unless no host has ever answered, and the errors.
    fn handle_responses(&mut self, responses: Responses) -> (Option<View>, Option<String>) {
        let host_count = responses.len();
        self.known.retain(|host, _| responses.contains_key(host));

        let mut reasons = Vec::new();
        for (host, answer) in responses {
            match answer {
                Ok(nodes) => drop(self.known.insert(host, nodes)),
                // The host keeps its last known nodes: a failure is not an answer.
                Err(err) => reasons.push(err.to_string()),
            }
        }
        let errors = join_errors(reasons);
        if self.known.is_empty() {
            return (None, errors);
        }

        let is_partial = self.known.len() < host_count;
        self.partial_rounds = if is_partial { self.partial_rounds.saturating_add(1) } else { 0 };
        let nodes = self.known.values().flatten().cloned();
        let is_complete = !is_partial || self.partial_rounds > PARTIAL_ROUNDS_MAX;
        (Some(if is_complete { View::complete(nodes) } else { View::partial(nodes) }), errors)
    }
}

/// Joins the errors in the order of their hosts, up to a maximum.
fn join_errors(mut reasons: Vec<String>) -> Option<String> {
    let more = reasons.len().saturating_sub(REASONS_MAX);
    reasons.truncate(REASONS_MAX);
    if more > 0 {
        reasons.push(format!("and {more} more"));
    }
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

#[cfg(test)]
mod tests;

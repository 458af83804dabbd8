//! Trait for strategies that watch a source.

use std::future::Future;

use anyhow::Result;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use crate::{config::ConfigError, context::Context, diagnosis::Check, local::LocalNode};

/// Strategy that reports nodes at any time, for example because it watches an API or listens to the network.
///
/// If a strategy looks up its nodes at an interval, [`Discover`](crate::Discover) is simpler.
///
/// ```
/// use cluster_sdk::{Context, Node, Result, Strategy, View, schemars, serde};
///
/// #[derive(serde::Deserialize, schemars::JsonSchema)]
/// #[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
/// #[schemars(crate = "cluster_sdk::schemars")]
/// struct Config {
///     /// Names of the nodes, `name@host`
///     hosts: Vec<String>,
/// }
///
/// struct Fixed;
///
/// impl Strategy for Fixed {
///     const NAME: &'static str = "fixed";
///     type Config = Config;
///
///     async fn run(config: Config, ctx: Context) -> Result<()> {
///         let nodes = config.hosts.iter().map(|name| Node::try_new(name)).collect::<Result<Vec<_>, _>>()?;
///         ctx.report(View::complete(nodes))?;
///         std::future::pending().await
///     }
/// }
/// cluster_sdk::plugin!(strategies: [Fixed]);
/// ```
pub trait Strategy: Sized + 'static {
    /// Name in the configuration: `strategy = "NAME"`. Allowed are lower case letters, digits, `-` and `_`.
    const NAME: &'static str;
    /// Options of the strategy. Users see the doc comments of the type and its fields.
    type Config: DeserializeOwned + JsonSchema;
    /// Whether the strategy sends [`LocalNode::description`] to the other nodes. If no strategy does, checks
    /// and draining need the failure detector, and `cluster-host check` warns without it.
    const ANNOUNCES_LOCAL_NODE: bool = false;

    /// Returns errors of a config that its types cannot express.
    #[must_use]
    fn validate(config: &Self::Config, local: &LocalNode) -> Vec<ConfigError> {
        let _: (&Self::Config, &LocalNode) = (config, local);
        Vec::new()
    }

    /// Runs the strategy. When the topology stops, the future is dropped. The strategy has its own thread and
    /// current-thread runtime: neither the future nor tasks of [`tokio::task::spawn_local`] must be `Send`.
    /// Use [`tokio::task::spawn_blocking`] for blocking work.
    ///
    /// # Errors
    /// An error ends this instance. The daemon restarts it with exponential backoff, and the reported nodes
    /// stay members.
    fn run(config: Self::Config, ctx: Context) -> impl Future<Output = Result<()>>;

    /// Returns checks for `cluster-host doctor` that explain why no nodes are found, from the config to the
    /// source. It runs instead of [`Strategy::run`], for a few seconds, and must not announce the local node.
    /// Without further checks, return an empty list.
    fn diagnose(config: &Self::Config, local: &LocalNode) -> impl Future<Output = Vec<Check>> {
        let _: (&Self::Config, &LocalNode) = (config, local);
        std::future::ready(Vec::new())
    }
}

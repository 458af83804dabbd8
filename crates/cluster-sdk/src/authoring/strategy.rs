//! The trait for strategies that watch a source.

use anyhow::Result;
use cluster_types::{LocalNode, StrategyProperties};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use super::{context::Context, diagnosis::Check};
use crate::options::config::ConfigError;

/// A strategy that reports nodes whenever it likes, for example by watching an API or listening on the network.
///
/// If you only need to poll for nodes, [`Discover`](crate::Discover) is simpler.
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
#[expect(unused_variables, reason = "the default methods name their arguments for implementors")]
pub trait Strategy: Sized + 'static {
    /// The name that selects this strategy in the configuration: `strategy = "NAME"`. It may contain lowercase letters,
    /// digits, `-` and `_`.
    const NAME: &'static str;
    /// The strategy's options. The doc comments on this type and its fields are shown to users.
    type Config: DeserializeOwned + JsonSchema;
    /// Whether the strategy sends [`LocalNode::description`] to the other nodes.
    ///
    /// If no strategy does, health checks and draining depend on the failure detector, and `cluster-host check` warns
    /// if that is off.
    ///
    #[doc = include_str!("announcing.md")]
    const ANNOUNCES_LOCAL_NODE: bool = false;

    /// Checks the config for errors that its types can't rule out.
    #[must_use]
    fn validate(config: &Self::Config, local: &LocalNode) -> Vec<ConfigError> {
        Vec::new()
    }

    /// Describes the source for a valid config, and returns any warnings about that config. Don't contact the source.
    ///
    /// If you set `needs_secret`, your `secret` option can still be empty. The daemon doesn't fill it in if the config
    /// file has no top-level `secret`, if users have set `cookie_file` or `cookie_env` in your options, or under
    /// `cluster-host discover`.
    #[must_use]
    fn properties(config: &Self::Config, local: &LocalNode) -> StrategyProperties {
        StrategyProperties::default()
    }

    /// Runs the strategy. The future is dropped when the topology stops.
    ///
    /// Each strategy has its own thread and current-thread runtime, so neither this future nor tasks started with
    /// [`tokio::task::spawn_local`] need to be `Send`. Use [`tokio::task::spawn_blocking`] for blocking work.
    ///
    /// **Give every request a timeout.** To the daemon, awaiting a request that never returns looks just like a quiet
    /// source, so a strategy that was healthy would still be shown as healthy.
    ///
    /// # Errors
    /// Returning an error ends this instance, and by default the daemon restarts it with exponential backoff. Nodes
    /// that were already reported remain members. If the source has refused your credentials,
    /// [mark the error as denied](crate::Reason::with_denied).
    fn run(config: Self::Config, ctx: Context) -> impl Future<Output = Result<()>>;

    /// Returns checks that help `cluster-host doctor` explain why no nodes are found.
    ///
    /// Work outwards from the config to the source, or return an empty list if you have nothing to check. This runs
    /// instead of [`Strategy::run`], has a few seconds to finish, and must not announce the local node.
    fn diagnose(config: &Self::Config, local: &LocalNode) -> impl Future<Output = Vec<Check>> {
        std::future::ready(Vec::new())
    }
}

//! The trait for strategies that poll their source.

use std::time::Duration;

use anyhow::Result;
use cluster_types::View;
use cluster_types::{ConfigError, LocalNode, StrategyProperties};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use super::{context::Context, diagnosis::Check};

/// A strategy that polls its source. The implementing type holds any state between lookups, such as a client.
///
/// The SDK repeats the lookup at an [interval](Discover::interval) with 10% jitter, and right away if the local node's
/// name changes. After an error, it retries with exponential backoff, and known nodes remain members. If the source has
/// [throttled](Context::throttled) a request, it waits at least the interval instead. The topology's status includes the counters `rounds` and `failed_rounds`.
///
/// ```
/// use cluster_sdk::{Context, Discover, Node, Result, View, anyhow::Context as _, schemars, serde};
///
/// #[derive(serde::Deserialize, schemars::JsonSchema)]
/// #[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
/// #[schemars(crate = "cluster_sdk::schemars")]
/// struct Config {
///     /// File with one node name per line
///     path: std::path::PathBuf,
/// }
///
/// struct File;
///
/// impl Discover for File {
///     const NAME: &'static str = "file";
///     type Config = Config;
///
///     fn new(_: &Config) -> Result<Self> {
///         Ok(Self)
///     }
///
///     async fn discover(&mut self, Config { path }: &Config, ctx: &Context) -> Result<View> {
///         let text = std::fs::read_to_string(path).with_context(|| format!("reading {path:?}"))?;
///         ctx.complete_view(text.lines().map(Node::try_new))
///     }
/// }
/// cluster_sdk::plugin!(discover: [File]);
/// ```
#[expect(unused_variables, reason = "the default methods name their arguments for implementors")]
pub trait Discover: Sized + 'static {
    /// The name that selects this strategy in the configuration: `strategy = "NAME"`. It may contain lowercase letters,
    /// digits, `-` and `_`.
    const NAME: &'static str;
    /// The strategy's options. The doc comments on this type and its fields are shown to users.
    type Config: DeserializeOwned + JsonSchema;
    /// The default time from the end of one lookup to the start of the next, like libcluster's `polling_interval`.
    const INTERVAL: Duration = Duration::from_secs(5);
    /// The default time limit for one lookup.
    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Returns the time between lookups. Override this to make it configurable.
    #[must_use]
    fn interval(config: &Self::Config) -> Duration {
        Self::INTERVAL
    }

    /// Returns the time limit for one lookup. Override this if your options allow a longer one.
    ///
    /// A lookup that takes longer is dropped at its next `await` and counts as failed, so move calls that can block to
    /// `spawn_blocking`. Since that may leave a connection in any state, the next lookup gets a [new](Discover::new)
    /// strategy.
    #[must_use]
    fn timeout(config: &Self::Config) -> Duration {
        Self::TIMEOUT
    }

    /// Checks the config for errors that its types can't rule out.
    #[must_use]
    fn validate(config: &Self::Config, local: &LocalNode) -> Vec<ConfigError> {
        Vec::new()
    }

    /// Same as [`Strategy::properties`](crate::Strategy::properties).
    #[must_use]
    fn properties(config: &Self::Config, local: &LocalNode) -> StrategyProperties {
        StrategyProperties::default()
    }

    /// Creates the strategy's state each time it starts, and after a lookup has timed out. Don't contact the source here.
    ///
    /// # Errors
    /// Returning an error ends this instance, and by default the daemon restarts it with exponential backoff.
    fn new(config: &Self::Config) -> Result<Self>;

    /// Looks up the nodes once. Returning a view marks the strategy as healthy, and an error marks it as degraded, or
    /// as denied if it's [marked so](crate::Reason::with_denied).
    ///
    /// To override that, call [`Context::degraded`], [`Context::denied`] or [`Context::healthy_with_note`]. The last
    /// such call takes effect when the lookup returns, after its view has been reported. If the source has several
    /// parts, use [`discover_parts`](crate::discover_parts). To report the nodes that you found before an error, call
    /// [`Context::report`].
    ///
    /// # Errors
    /// Return an error if the source is unreachable, refuses the request or sends an invalid response. Don't return an
    /// empty view instead, as that would remove the members.
    fn discover(&mut self, config: &Self::Config, ctx: &Context) -> impl Future<Output = Result<View>>;

    /// Returns how long to wait before the next lookup. Override this if the source decides, as with a TTL.
    ///
    /// `failures` counts consecutive errors. After a success, it is 0 and `default` is the interval with jitter. After
    /// an error, `default` follows a [`Backoff`](crate::Backoff) from 500 ms up to 30 s, or up to the interval if that is longer.
    #[must_use]
    fn next_delay(&self, failures: u32, default: Duration) -> Duration {
        default
    }

    /// Same as [`Strategy::diagnose`](crate::Strategy::diagnose).
    fn diagnose(config: &Self::Config, local: &LocalNode) -> impl Future<Output = Vec<Check>> {
        std::future::ready(Vec::new())
    }
}

//! Trait for strategies that poll their source, and the polling loop.

use std::{future::Future, time::Duration};

use anyhow::Result;
use cluster_core::{Backoff, NodeName, Reason, View};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::{
    abi::table::HealthCode, config::ConfigError, context::Context, diagnosis::Check,
    error_reason::error_reason, local::LocalNode,
};

/// Strategy that polls its source. The value of the type is the state between two lookups, such as a client.
///
/// The SDK repeats the lookup at an [interval](Discover::interval) with a jitter of 10 %, and immediately if
/// the local node gets another name. After an error, it retries with exponential backoff, and the known nodes
/// stay members. The topology shows the counters `rounds` and `failed_rounds`.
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
///     async fn discover(&mut self, Config { path }: &Config, _ctx: &Context) -> Result<View> {
///         let text = std::fs::read_to_string(path).with_context(|| format!("reading {path:?}"))?;
///         Ok(View::complete(text.lines().map(Node::try_new).collect::<Result<Vec<_>, _>>()?))
///     }
/// }
/// cluster_sdk::plugin!(discover: [File]);
/// ```
pub trait Discover: Sized + 'static {
    /// Name in the configuration: `strategy = "NAME"`. Allowed are lower case letters, digits, `-` and `_`.
    const NAME: &'static str;
    /// Options of the strategy. Users see the doc comments of the type and its fields.
    type Config: DeserializeOwned + JsonSchema;
    /// Default time between the end of a lookup and the next one: the `polling_interval` of libcluster.
    const INTERVAL: Duration = Duration::from_secs(5);

    /// Returns the time between two lookups, for strategies with an option for it.
    #[must_use]
    fn interval(config: &Self::Config) -> Duration {
        let _: &Self::Config = config;
        Self::INTERVAL
    }

    /// Returns errors of a config that its types cannot express.
    #[must_use]
    fn validate(config: &Self::Config, local: &LocalNode) -> Vec<ConfigError> {
        let _: (&Self::Config, &LocalNode) = (config, local);
        Vec::new()
    }

    /// Creates the state, once for each start of the strategy. Do not contact the source here.
    ///
    /// # Errors
    /// An error ends this instance. The daemon restarts it with exponential backoff.
    fn new(config: &Self::Config) -> Result<Self>;

    /// Looks up the nodes once. A view means that the strategy is healthy, and an error that it is degraded.
    ///
    /// To report another health, call [`Context::degraded`], [`Context::denied`] or
    /// [`Context::healthy_with_note`]. The last call takes effect when the lookup returns, after its view.
    /// To report further [parts](View::of_part), or the nodes that were found before an error, call
    /// [`Context::report`].
    ///
    /// # Errors
    /// The source cannot be reached, refuses the request, or sends an invalid response. Do not return an
    /// empty view instead: it would remove the members.
    fn discover(&mut self, config: &Self::Config, ctx: &Context) -> impl Future<Output = Result<View>>;

    /// Returns the time until the next lookup, for sources that set it, as with a TTL or `Retry-After`.
    ///
    /// `failures` is the number of consecutive errors, and 0 after a success. `default` is then the interval
    /// with its jitter. After an error, it is a [`Backoff`] from 500 ms to 30 s, or to a longer interval.
    #[must_use]
    fn next_delay(&self, failures: u32, default: Duration) -> Duration {
        let _: u32 = failures;
        default
    }

    /// Same as [`Strategy::diagnose`](crate::Strategy::diagnose).
    fn diagnose(config: &Self::Config, local: &LocalNode) -> impl Future<Output = Vec<Check>> {
        let _: (&Self::Config, &LocalNode) = (config, local);
        std::future::ready(Vec::new())
    }
}

/// Repeats the lookup indefinitely.
pub(crate) async fn poll<D: Discover>(config: D::Config, ctx: Context) -> Result<()> {
    let mut strategy = D::new(&config)?;
    let interval = D::interval(&config);
    let default = Backoff::default();
    let backoff = Backoff { first: default.first.min(interval), cap: default.cap.max(interval) };
    let mut failures: u32 = 0;
    loop {
        let name = ctx.local().name;
        // A strategy that is healthy before its view arrives would appear to have no nodes.
        ctx.shared().defer_health();
        let found = strategy.discover(&config, &ctx).await;
        failures = if found.is_ok() { 0 } else { failures.saturating_add(1) };
        ctx.count("rounds", 1);
        ctx.count("failed_rounds", u64::from(found.is_err()));
        report(&ctx, found);
        let delay = match failures {
            0 => poll_delay(interval),
            _ => backoff.wait(failures, fastrand::f64()),
        };
        let _elapsed = timeout(strategy.next_delay(failures, delay), renamed(&ctx, name)).await;
    }
}

/// Returns the time between two lookups: `interval` with a jitter of 10 %, so that nodes do not poll together.
///
/// The SDK applies it to each [`Discover`]. Call it in [`Discover::next_delay`] to retry without a backoff, or in a
/// [`Strategy`](crate::Strategy) that polls only while it cannot watch its source.
///
/// ```
/// let delay = cluster_sdk::poll_delay(std::time::Duration::from_secs(10));
/// assert!((9_000..=11_000).contains(&delay.as_millis()));
/// ```
#[must_use]
pub fn poll_delay(interval: Duration) -> Duration {
    interval.mul_f64(0.9 + 0.2 * fastrand::f64())
}

/// Reports the view of a lookup, and then its health.
fn report(ctx: &Context, found: Result<View>) {
    let deferred = ctx.shared().take_deferred_health();
    let (health, reason) = match found.map(|view| ctx.report(view)) {
        Ok(Ok(())) => deferred.unwrap_or((HealthCode::RUNNING, None)),
        Ok(Err(refused)) => {
            let problem = match deferred {
                Some((health, reason)) if health != HealthCode::RUNNING => reason,
                _ => None,
            };
            (HealthCode::DEGRADED, Reason::join([refused.to_string().into()].into_iter().chain(problem)))
        }
        Err(err) => deferred.unwrap_or_else(|| (HealthCode::DEGRADED, Some(error_reason(&err)))),
    };
    ctx.shared().set_health(health, reason);
}

/// Waits until the local node has another name. Strategies derive the names of other nodes from it.
async fn renamed(ctx: &Context, name: Option<NodeName>) {
    while ctx.local().name == name {
        ctx.local_changed().await;
    }
}

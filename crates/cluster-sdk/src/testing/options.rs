//! Options for the test host.

use std::{marker::PhantomData, sync::Arc};

use serde_json::Value;
use tracing::level_filters::LevelFilter;

use super::{TestHost, recorder::Recorder};
use crate::{
    Connector, Discover, ExportDef, ExportKind, LocalNode, Registry, Strategy,
    host::{InstanceArgs, LoadedPlugin, PluginError},
    runtime::{clock::ClockControl, entry::PluginEntry, export::Plugin},
};

/// Options for starting a [`TestHost`].
///
/// ```
/// use std::time::Duration;
///
/// use cluster_sdk::{Context, Discover, Node, Result, View, testing::TestOptions};
///
/// # use cluster_sdk::{schemars, serde};
/// # #[derive(serde::Deserialize, schemars::JsonSchema)]
/// # #[serde(crate = "cluster_sdk::serde")]
/// # #[schemars(crate = "cluster_sdk::schemars")]
/// # struct Config {}
/// struct Here;
///
/// impl Discover for Here {
///     const NAME: &'static str = "here";
///     type Config = Config;
///
///     fn new(_: &Config) -> Result<Self> {
///         Ok(Self)
///     }
///
///     async fn discover(&mut self, _: &Config, _: &Context) -> Result<View> {
///         Ok(View::complete([Node::try_new("a@h")?]))
///     }
/// }
///
/// // With a fake clock, an hour takes no time.
/// let host = TestOptions::with_fake_clock().discover::<Here>(serde_json::json!({}))?;
/// assert_eq!(host.next_view()?.names(), ["a@h"]);
/// host.run_for(Duration::from_secs(3600))?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct TestOptions {
    /// The topology's name.
    pub topology: String,
    /// The local node that [`Context::local`](crate::Context::local) returns, and that a registry announces.
    pub local: LocalNode,
    /// The most verbose log level to record.
    pub log_level: LevelFilter,
    /// The most nodes that a report may contain. Larger reports fail with
    /// [`ReportError::TooMany`](crate::ReportError::TooMany).
    pub members_max: usize,
    /// Whether to use a fake clock. See [`TestOptions::with_fake_clock`].
    pub fake_clock: bool,
}

impl Default for TestOptions {
    /// Returns options with a topology named `test`, a local node named `test@127.0.0.1`, and every log level recorded.
    fn default() -> Self {
        let local = LocalNode::default()
            .with_cluster("test".to_owned())
            .with_name("test@127.0.0.1".parse().ok())
            .with_incarnation(1);
        Self {
            topology: "test".to_owned(),
            local,
            log_level: LevelFilter::TRACE,
            members_max: usize::MAX,
            fake_clock: false,
        }
    }
}

impl TestOptions {
    cluster_types::builders! {
        with_local(local: LocalNode),
        with_log_level(log_level: LevelFilter),
        with_members_max(members_max: usize),
    }

    /// Returns the default options, but with a fake clock.
    ///
    /// Time only passes while the test is waiting for something, and then it skips ahead. You can simulate hours in an
    /// instant, and durations are exact.
    ///
    /// The clock doesn't wait for the network, so requests to a server time out unless they go through
    /// `cluster_sdk::http`.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use cluster_sdk::{Context, Discover, Result, View, anyhow::bail, schemars, serde};
    /// # use cluster_sdk::testing::TestOptions;
    /// # #[derive(serde::Deserialize, schemars::JsonSchema)]
    /// # #[serde(crate = "cluster_sdk::serde")]
    /// # #[schemars(crate = "cluster_sdk::schemars")]
    /// # struct Config {}
    /// struct Down;
    /// impl Discover for Down {
    ///     const NAME: &'static str = "down";
    ///     type Config = Config;
    ///
    ///     fn new(_: &Config) -> Result<Self> {
    ///         Ok(Self)
    ///     }
    ///     const INTERVAL: Duration = Duration::from_secs(60);
    ///     async fn discover(&mut self, _: &Config, ctx: &Context) -> Result<View> {
    ///         ctx.count("tries", 1);
    ///         bail!("the service is down")
    ///     }
    /// }
    ///
    /// let host = TestOptions::with_fake_clock().discover::<Down>(serde_json::json!({}))?;
    /// host.run_for(Duration::from_secs(3600))?;
    /// let status = host.status().unwrap();
    /// assert_eq!(status.reason, Some("the service is down".into()));
    /// // The delay grows from half a second to the interval.
    /// assert!((60..100).contains(&status.counters["tries"]));
    /// assert_eq!(host.elapsed(), Duration::from_secs(3600));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn with_fake_clock() -> Self {
        Self { fake_clock: true, ..Self::default() }
    }

    /// Starts a [`Strategy`].
    ///
    /// # Errors
    /// Returns a [`PluginError`] if the config is invalid.
    pub fn strategy<S: Strategy>(&self, config: Value) -> Result<TestHost, PluginError> {
        self.start(LoadedPlugin::of_this_build::<OfStrategy<S>>(), ExportKind::Strategy, S::NAME, config)
    }

    /// Starts a [`Discover`].
    ///
    /// # Errors
    /// Returns a [`PluginError`] if the config is invalid.
    pub fn discover<D: Discover>(&self, config: Value) -> Result<TestHost, PluginError> {
        self.start(LoadedPlugin::of_this_build::<OfDiscover<D>>(), ExportKind::Strategy, D::NAME, config)
    }

    /// Starts a [`Registry`].
    ///
    /// # Errors
    /// Returns a [`PluginError`] if the config is invalid.
    pub fn registry<R: Registry>(&self, config: Value) -> Result<TestHost, PluginError> {
        self.start(LoadedPlugin::of_this_build::<OfRegistry<R>>(), ExportKind::Strategy, R::NAME, config)
    }

    /// Starts a [`Connector`].
    ///
    /// # Errors
    /// Returns a [`PluginError`] if the config is invalid.
    pub fn connector<C: Connector>(&self, config: Value) -> Result<TestHost, PluginError> {
        self.start(LoadedPlugin::of_this_build::<OfConnector<C>>(), ExportKind::Connector, C::NAME, config)
    }

    /// Starts a strategy or connector from a linked or loaded plugin.
    ///
    /// # Errors
    /// Returns a [`PluginError`] if the config is invalid, or the plugin has no such strategy or connector.
    pub fn plugin(
        &self,
        entry: &'static PluginEntry,
        kind: ExportKind,
        name: &str,
        config: Value,
    ) -> Result<TestHost, PluginError> {
        let plugin = LoadedPlugin::from_entry(entry).map_err(|err| PluginError::Unknown(err.to_string()))?;
        self.start(plugin, kind, name, config)
    }

    fn start(
        &self,
        plugin: LoadedPlugin,
        kind: ExportKind,
        name: &str,
        config: Value,
    ) -> Result<TestHost, PluginError> {
        let mut start = InstanceArgs::new(kind, name, config, &self.topology);
        start.local = self.local.clone();
        start.log_level = self.log_level;
        start.members_max = Some(self.members_max);
        if self.fake_clock {
            return self.start_with_fake_clock(plugin, &start);
        }
        let recorder = Arc::new(Recorder::new(self.members_max));
        let running = plugin.start(&start, Arc::<Recorder>::clone(&recorder))?;
        Ok(TestHost::new(running, recorder))
    }

    fn start_with_fake_clock(
        &self,
        plugin: LoadedPlugin,
        start: &InstanceArgs,
    ) -> Result<TestHost, PluginError> {
        let clock_control = ClockControl::new();
        let recorder = Arc::new(Recorder::new(self.members_max).with_clock(clock_control.clock()));
        let (running, uses_clock) =
            clock_control.start_instance(|| plugin.start(start, Arc::<Recorder>::clone(&recorder)));
        let mut host = TestHost::new(running?, recorder);
        if !uses_clock {
            let reason = "a plugin from a file has its own clock, and cannot use a fake clock";
            return Err(PluginError::Unknown(reason.to_owned()));
        }
        host.clock_control = Some(clock_control);
        Ok(host)
    }
}

struct OfStrategy<S>(PhantomData<S>);
struct OfDiscover<D>(PhantomData<D>);
struct OfRegistry<R>(PhantomData<R>);
struct OfConnector<C>(PhantomData<C>);

impl<S: Strategy> Plugin for OfStrategy<S> {
    const EXPORTS: &'static [ExportDef] = &[ExportDef::strategy::<S>()];
}

impl<D: Discover> Plugin for OfDiscover<D> {
    const EXPORTS: &'static [ExportDef] = &[ExportDef::discover::<D>()];
}

impl<R: Registry> Plugin for OfRegistry<R> {
    const EXPORTS: &'static [ExportDef] = &[ExportDef::registry::<R>()];
}

impl<C: Connector> Plugin for OfConnector<C> {
    const EXPORTS: &'static [ExportDef] = &[ExportDef::connector::<C>()];
}

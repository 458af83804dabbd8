//! Strategies without faults.

use std::{future::pending, time::Duration};

use cluster_sdk::{
    ConfigError, Context, Discover, LocalNode, Node, NodeName, Result, Strategy, View, anyhow::bail,
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{NoOptions, nodes};

/// Reports its nodes once, and waits.
#[derive(Debug)]
pub struct Fixed;

/// Config of strategies that report a fixed list.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FixedConfig {
    /// The nodes, `name@host`
    pub nodes: Vec<String>,
    /// Milliseconds until the report expires; without it, the report does not expire
    #[serde(default)]
    pub ttl: Option<u64>,
    /// Whether the list is incomplete
    #[serde(default)]
    pub partial: bool,
    /// Error to return instead of the nodes
    #[serde(default)]
    pub error: Option<String>,
}

impl FixedConfig {
    fn view(&self) -> Result<View> {
        if let Some(error) = &self.error {
            bail!("{error}");
        }
        let nodes = nodes(&self.nodes)?;
        let view = if self.partial { View::partial(nodes) } else { View::complete(nodes) };
        Ok(match self.ttl {
            Some(ttl) => view.with_ttl(Duration::from_millis(ttl)),
            None => view,
        })
    }

    fn errors(&self) -> Vec<ConfigError> {
        let error = |(index, name): (usize, &String)| {
            let err = NodeName::check(name).err()?;
            Some(ConfigError::new(format!("nodes[{index}]"), err.to_string()))
        };
        self.nodes.iter().enumerate().filter_map(error).collect()
    }
}

impl Strategy for Fixed {
    const NAME: &'static str = "fixed";
    type Config = FixedConfig;

    fn validate(config: &FixedConfig, _: &LocalNode) -> Vec<ConfigError> {
        config.errors()
    }

    async fn run(config: FixedConfig, ctx: Context) -> Result<()> {
        ctx.report(config.view()?)?;
        pending().await
    }
}

/// Finds the same nodes with each look-up.
#[derive(Debug)]
pub struct StaticList;

impl Discover for StaticList {
    const NAME: &'static str = "static_list";
    type Config = FixedConfig;

    fn new(_: &FixedConfig) -> Result<Self> {
        Ok(Self)
    }
    const INTERVAL: Duration = Duration::from_millis(20);

    fn validate(config: &FixedConfig, _: &LocalNode) -> Vec<ConfigError> {
        config.errors()
    }

    async fn discover(&mut self, config: &FixedConfig, _: &Context) -> Result<View> {
        config.view()
    }
}

/// Reports its nodes, and ends.
#[derive(Debug)]
pub struct Finishes;

impl Strategy for Finishes {
    const NAME: &'static str = "finishes";
    type Config = FixedConfig;

    async fn run(config: FixedConfig, ctx: Context) -> Result<()> {
        ctx.report(config.view()?)?;
        Ok(())
    }
}

/// Does nothing, and never ends.
#[derive(Debug)]
pub struct Slow;

impl Strategy for Slow {
    const NAME: &'static str = "slow";
    type Config = NoOptions;

    async fn run(_: NoOptions, _: Context) -> Result<()> {
        pending().await
    }
}

/// Writes many log lines, and counts.
#[derive(Debug)]
pub struct Noisy;

/// Config of [`Noisy`].
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NoisyConfig {
    /// Number of repetitions
    #[serde(default = "once")]
    pub times: u64,
}

const fn once() -> u64 {
    1
}

impl Strategy for Noisy {
    const NAME: &'static str = "noisy";
    type Config = NoisyConfig;

    async fn run(config: NoisyConfig, ctx: Context) -> Result<()> {
        for time in 0..config.times {
            tracing::error!(time, "an error");
            tracing::warn!(time, "a warning");
            tracing::info!(time, "a message");
            tracing::debug!(time, "a detail");
            tracing::trace!(time, "a trace");
            ctx.count("noises", 5);
            ctx.count("rounds", 1);
        }
        ctx.degraded("many log lines");
        pending().await
    }
}

/// Reports one node, and then many.
#[derive(Debug)]
pub struct TooMany;

/// Config of [`TooMany`].
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TooManyConfig {
    /// Number of nodes in the second report
    pub count: u32,
}

impl Strategy for TooMany {
    const NAME: &'static str = "too_many";
    type Config = TooManyConfig;

    async fn run(config: TooManyConfig, ctx: Context) -> Result<()> {
        ctx.report(View::complete([Node::try_new("first@127.0.0.1")?]))?;
        let nodes = (0..config.count).map(|number| Node::try_new(&format!("n{number}@127.0.0.1")));
        if let Err(error) = ctx.report(View::complete(nodes.collect::<Result<Vec<_>, _>>()?)) {
            tracing::warn!(%error, "report was rejected");
            ctx.degraded(error.to_string());
        }
        pending().await
    }
}

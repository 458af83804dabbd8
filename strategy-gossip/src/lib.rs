//! The `gossip` and `authenticated_gossip` strategies, in which nodes find each other through UDP heartbeats,
//! without any other service.
//!
//! This is a plugin for [`cluster-host`](https://docs.rs/cluster-host). Put its shared library in the daemon's plugin
//! directory. To use it in a Rust program instead, give [`libcluster`](https://docs.rs/libcluster)'s builder
//! [`AuthenticatedGossipOptions`] or [`GossipOptions`].
//!
//! # How it works
//!
//! `authenticated_gossip` encrypts and authenticates every datagram. `gossip` exists for older nodes, and
//! authenticates nothing. Both interoperate with libcluster; `protection.rs` and `message.rs` describe the
//! wire format.
//!
//! Beyond what libcluster does:
//!
//! - A node announces its cluster, incarnation, addresses and attributes, and when it leaves.
//! - Running nodes answer a new one immediately.
//! - Nodes without heartbeats are `down`.
//! - A heartbeat names the port of the sender's failure detector. Everything else that daemons tell each other,
//!   including the member lists of seeds, travels over the failure detector's sessions and not through this plugin.
//!
//! **Invariant:** an invalid datagram increments a counter and has no other effect. `protocol` handles
//! datagrams without I/O, and `runtime.rs` has the sockets.

mod authenticated;
mod builder;
mod cipher;
mod config;
mod etf;
#[cfg(fuzzing)]
pub mod fuzz;
mod gcm;
mod health;
mod message;
mod platform;
mod probe;
mod protection;
// Not part of the API. The cluster simulation is another crate, and runs the real protocol in virtual time.
#[doc(hidden)]
pub mod protocol;
mod record;
mod runtime;
mod timestamps;

pub use builder::{AuthenticatedGossipOptions, GossipOptions};
pub use config::Config;

use cluster_sdk::{
    Check, ConfigError, Context, LocalNode, Result, Strategy, StrategyProperties, export_plugin,
};

use crate::config::StrategyKind;

/// Strategy `gossip`.
#[derive(Debug)]
pub struct Gossip;

/// Strategy `authenticated_gossip`.
#[derive(Debug)]
pub struct AuthenticatedGossip;

impl Strategy for Gossip {
    const NAME: &'static str = "gossip";
    type Config = Config;
    const ANNOUNCES_LOCAL_NODE: bool = true;

    fn validate(config: &Config, local: &LocalNode) -> Vec<ConfigError> {
        config.errors(StrategyKind::Gossip, local)
    }

    fn properties(config: &Config, local: &LocalNode) -> StrategyProperties {
        config.for_node(local).properties(StrategyKind::Gossip, local)
    }

    async fn run(config: Config, ctx: Context) -> Result<()> {
        runtime::run(config.for_node(&ctx.local()), StrategyKind::Gossip, &ctx).await
    }

    async fn diagnose(config: &Config, local: &LocalNode) -> Vec<Check> {
        runtime::diagnosis::diagnose(&config.for_node(local), StrategyKind::Gossip, local).await
    }
}

impl Strategy for AuthenticatedGossip {
    const NAME: &'static str = "authenticated_gossip";
    type Config = Config;
    const ANNOUNCES_LOCAL_NODE: bool = true;

    fn validate(config: &Config, local: &LocalNode) -> Vec<ConfigError> {
        config.errors(StrategyKind::Authenticated, local)
    }

    fn properties(config: &Config, local: &LocalNode) -> StrategyProperties {
        config.for_node(local).properties(StrategyKind::Authenticated, local)
    }

    async fn run(config: Config, ctx: Context) -> Result<()> {
        runtime::run(config.for_node(&ctx.local()), StrategyKind::Authenticated, &ctx).await
    }

    async fn diagnose(config: &Config, local: &LocalNode) -> Vec<Check> {
        runtime::diagnosis::diagnose(&config.for_node(local), StrategyKind::Authenticated, local).await
    }
}

export_plugin!(strategies: [Gossip, AuthenticatedGossip]);

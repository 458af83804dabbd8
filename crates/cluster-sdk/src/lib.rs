//! SDK for strategies and connectors of `cluster-host`: one trait and one macro per plugin.
//!
//! A *strategy* discovers the nodes of a topology. Implement [`Discover`] to look them up at an interval, or
//! [`Strategy`] to watch a source, or [`Registry`] if the nodes announce themselves in a store. A *connector*
//! connects and disconnects nodes: implement [`Connector`]. This is a complete plugin:
//!
//! ```standalone_crate
//! use cluster_sdk::{Context, Discover, Node, Result, View, anyhow::Context as _, schemars, serde};
//!
//! /// Nodes behind one DNS name.
//! #[derive(serde::Deserialize, schemars::JsonSchema)]
//! #[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
//! #[schemars(crate = "cluster_sdk::schemars")]
//! struct Config {
//!     /// DNS name to resolve
//!     name: String,
//! }
//!
//! struct Dns;
//!
//! impl Discover for Dns {
//!     const NAME: &'static str = "dns-poll";
//!     type Config = Config;
//!
//!     fn new(_: &Config) -> Result<Self> {
//!         Ok(Self)
//!     }
//!
//!     async fn discover(&mut self, config: &Config, _ctx: &Context) -> Result<View> {
//!         let found = tokio::net::lookup_host((config.name.as_str(), 0)).await;
//!         let found = found.with_context(|| format!("resolving {}", config.name))?;
//!         let nodes = found.map(|address| Node::try_new(&format!("app@{}", address.ip())));
//!         Ok(View::complete(nodes.collect::<Result<Vec<_>, _>>()?))
//!     }
//! }
//!
//! cluster_sdk::export_plugin!(discover: [Dns]);
//! # fn main() {}
//! ```
//!
//! Set `crate-type = ["cdylib"]` in `Cargo.toml`, and `strategy = "dns-poll"` in the configuration of
//! `cluster-host`. If your crate depends on `serde` and `schemars`, the two `crate = …` lines are not
//! necessary.
//!
//! `cluster-host plugins new NAME` creates such a crate with tests, for each of these traits.
//! `docs/plugins/writing-a-strategy.md` is the guide. `cluster-host discover NAME` runs a single strategy.
//!
//! - Return an error if a lookup fails, **never an empty view**: a complete view without nodes removes all
//!   members.
//! - Each instance has its own thread and its own current-thread runtime of tokio. Types need not be `Send`.
//! - A panic ends the instance, not the daemon. Log with `tracing`.
//! - Configs are typed, and [`config::parse`] explains what is wrong with them. A [`Secret`] is never printed.
//! - With a [`NameTemplate`], the configuration can set the names of nodes: `"{basename}@{ip}"`.
//! - `cluster_sdk::http` (feature `http`) requests JSON APIs, with retries, pagination, limits, secrets and
//!   proxies.
//! - Do not block the thread for seconds: the daemon ends a plugin process that sends no keep-alives. Move
//!   such work to `tokio::task::spawn_blocking`.
//! - Do not install signal handlers.
//! - `testing::TestHost` (feature `testing`) runs strategies and connectors in tests, optionally with a fake
//!   clock.
//!
//! The module `host` (feature `host`) is for programs that load plugins. The module [`abi`] describes the binary interface.

#![cfg_attr(
    not(feature = "host"),
    allow(dead_code, reason = "only hosts use the other direction of some types")
)]

pub mod abi;
mod builders;
mod clock;
pub mod config;
mod connector;
mod connector_runtime;
mod context;
mod diagnosis;
mod discover;
mod duration;
mod environment;
mod error_reason;
mod export;
#[cfg(feature = "host")]
pub mod host;
#[cfg(feature = "http")]
pub mod http;
mod instance;
mod lifecycle;
mod local;
mod log;
mod macros;
#[cfg(feature = "watch")]
mod platform;
#[cfg(feature = "process")]
pub mod process;
mod registry;
mod report_error;
mod runtime;
mod secret;
mod strategy;
mod template;
#[cfg(feature = "testing")]
pub mod testing;
#[cfg(feature = "tls")]
pub mod tls;
#[cfg(feature = "watch")]
pub mod watch;

pub use anyhow::{self, Error, Result};
pub use cluster_core::{
    Allow, Backoff, Changes, Completeness, NODE_ENTRIES_MAX, NameError, NetworkError, Node, NodeError,
    NodeList, NodeName, Now, Reason, Report, View,
};
pub use schemars;
pub use serde;
pub use serde_json;
pub use tokio;
pub use tracing;

pub use abi::handshake::ExportKind;
pub use config::ConfigError;
pub use connector::{Connector, ConnectorContext, Operation, Outcome};
pub use context::{COUNTERS_MAX, Context, StopReason};
pub use diagnosis::{CHECKS_MAX, Check, CheckResult, DiagnosisContext};
pub use discover::{Discover, poll_delay};
pub use duration::{ConfigDuration, ConfigDurationError};
pub use environment::Environment;
pub use export::ExportDef;
pub use local::{LocalIdentity, LocalNode, LocalReport};
pub use registry::Registry;
// For the simulation of clusters.
#[doc(hidden)]
pub use registry::protocol::{Protocol as RegistryProtocol, StoreOperation};
pub use report_error::ReportError;
pub use secret::{SECRET_BYTES_MAX, Secret, SecretError};
pub use strategy::Strategy;
pub use template::{
    AnyPlaceholder, NameTemplate, NameTemplateError, Placeholders, Suggestion, TemplateValues, UnnamedError,
};

/// Compiles and runs the examples of these pages.
#[cfg(doctest)]
mod pages {
    #[doc = include_str!("../README.md")]
    struct Readme;
    #[doc = include_str!("../../../docs/plugins/writing-a-strategy.md")]
    struct Guide;
    #[doc = include_str!("../../../docs/plugins/plugin-sdk.md")]
    struct PluginSdk;
}

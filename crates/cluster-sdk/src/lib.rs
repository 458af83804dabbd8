//! Write strategy and connector plugins for [`cluster-host`](https://docs.rs/cluster-host). All it takes is one trait
//! and one macro.
//!
//! A *strategy* discovers a topology's nodes. Implement [`Discover`] to poll for them, [`Strategy`] to watch a source,
//! or [`Registry`] if the nodes announce themselves in a store. A *connector* connects and disconnects nodes, and
//! implements [`Connector`]. Here is a complete plugin:
//!
//! ```standalone_crate
//! use cluster_sdk::{Context, Discover, Node, Result, View, anyhow::Context as _, schemars, serde, tokio};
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
//! To use it, set `crate-type = ["cdylib"]` in `Cargo.toml` and `strategy = "dns-poll"` in the `cluster-host` config.
//! You can drop the two `crate = …` lines if your crate depends on `serde` and `schemars` directly.
//!
//! `cluster-host plugins new NAME` generates a crate like this, tests included, for any of these traits, and
//! `cluster-host discover NAME` runs a single strategy. For a walkthrough, see the [guide].
//!
//! # Things to know
//!
//! - If a lookup fails, return an error, **never an empty view**. A complete view with no nodes removes every member.
//! - Each instance gets its own thread and current-thread tokio runtime, so your types don't need to be `Send`.
//! - A panic takes down the instance, not the daemon. Use `tracing` for logging.
//! - Configs are typed, and [`config::parse`] explains what is wrong with them. A [`Secret`] is never printed.
//! - A [`NameTemplate`] lets users choose how nodes are named, as in `"{basename}@{ip}"`.
//! - Don't block the thread for seconds at a time, because the daemon kills a plugin process that stops sending
//!   keep-alives. Move such work to `tokio::task::spawn_blocking`.
//! - Don't install signal handlers.
//! - [`abi`] describes the binary interface.
//!
//! # Features
//!
//! None is on by default. Each one adds the module of the same name, except for `tls-lenient`.
//!
//! | Feature | Adds |
//! |---|---|
//! | `http` | a client for JSON APIs that handles retries, pagination, limits, secrets and proxies |
//! | `tls` | TLS options for a client of any protocol |
//! | `tls-lenient` | `tls::LenientVerifier`, for protocols whose clients accept more certificates than rustls |
//! | `process` | running commands with time and output limits |
//! | `watch` | watching files for changes |
//! | `testing` | `testing::TestHost`, which runs strategies and connectors in tests, optionally with a fake clock |
//! | `host` | what `cluster-host` uses to load plugins; not covered by the SDK's compatibility promise |
//!
#![doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/main/docs/plugins/writing-a-strategy.md")]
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
mod mutex;
#[cfg(feature = "watch")]
mod platform;
#[cfg(feature = "process")]
pub mod process;
mod properties;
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
pub use properties::StrategyProperties;
pub use registry::Registry;
// Used by the cluster simulation.
#[doc(hidden)]
pub use registry::protocol::{Protocol as RegistryProtocol, StoreOperation};
pub use report_error::ReportError;
pub use secret::{SECRET_BYTES_MAX, Secret, SecretError};
pub use strategy::Strategy;
pub use template::{
    AnyPlaceholder, NameTemplate, NameTemplateError, Placeholders, Suggestion, TemplateValues, UnnamedError,
};

/// Compiles and runs the examples in these pages.
#[cfg(doctest)]
mod pages {
    #[doc = include_str!("../README.md")]
    struct Readme;
    #[doc = include_str!("../../../docs/plugins/writing-a-strategy.md")]
    struct Guide;
    #[doc = include_str!("../../../docs/plugins/plugin-sdk.md")]
    struct PluginSdk;
}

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
//! Put it into the `src/lib.rs` of a crate with this `Cargo.toml`. You can drop the two `crate = …` lines if your crate
//! also depends on `serde` and `schemars` directly.
//!
//! ```toml
//! [package]
//! name = "strategy-dns-poll"
//! version = "0.1.0"
//! edition = "2024"
//!
//! [lib]
//! crate-type = ["cdylib"]
//!
//! [dependencies]
//! cluster-sdk = { git = "https://example.org/libcluster-rs" }
//! ```
//!
//! Then install [`cluster-host`](https://docs.rs/cluster-host), name the strategy in a `cluster.toml`, and copy the
//! plugin into `plugins/` beside it. Without a `[node]` table, the daemon only watches the nodes that it finds:
//!
//! ```toml
//! [topologies.shop]
//! strategy = "dns-poll"
//! config = { name = "localhost" }
//! connect = "none"
//! ```
//!
//! ```sh
//! cargo build
//! mkdir -p plugins && cp target/debug/libstrategy_dns_poll.so plugins/
//! cluster-host run    # and in another terminal: cluster-host members
//! ```
//!
//! `cluster-host plugins new NAME` generates a crate like this, tests included, for any of these traits, and
//! `cluster-host discover dns-poll --config '{ name = "localhost" }'` runs a strategy without a daemon. For a
//! walkthrough, see the [guide].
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
//!
//! `http`, `tls` and `tls-lenient` enable rustls's ring provider, because a plugin file has to bring its own. If your
//! crate is linked into a program, use `http-no-provider`, `tls-no-provider` and `tls-lenient-no-provider` to leave
//! that choice to the program. It then has to install a provider, even if it only uses `http://` URLs.
//!
#![doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/main/docs/plugins/writing-a-strategy.md")]

// Each part only uses those above it, which `tests/e2e/imports.rs` checks.

// The binary interface.
mod interface;

// A plugin's options.
mod options;

// What authors implement and call.
mod authoring;

// What runs inside a plugin.
mod runtime;

// The host's side.
pub mod host;

// The builders with which programs configure our strategies.
#[doc(hidden)]
pub mod typed_options;

// The test kit.
#[cfg(feature = "testing")]
pub mod testing;

// HTTP, TLS, commands and file watching.
mod tools;

// The public names of the binary interface, on both of its sides.
pub mod abi;

pub use anyhow::{self, Error, Result};
pub use cluster_types::{
    Address, Allow, Backoff, Changes, Completeness, ConfigError, DiagnosisContext, ExportKind, Health, Host,
    HostError, LocalIdentity, LocalNode, LocalReport, NODE_ENTRIES_MAX, NameError, NetworkError, Node,
    NodeError, NodeList, NodeName, NotTextError, Now, Operation, Reason, Report, ReportError,
    SECRET_BYTES_MAX, Secret, SecretError, StopReason, StrategyProperties, View, decode_lines, decode_text,
    is_missing_value, plugin::Configured, poll_delay, split_lines,
};
pub use schemars;
pub use serde;
pub use serde_json;
pub use tokio;
pub use tracing;

#[cfg(feature = "http-no-provider")]
pub use self::tools::http;
#[cfg(all(feature = "process", unix))]
pub use self::tools::process;
#[cfg(feature = "tls-no-provider")]
pub use self::tools::tls;
#[cfg(feature = "watch")]
pub use self::tools::watch;
pub use self::{
    authoring::{
        connector::{Connector, ConnectorContext, Outcome},
        context::{COUNTERS_MAX, Context},
        diagnosis::{CHECKS_MAX, Check, CheckResult},
        discover::Discover,
        list_limit::ListLimit,
        parts::discover_parts,
        registry::Registry,
        strategy::Strategy,
    },
    options::{
        config,
        duration::{ConfigDuration, ConfigDurationError},
        environment::Environment,
        template::{
            AnyPlaceholder, NameTemplate, NameTemplateError, Placeholders, Suggestion, TemplateValues,
            UnnamedError,
        },
    },
    runtime::export::ExportDef,
};
// Used by the cluster simulation.
#[doc(hidden)]
pub use self::runtime::registry::protocol::{Protocol as RegistryProtocol, StoreOperation};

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

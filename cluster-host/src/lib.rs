//! Finds the nodes of a cluster, connects them, and reports which nodes join and leave.
//!
//! A [`Host`] loads strategies and connectors from plugins, connects the nodes that they find, and sends every change
//! in the cluster to its subscribers. The `cluster-host` command is a CLI around this library, which you can also embed
//! in a Rust service:
//!
//! ```no_run
//! use cluster_host::{Config, Host, PluginRegistry};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let registry = PluginRegistry::scan("plugins".as_ref());
//! let environment = |name: &str| std::env::var(name).ok();
//! let loaded = Config::load("cluster.toml".as_ref(), &environment)?;
//! let host = Host::builder(loaded.config, registry).start()?;
//! let mut events = host.subscribe();
//! while let Some(delivery) = events.next().await {
//!     println!("{delivery:?}");
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The strategies are separate crates, such as [`strategy-gossip`](https://docs.rs/strategy-gossip). This example
//! loads them from the `plugins` directory. To link one in instead, use [`PluginRegistry::with_builtin`], as the
//! embedding [guide] shows.
//!
//! To query a daemon that's already running, use [`cluster-client`](https://docs.rs/cluster-client), and to write a
//! plugin, use [`cluster-sdk`](https://docs.rs/cluster-sdk). If you only want the command, install
//! `cluster-host-bundle`, which has the strategies built in.
//!
//! # Features
//!
//! All of these are on by default.
//!
//! | Feature | Adds |
//! |---|---|
//! | `cli` | the `cli` module and the `cluster-host` command; enables `dns` and `loader` |
//! | `dns` | the DNS interface |
//! | `loader` | plugin files and plugin processes; without it, only linked-in plugins work |
//! | `metrics` | `/metrics` for Prometheus |
//!
#![doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/main/docs/guides/embedding.md")]
#![forbid(unsafe_code)]
#![cfg_attr(
    not(feature = "cli"),
    allow(dead_code, unused_imports, reason = "only the command line uses some parts")
)]

pub mod api;
#[cfg(feature = "cli")]
pub mod cli;
mod clock;
pub mod config;
mod controller;
#[cfg(feature = "dns")]
mod dns;
mod endpoints;
mod hooks;
mod host;
mod io;
mod net;
mod platform;
mod runtime_thread;
mod shared_call;
pub mod state;
mod status;
mod text;

pub use cluster_client::{
    Daemon, DiscoveryErrors, Endpoint, Endpoints, Forgotten, Hook, HookFailure, Isolation, NodeUpdate,
    Preview, SecretHolder, ServiceQuery, Topology, UpdatedNode,
};
pub use cluster_core::{
    Attempt, Attributes, Batch, ConnectionDetails, ConnectionState, Cursor, CursorError, Delivery, Epoch,
    Event, EventKind, EventLog, Explanation, Health, Liveness, Member, MemberMap, MemberState,
    MemberTopology, MissingCause, MissingNode, NameError, NameSet, Node, NodeError, NodeName, Obstacle,
    PortState, Reach, Readiness, Reason, ReasonCode, ReportDetails, ResyncReason, Snapshot, Start,
    Subscription, Suspicion, TopologyName, TopologyStatus, Unknown, Witness,
};
#[cfg(feature = "loader")]
pub use cluster_plugin::run_plugin_process;
pub use cluster_plugin::{
    DirectoryError, LoadError, LookupError, LookupErrorCause, PluginRegistry, RejectReason, RejectedPlugin,
    connectors,
};
pub use cluster_sdk::{Check, ConfigDuration, ConfigError, ExportKind, LocalNode, Secret, SecretError};
pub use config::{Config, ConfigErrors};
pub use controller::{ConfigDiff, ReloadError, Reloaded, StartError, UpdateError};
#[cfg(all(fuzzing, feature = "dns"))]
pub use dns::fuzz::query as fuzz_dns_query;
pub use hooks::HookChanges;
pub use host::{Host, HostBuilder, HostHandle};
pub use net::{AccessConfig, CredentialFileError, ListenAddress, ListenError, Listener, TlsConfig};
pub use status::{Counters, NotReady, PluginUse, Ready};

/// Guide pages whose Rust examples run as doctests.
#[cfg(doctest)]
mod pages {
    #[doc = include_str!("../../docs/guides/embedding.md")]
    struct Embedding;
}

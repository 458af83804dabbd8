//! The `cluster-host` daemon, which runs next to each node of a cluster and reports which nodes join and leave.
//!
//! To make a Rust program a node itself, use [`libcluster`](https://docs.rs/libcluster), on which the daemon is built. This
//! crate adds two things for other programs:
//!
//! - [`ApiServer`] serves the daemon's HTTP API for such a node, so that `cluster-host status` works.
//! - The `cli` module runs the command line, for a program that is the daemon with more plugins linked in.
//!
//! To query a daemon that's already running, use [`cluster-client`](https://docs.rs/cluster-client), and to write a
//! plugin, use [`cluster-sdk`](https://docs.rs/cluster-sdk). If you only want the command, `cargo install` builds it with
//! our strategies linked in.
//!
//! # Features
//!
//! All of these are on by default. To use this crate as a library, set `default-features = false` and pick what you need.
//!
//! | Feature | Adds |
//! |---|---|
//! | `cli` | the `cli` module; enables `dns` and `loader` |
//! | `dns` | the DNS interface |
//! | `loader` | plugin files and plugin processes; without it, only linked-in plugins work |
//! | `metrics` | `/metrics` for Prometheus |
//! | `strategies` | the `cluster-host` command, with our strategies linked in; enables `cli` |
#![forbid(unsafe_code)]
#![cfg_attr(
    not(feature = "cli"),
    allow(dead_code, unused_imports, reason = "only the command line uses some parts")
)]

mod api;
mod check;
#[cfg(feature = "cli")]
pub mod cli;
mod clock;
mod config;
#[cfg(feature = "dns")]
mod dns;
mod hooks;
mod host;
mod io;
mod net;
mod platform;
mod reload;
mod resolved;
mod shared_call;
mod state;
mod status;
mod text;

pub use cluster_loader::connectors;
#[cfg(feature = "loader")]
pub use cluster_loader::run_plugin_process;
pub use host::ApiServer;
pub use net::{AccessConfig, CredentialFileError, ListenAddress, ListenError, Listener, TlsConfig};

/// Entry points of `make fuzz`.
#[cfg(all(fuzzing, feature = "dns"))]
pub mod fuzz {
    pub use crate::{config::fuzz::config, dns::fuzz::query as dns_query, state::fuzz::state};
}

/// Guide pages whose Rust examples run as doctests.
#[cfg(doctest)]
mod pages {
    #[doc = include_str!("../../docs/guides/embedding.md")]
    struct Embedding;

    #[doc = include_str!("../../examples/by-name/README.md")]
    struct ByName;
}

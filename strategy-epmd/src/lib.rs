//! Distributed Erlang for `cluster-host`: strategies that find nodes through epmd, and a connector that has
//! the local BEAM node connect to them.
//!
//! This is a plugin for [`cluster-host`](https://docs.rs/cluster-host). Put its shared library in the daemon's plugin
//! directory. To use it in a Rust program instead, give [`libcluster`](https://docs.rs/libcluster)'s builder
//! [`EpmdOptions`], [`LocalEpmdOptions`], [`ErlangHostsOptions`] or [`ErlangOptions`].
//!
//! The default feature `ring` provides the cryptography for TLS. If your program uses another rustls provider, set
//! `default-features = false` and call `CryptoProvider::install_default` before the cluster starts.

mod builder;
mod strategies;

pub use builder::{EpmdOptions, ErlangHostsOptions, ErlangOptions, ErlangTlsOptions, LocalEpmdOptions};
pub use cluster_erlang::{DisconnectLive, Erlang, ErlangConfig};
pub use strategies::{
    Epmd, EpmdConfig, ErlangHosts, ErlangHostsConfig, IgnoredTimeout, LocalEpmd, LocalEpmdConfig,
};

cluster_sdk::export_plugin!(strategies: [Epmd], discover: [ErlangHosts, LocalEpmd], connectors: [Erlang]);

//! Distributed Erlang for `cluster-host`: strategies that find nodes through epmd, and a connector that has
//! the local BEAM node connect to them.
//!
//! This is a plugin for [`cluster-host`](https://docs.rs/cluster-host). Put its shared library in the daemon's plugin
//! directory or, if you embed the daemon, pass [`plugin()`] to `PluginRegistry::with_builtin`. For the options, see
//! [`EpmdConfig`], [`LocalEpmdConfig`], [`ErlangHostsConfig`] and [`ErlangConfig`].
//!
//! The default feature `ring` provides the cryptography for TLS. If your program uses another rustls provider, set
//! `default-features = false` and call `CryptoProvider::install_default` before the cluster starts.

mod byte_reader;
mod connector;
mod distribution;
mod epmd;
#[cfg(fuzzing)]
pub mod fuzz;
mod small_file;
mod strategies;

pub use connector::{DisconnectLive, Erlang, ErlangConfig};
pub use strategies::{
    Epmd, EpmdConfig, ErlangHosts, ErlangHostsConfig, IgnoredTimeout, LocalEpmd, LocalEpmdConfig,
};

cluster_sdk::export_plugin!(strategies: [Epmd], discover: [ErlangHosts, LocalEpmd], connectors: [Erlang]);

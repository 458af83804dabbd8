//! Distributed Erlang for `cluster-host`: strategies that find nodes through epmd, and a connector that has
//! the local BEAM node connect to them.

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

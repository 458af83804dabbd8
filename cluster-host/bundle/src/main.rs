//! [`cluster-host`](https://docs.rs/cluster-host) in a single binary, with all of its plugins except `strategy-ec2`.
//! Install it with `cargo install --locked cluster-host-bundle`.
//!
//! The package for Elixir and Erlang ships this program, so a release has only one file to carry.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use cluster_host::{cli, connectors, run_plugin_process};

fn main() -> ExitCode {
    let plugins = [
        connectors::plugin(),
        strategy_basic::plugin(),
        strategy_dns::plugin(),
        strategy_epmd::plugin(),
        strategy_gossip::plugin(),
        strategy_k8s::plugin(),
        strategy_postgres::plugin(),
    ];
    run_plugin_process(&plugins).unwrap_or_else(|| cli::main_with(&plugins))
}

//! The `cluster-host` command, with all of our plugins except `strategy-ec2` linked in.
//!
//! `cargo install` and the package for Elixir and Erlang get this program, because they carry only one file.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use cluster_host::{cli, connectors, run_plugin_process};

fn main() -> ExitCode {
    let plugins = [
        connectors::plugin(),
        strategy_basic::plugin(),
        strategy_dns::plugin(),
        strategy_docker::plugin(),
        strategy_epmd::plugin(),
        strategy_gossip::plugin(),
        strategy_k8s::plugin(),
        strategy_postgres::plugin(),
    ];
    run_plugin_process(&plugins).unwrap_or_else(|| cli::main_with(&plugins))
}

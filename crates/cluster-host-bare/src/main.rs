//! The daemon without any strategy linked in, so that all of them come from plugin files.
//!
//! `make demo` and the end-to-end tests run this program, and `make install` and the packages install it as
//! `cluster-host`.

#![forbid(unsafe_code)]

use std::process::ExitCode;

fn main() -> ExitCode {
    let plugin_process = cluster_host::run_plugin_process(&[cluster_host::connectors::plugin()]);
    plugin_process.unwrap_or_else(cluster_host::cli::main)
}

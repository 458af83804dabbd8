//! The built-in connectors: `tcp`, `exec` and `stdio`.
//!
//! They are written with `cluster-sdk` like any other plugin, but linked into the program.

mod exec;
pub mod stdio;
mod tcp;

use cluster_sdk::{Connector as _, config::parse};
use serde_json::Value;

pub use exec::{Exec, ExecConfig};
pub use tcp::{Tcp, TcpConfig};

cluster_sdk::plugin!(connectors: [Tcp, Exec, stdio::Stdio]);

/// Returns whether a built-in connector's config sets `keep_unreachable`.
///
/// Other connectors [declare this](cluster_sdk::Connector::KEEPS_UNREACHABLE), but `exec` and `stdio` can't know what
/// kind of connections they make.
#[must_use]
pub fn keeps_unreachable(name: &str, config: Value) -> bool {
    match name {
        Exec::NAME => parse::<ExecConfig>(config).is_ok_and(|config| config.keep_unreachable),
        stdio::Stdio::NAME => parse::<stdio::StdioConfig>(config).is_ok_and(|config| config.keep_unreachable),
        _ => false,
    }
}

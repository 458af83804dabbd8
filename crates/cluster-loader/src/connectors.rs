//! The built-in connectors: `tcp`, `exec` and `stdio`.
//!
//! They are written with `cluster-sdk` like any other plugin, but linked into the program.

mod exec;
mod shortage;
pub mod stdio;
mod tcp;

pub use exec::{Exec, ExecConfig};
pub use shortage::{SHORTAGE_HELP, is_shortage};
pub use tcp::{Tcp, TcpConfig};

cluster_sdk::plugin!(connectors: [Tcp, Exec, stdio::Stdio]);

//! Strategies that read the nodes from a command, a file or an HTTP API.
//!
//! This is a plugin for [`cluster-host`](https://docs.rs/cluster-host). Put its shared library in the daemon's plugin
//! directory. To use it in a Rust program instead, give [`libcluster`](https://docs.rs/libcluster)'s builder
//! [`ExecOptions`], [`FileOptions`] or [`HttpOptions`].
//!
//! The default feature `ring` provides the cryptography for TLS. If your program uses another rustls provider, set
//! `default-features = false` and call `CryptoProvider::install_default` before the cluster starts.
//!
//! # How it works
//!
//! ```text
//!  exec: run a command ----+
//!  http: request pages ----+--> poll: at an interval --+--> parser: bytes to nodes --> cluster-host
//!  file: watch the file ----- after each change -------+
//! ```
//!
//! **Invariant:** an error never removes a node. If a command or request fails, or a file is missing or incomplete, no
//! list is reported. If a list item is invalid, its node stays as it was last reported.

mod builder;
mod exec;
mod file;
mod http;
mod options;
mod parser;
mod poll;
#[cfg(test)]
mod testing;

pub use builder::{ExecOptions, FileOptions, HttpOptions, TokenOptions};
pub use exec::{Exec, ExecConfig};
pub use file::{File, FileConfig};
pub use http::{Http, HttpConfig, NextPage, TokenConfig};
pub use parser::{Field, FieldTemplate, Port, ReadyValues, Selection};

cluster_sdk::export_plugin!(discover: [Exec, Http], strategies: [File]);

//! Version 2 of the plugin ABI: the handshake, the function tables, and their codes.
//!
//! ```text
//! strategy → Context → HostClient → HostTable → HostFunctions → CallDecoder → HostCallbacks → daemon
//! daemon → LoadedPlugin, RunningInstance → PluginTable → PluginFunctions → strategy
//! ```
//!
//! Only borrowed bytes, integers and tables of `extern "C"` functions cross the boundary. Reports are flat
//! records (see [`cluster_types::Node`]) in chunks. All other structured data is JSON.
//!
//! **Compatibility.** [`table::Bytes`], [`table::RawReason`], [`table::Sink`], [`table::StartArgs`] and the handshake
//! never change within a major version. A new [`handshake::ABI_MINOR`] may add codes, attributes and JSON keys, and
//! append functions to a table. Plugins and hosts with different minor versions work together; see [`layout`]. The
//! complete ABI is recorded in `tests/golden/abi-v2.txt`.
//!
//! **Lifetimes.** The host context passed to `start` is valid until `destroy` returns OK. If an instance's thread never
//! exits, `destroy` returns BUSY and the host leaks the context.

#[cfg(test)]
mod frozen_tests;

pub use abi_stable::library::LibHeader;

pub use crate::host::loading::layout;
pub use crate::{
    interface::{handshake, table},
    runtime::{
        entry::{PluginEntry, entry_from_symbol, header},
        export::Plugin,
    },
};

//! The plugin system of `cluster-host`: finds, checks, loads and isolates strategies and connectors.
//!
//! To use a plugin file in your own program, call `from_file` and pass the result to
//! [`libcluster`](https://docs.rs/libcluster)'s builder. To write a plugin, use
//! [`cluster-sdk`](https://docs.rs/cluster-sdk). The rest of this crate serves the daemon:
//!
//! ```text
//! plugin directory ──▶ PluginRegistry ──find──▶ Source ──open_plugin──▶ PluginHandle ──start──▶ InstanceHandle
//! ```
//!
//! - A [`PluginRegistry`] has the built-in plugins and the checked files of a plugin directory. No code of a
//!   file runs before it is opened, and each rejected file has a [`RejectReason`] and a fix.
//! - [`open_plugin`] loads a plugin into this process, or prepares a process of its own, as an
//!   [`IsolationConfig`] requires.
//! - [`DryRun`] runs one strategy or connector alone.
//! - `test_conformance` checks a plugin file against the rules of the ABI.
//!
//! The checks catch damaged and unsuitable files. They don't make a plugin harmless: it's trusted code, which
//! runs with the daemon's rights.
//!
//! The default feature `loader` adds plugin files and plugin processes. Without it, only linked-in plugins work.
//!
//! # Terms
//!
//! - An **export** is a strategy or connector that a plugin provides, and an **instance** is a running one.
//! - The **handshake** is a block of plain data in a plugin file, with the plugin's name, version, ABI and
//!   exports. It can be read without running any code. `docs/internals/abi.md` in the repository has its layout.
//! - A **sealed copy** is a copy of a plugin file that no process can change. It's what gets checked and
//!   loaded, so the code can't be swapped in between.
//! - A **pin** is an entry in `[plugins]` that fixes the version of one plugin, by its hash: see
//!   [`PluginPin`].
//! - A **shipped** plugin is one of ours, as opposed to a third party's. A flag in its handshake says so.

#![cfg_attr(
    not(feature = "loader"),
    forbid(unsafe_code),
    allow(dead_code, unused_imports, unused_variables, reason = "only the loader uses some parts")
)]

mod comparison;
mod config;
#[cfg(feature = "loader")]
mod conformance;
pub mod connectors;
mod dry_run;
mod error;
#[cfg(feature = "loader")]
mod from_file;
mod inspect;
mod isolation;
#[cfg(feature = "loader")]
mod loader;
mod open;
mod own_output;
mod pins;
mod platform;
mod private_copy;
mod registry;
mod scan;
mod source;
#[cfg(feature = "loader")]
mod subprocess;
#[cfg(test)]
mod test_plugin;

pub use cluster_sdk::{
    Configured, ExportKind,
    host::{Instance, InstanceHandle, Plugin, PluginHandle},
};
pub use config::{PluginPin, PluginsConfig};
pub use dry_run::{Discovered, DryRun, DryRunResult};
pub use error::LoadError;
pub use inspect::{
    CodeId, ContentHash, ExportId, GlibcVersion, InspectedPlugin, NotAHash, PLUGIN_BYTES_MAX, PluginManifest,
    RejectReason, RejectedPlugin, inspect,
};
pub use isolation::{IsolationConfig, ProcessConfig, Variables};
pub use open::{MissingPlugin, open_plugin};
pub use own_output::OwnOutput;
pub use registry::{CONNECTOR_DEFAULT, LookupError, LookupErrorCause, PluginRegistry};
pub use scan::{DirectoryError, PLUGIN_FILES_MAX, PluginFile};
pub use source::{BuiltinPlugin, Source};
#[cfg(feature = "loader")]
pub use {
    conformance::{CONFORMANCE_STEP_MAX, Progress, test_conformance},
    from_file::from_file,
    loader::load,
    subprocess::run_plugin_process,
};

/// Entry points of `make fuzz`.
#[cfg(all(fuzzing, feature = "loader"))]
pub mod fuzz {
    pub use crate::{inspect::fuzz::elf, subprocess::fuzz::plugin_frame};
}

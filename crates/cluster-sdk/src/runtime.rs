//! What runs inside a plugin, and turns the traits into function tables.
//!
//! ```text
//! macros ─► entry ─► plugin_functions ─► instance ─► execution ─► export ─► polling, registry, connector
//! ```

pub(crate) mod clock;
mod connector;
mod diagnosis;
pub(crate) mod entry;
mod execution;
pub(crate) mod export;
pub(crate) mod instance;
mod lifecycle;
mod log;
mod macros;
pub(crate) mod plugin_functions;
mod polling;
pub(crate) mod registry;

//! The host's side of the ABI: checks a plugin's tables, calls through them, and decodes the calls that come back.

pub(super) mod answers;
mod c_table;
pub(super) mod calls;
pub(super) mod decoder;
mod draft;
mod host_functions;
pub mod layout;
mod linked;
pub(super) mod loaded_plugin;
mod rates;
pub(super) mod running_instance;

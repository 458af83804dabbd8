//! The API for hosts, which load plugins and run their strategies and connectors. Plugin authors don't need
//! this module.

mod callbacks;
mod calls;
mod conflicts;
mod decoder;
mod error;
mod events;
mod logging;

pub use self::{
    callbacks::HostCallbacks,
    calls::{Call, RawHostCalls, ReasonBytes},
    decoder::CallDecoder,
    error::{LoadError, PluginError},
    events::{ConnectionChange, Exit, ExitKind, InstanceStatus, OperationOutcome},
    logging::LogRecord,
};
pub use crate::abi::{
    loaded_plugin::{Export, InstanceArgs, LoadedPlugin},
    running_instance::{NotRunning, RunningInstance},
};
pub use crate::config::schema::SchemaNode;

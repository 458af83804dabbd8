//! The API for hosts, which load plugins and run their strategies and connectors. Plugin authors don't need
//! this module.

mod callbacks;
#[cfg(feature = "abi")]
mod calls;
#[cfg(feature = "abi")]
mod conflicts;
#[cfg(feature = "abi")]
mod decoder;
mod error;
mod events;
mod export;
mod handle;
mod logging;
mod strategies;

pub use self::{
    callbacks::HostCallbacks,
    error::{LoadError, NotRunning, PluginError},
    events::{ConnectionChange, Exit, ExitKind, InstanceStatus, OperationOutcome},
    export::{Export, InstanceArgs},
    handle::{Instance, InstanceHandle, Plugin, PluginHandle, fallback_properties},
    logging::LogRecord,
    strategies::Strategies,
};
#[cfg(feature = "abi")]
pub use self::{
    calls::{Call, RawHostCalls, ReasonBytes},
    decoder::CallDecoder,
};
#[cfg(feature = "abi")]
pub use crate::{
    abi::{loaded_plugin::LoadedPlugin, running_instance::RunningInstance},
    config::schema::SchemaNode,
};

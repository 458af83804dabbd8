//! The API for hosts, which load plugins and run their strategies and connectors. Plugin authors don't need
//! this module.

mod callbacks;
mod error;
mod events;
mod export;
mod findings;
mod handle;
#[cfg(feature = "abi")]
pub(crate) mod loading;
mod logging;
mod strategies;

pub use self::{
    callbacks::HostCallbacks,
    error::{LoadError, NotRunning, PluginError},
    events::{ConnectionChange, Exit, ExitKind, InstanceStatus, OperationOutcome},
    export::{Export, InstanceArgs},
    findings::Findings,
    handle::{Instance, InstanceHandle, Linked, Plugin, PluginHandle, fallback_properties},
    logging::LogRecord,
    strategies::Strategies,
};
#[cfg(feature = "abi")]
pub use crate::{
    host::loading::{
        answers::{decode_error, encode_error},
        calls::{Call, RawHostCalls, ReasonBytes},
        decoder::CallDecoder,
        loaded_plugin::LoadedPlugin,
        running_instance::RunningInstance,
    },
    options::config::schema::SchemaNode,
};

//! The API for hosts, which load plugins and run their strategies and connectors. Plugin authors don't need
//! this module, and it's exempt from the SDK's compatibility promise.

pub(crate) mod loading;

pub use cluster_types::plugin::{
    CallLimits, ConnectionChange, Exit, ExitKind, Export, Findings, HostCallbacks, Instance, InstanceArgs,
    InstanceHandle, InstanceStatus, Linked, LoadError, LogRecord, NotRunning, OperationOutcome, Plugin,
    PluginError, PluginHandle, Strategies,
};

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

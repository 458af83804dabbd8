//! How a host runs a plugin's strategies and connectors, wherever their code is. Plugin authors don't need this module,
//! and it's exempt from semver.

mod callbacks;
mod configured;
mod error;
mod events;
mod export;
mod findings;
mod handle;
mod limits;
mod logging;
mod strategies;

pub use self::{
    callbacks::HostCallbacks,
    configured::Configured,
    error::{LoadError, NotRunning, PluginError},
    events::{ConnectionChange, Exit, ExitKind, InstanceStatus, OperationOutcome},
    export::{Export, InstanceArgs},
    findings::Findings,
    handle::{Instance, InstanceHandle, Linked, Plugin, PluginHandle},
    limits::CallLimits,
    logging::LogRecord,
    strategies::Strategies,
};

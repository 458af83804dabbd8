//! Status that the API and the metrics show in addition to the membership.

pub(crate) mod counters;
mod hooks;
mod plugins;
mod readiness;
#[cfg(any(feature = "cli", feature = "metrics"))]
mod services;
mod topologies;

#[cfg(any(feature = "cli", feature = "metrics"))]
pub(crate) use self::services::by_service;
pub use self::{
    counters::Counters,
    plugins::PluginUse,
    readiness::{NotReady, Ready},
};
pub(crate) use self::{
    hooks::HookStatuses,
    plugins::plugin_list,
    readiness::{ReadinessCheck, ReadinessInputs},
    topologies::{HostStatus, TopologyStats},
};

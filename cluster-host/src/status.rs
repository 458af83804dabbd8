//! Status that the API and the metrics show in addition to the membership.

pub(crate) mod counters;
pub(crate) mod history;
pub(crate) mod holds;
mod hooks;
pub(crate) mod local_nodes;
mod plugins;
mod readiness;

pub(crate) use self::{
    counters::Counters,
    plugins::PluginUse,
    readiness::{NotReady, Ready},
};
pub(crate) use self::{
    hooks::HookStatuses,
    plugins::plugin_list,
    readiness::{ReadinessCheck, ReadinessInputs},
};

//! Supervises one *instance*, a running strategy or connector: starts it, and restarts it when it exits.
//!
//! A plugin can still send events after it has been replaced. So each start gets a serial number, which lets
//! the controller tell those from the current plugin's events.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use cluster_core::{Health, Reason, TopologyName};
use cluster_types::{
    StopReason,
    plugin::{InstanceArgs, InstanceHandle},
};
use tracing::{level_filters::LevelFilter, warn};

use super::{callbacks::PluginCallbacks, context::Context, pacer::Pacer, spec::PluginSpec};
use crate::{
    desired::ResolvedPlugin,
    proof_of_running::ProofOfRunning,
    restart::{ExitReason, RestartDecision, RestartPolicy, RestartTracker},
};

/// How long an instance gets to exit after being asked to stop.
pub(crate) const STOP_MAX: Duration = Duration::from_secs(2);

/// A strategy or connector that is restarted when it exits.
#[derive(Debug)]
pub(crate) struct SupervisedPlugin {
    pub(crate) spec: PluginSpec,
    pub(crate) restarts: RestartTracker,
    pub(crate) proof_of_running: ProofOfRunning,
    pub(super) pacer: Pacer,
    /// The sum of its topologies' `members_max`, which its limits grow with.
    members_max: usize,
    state: PluginState,
    /// The serial number of the current start.
    start: u64,
    /// Stopped or replaced plugin instances whose threads or processes haven't exited yet.
    ending: Vec<InstanceHandle>,
}

#[derive(Debug)]
enum PluginState {
    /// Not running, because it's new or is waiting to be restarted. It starts at `due`.
    Waiting { due: Instant },
    /// The plugin is running, and the controller handles its events.
    Running { plugin: InstanceHandle, callbacks: Arc<PluginCallbacks> },
    /// The plugin has been asked to stop so that it can be replaced, and only its exit still matters. The
    /// replacement starts then, or at `until` at the latest.
    Stopping { plugin: InstanceHandle, until: Instant },
    /// Not running, and no start is planned, unless a reload revives it. `given_up` means that it failed, and
    /// the policy allows no further restart.
    Ended { given_up: bool },
}

impl SupervisedPlugin {
    /// Creates an instance that is due to start.
    pub(crate) fn new(spec: PluginSpec, policy: RestartPolicy, now: Instant) -> Self {
        let restarts = RestartTracker::new(policy, now);
        Self {
            spec,
            restarts,
            proof_of_running: ProofOfRunning::Unknown,
            pacer: Pacer::new(now),
            members_max: 0,
            state: PluginState::Waiting { due: now },
            start: 0,
            ending: Vec::new(),
        }
    }

    /// Returns when the instance is next due to start.
    pub(crate) fn due(&self) -> Option<Instant> {
        match self.state {
            PluginState::Waiting { due } => Some(due),
            PluginState::Stopping { until, .. } => Some(until),
            PluginState::Running { .. } | PluginState::Ended { .. } => None,
        }
    }

    /// Whether `start` is the serial number of the running plugin. Events from any other start are stale.
    pub(crate) fn is_current(&self, start: u64) -> bool {
        self.start == start && self.running().is_some()
    }

    /// Like [`Self::is_current`], but also true while the plugin is stopping to be replaced.
    pub(crate) fn is_live(&self, start: u64) -> bool {
        self.start == start && self.is_running()
    }

    /// Whether the plugin still runs, even if it is stopping.
    pub(crate) fn is_running(&self) -> bool {
        matches!(self.state, PluginState::Running { .. } | PluginState::Stopping { .. })
    }

    /// Whether the instance has failed, and its policy allows no further restart.
    pub(crate) fn has_given_up(&self) -> bool {
        matches!(self.state, PluginState::Ended { given_up: true })
    }

    /// Returns the plugin's instance and its callbacks, while it runs.
    pub(crate) fn running(&self) -> Option<(&InstanceHandle, &PluginCallbacks)> {
        let PluginState::Running { plugin, callbacks } = &self.state else { return None };
        Some((plugin, callbacks))
    }

    /// Starts the plugin. `start` is a serial number that no other start has.
    pub(crate) fn start(&mut self, ctx: &Context, start: u64, now: Instant) -> Result<(), ExitReason> {
        if matches!(self.state, PluginState::Stopping { .. }) {
            warn!(instance = self.spec.label(), "instance did not stop in time; starting its replacement");
        }

        self.replace_state(PluginState::Waiting { due: now });
        self.start = start;
        self.restarts.started(now);
        self.pacer = Pacer::new(now);

        let callbacks = Arc::new(PluginCallbacks::new(&self.spec, self.members_max, self.start, ctx));
        let ResolvedPlugin { kind, name, config, handle, .. } = &self.spec.plugin;
        let mut args = InstanceArgs::new(*kind, name, config.clone(), &self.spec.label());
        args.local = ctx.locals.anchor().local().clone();
        args.log_level = LevelFilter::current();
        args.members_max = self.spec.lists.members_max();

        let plugin = match self.spec.plugin.breakdown() {
            Some(breakdown) => Err(breakdown.clone()),
            None => handle.start(&args, Arc::clone(&callbacks) as _),
        };
        let plugin =
            plugin.map_err(|error| ExitReason::Failed(format!("cannot start the plugin: {error}").into()))?;

        self.state = PluginState::Running { plugin, callbacks };
        Ok(())
    }

    /// Handles the plugin's exit or a failed start, and decides whether to restart it.
    pub(crate) fn on_exit(&mut self, exit: &ExitReason, now: Instant, random: f64) -> RestartDecision {
        let decision = self.restarts.on_exit(exit, now, random);
        let state = match decision {
            RestartDecision::RestartAt(due) => PluginState::Waiting { due },
            RestartDecision::Done => PluginState::Ended { given_up: false },
            RestartDecision::GiveUp(_) => PluginState::Ended { given_up: true },
        };
        self.replace_state(state);
        decision
    }

    /// Asks the plugin to stop within [`STOP_MAX`]. Its exit is reported later.
    pub(crate) fn stop(&mut self, reason: StopReason) {
        if let Some((plugin, _)) = self.running() {
            plugin.stop(reason, STOP_MAX);
        } else if !self.is_running() {
            self.detach();
        }
    }

    /// Stops waiting for the plugin to exit.
    pub(crate) fn detach(&mut self) {
        self.replace_state(PluginState::Ended { given_up: false });
    }

    /// Replaces the instance with another, which starts once this one has exited.
    pub(crate) fn replace(&mut self, spec: PluginSpec, policy: RestartPolicy, now: Instant) {
        self.spec = spec;
        self.restarts = RestartTracker::new(policy, now);
        self.proof_of_running = ProofOfRunning::Unknown;
        self.pacer = Pacer::new(now);

        self.state = match std::mem::replace(&mut self.state, PluginState::Waiting { due: now }) {
            PluginState::Running { plugin, .. } => {
                plugin.stop(StopReason::Restart, STOP_MAX);
                PluginState::Stopping { plugin, until: now + STOP_MAX }
            }
            stopping @ PluginState::Stopping { .. } => stopping,
            _ => PluginState::Waiting { due: now },
        };
    }

    /// Handles the exit of the plugin that is being replaced.
    pub(crate) fn on_replaced_exit(&mut self, now: Instant) {
        self.replace_state(PluginState::Waiting { due: now });
    }

    /// Changes the topologies that use the instance, without a restart.
    pub(crate) fn set_topologies(&mut self, topologies: &[TopologyName]) {
        topologies.clone_into(&mut self.spec.topologies);
        if let PluginState::Running { callbacks, .. } = &self.state {
            callbacks.set_topologies(topologies);
        }
    }

    /// Changes the instance's limits, without a restart.
    pub(crate) fn set_members_max(&mut self, members_max: usize) {
        self.members_max = members_max;
        if let Some((_, callbacks)) = self.running() {
            callbacks.set_members_max(members_max);
        }
    }

    fn replace_state(&mut self, state: PluginState) {
        let mut ending = std::mem::take(&mut self.ending);
        let previous = std::mem::replace(&mut self.state, state);
        if let PluginState::Running { plugin, .. } | PluginState::Stopping { plugin, .. } = previous {
            ending.push(plugin);
        }

        // Free the plugin instances that have exited.
        self.ending = ending.into_iter().filter_map(|plugin| plugin.try_destroy().err()).collect();
    }
}

/// Returns a topology's health after its strategy has exited, and the reason.
pub(crate) fn health_for_exit(
    exit: &ExitReason,
    decision: &RestartDecision,
    now: Instant,
) -> (Health, Reason) {
    match (decision, exit) {
        (RestartDecision::RestartAt(due), exit) => {
            let seconds = due.saturating_duration_since(now).as_secs_f64();
            let restart = |message: &str| format!("{message}; restart in {seconds:.1} s");
            let reason = exit.reason().map_message(restart);
            (if reason.is_denied() { Health::Denied } else { Health::Degraded }, reason)
        }
        (RestartDecision::Done, _) => (Health::Stopped, "the strategy has finished".into()),
        (RestartDecision::GiveUp(reason), _) => (Health::Stopped, reason.clone()),
    }
}

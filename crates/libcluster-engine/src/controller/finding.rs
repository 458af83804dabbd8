//! Runs the finders' strategies, and turns their lists into local nodes.

use cluster_core::Now;

use super::{
    Controller,
    finder::{Finder, Finders},
    spec::{PluginId, PluginSpec},
    supervised_plugin::SupervisedPlugin,
};
use crate::{desired::DesiredState, restart::RestartPolicy, status::FinderStats};

impl Controller {
    /// Prepares the finders for a new state. One that has only been renamed keeps its services, and so their drains.
    pub(super) fn configure_finders(&mut self, desired: &DesiredState, now: Now) {
        let previous = &self.active.desired.finders;
        let mut removed =
            Vec::from_iter(previous.iter().filter(|(name, _)| !desired.finders.contains_key(*name)));
        for (name, added) in desired.finders.iter().filter(|(name, _)| !previous.contains_key(*name)) {
            if let Some(at) =
                removed.iter().position(|(_, old)| old.strategy.has_same_options(&added.strategy))
            {
                self.finders.rename(removed.swap_remove(at).0, name);
            }
        }
        self.finders.configure(&desired.finders, now.instant);
    }

    /// Starts, restarts and stops the finders' strategies, after the active state has replaced the `previous` one.
    pub(super) fn apply_finders(&mut self, previous: &DesiredState, now: Now) {
        for name in previous.finders.keys() {
            if !self.active.desired.finders.contains_key(name) {
                self.stop_plugin(&PluginId::Finder(name.clone()), now);
            }
        }

        for (name, finder) in &self.active.desired.finders {
            let spec = PluginSpec::of_finder(name, finder);
            match self.plugins.get_mut(&spec.id) {
                Some(running)
                    if running.spec.plugin.has_same_options(&spec.plugin)
                        && running.spec.plugin.code == spec.plugin.code => {}
                Some(running) => running.replace(spec, RestartPolicy::ALWAYS, now.instant),
                None => {
                    let id = spec.id.clone();
                    self.plugins.insert(id, SupervisedPlugin::new(spec, RestartPolicy::ALWAYS, now.instant));
                }
            }
        }
        self.publish_finders();
    }

    /// Adds the found services to a state, in place of any that it has.
    pub(super) fn with_found(&self, mut desired: DesiredState) -> DesiredState {
        let skipped = self.finders.admit(&mut desired.locals, &self.active.desired.locals);
        Finders::publish_skipped(skipped, &self.ctx.counters.problems);
        desired
    }

    /// Brings the local nodes in line with the finders' lists.
    pub(super) fn follow_lists(&mut self, now: Now) {
        let holders = self.holders();
        let desired = self.with_found(self.active.desired.clone());
        self.reconcile(&desired, now);
        self.active.desired = desired;
        self.assign_holds(&holders);
    }

    pub(super) fn change_finder(&mut self, name: &str, change: impl FnOnce(&mut Finder)) {
        if let Some(finder) = self.finders.get_mut(name) {
            change(finder);
            self.publish_finders();
        }
    }

    /// Tells other threads, and the found services' checks, how the finders are doing.
    pub(super) fn publish_finders(&mut self) {
        self.mark_stale_services();
        self.finders.publish_health(&self.ctx.counters.problems);
        let stats = self.finders.are_up().filter_map(|(name, is_up)| {
            let strategy = self.active.desired.finders.get(name)?.strategy.name.clone();
            Some((name.clone(), FinderStats { strategy, is_up }))
        });
        self.ctx.status.set_finders(stats.collect());
    }

    fn mark_stale_services(&mut self) {
        let changes = self.ctx.locals.iter().filter_map(|(key, tracker)| {
            let is_stale = tracker.found().is_some_and(|found| !self.finders.is_up(&found.finder));
            (is_stale != tracker.is_list_stale).then(|| (key.clone(), is_stale))
        });
        for (key, is_stale) in Vec::from_iter(changes) {
            if let Some(tracker) = self.ctx.locals.get_mut(&key) {
                tracker.is_list_stale = is_stale;
            }
        }
    }
}

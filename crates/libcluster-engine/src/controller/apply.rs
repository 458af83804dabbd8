//! Applies a configuration by bringing the instances and the membership in line with the desired state.
//!
//! A reload can move a node from one topology to another, and that mustn't look as if it left and joined
//! again. So additions come before removals, and a removed topology keeps its members until every added
//! topology has reported, for at most [`REPORT_AWAITED_MAX`].

use std::time::Duration;

use cluster_core::{
    Health, Now, TopologyName,
    membership::{ConnectorId, ConnectorInput},
};

use super::{
    Controller, Output,
    active::PendingRemoval,
    holders::Holder,
    spec::{Lists, PluginId, PluginSpec},
    supervised_plugin::SupervisedPlugin,
};
use crate::{
    desired::{DesiredConnector, DesiredState, DesiredTopology, TopologyChange},
    error::StartError,
    restart::RestartPolicy,
    status::TopologyStats,
};

/// How long a removed topology keeps its members while it waits for the added ones to report.
const REPORT_AWAITED_MAX: Duration = Duration::from_mins(1);

impl Controller {
    /// Checks that a new state can be applied, without a restart and without losing anything.
    ///
    /// The caller holds back a service that has no room for its runtime attributes, unless those were set just now.
    pub(super) fn check_change(&self, desired: &DesiredState) -> Result<(), StartError> {
        self.active.desired.can_become(desired)?;
        for (key, node) in &desired.locals {
            if let Some(tracker) = self.ctx.locals.get(key)
                && tracker.local().name.as_ref() == Some(&node.name)
                && tracker.found().is_none()
            {
                tracker.check_room(&desired.described(key), &node.roles, key)?;
            }
        }
        Ok(())
    }

    /// Applies a state that has been validated. `holders` are the nodes until now, whose holds have to stay with them.
    pub(super) fn apply(&mut self, desired: &DesiredState, holders: &[Holder], now: Now) {
        self.configure_finders(desired, now);
        let desired = &self.with_found(desired.clone());
        let previous = std::mem::replace(&mut self.active.desired, desired.clone());

        self.reconcile(desired, now);
        // This marks the services of failing finders, so each has to know its finder by now.
        self.apply_finders(&previous, now);
        self.assign_holds(holders);
        if let (Some(detector), Some(config)) = (&mut self.detector, &desired.detector) {
            detector.configure(config, &desired.topologies, now.instant);
        }

        // Connectors come first, because the topologies refer to them.
        let connectors = self.active.match_connectors(&desired.connectors);
        for (id, connector) in &connectors {
            self.apply_connector(*id, connector, now);
        }

        let mut added = Vec::new();
        for (name, topology) in &desired.topologies {
            let connector = connectors.iter().find(|(_, it)| it.topologies.contains(name));
            self.membership.change_topology(topology.spec(name, connector.map(|(id, _)| *id)), now);

            let change = desired.change_of(name, &previous);
            self.apply_strategy(name, topology, change, now);
            if change == TopologyChange::Added {
                added.push(name.clone());
            }

            self.ctx.status.set_connector(name, connector.map(|(_, it)| &it.plugin));
        }
        for name in previous.topologies.keys().filter(|name| !desired.topologies.contains_key(*name)) {
            self.remove_topology(name, added.clone(), now);
        }
        for instance in self.plugins.values_mut() {
            let topologies = instance.spec.topologies.iter().filter_map(|name| desired.topologies.get(name));
            instance
                .set_members_max(topologies.map(|it| it.members_max.get()).fold(0, usize::saturating_add));
        }
        self.outputs.push_back(Output::SaveSources(desired.sources()));
        self.publish_fitness();

        // A removal that isn't waiting for any added topology is due right away.
        self.remove_due(now);
        if let Some(detector) = &mut self.detector {
            detector.follow_all(&self.membership, now.instant);
        }
        self.publish_locals(now);
    }

    /// Starts a new connector, or updates a running one. It only restarts if its options or its code changed.
    fn apply_connector(&mut self, id: ConnectorId, desired: &DesiredConnector, now: Now) {
        let instance_id = PluginId::Connector(id);
        // Stopping a connector would take its members down, so the old version runs until the new one is usable.
        let runs_usable_version = self.active.connectors.get(&id).is_some_and(|it| it.plugin.is_usable());
        if !desired.plugin.is_usable()
            && runs_usable_version
            && let Some(instance) = self.plugins.get_mut(&instance_id)
        {
            return instance.set_topologies(&desired.topologies);
        }

        let before = self.active.connectors.insert(id, desired.clone());
        let (Some(instance), Some(before)) = (self.plugins.get_mut(&instance_id), before) else {
            if desired.attaches() {
                self.ctx.locals.anchor_mut().await_connector(id, &desired.plugin.name);
            }
            self.membership.add_connector(desired.spec(id));
            let instance = SupervisedPlugin::new(
                PluginSpec::of_connector(id, desired),
                RestartPolicy::ALWAYS,
                now.instant,
            );
            self.plugins.insert(instance_id, instance);
            return;
        };

        // A connector that had broken down in the check couldn't say so before.
        if desired.attaches() && !before.attaches() {
            self.ctx.locals.anchor_mut().await_connector(id, &desired.plugin.name);
        }
        self.membership.change_connector(desired.spec(id));
        if before.plugin.has_same_options(&desired.plugin) && before.plugin.code == desired.plugin.code {
            instance.set_topologies(&desired.topologies);
        } else {
            instance.replace(PluginSpec::of_connector(id, desired), RestartPolicy::ALWAYS, now.instant);
            let reason = "the connector is restarted with a new configuration".into();
            self.membership.handle_connector(id, ConnectorInput::Stopped { reason }, now);
        }
    }

    /// Starts a new topology's strategy, or updates a running one.
    fn apply_strategy(
        &mut self,
        name: &TopologyName,
        desired: &DesiredTopology,
        change: TopologyChange,
        now: Now,
    ) {
        // A later reload can bring a topology back while its removal is still pending.
        let was_removed = self.active.removals.remove(name).is_some();
        self.membership.set_missing_is_leaving(name, desired.missing_is_leaving, now);
        if change == TopologyChange::Changed || was_removed {
            self.membership.replace_source(name, now);
        }

        let id = PluginId::Strategy(name.clone());
        if change == TopologyChange::Kept {
            let Some(instance) = self.plugins.get_mut(&id) else { return };
            // A reload revives a strategy that we gave up on, since the cause may have been fixed. With another limit, it
            // has to send a refused list again.
            if !instance.has_given_up() && instance.spec.lists == Lists::of(desired) {
                instance.restarts.policy = desired.restart;
                return;
            }
        }

        self.ctx.status.add(name.clone(), TopologyStats::of(desired));
        match (PluginSpec::of_strategy(name, desired), self.plugins.get_mut(&id)) {
            (Some(spec), Some(instance)) => {
                instance.replace(spec, desired.restart, now.instant);
                self.membership.strategy_stopped(name, now);
            }
            (Some(spec), None) => {
                self.plugins.insert(id, SupervisedPlugin::new(spec, desired.restart, now.instant));
            }
            (None, _) => {
                self.stop_plugin(&id, now);
                self.due_without_strategy.push(name.clone());
            }
        }
    }

    /// Stops a topology's strategy. Its members stay until the `awaited` topologies have reported.
    fn remove_topology(&mut self, name: &TopologyName, awaited: Vec<TopologyName>, now: Now) {
        self.membership.strategy_stopped(name, now);
        if !awaited.is_empty() {
            let names = Vec::from_iter(awaited.iter().map(TopologyName::as_str)).join(", ");
            let reason = format!("topology removed; its members stay until {names} has reported its nodes");
            self.membership.set_health(name, Health::Stopped, Some(reason.into()), now);
        }

        let deadline = now.instant + REPORT_AWAITED_MAX;
        self.active.removals.insert(name.clone(), PendingRemoval { awaited, deadline });
        // The node keeps running, so the strategy must not tell the others that it's leaving.
        self.stop_plugin(&PluginId::Strategy(name.clone()), now);
    }

    /// Completes the pending removals that are due, and stops the connectors that no topology uses any more.
    pub(super) fn remove_due(&mut self, now: Now) {
        for name in self.active.take_due(&self.membership.snapshot(), now.instant) {
            self.ctx.status.remove(&name);
            self.membership.remove_topology(&name, now);
        }
        // Connections that can outlive their connector stay open.
        for id in self.active.take_unused_connectors() {
            self.ctx.locals.anchor_mut().remove_connector(id);
            self.membership.remove_connector(id, now);
            self.stop_plugin(&PluginId::Connector(id), now);
        }
    }
}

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
use cluster_plugin::CodeId;

use super::{
    Controller,
    check::{Checker, RoleChecker},
    desired::{DesiredConnector, DesiredState, DesiredTopology},
    diff::{ConfigDiff, PendingRemoval},
    instance::SupervisedInstance,
    spec::InstanceId,
};
use crate::{clock, config::NodeConfig, text::joined};

/// How long a removed topology keeps its members while it waits for the added ones to report.
const REPORT_AWAITED_MAX: Duration = Duration::from_mins(1);

impl Controller {
    /// Applies a configuration, and returns how it differs from the previous one.
    pub(crate) fn apply(&mut self, desired: &DesiredState) -> ConfigDiff {
        let now = clock::now();
        let diff = self.active.diff(desired);

        if let Some(node) = &desired.config.node {
            self.apply_checks(node);
            let node = desired.config.local_node(0);
            self.ctx.local_node.local.interface = node.interface;
            self.ctx.local_node.set_attributes(&node.addresses, &node.attributes);
        }
        if let (Some(detector), Some(config)) = (&mut self.detector, &desired.config.failure_detector) {
            detector.configure(config, &desired.topologies);
        }

        // Connectors come first, because the topologies refer to them.
        let connectors = self.active.match_connectors(&desired.connectors);
        for (id, connector) in &connectors {
            self.apply_connector(*id, connector, now);
        }
        for (name, topology) in &desired.topologies {
            let connector = connectors.iter().find(|(_, it)| it.topologies.contains(name));
            self.membership.change_topology(topology.spec(name, connector.map(|(id, _)| *id)), now);
            self.apply_strategy(name, topology, &diff, now);

            let isolation = connector.map(|(_, it)| it.plugin.isolation());
            self.ctx.status.set_connector(name, topology.config.connect.name(), isolation);
        }
        for name in &diff.removed {
            self.remove_topology(name, diff.added.clone(), now);
        }

        self.apply_hooks(desired);
        self.active.set(desired);
        self.ctx.readiness.configure(&desired.config, self.ctx.local_node.is_expected());

        // A removal that isn't waiting for any added topology is due right away.
        self.remove_due();
        self.watch_members();
        self.publish_local_node();
        diff
    }

    /// Passes every member to the failure detector again, because a topology may have started or stopped
    /// using it.
    fn watch_members(&mut self) {
        let Some(detector) = &mut self.detector else { return };
        let snapshot = self.membership.snapshot();
        for member in snapshot.members.values() {
            let name = &member.name;
            detector.set_member(name, Some(member), &self.membership);
            // A restarted strategy never reports the members that were learned from seeds, so ping them and
            // let their answers bring them back.
            let has_seeds = |name| snapshot.topologies.get(name).is_some_and(|it| it.seeds_answer.is_some());
            if member.topologies.iter().any(|it| has_seeds(&it.name)) {
                detector.confirm(std::slice::from_ref(name));
            }
        }
    }

    /// Starts, replaces or stops the health and role checks. The last result stands until a new check has
    /// one.
    fn apply_checks(&mut self, node: &NodeConfig) {
        let tracker = &mut self.ctx.local_node;
        // An empty check always passes. It still notices when a draining application restarts.
        let config = node.check.clone().unwrap_or_default();
        let port = node.application_port();
        *self.ctx.status.application_port.lock() = port;
        match &self.checker {
            // An unchanged check keeps running, along with its count of failures.
            Some(checker) if checker.config == config && checker.port == port => {}
            _ if node.check.is_none() && port.is_none() => self.checker = None,
            _ => {
                if node.check.is_some() {
                    tracker.replace_check();
                }
                self.checker = Some(Checker::start(config, port, tracker.application()));
            }
        }
        if node.check.is_none() {
            tracker.remove_check();
        }

        tracker.set_roles(node.roles.keys());
        if node.roles.is_empty() {
            self.role_checker = None;
        } else if self.role_checker.as_ref().is_none_or(|checker| checker.configs != node.roles) {
            self.role_checker = Some(RoleChecker::start(node.roles.clone(), |role| tracker.has_held(role)));
        }
    }

    /// Starts a new connector, or updates a running one. It only restarts if its options or its code changed.
    fn apply_connector(&mut self, id: ConnectorId, desired: &DesiredConnector, now: Now) {
        let instance_id = InstanceId::Connector(id);
        // Stopping a connector would take its members down, so the old version runs until the pinned one is installed.
        if desired.plugin.code_id == CodeId::Missing
            && let Some(instance) = self.instances.get_mut(&instance_id)
        {
            return instance.set_topologies(&desired.topologies);
        }

        let before = self.active.connectors.insert(id, desired.clone());
        let (Some(instance), Some(before)) = (self.instances.get_mut(&instance_id), before) else {
            if desired.attaches() {
                self.ctx.local_node.await_connector(id, &desired.plugin.name);
            }
            self.membership.add_connector(desired.spec(id));
            let instance =
                SupervisedInstance::new(desired.instance(id), DesiredConnector::policy(), now.instant);
            self.instances.insert(instance_id, instance);
            return;
        };

        self.membership.change_connector(desired.spec(id));
        if before.config.connect == desired.config.connect && before.plugin.code_id == desired.plugin.code_id
        {
            instance.set_topologies(&desired.topologies);
        } else {
            instance.replace(desired.instance(id), DesiredConnector::policy(), now.instant);
            let reason = "the connector is restarted with a new configuration".into();
            self.membership.handle_connector(id, ConnectorInput::Stopped { reason }, now);
        }
    }

    /// Starts a new topology's strategy, or updates a running one.
    fn apply_strategy(
        &mut self,
        name: &TopologyName,
        desired: &DesiredTopology,
        diff: &ConfigDiff,
        now: Now,
    ) {
        // A later reload can bring a topology back while its removal is still pending.
        let was_removed = self.active.removals.remove(name).is_some();
        self.membership.set_missing_is_leaving(name, desired.config.missing_is_leaving(), now);
        if diff.changed.contains(name) || was_removed {
            self.membership.replace_source(name, now);
        }

        let id = InstanceId::Strategy(name.clone());
        if diff.adjusted.contains(name) || diff.unchanged.contains(name) {
            let Some(instance) = self.instances.get_mut(&id) else { return };
            // A reload revives a strategy that we gave up on, since the cause may have been fixed.
            if !instance.has_given_up() {
                instance.restarts.policy = desired.policy();
                return;
            }
        }

        self.ctx.status.add(name.clone(), desired.stats());
        match (desired.instance(name), self.instances.get_mut(&id)) {
            (Some(spec), Some(instance)) => {
                instance.replace(spec, desired.policy(), now.instant);
                self.membership.strategy_stopped(name, now);
            }
            (Some(spec), None) => {
                self.instances.insert(id, SupervisedInstance::new(spec, desired.policy(), now.instant));
            }
            (None, _) => {
                self.stop_instance(&id, now);
                self.due_without_strategy.push(name.clone());
            }
        }
    }

    /// Stops a topology's strategy. Its members stay until the `awaited` topologies have reported.
    fn remove_topology(&mut self, name: &TopologyName, awaited: Vec<TopologyName>, now: Now) {
        self.membership.strategy_stopped(name, now);
        if !awaited.is_empty() {
            let names = joined(&awaited, ", ");
            let reason = format!("topology removed; its members stay until {names} has reported its nodes");
            self.membership.set_health(name, Health::Stopped, Some(reason.into()), now);
        }

        let deadline = now.instant + REPORT_AWAITED_MAX;
        self.active.removals.insert(name.clone(), PendingRemoval { awaited, deadline });
        // The node keeps running, so the strategy must not tell the others that it's leaving.
        self.stop_instance(&InstanceId::Strategy(name.clone()), now);
    }

    /// Completes the pending removals that are due, and stops the connectors that no topology uses any more.
    pub(super) fn remove_due(&mut self) {
        let now = clock::now();
        for name in self.active.take_due(&self.membership.snapshot(), now.instant) {
            self.ctx.status.remove(&name);
            self.membership.remove_topology(&name, now);
        }
        // Connections that can outlive their connector stay open.
        for id in self.active.take_unused_connectors() {
            self.ctx.local_node.remove_connector(id);
            self.membership.remove_connector(id, now);
            self.stop_instance(&InstanceId::Connector(id), now);
        }
    }
}

//! Starts the strategies and connectors, and passes what they report to the membership.

use std::collections::BTreeMap;

use cluster_core::{
    Health, Now, Report, TopologyName, View,
    membership::{ConnectorId, ConnectorInput},
};
use cluster_types::{LocalReport, StopReason, plugin::InstanceStatus};
use tracing::{debug, warn};

use super::{
    Controller,
    mailbox::{PendingReports, PluginEvent},
    spec::PluginId,
    supervised_plugin::{STOP_MAX, health_for_exit},
};
use crate::{
    proof_of_running::Sign,
    restart::{ExitReason, RestartDecision},
};

impl Controller {
    /// Starts the instances that are due.
    pub(super) fn start_due(&mut self, now: Now) {
        let mut failed = Vec::new();

        // Connectors sort last but start first, because they're needed as soon as a node is known.
        for instance in self.plugins.values_mut().rev() {
            if instance.due().is_none_or(|due| due > now.instant) {
                continue;
            }

            self.starts += 1;
            let started = instance.start(&self.ctx, self.starts, now.instant);
            match (&instance.spec.id, started) {
                (PluginId::Strategy(topology), Ok(())) => {
                    self.membership.strategy_started(topology, now);
                    self.membership.set_health(topology, Health::Starting, None, now);
                    debug!(%topology, strategy = instance.spec.plugin.name, "strategy started");
                }
                (PluginId::Finder(name), Ok(())) => {
                    if let Some(finder) = self.finders.get_mut(name) {
                        finder.handle_start();
                    }
                    debug!(service = name, strategy = instance.spec.plugin.name, "strategy started");
                }
                (PluginId::Connector(id), Ok(())) => {
                    self.membership.handle_connector(*id, ConnectorInput::Started, now);
                    debug!(connector = instance.spec.plugin.name, "connector started");
                }
                (id, Err(exit)) => failed.push((id.clone(), exit)),
            }
        }

        for (id, exit) in failed {
            self.on_exit(&id, &exit, now);
        }

        // To the membership, such a topology looks like one with `seeds = true`, whose reports have no nodes.
        for topology in std::mem::take(&mut self.due_without_strategy) {
            self.membership.strategy_started(&topology, now);
            self.membership.set_health(&topology, Health::Running, None, now);
            self.on_report(&topology, Report::Reset(View::partial([])), now);
        }
    }

    /// Handles everything that was waiting in the mailbox.
    pub(super) fn drain_mailbox(&mut self, now: Now) {
        let is_stopping = self.is_stopping();
        let drained = self.ctx.mailbox.drain();
        self.on_reports(drained.reports, now);

        for (start, event) in drained.events {
            let has_exited = matches!(event, PluginEvent::Exited(_));
            match self.plugins.values_mut().find(|instance| instance.is_live(start)) {
                Some(instance) if has_exited && is_stopping => instance.detach(),
                Some(instance) if instance.is_current(start) => {
                    let id = instance.spec.id.clone();
                    for event in instance.pacer.handle(event, now.instant) {
                        self.on_plugin_event(&id, event, now);
                    }
                }
                // An instance that is being replaced has exited, so its successor can start early.
                Some(instance) if has_exited => instance.on_replaced_exit(now.instant),
                // An instance that a reload removed.
                None if has_exited => self.stopping.retain(|(instance, _)| !instance.is_live(start)),
                // A late event from an earlier start.
                _ => {}
            }
        }

        drop(drained.shares);

        // One of these reports may be what a pending removal was waiting for.
        if drained.dropped > 0 {
            warn!(
                dropped = drained.dropped,
                "connectors report too many connection changes; some were dropped"
            );
        }
    }

    /// Handles the events that came too fast, and whose turn has come.
    pub(super) fn handle_paced(&mut self, now: Now) {
        let mut due = Vec::new();
        for (id, instance) in &mut self.plugins {
            due.extend(instance.pacer.take_due(now.instant).into_iter().map(|event| (id.clone(), event)));
        }
        for (id, event) in due {
            self.on_plugin_event(&id, event, now);
        }
    }

    fn on_reports(&mut self, mut reports: BTreeMap<PluginId, PendingReports>, now: Now) {
        reports.retain(|id, pending| self.plugins.get(id).is_some_and(|it| it.is_current(pending.start)));
        let has_found = reports.keys().any(|id| matches!(id, PluginId::Finder(_)));

        for (id, pending) in reports {
            self.on_sign(&id, pending.sign(), now);
            match &id {
                PluginId::Strategy(topology) => {
                    self.ctx.status.record_report(topology, now.wall);
                    for report in pending.reports {
                        self.on_report(topology, report, now);
                    }
                }
                PluginId::Finder(name) => self.change_finder(name, |finder| {
                    for report in &pending.reports {
                        finder.handle_report(report);
                    }
                }),
                PluginId::Connector(_) => {}
            }
        }
        // A daemon that is stopping has already decided each service's fate.
        if has_found && !self.is_stopping() {
            self.follow_lists(now);
        }
    }

    fn on_report(&mut self, topology: &TopologyName, mut report: Report, now: Now) {
        if let Some(detector) = &mut self.detector {
            detector.handle_report(topology, &mut report, now.instant);
        }
        // The topology's status explains why any nodes were refused.
        let refused = self.membership.handle_report(topology, report, now);
        let has_accepted_all = refused == Ok(0);
        self.ctx.status.record_view(topology, has_accepted_all, now.wall);
    }

    fn on_plugin_event(&mut self, id: &PluginId, event: PluginEvent, now: Now) {
        if let Some(sign) = event.sign(id) {
            self.on_sign(id, sign, now);
        }

        match (id, event) {
            // Counters travel with the health, so `Starting` only means that a strategy has counted something before
            // it had a health to report. The other two events only make sense for connectors.
            (
                PluginId::Strategy(_) | PluginId::Finder(_),
                PluginEvent::Status(InstanceStatus { health: Health::Starting, .. })
                | PluginEvent::Connector(_)
                | PluginEvent::Local(_),
            ) => {}
            (PluginId::Finder(name), PluginEvent::Status(status)) => {
                self.change_finder(name, |finder| finder.handle_status(status));
            }
            (PluginId::Strategy(topology), PluginEvent::Status(status)) => {
                let InstanceStatus { health, reason, is_failing, .. } = status;
                self.membership.set_failing(topology, is_failing, now);
                self.ctx.status.record_health(topology, health, reason.as_ref());
                // An optional strategy doesn't degrade its topology, but its reason still shows as a note.
                let is_harmless = health == Health::Degraded && self.active.is_strategy_optional(topology);
                self.membership.set_health(
                    topology,
                    if is_harmless { Health::Running } else { health },
                    reason,
                    now,
                );
            }
            (PluginId::Connector(connector), PluginEvent::Status(InstanceStatus { health, reason, .. })) => {
                let problem = if matches!(health, Health::Degraded | Health::Denied) {
                    Some((health, reason.unwrap_or_else(|| "the connector gave no reason".into())))
                } else {
                    None
                };
                self.membership.handle_connector(*connector, ConnectorInput::Health(problem), now);
            }
            (PluginId::Connector(connector), PluginEvent::Local(report)) => {
                self.on_local_report(*connector, report, now);
            }
            (PluginId::Connector(connector), PluginEvent::Connector(input)) => {
                if let (Some(detector), ConnectorInput::Changed { node, state: Ok(()), .. }) =
                    (&mut self.detector, &input)
                {
                    // The node has connected, so cancel any dial that `disconnect_after` has deferred.
                    detector.protocol.end_wait(node);
                }
                self.membership.handle_connector(*connector, input, now);
            }
            (id, PluginEvent::Exited(exit)) => self.on_exit(id, &exit, now),
        }
    }

    fn on_sign(&mut self, id: &PluginId, sign: Sign, now: Now) {
        let Some(instance) = self.plugins.get_mut(id) else { return };
        let before = instance.proof_of_running;
        instance.proof_of_running = before.after(sign, now.instant);

        if instance.proof_of_running != before {
            self.publish_fitness();
        }
    }

    /// Tells other threads how fit each topology's strategy and connector are.
    pub(super) fn publish_fitness(&self) {
        let mut proof_of_running = Vec::new();
        for instance in self.plugins.values() {
            proof_of_running.extend(
                instance.spec.topologies.iter().map(|topology| (topology.clone(), instance.proof_of_running)),
            );
        }
        self.ctx.status.set_fitness(proof_of_running);
    }

    /// Handles a connector's report about the local node.
    fn on_local_report(&mut self, connector: ConnectorId, report: LocalReport, now: Now) {
        let holders = self.holders();
        self.ctx.locals.anchor_mut().on_report(connector, report);
        // The report may have given the node its name, and with it, its hold.
        self.assign_holds(&holders);
        self.publish_locals(now);
    }

    /// Handles an instance's exit, or a failed start.
    fn on_exit(&mut self, id: &PluginId, exit: &ExitReason, now: Now) {
        let random = self.random.f64();
        let Some(instance) = self.plugins.get_mut(id) else {
            return;
        };

        let decision = instance.on_exit(exit, now.instant, random);
        let (health, reason) = health_for_exit(exit, &decision, now.instant);
        debug!(instance = instance.spec.label(), %reason, "instance exited");

        match id {
            PluginId::Strategy(topology) => {
                if matches!(decision, RestartDecision::RestartAt(_)) {
                    self.ctx.status.record_restarts(topology, instance.restarts.count);
                }
                if *exit != ExitReason::Finished {
                    self.ctx.status.record_failure(topology);
                }
                self.membership.strategy_stopped(topology, now);
                self.membership.set_health(topology, health, Some(reason), now);
            }
            PluginId::Finder(name) => self.change_finder(name, |finder| finder.handle_exit(reason)),
            PluginId::Connector(connector) => {
                self.ctx.counters.connector_restarted(&instance.spec.plugin.name);

                // If this connector was our view of the local node, we can't vouch for the node any more.
                let down = LocalReport::Down(reason.clone().context("the node's connector is not running"));
                self.membership.handle_connector(*connector, ConnectorInput::Stopped { reason }, now);
                self.on_local_report(*connector, down, now);
            }
        }
    }

    /// Stops an instance for good. The node itself keeps running, so nothing is announced.
    pub(super) fn stop_plugin(&mut self, id: &PluginId, now: Now) {
        if let Some(mut instance) = self.plugins.remove(id) {
            instance.stop(StopReason::Restart);
            if instance.is_running() {
                self.stopping.push((instance, now.instant + STOP_MAX));
            }
            self.publish_fitness();
        }
    }
}

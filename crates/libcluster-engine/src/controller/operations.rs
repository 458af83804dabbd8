//! Passes the membership's operations to the connectors, and the failure detector's results to the
//! membership.

use std::net::IpAddr;

use cluster_core::{
    MemberState, NodeName, Now, Reason,
    membership::{ConnectorId, ConnectorInput, Effect, OperationId, Outcome, TestedHosts},
};
use cluster_detector::Finding;
use cluster_types::Operation;
use tracing::{info, warn};

use super::{Controller, spec::PluginId, supervised_plugin::SupervisedPlugin};

impl Controller {
    /// Passes the dials that the guard has ruled on to their connectors, and the detector's findings to the membership.
    pub(super) fn apply_findings(&mut self, now: Now, mut observe: impl FnMut(&Finding)) {
        let Some(detector) = &mut self.detector else { return };
        let findings = detector.take_findings(now.instant);
        let dials = detector.take_dials();
        self.has_changed |= !findings.is_empty() || !dials.is_empty();

        for (effect, permission) in dials {
            self.submit(effect, permission, now);
        }
        if let Some(detector) = &mut self.detector {
            for finding in findings {
                observe(&finding);
                detector.protocol.apply(finding, &mut self.membership, now);
            }
        }
    }

    pub(super) fn on_tested_hosts(&mut self, node: &NodeName, tested: &TestedHosts, now: Now) {
        if let Some(previous) = self.membership.set_tested_hosts(node, tested.clone(), now) {
            log_unreachable_hosts(node, &previous, &tested.unreachable);
        }
        self.has_changed = true;
    }

    /// Carries out one of the membership's requests to a connector. With `disconnect_after`, dialing an
    /// Erlang node first needs permission from the [guard](cluster_detector::Guard).
    pub(super) fn execute(&mut self, effect: Effect, now: Now) {
        let detector = self.detector.as_mut().filter(|detector| detector.guards_dials());
        let is_guarded = |id| self.active.connectors.get(&id).is_some_and(|it| it.is_guarded);
        match (detector, &effect) {
            (Some(detector), Effect::Connect { connector, node, .. }) if is_guarded(*connector) => {
                let snapshot = self.membership.snapshot();
                let is_new =
                    snapshot.members.get(node.name()).is_none_or(|it| it.state == MemberState::Discovered);
                return detector.defer_dial(effect, is_new, now.instant);
            }
            // The dial may still be deferred here, or may have reached the connector, so cancel it in both
            // places.
            (Some(detector), Effect::Cancel { .. }) => {
                detector.cancel_dials(|deferred| identity(deferred) == identity(&effect));
            }
            _ => {}
        }
        self.submit(effect, Ok(()), now);
    }

    /// Passes an effect to its connector, or fails it if it has no `permission`.
    fn submit(&mut self, effect: Effect, permission: Result<(), Reason>, now: Now) {
        let (connector, operation) = identity(&effect);
        let running = self.plugins.get(&PluginId::Connector(connector)).and_then(SupervisedPlugin::running);
        let (request, deadline) = match effect {
            Effect::Connect { node, deadline, .. } => (Operation::Connect(node), deadline),
            Effect::Disconnect { node, deadline, only_if_dead: true, .. } => {
                (Operation::DisconnectIfDead(node), deadline)
            }
            Effect::Disconnect { node, deadline, .. } => (Operation::Disconnect(node), deadline),
            Effect::List { deadline, .. } => (Operation::List, deadline),
            Effect::Cancel { .. } => {
                if let Some((plugin, _)) = running {
                    plugin.cancel(operation.0);
                }
                return;
            }
        };

        if let (Ok(()), Some((plugin, callbacks))) = (&permission, running) {
            if request == Operation::List {
                callbacks.expect_list(operation);
            }
            if plugin.submit(operation.0, &request, deadline).is_ok() {
                return;
            }
        }

        // Fail the operation right away, or the membership would wait out its deadline.
        let reason = permission.err().unwrap_or_else(|| "the connector does not run".into());
        let completed = ConnectorInput::Completed { operation, outcome: Outcome::Failed(reason) };
        self.membership.handle_connector(connector, completed, now);
    }
}

fn log_unreachable_hosts(node: &NodeName, previous: &TestedHosts, hosts: &[IpAddr]) {
    if *previous.unreachable == *hosts {
        return;
    }

    if hosts.is_empty() {
        info!(%node, "all addresses of a node are reachable again");
    } else if hosts.iter().any(|host| previous.reachable.contains(host)) {
        warn!(%node, ?hosts, help = "check the node's link to this network", "address of a node is unreachable");
    } else {
        // That's normal for a container that has networks which this one isn't on.
        info!(%node, ?hosts, "address of a node is unreachable");
    }
}

fn identity(effect: &Effect) -> (ConnectorId, OperationId) {
    let (Effect::Connect { connector, operation, .. }
    | Effect::Disconnect { connector, operation, .. }
    | Effect::List { connector, operation, .. }
    | Effect::Cancel { connector, operation }) = effect;
    (*connector, *operation)
}

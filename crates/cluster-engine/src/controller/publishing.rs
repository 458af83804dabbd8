//! Passes the changes of the local nodes on to the membership, the plugins and the other daemons.

use std::sync::Arc;

use cluster_core::{Now, membership::OwnService};

use super::{Controller, Output, instance::SupervisedInstance, local_node::LocalNodeTracker};
use crate::local_id::LocalId;

impl Controller {
    /// Publishes all local nodes, after something that concerns each of them.
    pub(super) fn publish_nodes(&mut self, now: Now) {
        for id in self.ctx.local_ids() {
            self.publish_node(&id, now);
        }
    }

    /// Publishes any change of one local node.
    pub(super) fn publish_node(&mut self, id: &LocalId, now: Now) {
        let Some(tracker) = self.ctx.tracker_mut(id) else { return };
        tracker.follow_holds(&self.holds);
        if tracker.running_check.is_some() {
            self.outputs.push_back(Output::UpdateCheck(id.clone(), tracker.application()));
        }

        match id {
            LocalId::Daemon => {
                self.publish_daemon_node(now);
                self.announce(now);
            }
            LocalId::Service(instance) => {
                if let Some(service) = own_service(instance, tracker) {
                    self.membership.set_own_service(service, now);
                }
                // The list is only rebuilt once all the inputs that are waiting have been handled.
                self.announcement.has_new_services = true;
            }
        }
    }

    /// Returns the services as the membership needs them.
    pub(super) fn own_services(&mut self) -> Vec<OwnService> {
        let mut services = Vec::new();
        for (instance, tracker) in &mut self.ctx.services {
            tracker.follow_holds(&self.holds);
            services.extend(own_service(instance, tracker));
        }
        services
    }

    fn publish_daemon_node(&mut self, now: Now) {
        let tracker = &self.ctx.local_node;
        self.membership.set_local_state(tracker.state());

        let absence = tracker.absence();
        // A node goes down before its description changes, and comes up only afterwards. That way, the
        // description always matches the state that is shown.
        if let Some(reason) = &absence {
            self.membership.set_absent(reason.clone(), tracker.local().failure.as_deref(), now);
        }
        if self.published_local != *tracker.local() {
            let local = tracker.local();
            self.published_local.clone_from(local);
            self.ctx.status.set_node(local.name.clone());
            for (plugin, _) in self.instances.values().filter_map(SupervisedInstance::running) {
                plugin.update(local);
            }
            if let Some(node) = tracker.node() {
                self.membership.set_local(node, now);
            }
        }
        if absence.is_none() {
            self.membership.set_present(now);
        }
    }

    /// Gives the failure detector the daemon's description and its services.
    ///
    /// A daemon that has just started waits for its first check results. Until it answers, the other daemons keep what they
    /// knew of it, so a node is neither lost nor claimed without evidence.
    pub(super) fn announce(&mut self, now: Now) {
        let (node, services) = (&self.ctx.local_node, &self.ctx.services);
        let is_pending = node.is_pending() || services.values().any(LocalNodeTracker::is_pending);
        self.announcement.waits_until.take_if(|until| !is_pending || *until <= now.instant);
        let waits = if services.is_empty() { is_pending } else { self.announcement.waits_until.is_some() };

        let Some(detector) = &mut self.detector else { return };
        if waits {
            return;
        }
        let Some(mut description) = node.description() else {
            if node.is_watcher() {
                detector.set_watcher(now.instant);
            }
            return;
        };

        // Other daemons give the grace period to a daemon as a whole, so ask for it if any service outlives this one.
        description.outlives_daemon |= services.values().any(LocalNodeTracker::outlives_daemon);
        detector.protocol.set_local(description, now.instant);
        if std::mem::take(&mut self.announcement.has_new_services) {
            let staying = services.values().filter(|service| !service.has_left());
            let nodes = staying.filter_map(|service| Some(service.description()?.node));
            detector.protocol.set_services(nodes.collect(), now.instant);
        }
    }
}

fn own_service(instance: &Arc<str>, tracker: &LocalNodeTracker) -> Option<OwnService> {
    Some(OwnService {
        instance: Arc::clone(instance),
        node: tracker.node()?.with_erlang(false),
        absence: tracker.absence(),
        state: tracker.state(),
    })
}

//! Passes the changes of the local nodes on to the membership, the plugins and the other daemons.

use cluster_core::Now;

use super::{Controller, Output, local_node::LocalNodeTracker, supervised_plugin::SupervisedPlugin};

impl Controller {
    /// Publishes the local nodes that may have changed.
    pub(super) fn publish_locals(&mut self, now: Now) {
        let mut entries = Vec::new();
        for key in self.ctx.locals.take_changed() {
            // The detector's list is only rebuilt once all the inputs that are waiting have been handled.
            self.announcement.is_outdated = true;
            let Some(tracker) = self.ctx.locals.get(&key) else { continue };
            if tracker.running_check.is_some() {
                self.outputs.push_back(Output::UpdateCheck(key, tracker.application()));
            }
            entries.extend(tracker.entry());
        }
        self.membership.set_locals(entries, now);

        let local = self.ctx.locals.anchor().local();
        if self.published_local != *local {
            self.published_local.clone_from(local);
            self.ctx.status.set_node(local.name.clone());
            for (plugin, _) in self.plugins.values().filter_map(SupervisedPlugin::running) {
                plugin.update(local);
            }
        }
    }

    /// Gives the failure detector the daemon's description and its services.
    ///
    /// A daemon that has just started waits for its first lists and check results. Until it answers, the other daemons keep what they
    /// knew of it, so a node is neither lost nor claimed without evidence.
    pub(super) fn announce(&mut self, now: Now) {
        if !self.announcement.is_outdated {
            return;
        }
        let locals = &self.ctx.locals;
        let is_pending = locals.trackers().any(LocalNodeTracker::is_pending) || self.finders.is_pending();
        self.announcement.waits_until.take_if(|until| !is_pending || *until <= now.instant);
        // Answering would end a role that the others keep meanwhile, which is only worth it for another application's sake.
        let mut applications = locals.trackers().filter(|node| node.has_application());
        let awaits_role =
            applications.next().is_some_and(LocalNodeTracker::awaits_role) && applications.next().is_none();
        if self.announcement.waits_until.is_some() || awaits_role {
            return;
        }
        self.announcement.is_outdated = false;

        let Some(detector) = &mut self.detector else { return };
        let Some(mut description) = locals.anchor().description() else {
            if locals.anchor().is_watcher() {
                detector.set_watcher(now.instant);
            }
            return;
        };

        // Other daemons give the grace period to a daemon as a whole, so ask for it if the services outlive this one.
        description.outlives_daemon |=
            locals.services().next().is_some() && locals.trackers().any(LocalNodeTracker::outlives_daemon);
        detector.protocol.set_local(description, now.instant);
        let staying = locals.services().filter(|service| !service.has_left());
        let nodes = staying.filter_map(|service| Some(service.description()?.node));
        detector.protocol.set_services(nodes.collect(), now.instant);
    }
}

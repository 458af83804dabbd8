//! Adds, changes and removes the daemon's services.

use cluster_core::Now;

use super::{Controller, start::new_service};
use crate::{desired::DesiredState, local_id::LocalId};

impl Controller {
    /// Brings the services in line with a new state. One that keeps its node's name also keeps its drain and its runtime
    /// attributes.
    pub(super) fn apply_services(&mut self, desired: &DesiredState, now: Now) {
        let removed = self.ctx.services.extract_if(.., |instance, tracker| {
            desired.services.get(instance).map(|node| &node.name) != tracker.local().name.as_ref()
        });
        // A service whose key has changed, but not its node's name, is still the same application.
        let mut removed = Vec::from_iter(removed);
        for (instance, tracker) in &mut removed {
            self.stop_checks(&LocalId::Service(instance.clone()), tracker);
            tracker.running_check = None;
            tracker.role_checks.clear();
        }

        for (instance, node) in &desired.services {
            if !self.ctx.services.contains_key(instance) {
                let renamed =
                    removed.extract_if(.., |(_, it)| it.local().name.as_ref() == Some(&node.name)).next();
                let tracker =
                    renamed.map_or_else(|| new_service(node, None, now.wall), |(_, tracker)| tracker);
                self.ctx.services.insert(instance.clone(), tracker);
            }

            let id = LocalId::Service(instance.clone());
            self.apply_checks(&id, node);
            if let Some(tracker) = self.ctx.tracker_mut(&id) {
                tracker.table = Some(instance.clone());
                tracker.set_attributes(&node.local_node());
                tracker.follow_holds(&self.holds);
            }
        }

        for name in removed.iter().filter_map(|(_, tracker)| tracker.local().name.as_ref()) {
            self.membership.remove_own_service(name, now);
            self.announcement.has_new_services = true;
        }
    }
}

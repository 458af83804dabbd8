//! Brings the local nodes in line with a desired state, at a start and in a reload alike.

use std::collections::BTreeMap;

use cluster_core::{LocalKey, Now};

use super::{
    Controller,
    local_node::{LocalNodeTracker, incarnation_at},
};
use crate::desired::{DesiredNode, DesiredState};

impl Controller {
    /// Adds, changes and removes local nodes. One that keeps its name also keeps its drain and its runtime attributes.
    pub(super) fn reconcile(&mut self, desired: &DesiredState, now: Now) {
        let removed = self.ctx.locals.remove_services(|key, tracker| {
            desired.locals.get(key).map(|node| &node.name) != tracker.local().name.as_ref()
        });
        // A service whose key has changed, but not its node's name, is still the same application.
        let mut by_name = BTreeMap::new();
        for (key, mut tracker) in removed {
            self.stop_checks(&key, &mut tracker);
            by_name.extend(tracker.local().name.clone().map(|name| (name, tracker)));
        }

        self.ctx.locals.anchor_mut().takes_erlang = desired.takes_erlang;
        for (key, node) in &desired.locals {
            if self.ctx.locals.get(key).is_none() {
                let tracker = by_name.remove(&node.name);
                self.ctx
                    .locals
                    .insert(key.clone(), tracker.unwrap_or_else(|| new_service(desired, key, node, now)));
            }

            self.apply_checks(key, node);
            if let Some(tracker) = self.ctx.locals.get_mut(key) {
                tracker.set_node(key, node.kind, &desired.described(key));
            }
        }

        for name in by_name.keys() {
            self.membership.remove_local(name, now);
        }
    }
}

fn new_service(desired: &DesiredState, key: &LocalKey, node: &DesiredNode, now: Now) -> LocalNodeTracker {
    let mut tracker =
        LocalNodeTracker::new(desired.described(key).with_incarnation(incarnation_at(now.wall)));
    tracker.set_sidecar();
    if node.is_checked() {
        tracker.await_check(None);
    }
    tracker
}

//! Brings the local nodes in line with a desired state, at a start, in a reload and after a finder's report alike.

use std::{collections::BTreeMap, sync::Arc};

use cluster_core::{LocalKey, Now};

use super::{
    Controller,
    local_node::{LocalNodeTracker, incarnation_at},
};
use crate::desired::{DesiredNode, DesiredState, endpoints};

impl Controller {
    /// Adds, changes and removes local nodes. One that is still the same instance keeps its drain and its runtime attributes.
    pub(super) fn reconcile(&mut self, desired: &DesiredState, now: Now) {
        let removed = self.ctx.locals.remove_services(|key, tracker| {
            desired.locals.get(key).is_none_or(|node| !is_same_instance(tracker, node))
        });
        // A service whose key has changed, but not its node's name, is still the same application.
        let mut by_name = BTreeMap::new();
        for (key, mut tracker) in removed {
            self.stop_checks(&key, &mut tracker);
            by_name.extend(tracker.local().name.clone().map(|name| (name, tracker)));
        }

        self.ctx.locals.anchor_mut().takes_erlang = desired.takes_erlang;
        for (key, node) in &desired.locals {
            match self.ctx.locals.get(key) {
                // One container that starts or stops must not cost as much as all of them.
                Some(tracker) if is_same_report(tracker, node) => continue,
                Some(_) => {}
                None => {
                    let tracker = match by_name.remove(&node.name) {
                        Some(earlier) if is_same_instance(&earlier, node) => earlier,
                        earlier => new_service(desired, key, node, earlier.as_ref(), now),
                    };
                    self.ctx.locals.insert(key.clone(), tracker);
                }
            }

            self.apply_checks(key, node);
            if let Some(tracker) = self.ctx.locals.get_mut(key) {
                tracker.set_node(key, node, &desired.described(key));
            }
        }

        for name in by_name.keys() {
            self.membership.remove_local(name, now);
        }
    }
}

/// A configured service may move to another port. For a found one, that means that a new container has taken its name.
fn is_same_instance(tracker: &LocalNodeTracker, node: &DesiredNode) -> bool {
    let port = |addresses: &[String]| endpoints(addresses).next().map(|(_, port)| port);
    let is_configured = tracker.found().is_none() && node.found.is_none();
    tracker.local().name.as_ref() == Some(&node.name)
        && (is_configured || port(&tracker.local().addresses) == port(&node.addresses))
}

/// Whether neither a found service's report nor its table has changed. Either would have renewed its entry in the list.
fn is_same_report(tracker: &LocalNodeTracker, node: &DesiredNode) -> bool {
    tracker.found().zip(node.found.as_ref()).is_some_and(|(old, new)| Arc::ptr_eq(old, new))
}

/// Returns a service that has just started, perhaps in place of one with the same name.
fn new_service(
    desired: &DesiredState,
    key: &LocalKey,
    node: &DesiredNode,
    replaced: Option<&LocalNodeTracker>,
    now: Now,
) -> LocalNodeTracker {
    let incarnation_min = replaced.map_or(0, |it| it.local().incarnation.saturating_add(1));
    let incarnation = incarnation_at(now.wall).max(incarnation_min);
    let mut tracker = LocalNodeTracker::new(desired.described(key).with_incarnation(incarnation));
    tracker.set_sidecar();
    if node.is_checked() {
        tracker.await_check(None);
    }
    tracker
}

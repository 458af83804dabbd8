//! Decides which health and role checks run, and applies their results to the local nodes.

use std::sync::Arc;

use cluster_core::Now;
use tracing::warn;

use super::{Controller, Output, local_node::LocalNodeTracker};
use crate::{
    check::CheckEvent,
    desired::DesiredNode,
    local_id::LocalId,
    roles::{RoleChecks, RoleResult},
};

impl Controller {
    /// Starts, replaces or stops a node's health and role checks. The last result stands until a new check has one.
    pub(super) fn apply_checks(&mut self, id: &LocalId, node: &DesiredNode) {
        self.ctx.status.set_check(id, node.check.clone());
        let Some(tracker) = self.ctx.tracker_mut(id) else { return };

        match (&tracker.running_check, &node.check) {
            // An unchanged check keeps running, along with its count of failures.
            (Some(running), Some(check)) if running.identity() == check.identity() => {}
            (None, None) => {}
            (Some(_), None) => {
                tracker.running_check = None;
                self.outputs.push_back(Output::StopCheck(id.clone()));
            }
            (_, Some(check)) => {
                if check.decides_health() {
                    tracker.replace_check();
                }
                tracker.running_check = Some(Arc::clone(check));
                self.outputs.push_back(Output::RunCheck(
                    id.clone(),
                    Arc::clone(check),
                    tracker.application(),
                ));
            }
        }
        if !node.is_checked() {
            tracker.remove_check();
        }

        tracker.set_roles(node.roles.keys());
        if !are_same(&tracker.role_checks, &node.roles) {
            tracker.role_checks.clone_from(&node.roles);
            self.outputs.push_back(run_role_checks(id, tracker));
        }
    }

    /// Stops the checks of a service that is being removed.
    pub(super) fn stop_checks(&mut self, id: &LocalId, tracker: &LocalNodeTracker) {
        self.ctx.status.set_check(id, None);
        self.outputs.push_back(Output::StopCheck(id.clone()));
        if !tracker.role_checks.is_empty() {
            self.outputs.push_back(Output::RunRoleChecks(id.clone(), RoleChecks::new(), [].into()));
        }
    }

    pub(super) fn on_check_event(&mut self, id: &LocalId, event: CheckEvent, now: Now) {
        let Some(tracker) = self.ctx.tracker_mut(id) else { return };
        let is_configured = tracker.running_check.as_ref().is_some_and(|check| check.decides_health());
        tracker.handle_check(event, is_configured);
        self.publish_node(id, now);
    }

    pub(super) fn on_role_result(&mut self, id: &LocalId, result: RoleResult, now: Now) {
        let Some(tracker) = self.ctx.tracker_mut(id) else { return };
        tracker.handle_role(result.role, result.is_active);
        self.publish_node(id, now);
    }

    /// New checks replace those that began before the pause, and their first results bring the roles back.
    pub(super) fn on_pause(&mut self, now: Now) {
        warn!("daemon was paused; its roles are withdrawn until they are checked again");
        for id in self.ctx.local_ids() {
            let Some(tracker) = self.ctx.tracker_mut(&id).filter(|it| !it.role_checks.is_empty()) else {
                continue;
            };
            self.outputs.push_back(run_role_checks(&id, tracker));
            for role in Vec::from_iter(tracker.role_checks.keys().cloned()) {
                tracker.handle_role(role, false);
            }
            self.publish_node(&id, now);
        }
    }
}

fn run_role_checks(id: &LocalId, tracker: &LocalNodeTracker) -> Output {
    let active = tracker.role_checks.keys().filter(|role| tracker.had_role(role));
    Output::RunRoleChecks(id.clone(), tracker.role_checks.clone(), active.cloned().collect())
}

fn are_same(one: &RoleChecks, other: &RoleChecks) -> bool {
    let identities = one.iter().map(|(role, check)| (role, check.identity()));
    identities.eq(other.iter().map(|(role, check)| (role, check.identity())))
}

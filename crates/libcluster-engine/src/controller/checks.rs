//! Decides which health and role checks run, and applies their results to the local nodes.

use std::sync::Arc;

use cluster_core::LocalKey;
use tracing::warn;

use super::{Controller, Output, local_node::LocalNodeTracker};
use crate::{
    check::CheckEvent,
    desired::DesiredNode,
    roles::{RoleChecks, RoleResult},
};

impl Controller {
    /// Starts, replaces or stops a node's health and role checks. The last result stands until a new check has one.
    pub(super) fn apply_checks(&mut self, key: &LocalKey, node: &DesiredNode) {
        self.ctx.status.set_check(key, node.check.clone());
        let Some(tracker) = self.ctx.locals.get_mut(key) else { return };

        let has_moved = node.is_checked() && tracker.await_addresses(&node.addresses);
        match (&tracker.running_check, &node.check) {
            // An unchanged check keeps running, along with its count of failures.
            (Some(running), Some(check)) if running.identity() == check.identity() && !has_moved => {}
            (None, None) => {}
            (Some(_), None) => {
                tracker.running_check = None;
                self.outputs.push_back(Output::StopCheck(key.clone()));
            }
            (_, Some(check)) => {
                if check.decides_health() {
                    tracker.replace_check();
                }
                tracker.running_check = Some(Arc::clone(check));
                self.outputs.push_back(Output::RunCheck(
                    key.clone(),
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
            self.outputs.push_back(run_role_checks(key, tracker));
        }
    }

    /// Stops the checks of a service that is being removed.
    pub(super) fn stop_checks(&mut self, key: &LocalKey, tracker: &mut LocalNodeTracker) {
        tracker.running_check = None;
        self.ctx.status.set_check(key, None);
        self.outputs.push_back(Output::StopCheck(key.clone()));
        if !tracker.role_checks.is_empty() {
            tracker.role_checks.clear();
            self.outputs.push_back(Output::RunRoleChecks(key.clone(), RoleChecks::new(), [].into()));
        }
    }

    pub(super) fn on_check_event(&mut self, key: &LocalKey, event: CheckEvent) {
        let Some(tracker) = self.ctx.locals.get_mut(key) else { return };
        let is_configured = tracker.running_check.as_ref().is_some_and(|check| check.decides_health());
        tracker.handle_check(event, is_configured);
    }

    pub(super) fn on_role_result(&mut self, key: &LocalKey, result: RoleResult) {
        let Some(tracker) = self.ctx.locals.get_mut(key) else { return };
        tracker.handle_role(result.role, result.is_active);
    }

    /// New checks replace those that began before the pause, and their first results bring the roles back.
    pub(super) fn on_pause(&mut self) {
        warn!("daemon was paused; its roles are withdrawn until they are checked again");
        for (key, tracker) in self.ctx.locals.iter_mut().filter(|(_, it)| !it.role_checks.is_empty()) {
            self.outputs.push_back(run_role_checks(key, tracker));
            for role in Vec::from_iter(tracker.role_checks.keys().cloned()) {
                tracker.handle_role(role, false);
            }
        }
    }
}

fn run_role_checks(key: &LocalKey, tracker: &LocalNodeTracker) -> Output {
    let active = tracker.role_checks.keys().filter(|role| tracker.had_role(role));
    Output::RunRoleChecks(key.clone(), tracker.role_checks.clone(), active.cloned().collect())
}

fn are_same(one: &RoleChecks, other: &RoleChecks) -> bool {
    let identities = one.iter().map(|(role, check)| (role, check.identity()));
    identities.eq(other.iter().map(|(role, check)| (role, check.identity())))
}

//! Decides which health and role checks run, and applies their results to the local node.

use std::sync::Arc;

use cluster_core::Now;
use tracing::warn;

use super::{Controller, Output};
use crate::{
    check::CheckEvent,
    desired::DesiredNode,
    roles::{RoleChecks, RoleResult},
};

impl Controller {
    /// Starts, replaces or stops the health and role checks. The last result stands until a new check has one.
    pub(super) fn apply_checks(&mut self, node: &DesiredNode) {
        let tracker = &mut self.ctx.local_node;
        self.ctx.status.check.lock().clone_from(&node.check);
        match (&self.check, &node.check) {
            // An unchanged check keeps running, along with its count of failures.
            (Some(running), Some(check)) if running.identity() == check.identity() => {}
            (_, None) => {
                self.check = None;
                self.outputs.push_back(Output::StopCheck);
            }
            (_, Some(check)) => {
                if check.decides_health() {
                    tracker.replace_check();
                }
                self.check = Some(Arc::clone(check));
                self.outputs.push_back(Output::RunCheck(Arc::clone(check), tracker.application()));
            }
        }
        if !node.is_checked() {
            tracker.remove_check();
        }

        tracker.set_roles(node.roles.keys());
        if !are_same(&self.role_checks, &node.roles) {
            self.role_checks.clone_from(&node.roles);
            self.run_role_checks();
        }
    }

    pub(super) fn on_check_event(&mut self, event: CheckEvent, now: Now) {
        let is_configured = self.check.as_ref().is_some_and(|check| check.decides_health());
        self.ctx.local_node.handle_check(event, is_configured);
        self.publish_local_node(now);
    }

    pub(super) fn on_role_result(&mut self, result: RoleResult, now: Now) {
        self.ctx.local_node.handle_role(result.role, result.is_held);
        self.publish_local_node(now);
    }

    /// New checks replace those that began before the pause, and their first results bring the roles back.
    pub(super) fn on_pause(&mut self, now: Now) {
        warn!("daemon was paused; its roles are withdrawn until they are checked again");
        self.run_role_checks();
        for role in self.role_checks.keys() {
            self.ctx.local_node.handle_role(role.clone(), false);
        }
        self.publish_local_node(now);
    }

    fn run_role_checks(&mut self) {
        let held = self.role_checks.keys().filter(|role| self.ctx.local_node.had_role(role));
        self.outputs.push_back(Output::RunRoleChecks(self.role_checks.clone(), held.cloned().collect()));
    }
}

fn are_same(one: &RoleChecks, other: &RoleChecks) -> bool {
    let identities = one.iter().map(|(role, check)| (role, check.identity()));
    identities.eq(other.iter().map(|(role, check)| (role, check.identity())))
}

//! Withdraws a role whose check has stopped reporting.
//!
//! The checks may run on another thread. If that stalls while the failure detector keeps answering, the node would go on
//! announcing a role that has moved. So each report only grants a role for a while, as a *lease*.

use std::{collections::BTreeMap, time::Instant};

use cluster_core::LocalKey;
use tracing::warn;

use crate::roles::{RoleChecks, RoleReport, RoleResult};

/// The leases of the roles that the local nodes have.
#[derive(Debug, Default)]
pub(super) struct RoleLeases(BTreeMap<(LocalKey, String), Lease>);

#[derive(Debug)]
struct Lease {
    until: Instant,
    /// Whether it comes from the check that is running now. The controller needs each new check's first result.
    is_current: bool,
}

impl RoleLeases {
    /// Handles a node's new checks. The leases of the roles that remain keep running until those report.
    pub(super) fn restart(&mut self, node: &LocalKey, checks: &RoleChecks) {
        self.0.retain(|(key, role), lease| {
            lease.is_current &= key != node;
            key != node || checks.contains_key(role)
        });
    }

    /// Returns what the controller has to learn from a report, which is nothing if that only renews a lease.
    pub(super) fn handle_report(
        &mut self,
        node: LocalKey,
        RoleReport { role, active_until }: RoleReport,
        now: Instant,
    ) -> Option<(LocalKey, RoleResult)> {
        let id = (node.clone(), role.clone());
        let Some(until) = active_until.filter(|until| *until > now) else {
            self.0.remove(&id);
            return Some((node, RoleResult { role, is_active: false }));
        };

        let earlier = self.0.insert(id, Lease { until, is_current: true });
        let is_renewal = earlier.is_some_and(|lease| lease.is_current);
        (!is_renewal).then_some((node, RoleResult { role, is_active: true }))
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.0.values().map(|lease| lease.until).min()
    }

    /// Ends one lease that has run out.
    pub(super) fn poll_expired(&mut self, now: Instant) -> Option<(LocalKey, RoleResult)> {
        let ((node, role), _) = self.0.extract_if(.., |_, lease| lease.until <= now).next()?;
        warn!(role, "role's check is overdue; the role is withdrawn until it passes again");
        Some((node, RoleResult { role, is_active: false }))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::clock;

    const SECOND: Duration = Duration::from_secs(1);

    /// Reports the role until a time, and returns what the controller learns.
    fn report(leases: &mut RoleLeases, until: Instant, now: Instant) -> Option<bool> {
        let report = RoleReport { role: "primary".to_owned(), active_until: Some(until) };
        leases.handle_report(LocalKey::ANCHOR, report, now).map(|(_, result)| result.is_active)
    }

    #[test]
    fn a_role_lasts_while_it_is_renewed_and_ends_when_its_check_stalls() {
        let (mut leases, start) = (RoleLeases::default(), clock::now().instant);
        assert_eq!(report(&mut leases, start + 3 * SECOND, start), Some(true));
        assert_eq!(report(&mut leases, start + 4 * SECOND, start + SECOND), None);

        assert_eq!(leases.poll_timeout(), Some(start + 4 * SECOND));
        assert_eq!(leases.poll_expired(start + 3 * SECOND), None);
        let withdrawn = RoleResult { role: "primary".to_owned(), is_active: false };
        assert_eq!(leases.poll_expired(start + 4 * SECOND), Some((LocalKey::ANCHOR, withdrawn)));

        // A report from before the stall doesn't bring it back, but a new one does.
        assert_eq!(report(&mut leases, start + 5 * SECOND, start + 9 * SECOND), Some(false));
        assert_eq!(report(&mut leases, start + 12 * SECOND, start + 9 * SECOND), Some(true));
    }

    #[test]
    fn a_removed_role_has_no_lease() {
        let (mut leases, start) = (RoleLeases::default(), clock::now().instant);
        report(&mut leases, start + SECOND, start);

        leases.restart(&LocalKey::service("other"), &RoleChecks::new());
        assert!(leases.poll_timeout().is_some());
        leases.restart(&LocalKey::ANCHOR, &RoleChecks::new());
        assert_eq!(leases.poll_timeout(), None);
    }
}

//! Facts about the complete cluster, which follow from the decisions about its members.

use std::{collections::BTreeSet, sync::Arc, time::SystemTime};

use imbl::OrdSet;

use super::decision::Contact;
use crate::{
    member::{Member, MemberState},
    name::NodeName,
};

#[derive(Debug, Default)]
pub(super) struct Overview {
    /// See [`Snapshot::unconfirmed`](crate::Snapshot::unconfirmed).
    pub(super) unconfirmed: OrdSet<NodeName>,
    /// See [`Snapshot::unwatched`](crate::Snapshot::unwatched).
    pub(super) unwatched: OrdSet<NodeName>,
    /// See [`Snapshot::recovering`](crate::Snapshot::recovering).
    pub(super) recovering: OrdSet<NodeName>,
    /// Members that only their heartbeats can show as dead.
    pub(super) needing_heartbeats: OrdSet<NodeName>,
    pub(super) isolation: Isolation,
}

/// See [`Snapshot::is_isolated`](crate::Snapshot::is_isolated).
#[derive(Debug, Default)]
pub(super) struct Isolation {
    reached: BTreeSet<NodeName>,
    lost: BTreeSet<NodeName>,
    is_isolated: bool,
    /// Start of the last isolation.
    pub(super) began: Option<SystemTime>,
}

impl Overview {
    /// Continues after a restart of the daemon. A member that is still lost then does not begin an isolation.
    pub(super) fn restore<'a>(is_isolated: bool, members: impl Iterator<Item = &'a Arc<Member>>) -> Self {
        let members = Vec::from_iter(members);
        let down = members.iter().filter(|member| is_isolated && member.state == MemberState::Down);
        let began = down.map(|member| member.since).max();
        let lost = members.iter().map(|member| member.name.clone()).collect();
        Self {
            isolation: Isolation { reached: BTreeSet::new(), lost, is_isolated, began },
            ..Self::default()
        }
    }
}

impl Isolation {
    pub(super) fn is_isolated(&self) -> bool {
        self.is_isolated
    }

    /// Sets the contact to a member. A member that `has_expired` was removed only because it was lost.
    pub(super) fn set(
        &mut self,
        name: &NodeName,
        contact: Option<Contact>,
        has_expired: bool,
        now: SystemTime,
    ) {
        let (was_reached, was_lost) = (self.reached.contains(name), self.lost.contains(name));
        for (set, kind) in [(&mut self.reached, Contact::Reached), (&mut self.lost, Contact::Lost)] {
            if contact != Some(kind) {
                set.remove(name);
            } else if !set.contains(name) {
                set.insert(name.clone());
            }
        }
        let was_isolated = self.is_isolated;
        self.is_isolated = match contact {
            _ if !self.reached.is_empty() => false,
            Some(Contact::Lost) if !was_lost => true,
            None if was_reached || (was_lost && self.lost.is_empty() && !has_expired) => false,
            _ => self.is_isolated,
        };
        if self.is_isolated && !was_isolated {
            self.began = Some(now);
        }
    }
}

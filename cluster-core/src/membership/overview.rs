//! Cluster-wide facts that follow from the decisions about individual members, such as whether we're isolated.
//!
//! A daemon that loses every member may be the one that is cut off. To notice that, we track which members we reach and
//! which we have lost, separately for other machines and for our own. See *Isolation* in
//! `docs/reference/membership.md`.

use std::{sync::Arc, time::Instant};

use cluster_types::{NodeName, Now};
use tracing::debug;

use super::decision::Contact;
use crate::{
    endpoints::outage::{Outage, OutageKind},
    endpoints::reachability::Reachability,
    members::member::{Member, MemberState},
    members::name_set::NameSet,
};

#[derive(Debug, Default)]
pub(super) struct Overview {
    /// See [`Snapshot::unconfirmed`](crate::Snapshot::unconfirmed).
    pub(super) unconfirmed: NameSet,
    /// See [`Snapshot::unwatched`](crate::Snapshot::unwatched).
    pub(super) unwatched: NameSet,
    /// Members whose death only missing heartbeats would reveal.
    pub(super) needing_heartbeats: NameSet,
    /// See [`Snapshot::is_isolated`](crate::Snapshot::is_isolated).
    pub(super) is_isolated: bool,
    pub(super) reach: Reachability,
    /// Members on other machines.
    remote: Contacts,
    /// Members on this machine.
    nearby: Contacts,
}

#[derive(Debug, Default)]
struct Contacts {
    reached: NameSet,
    lost: NameSet,
}

/// What the decision about one member means for the daemon's reach.
#[derive(Debug, Clone, Copy)]
pub(super) struct MemberReach {
    pub(super) contact: Option<Contact>,
    pub(super) outage: Option<OutageKind>,
    pub(super) is_nearby: bool,
    /// Whether the member was removed only because it had been lost for too long.
    pub(super) has_expired: bool,
}

impl Overview {
    /// Picks up after a restart. Every member starts out as lost, so that one that still is doesn't begin a new
    /// isolation.
    ///
    /// This is the only place where the wall clock affects endpoints, because nothing else spans a restart.
    pub(super) fn restore<'a>(
        is_isolated: bool,
        members: impl Iterator<Item = &'a Arc<Member>>,
        now: Now,
    ) -> Self {
        let mut overview = Self { is_isolated, ..Self::default() };

        for member in members {
            overview.remote.lost.set(&member.name, true);
            // A member can serve without ever being up. We only know when it was discovered, so its outage may seem older.
            let has_died_unconnected =
                member.state == MemberState::Discovered && member.evidence.liveness.is_some();
            if member.state == MemberState::Down || has_died_unconnected {
                // The first decision about the member replaces the kind and the place.
                let since = now.instant_at(member.since);
                let outage = Outage {
                    kind: OutageKind::Stopped,
                    since,
                    is_nearby: false,
                    predates_restart: !is_isolated,
                };
                overview.reach.outages.insert(member.name.clone(), outage);
            }
        }

        if is_isolated {
            overview.reach.cut_off_at = overview.reach.outages.values().map(|outage| outage.since).max();
        }
        overview
    }

    /// Takes in the decision about a member.
    pub(super) fn set(&mut self, name: &NodeName, member_reach: MemberReach, now: Instant) {
        let MemberReach { contact, outage, is_nearby, has_expired } = member_reach;
        let previous = self.reach.outages.get(name).copied();
        let since = previous.map_or(now, |outage| outage.since);
        let predates_restart = previous.is_some_and(|outage| outage.predates_restart);
        match outage.map(|kind| Outage { kind, since, is_nearby, predates_restart }) {
            // Snapshots share the map until it is written to.
            outage if outage == previous => None,
            Some(outage) => self.reach.outages.insert(name.clone(), outage),
            None => self.reach.outages.remove(name),
        };

        let had_contact = self.has_contact();
        let was_lost = self.remote.lost.contains(name) || self.nearby.lost.contains(name);
        self.remote.set(name, if is_nearby { None } else { contact });
        self.nearby.set(name, if is_nearby { contact } else { None });
        self.reach.reaches_remote = !self.remote.reached.is_empty();
        self.reach.reaches_nearby = !self.nearby.reached.is_empty();
        match (had_contact, self.has_contact()) {
            (false, true) => self.reach.connected_at = Some(now),
            (true, false) => self.reach.cut_off_at = Some(now),
            _ => {}
        }

        let is_none_lost = self.remote.lost.is_empty() && self.nearby.lost.is_empty();
        let is_isolated = !self.has_contact()
            && match contact {
                // Only a fresh loss begins an isolation. Otherwise, any update to a long-dead member would begin one after
                // the others have left cleanly.
                Some(Contact::Lost) if !was_lost => true,
                // The last lost member has left after all, or an operator has removed it.
                None if was_lost && is_none_lost && !has_expired => false,
                _ => self.is_isolated,
            };
        if is_isolated != self.is_isolated {
            debug!(is_isolated, "isolation changed");
            self.is_isolated = is_isolated;
        }
    }

    /// Whether the daemon is in contact with its cluster.
    ///
    /// Only another machine shows that the network works. A member on this machine is therefore only enough while no
    /// remote member is lost, as in a cluster that runs on a single machine.
    fn has_contact(&self) -> bool {
        self.reach.reaches_remote || (self.reach.reaches_nearby && self.remote.lost.is_empty())
    }
}

impl Contacts {
    fn set(&mut self, name: &NodeName, contact: Option<Contact>) {
        self.reached.set(name, contact == Some(Contact::Reached));
        self.lost.set(name, contact == Some(Contact::Lost));
    }
}

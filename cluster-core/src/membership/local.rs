//! Derives the local node's own member.
//!
//! The daemon has no doubt that its own node lives, so no probe or connection is involved. But the other daemons also
//! judge the node by what its sources say, such as that its pod isn't ready. This daemon does the same, so that all of
//! them agree. What the sources say about the local node is called its *listing*.

use std::{sync::Arc, time::SystemTime};

use super::{
    Membership,
    cause::Cause,
    decision::{draining, terminating},
    members::{saved_evidence, service, since},
    origins,
};
use crate::{
    attributes::{MAINTENANCE_ATTRIBUTE, ROLES_ATTRIBUTE},
    discovery::Topology,
    member::{Member, MemberState, SavedEvidence},
    node::{Node, Readiness},
    reason::{Reason, ReasonCode},
    time::Now,
};

impl Membership {
    /// Whether a source reports that the local node will end, such as a pod that terminates.
    #[must_use]
    pub fn is_terminating(&self) -> bool {
        self.listing.as_ref().is_some_and(Node::is_leaving)
    }

    /// Whether the local node serves by its own account: it runs, passes its check, and isn't draining.
    pub(super) fn is_local_serving(&self) -> bool {
        self.absence.is_none() && self.local.as_ref().is_some_and(|local| !local.is_leaving())
    }

    /// Updates the local member if its sources describe it differently now.
    pub(super) fn refresh_listing(&mut self, now: Now) {
        // Every source has answered, so what we saved has been superseded.
        if !self.topologies.is_empty() && !self.topologies.values().any(Topology::awaits_list) {
            self.saved_listing = None;
        }

        let has_changed = self.update_listing();
        if has_changed && let Some(name) = self.local_name().cloned() {
            self.refresh(&name, &Cause::default(), now);
        }
    }

    /// Merges what the sources say about the local node. Returns whether that has changed.
    pub(super) fn update_listing(&mut self) -> bool {
        let merged = self.local.as_ref().and_then(|local| self.merged_listing(local));
        let has_changed = merged != self.listing;
        self.listing = merged;
        has_changed
    }

    fn merged_listing(&self, local: &Node) -> Option<Node> {
        // A saved listing only applies to the same node. If it says that the node is leaving, it must be the same
        // incarnation too, or a restarted node would start out as `leaving`.
        let is_current = |saved: &Node| {
            saved.name() == local.name()
                && (!saved.is_leaving() || saved.incarnation() == local.incarnation())
        };

        // Dropping out of one Service means nothing while another one selects the pod.
        let is_selected = self.is_selected(local.name());
        let sources =
            self.topologies.values().filter(|it| !(is_selected && it.departures.is_local_leaving()));
        let current = sources.filter_map(|topology| topology.listing(local.name()));
        let listings = Vec::from_iter(current.chain(self.saved_listing.clone().filter(is_current)));

        // As for any other member, one source is enough to make the node leave, and one is enough to make it ready.
        let statements = listings.iter().map(Node::readiness);
        let readiness = match statements.clone().max()? {
            Readiness::NotReady => statements.min()?,
            readiness => readiness,
        };

        // After a restart, the daemon reads its maintenance hold and its roles back from the saved member. If a list
        // could add these attributes, they would be mistaken for the node's own.
        let listed = listings.iter().rev().flat_map(Node::attributes);
        let attributes = listed.filter(|(key, _)| ![MAINTENANCE_ATTRIBUTE, ROLES_ATTRIBUTE].contains(key));
        let merged = Node::new(local.name().clone()).with_attributes(attributes).with_readiness(readiness);
        Some(if listings.iter().all(Node::is_serving) { merged } else { merged.with_not_serving() })
    }

    /// Keeps the local member as it is while the sources can't report on it, after a restart or a reload.
    pub(super) fn save_listing(&mut self) {
        self.saved_listing = self.members.values().find(|member| member.is_self).map(|member| {
            let listed = origins::listed_local(member);
            if member.reason_code() == Some(ReasonCode::Terminating) {
                listed.with_leaving()
            } else if member.evidence.unlisted {
                listed.with_not_ready()
            } else {
                listed
            }
        });
    }

    /// Builds the local node's member.
    pub(super) fn local_member(&self, local: &Node, wall: SystemTime) -> Member {
        let old = self.members.get(local.name()).map(Arc::as_ref);
        let not_up =
            if old.is_some_and(Member::has_been_up) { MemberState::Down } else { MemberState::Discovered };
        let has_left = self.absence.as_ref().and_then(Reason::code) == Some(ReasonCode::Left);
        let unlisted = self.listing.as_ref().is_some_and(|listing| !listing.is_ready());
        let (state, reason) = match &self.absence {
            // As at the other nodes, the member stays `leaving` when its application ends.
            _ if self.is_terminating() && !has_left => (MemberState::Leaving, Some(terminating())),
            Some(absence) => (not_up, Some(absence.clone())),
            None if local.is_leaving() => (MemberState::Leaving, Some(draining(service(local).maintenance))),
            None if unlisted => (not_up, Some(not_listed_as_ready())),
            None => (MemberState::Up, None),
        };

        // What the node says about itself takes precedence over any list.
        let listed = Vec::from_iter(self.listing.iter().flat_map(Node::attributes));
        Member {
            name: local.name().clone(),
            is_self: true,
            state,
            incarnation: local.incarnation(),
            addresses: local.addresses().map(str::to_owned).collect(),
            attributes: listed.iter().copied().chain(local.attributes()).collect(),
            topologies: Arc::default(),
            since: since(old, state, wall),
            reason,
            evidence: SavedEvidence {
                runtime_attributes: self.local_state.runtime_attributes.clone(),
                drain: self.local_state.drain.clone(),
                failure: None,
                unlisted,
                origins: (!listed.is_empty()).then(|| Arc::new(origins::own(Some(local)))),
                ..saved_evidence(Some(local), old, state)
            },
        }
    }
}

fn not_listed_as_ready() -> Reason {
    ReasonCode::NotReady
        .because("its source doesn't list it as ready")
        .with_help("in Kubernetes, check the pod's readiness probes and the Service's selector")
}

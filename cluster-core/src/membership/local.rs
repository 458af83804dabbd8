//! Gathers the evidence about the local node that is the [anchor](crate::LocalKey), and completes its member.
//!
//! The topologies track the local node like any other, and [`decide`](super::decision::decide) judges it by the same
//! rules, so that all daemons agree. What differs is the evidence:
//!
//! - The daemon has no doubt that its own node lives, so the node counts as answering and as connected.
//! - A daemon doesn't hear its own heartbeats, so a topology that announces the node counts as reporting it.
//! - The node stays a member when no topology reports it. The sources' last word then stands.

use std::sync::Arc;

use cluster_types::{
    INACTIVE_ROLES_ATTRIBUTE, MAINTENANCE_ATTRIBUTE, Node, NodeName, Now, ROLES_ATTRIBUTE, Readiness, Reason,
    ReasonCode,
};

use super::{
    Membership,
    cause::Cause,
    decision::is_terminating,
    evidence::{Condition, Evidence, Source, Verdict},
    members::condition,
    origins,
};
use crate::{
    discovery::{ReportedNode, Topology},
    members::member::{Member, MemberState},
};

impl Membership {
    /// Whether a source reports that the local node will end, such as a pod that terminates.
    #[must_use]
    pub fn is_terminating(&self) -> bool {
        self.anchor().is_some_and(|local| is_terminating(&self.local_evidence(local)))
    }

    pub(super) fn is_local(&self, name: &NodeName) -> bool {
        self.local_name() == Some(name)
    }

    /// Decides about the local node. Almost any input can affect it, even a report about other nodes.
    pub(super) fn refresh_local(&mut self, now: Now) {
        // The saved listing is superseded once every source has answered. But with `prune.leaving`, a node that was
        // leaving still is until one of them reports it.
        let is_awaited = self.topologies.is_empty() || self.topologies.values().any(Topology::awaits_list);
        let is_dropped = self.saved_listing.as_ref().is_some_and(Node::is_leaving)
            && self.topologies.values().any(|topology| topology.missing_is_leaving)
            && !self.is_reported();
        if !is_awaited && !is_dropped {
            self.saved_listing = None;
        }

        let Some(local) = self.anchor_entry() else { return };
        let name = local.node.name().clone();
        self.overview.reach.is_local_serving = local.absence.is_none() && !local.node.is_leaving();
        self.refresh(&name, &Cause::default(), now);
    }

    /// Returns the evidence about the local node. As for any node, the topologies that hold it come first, in order.
    pub(super) fn local_evidence<'a>(&'a self, local: &'a Node) -> Evidence<'a> {
        let mut sources = Vec::from_iter(self.listings().map(|(it, reported)| self.source(it, reported)));

        // The other daemons don't see the node as up if their source leaves it out, whatever it has said before.
        if !self.is_reported() && self.topologies.values().any(|topology| topology.must_list(local.name())) {
            sources.retain(|source| source.condition.readiness >= Readiness::Leaving);
            sources.push(Source::stand_in(Readiness::NotReady));
        }
        sources.extend(self.saved_listing(local).map(|saved| Source::stand_in(saved.readiness())));

        // Heartbeats only pass on what the node says about itself, which is also all there is to go by without a source.
        if self.is_announced() || sources.is_empty() {
            sources.push(Source::stand_in(Readiness::Ready));
        }

        let old = self.members.get(local.name());
        Evidence {
            sources,
            verdict: Verdict::Alive { is_damped: false },
            description: Condition {
                failure: self.anchor_entry().and_then(|it| it.absence.as_ref()).map(Reason::message),
                ..condition(local)
            },
            // The previous state only counts while evidence is awaited, which it never is for a node that answers.
            previous: (MemberState::Discovered, None),
            has_been_up: old.is_some_and(|old| old.has_been_up()),
            name_at_address: None,
        }
    }

    /// Returns the topologies' entries for the local node. If no topology reports it any more, so that the other daemons
    /// have removed it, these are the last entries that they had.
    fn listings(&self) -> impl DoubleEndedIterator<Item = (&Topology, &ReportedNode)> {
        let is_reported = self.is_reported();
        self.topologies.values().filter_map(move |topology| {
            let entry = if is_reported { topology.local() } else { topology.removed_local.as_ref() };
            Some((topology, entry?))
        })
    }

    /// Whether a topology keeps the local node a member at the other daemons.
    fn is_reported(&self) -> bool {
        self.is_announced() || self.topologies.values().any(|topology| topology.local().is_some())
    }

    fn is_announced(&self) -> bool {
        self.topologies.values().any(|topology| topology.spec.has_heartbeats())
    }

    /// Returns the saved listing, if it's about this node. One that says that the node is leaving must be about the same
    /// incarnation too, or a restarted node would start out as `leaving`.
    fn saved_listing(&self, local: &Node) -> Option<&Node> {
        self.saved_listing.as_ref().filter(|saved| {
            saved.name() == local.name()
                && (!saved.is_leaving() || saved.incarnation() == local.incarnation())
        })
    }

    /// Keeps the local member as it is while the sources can't report on it, after a restart or a reload.
    pub(super) fn save_listing(&mut self) {
        self.saved_listing = self.members.local().map(|member| {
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

    /// Adds what the sources say about the anchor to its member.
    pub(super) fn add_listings(&self, member: &mut Member, local: &Node) {
        member.evidence.unlisted = self.local_evidence(local).sources.iter().all(is_unready);
        if member.evidence.unlisted && matches!(member.state, MemberState::Down | MemberState::Discovered) {
            member.reason = Some(not_listed_as_ready());
        }

        // The last value of a key wins, so go from the lowest precedence to the highest.
        let lists = self.listings().rev().filter(|(_, reported)| !reported.is_heartbeat());
        let nodes = self.saved_listing(local).into_iter().chain(lists.map(|(_, reported)| &reported.node));
        let mut listed = Vec::from_iter(nodes.flat_map(Node::attributes));
        // The daemon reads its hold's reason and its roles back from the member. If a list could add these attributes,
        // they would be mistaken for the node's own.
        listed.retain(|(key, _)| {
            ![MAINTENANCE_ATTRIBUTE, ROLES_ATTRIBUTE, INACTIVE_ROLES_ATTRIBUTE].contains(key)
        });
        if !listed.is_empty() {
            member.attributes = listed.into_iter().chain(local.attributes()).collect();
            member.evidence.origins = Some(Arc::new(origins::own(Some(local))));
        }
    }
}

/// Whether a source can't make the node up. With a connector, a node that isn't ready is up all the same.
fn is_unready(source: &Source<'_>) -> bool {
    source.condition.readiness == Readiness::NotReady && source.connection.is_none()
}

fn not_listed_as_ready() -> Reason {
    ReasonCode::NotReady
        .because("its source doesn't list it as ready")
        .with_help("in Kubernetes, check the pod's readiness probes and the Service's selector")
}

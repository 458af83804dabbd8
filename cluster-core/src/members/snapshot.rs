//! An immutable view of the members and topologies at one revision.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster_types::{NodeName, SERVICE_ATTRIBUTE, TopologyName};

use crate::{
    endpoints::reachability::Reachability,
    local_nodes::status::LocalStatus,
    log::event::{Event, EventKind},
    members::map::MemberMap,
    members::member::{Member, MemberState},
    members::name_set::NameSet,
    members::topology_status::TopologyStatus,
};

/// Members and topologies at one revision.
///
/// A clone takes constant time, and later changes do not affect it.
#[derive(Debug, Clone, PartialEq, Eq, Default, typed_builder::TypedBuilder)]
#[builder(field_defaults(default))]
#[non_exhaustive]
pub struct Snapshot {
    /// Revision of the last event that the snapshot includes.
    pub revision: u64,
    /// Members by name.
    pub members: MemberMap,
    /// What the daemon knows about [its own nodes](Self::local_nodes) beyond their members. Events don't contain it.
    pub local_statuses: Arc<BTreeMap<NodeName, LocalStatus>>,
    /// Topologies by name.
    pub topologies: Arc<BTreeMap<TopologyName, Arc<TopologyStatus>>>,
    /// Members that are `up` only because they were up before a restart or a reload of the daemon. Their first
    /// answer, heartbeat or connection confirms them. A change of this set causes no event.
    pub unconfirmed: NameSet,
    /// Members that are `up` thanks to their heartbeats or connection, but don't answer the failure detector. Their
    /// death would be noticed late. A change to this set causes no event.
    pub unwatched: NameSet,
    /// Whether other members used to answer, none does now, and the last one didn't leave on purpose. The daemon may be
    /// cut off, so the others may not really be `down`; a last survivor looks the same. Members on the daemon's own
    /// machine only count while none on another machine is lost.
    pub is_isolated: bool,
    /// What [`Selected`](crate::Selected) needs beyond the members. A change of it causes no event.
    pub reach: Arc<Reachability>,
}

impl Snapshot {
    /// Returns the members that are up, including the local node, in the order of their names.
    pub fn up(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.members.values().filter(|member| member.is_up())
    }

    /// Returns the number of members that are [up](Self::up), in constant time.
    #[must_use]
    pub fn up_count(&self) -> usize {
        self.members.census().states().of(MemberState::Up)
    }

    /// Returns the local node, if the daemon has one.
    #[must_use]
    pub fn local(&self) -> Option<&Arc<Member>> {
        self.members.local()
    }

    /// Returns the nodes that the daemon runs: its own and its services, in the order of their names.
    pub fn locals(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.members.locals()
    }

    /// Returns the same nodes, each with its key, its kind and its overrides.
    pub fn local_nodes(&self) -> impl Iterator<Item = (&LocalStatus, &Arc<Member>)> {
        self.local_statuses.iter().filter_map(|(name, status)| Some((status, self.members.get(name)?)))
    }

    /// Returns the members with these names.
    pub(crate) fn named<'a>(&'a self, names: &'a NameSet) -> impl Iterator<Item = &'a Member> {
        names.iter().filter_map(|name| self.members.get(name)).map(AsRef::as_ref)
    }

    /// Returns the members that are up and not [`unconfirmed`](Self::unconfirmed).
    pub fn confirmed_up(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.up().filter(|member| !self.unconfirmed.contains(&member.name))
    }

    /// Returns the nodes of the daemons that answer, but whose lists of services have been out of date for a while.
    #[must_use]
    pub fn doubted_daemons(&self) -> &NameSet {
        &self.reach.doubted
    }

    /// Whether the local node serves by its own account: it runs, passes its check, and isn't draining.
    ///
    /// Its member may not be up all the same, because of what a source says. A readiness probe must ignore that, since the
    /// source may be waiting for the probe.
    #[must_use]
    pub fn is_local_serving(&self) -> bool {
        self.reach.is_local_serving
    }

    /// Whether the seeds show that a cluster exists, or may exist, which the local node hasn't joined: a source lists
    /// another ready node, or a fixed list has only other daemons.
    ///
    /// Seeds only become members once they answer, so they aren't among the [`serving_peers`](Self::serving_peers).
    #[must_use]
    pub fn awaits_seeds(&self) -> bool {
        self.reach.awaits_seeds
    }

    /// Returns the local node's peers that a source lists as serving. If the daemon has
    /// [reached](Member::has_been_reached) none of them, the node has failed to join a cluster that exists.
    ///
    /// Peers are the other instances of the local node's service. A member that hasn't told its service is one if it has
    /// the same basename, or if it's in a list together with the local node.
    #[must_use]
    pub fn serving_peers(&self) -> Vec<&Member> {
        let Some(local) = self.local() else { return Vec::new() };
        let lists_local =
            |name: &TopologyName| self.topologies.get(name).is_some_and(|status| status.includes_self);
        let is_peer = |member: &Member| match member.attributes.get(SERVICE_ATTRIBUTE) {
            Some(_) => member.has_same_service(local),
            None => {
                member.name.basename() == local.name.basename()
                    || member.topologies.iter().any(|topology| lists_local(&topology.name))
            }
        };

        // Reaching a peer that doesn't serve proves nothing: two new pods may share the same wrong secret.
        let members = self.members.values().map(AsRef::as_ref);
        let serving = members.filter(|it| !it.is_local() && !self.reach.idle.contains(&it.name));
        serving.filter(|member| is_peer(member)).collect()
    }

    /// Returns the names of all [services](Member::services) with members, in lower case.
    #[must_use]
    pub fn services(&self) -> BTreeSet<String> {
        self.members.census().services().map(str::to_owned).collect()
    }

    /// Returns whether the nodes of all topologies are known. After a start without saved state, members are
    /// missing until then.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.topologies.values().all(|status| status.answered)
    }

    /// Applies the next event. To keep a copy of the members up to date, start from a snapshot and apply each
    /// later event.
    ///
    /// # Examples
    ///
    /// ```
    /// # use std::time::{Duration, Instant, SystemTime};
    /// # use cluster_core::{Membership, Node, Now, Report, TopologyName, View};
    /// # use cluster_core::membership::{MembershipOptions, TopologySpec};
    /// # let now = Now { instant: Instant::now(), wall: SystemTime::UNIX_EPOCH };
    /// # let later = |seconds| Now { instant: now.instant + Duration::from_secs(seconds), ..now };
    /// # let mut membership = Membership::new(MembershipOptions::default(), now);
    /// # let shop = TopologyName::try_new("shop")?;
    /// # membership.add_topology(TopologySpec::new(shop.clone()), now);
    /// # membership.strategy_started(&shop, now);
    /// # let node = |name| Node::try_new(name);
    /// let mut copy = membership.snapshot();
    /// membership.take_events();
    /// membership.handle_report(&shop, Report::Reset(View::complete([node("a@h")?, node("b@h")?])), now)?;
    /// for event in membership.take_events() {
    ///     copy.apply(&event);
    /// }
    /// assert_eq!(copy, membership.snapshot());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn apply(&mut self, event: &Event) {
        // An event from a later version may lack a member or a status for reasons other than a removal.
        let can_remove = event.kind != EventKind::Other;
        if let Some(node) = &event.node {
            if let Some(member) = &event.member {
                self.members.insert(Arc::clone(member));
            } else if can_remove {
                self.members.remove(node);
            }
        } else if let Some(topology) = &event.topology {
            if let Some(status) = &event.status {
                Arc::make_mut(&mut self.topologies).insert(topology.clone(), Arc::clone(status));
            } else if can_remove {
                Arc::make_mut(&mut self.topologies).remove(topology);
            }
        }

        self.revision = event.revision;
        self.is_isolated = event.is_isolated;
    }
}

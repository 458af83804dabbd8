//! Services of the daemons whose nodes are in a topology.
//!
//! No strategy reports a service by itself, so it's [learned](super::learning) from its daemon's answers, and goes when
//! the topology loses that daemon's node. That holds for every kind of topology.
//!
//! A list can also name a service, which makes it a listed node like any other. An *unnamed* one belongs to no part of
//! the source, so the lists don't miss it, and their connector doesn't dial it.

use cluster_types::{Node, NodeName, Now};

use super::{
    parts::ListedBy,
    reported_node::{Origin, ReportedNode, Status, daemon_of},
    topology::Topology,
};

impl Topology {
    /// Whether a service belongs in this topology because its daemon's node does.
    pub(crate) fn takes_service(&self, service: &NodeName, daemon: &NodeName) -> bool {
        if self.spec.has_heartbeats() {
            return self.is_local(daemon) || self.get(daemon).is_some();
        }

        let is_named = self.get(service).is_some_and(|known| known.daemon.is_none());
        let has_daemon = !self.is_local(daemon) && self.get(daemon).is_some();
        self.spec.uses_failure_detector && has_daemon && !is_named && self.spec.allow.contains(service.host())
    }

    /// Whether another report of a running service would leave it as it is in this topology, or out of it.
    pub(crate) fn has_placed(&self, service: &NodeName, daemon: &NodeName) -> bool {
        let is_confirmed =
            |it: &ReportedNode| it.status == Status::Confirmed && it.daemon.as_ref() == Some(daemon);
        match (self.get(service), self.takes_service(service, daemon)) {
            (Some(known), true) => is_confirmed(known),
            (known, is_taken) => known.is_none() && !is_taken,
        }
    }

    /// Whether a node is in this topology as a service, and not by the source's word.
    pub(crate) fn has_service(&self, name: &NodeName) -> bool {
        self.get(name).is_some_and(|known| known.daemon.is_some())
    }

    /// Whether a node is in a list's topology as a service that the list doesn't name.
    pub(crate) fn has_unnamed_service(&self, name: &NodeName) -> bool {
        !self.spec.has_heartbeats() && self.has_service(name)
    }

    /// Takes back a node that a list has dropped, if it's a service of a daemon that the list still has. `answer` is its
    /// current description.
    pub(crate) fn keep_service(&mut self, answer: &Node, now: Now) {
        let name = answer.name();
        let is_dropped = !self.spec.has_heartbeats() && self.get(name).is_none() && !answer.has_left();
        if is_dropped && daemon_of(answer).is_some_and(|daemon| self.takes_service(name, &daemon)) {
            self.learn_unnamed_service(answer, now);
        }
    }

    /// Confirms a service that the list doesn't name, or adds it if there is room.
    pub(super) fn learn_unnamed_service(&mut self, service: &Node, now: Now) {
        let name = service.name();
        let known_since = self.get(name).map(|known| known.since);
        if known_since.is_none() {
            self.has_refused_service = self.room(1) == 0;
            if self.has_refused_service {
                return;
            }
        }

        let origin = Origin::Answer { is_heartbeat: true };
        let learned = ReportedNode::new(self.spec.allow.restrict(service), origin, ListedBy::Unknown, now);
        let since = known_since.unwrap_or(learned.since);
        self.nodes.insert(name.clone(), ReportedNode { daemon: daemon_of(service), since, ..learned });
    }

    /// Removes a daemon's services if the topology has lost its node. Returns their names.
    pub(crate) fn remove_orphans(&mut self, daemon: &NodeName) -> Vec<NodeName> {
        if self.is_local(daemon) || self.get(daemon).is_some() {
            return Vec::new();
        }

        let services = Vec::from_iter(self.nodes.services_of(daemon).cloned());
        for service in &services {
            self.remove(service);
        }
        services
    }
}

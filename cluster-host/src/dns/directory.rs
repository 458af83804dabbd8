//! Finds the members of a service or of a node name.

use std::{
    net::SocketAddr,
    time::{Duration, SystemTime},
};

use cluster_core::{Member, NodeName, Snapshot, TopologyName};

use super::hosts::Hosts;
use crate::{config::SERVICE_ATTRIBUTE, status::Unknown};

/// Time for the first lookup of the host name of a member.
const FIRST_LOOKUP_MAX: Duration = Duration::from_secs(1);

/// The members at one time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Directory<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) hosts: &'a Hosts,
    pub(super) now: SystemTime,
}

/// Result of a search.
#[derive(Debug)]
pub(super) enum Found<'a> {
    /// Members that are up. There is at least one, and each has an address.
    Up(Vec<Instance<'a>>),
    /// No such member is up.
    Nothing,
    /// Such a member may be up.
    Unknown,
}

#[derive(Debug)]
pub(super) struct Instance<'a> {
    pub(super) name: &'a NodeName,
    pub(super) addresses: Vec<SocketAddr>,
}

impl<'a> Directory<'a> {
    /// Finds the members with this attribute `service`, and those without the attribute in a topology of this name.
    pub(super) fn service(self, service: &str) -> Found<'a> {
        let is_named = |topology: &TopologyName| topology.as_str().eq_ignore_ascii_case(service);
        let includes_self =
            self.snapshot.topologies.iter().any(|(name, it)| it.includes_self && is_named(name));
        let is_member = |member: &Member| match member.attributes.get(SERVICE_ATTRIBUTE) {
            Some(name) => name.eq_ignore_ascii_case(service),
            None if member.is_self => includes_self,
            None => member.topologies.iter().any(|topology| is_named(&topology.name)),
        };
        self.find(is_member, is_named)
    }

    /// Finds the members whose name is this label, or begins with it before the `@`. In a label, each character other
    /// than a letter or a digit is a hyphen.
    pub(super) fn node(self, label: &str) -> Found<'a> {
        let fold = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
        let is_label = |name: &str| name.chars().map(fold).eq(label.chars().map(fold));
        let is_member = |member: &Member| {
            let name = member.name.as_str();
            is_label(name) || name.split_once('@').is_some_and(|(first, _)| is_label(first))
        };
        self.find(is_member, |_| false)
    }

    fn find(
        self,
        is_member: impl Fn(&Member) -> bool,
        is_named: impl Fn(&TopologyName) -> bool,
    ) -> Found<'a> {
        let members: Vec<&Member> =
            self.snapshot.members.values().map(AsRef::as_ref).filter(|it| is_member(it)).collect();
        let up = members.iter().filter(|member| member.is_up());
        let instances = up.clone().map(|it| Instance { name: &it.name, addresses: self.hosts.addresses(it) });
        let instances: Vec<_> = instances.filter(|instance| !instance.addresses.is_empty()).collect();
        // A broken topology concerns only its own services, and those that no other topology has.
        let is_source = |name: &TopologyName| {
            is_named(name) || members.iter().any(|member| member.topologies.iter().any(|it| it.name == *name))
        };
        let has_source = self.snapshot.topologies.keys().any(is_source);
        let topologies = |name: &TopologyName| !has_source || is_source(name);
        let has_answer = !instances.is_empty();
        // An answer may lack a new member while its host name is resolved. An older member was in earlier answers.
        let is_new =
            |member: &Member| self.now.duration_since(member.since).is_ok_and(|age| age < FIRST_LOOKUP_MAX);
        let is_unresolved =
            |member: &Member| !has_answer || (!is_new(member) && self.hosts.is_awaited(member));
        if up.copied().any(is_unresolved)
            || Unknown::of(self.snapshot, topologies, members.iter().copied(), has_answer, self.now).is_some()
        {
            Found::Unknown
        } else if has_answer {
            Found::Up(instances)
        } else {
            Found::Nothing
        }
    }
}

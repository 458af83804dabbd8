//! Keeps the records of the names that clients ask for, so that a query only reads the members that have changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Instant,
};

use cluster_core::{Instances, Member, NodeName, Selected, Snapshot, SteadyState, dns_label};

use super::{
    hosts::Hosts,
    records::{Records, ResolvedEndpoint},
};

/// How many of a service's tags are kept, since a client can ask for any number. A smaller service gets one per instance.
const TAGS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Cache {
    entries: BTreeMap<(MemberGroup, Variant), Box<CacheEntry>>,
    /// Grows with each change that may concern any [provisional](Basis::Provisional) entry.
    generation: u64,
}

/// What an entry is computed from.
#[derive(Debug, Clone, Copy)]
pub(super) struct Inputs<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) hosts: &'a Hosts,
    pub(super) now: Instant,
}

/// The members that a name selects from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MemberGroup {
    /// A service, in lower case.
    Service(String),
    Label(String),
}

/// The names of one group, in the order that [`MemberGroup::keys`] relies on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Variant {
    Endpoints,
    Tagged(String),
    Peers,
    /// No entry has this, which only serves as the end of a range.
    End,
}

#[derive(Debug)]
pub(super) struct CacheEntry {
    /// `None` while the endpoints are unknown.
    pub(super) records: Option<Records>,
    basis: Basis,
}

/// How an entry's endpoints were selected, which decides how it's kept up to date.
#[derive(Debug)]
enum Basis {
    /// In a [`SteadyState`], so only the members that have `changed` need another look.
    Steady { is_role: bool, changed: BTreeSet<NodeName> },
    /// By a fallback, or not at all. Any change in the group drops the entry, and so do its expiry and a new generation.
    Provisional { expiry: Option<Instant>, generation: u64 },
}

impl Cache {
    /// Passes the current entry for some instances to a function.
    pub(super) fn with<T>(
        &mut self,
        instances: Instances<'_>,
        inputs: Inputs<'_>,
        read: impl FnOnce(&mut CacheEntry) -> T,
    ) -> T {
        let key = key(instances);
        if let Some(entry) = self.entries.get_mut(&key) {
            if entry.refresh(instances, inputs, self.generation) {
                return read(entry);
            }
            self.entries.remove(&key);
        }

        let mut entry = CacheEntry::new(instances, inputs, self.generation);
        let result = read(&mut entry);
        if self.has_room(&key, &entry, inputs.snapshot) {
            self.entries.insert(key, Box::new(entry));
        }
        result
    }

    /// Whether to keep an entry. The members have to bound their number, whatever names the clients make up.
    fn has_room(
        &self,
        (group, variant): &(MemberGroup, Variant),
        entry: &CacheEntry,
        snapshot: &Snapshot,
    ) -> bool {
        let MemberGroup::Service(service) = group else { return entry.len() > 1 };
        let instances = snapshot.members.census().service(service).instances;
        match variant {
            Variant::Tagged(_) => self.entries.range(group.keys()).count() < instances.min(TAGS_MAX),
            Variant::Endpoints | Variant::Peers | Variant::End => instances > 0,
        }
    }

    /// Notes that a member of a group has changed, joined it or left it.
    pub(super) fn mark(&mut self, group: &MemberGroup, member: &NodeName, snapshot: &Snapshot) {
        let is_outdated = |key: &(MemberGroup, Variant), entry: &mut Box<CacheEntry>| {
            let size = match key {
                (MemberGroup::Service(service), Variant::Endpoints | Variant::Peers) => {
                    snapshot.members.census().service(service).instances
                }
                _ => entry.len(),
            };
            let Basis::Steady { changed, .. } = &mut entry.basis else { return true };
            changed.insert(member.clone());
            // By then, starting over costs no more. It also frees an entry that nobody asks for, or whose members are gone.
            changed.len() > size / 2
        };
        self.entries.extract_if(group.keys(), is_outdated).for_each(drop);
    }

    /// Notes a change that may concern the fallbacks of any service.
    pub(super) fn expire_provisional(&mut self) {
        self.generation += 1;
    }
}

fn key(instances: Instances<'_>) -> (MemberGroup, Variant) {
    match instances {
        Instances::Service { name, tag: None } => (MemberGroup::service(name), Variant::Endpoints),
        Instances::Service { name, tag: Some(tag) } => {
            (MemberGroup::service(name), Variant::Tagged(tag.to_owned()))
        }
        Instances::Peers(name) => (MemberGroup::service(name), Variant::Peers),
        Instances::Node(name) => (MemberGroup::Label(dns_label(name)), Variant::Peers),
    }
}

impl MemberGroup {
    /// Returns the groups that a member may be in.
    pub(super) fn all_of(member: &Member, snapshot: &Snapshot) -> Vec<Self> {
        let mut groups = Vec::from_iter(member.labels().map(Self::Label));
        groups.extend(member.services().map(Self::service));
        // The local node can belong to a topology that doesn't report it.
        if member.is_self {
            groups.extend(snapshot.topologies.keys().map(|name| Self::service(name.as_str())));
        }
        groups
    }

    fn service(name: &str) -> Self {
        Self::Service(name.to_ascii_lowercase())
    }

    fn keys(&self) -> Range<(Self, Variant)> {
        (self.clone(), Variant::Endpoints)..(self.clone(), Variant::End)
    }
}

impl CacheEntry {
    fn new(instances: Instances<'_>, inputs: Inputs<'_>, generation: u64) -> Self {
        let Inputs { snapshot, hosts, now } = inputs;
        let mut records = Records::default();
        if let Some(steady) = SteadyState::new(snapshot, instances, now) {
            for (member, addresses) in steady.endpoints() {
                records.set(
                    &member.name,
                    Some(ResolvedEndpoint::new(member, &addresses, steady.is_stale(member), hosts)),
                );
            }
            if !records.is_empty() {
                let basis = Basis::Steady { is_role: steady.is_role(), changed: BTreeSet::new() };
                return Self { records: Some(records), basis };
            }
        }

        let basis = Basis::Provisional { expiry: Selected::expiry(snapshot, instances, now), generation };
        let Ok(Selected { endpoints, is_stale, .. }) = Selected::new(snapshot, instances, now) else {
            return Self { records: None, basis };
        };
        for (member, addresses) in endpoints {
            records.set(&member.name, Some(ResolvedEndpoint::new(member, &addresses, is_stale, hosts)));
        }
        Self { records: Some(records), basis }
    }

    /// Brings the entry up to date. Returns `false` if it has to be replaced instead.
    fn refresh(&mut self, instances: Instances<'_>, inputs: Inputs<'_>, current_generation: u64) -> bool {
        let Inputs { snapshot, hosts, now } = inputs;
        let (is_role, changed) = match &mut self.basis {
            Basis::Steady { is_role, changed } => (*is_role, std::mem::take(changed)),
            Basis::Provisional { expiry, generation } => {
                return *generation == current_generation && expiry.is_none_or(|expiry| now < expiry);
            }
        };
        if changed.is_empty() {
            return true;
        }

        let steady = SteadyState::new(snapshot, instances, now).filter(|steady| steady.is_role() == is_role);
        let (Some(steady), Some(records)) = (steady, &mut self.records) else { return false };
        for name in changed {
            let instance = snapshot.members.get(&name).and_then(|member| {
                Some(ResolvedEndpoint::new(
                    member,
                    &steady.addresses(member)?,
                    steady.is_stale(member),
                    hosts,
                ))
            });
            records.set(&name, instance);
        }
        !records.is_empty()
    }

    /// Whether only a change in its group can change the entry.
    pub(super) fn is_steady(&self) -> bool {
        matches!(self.basis, Basis::Steady { .. })
    }

    fn len(&self) -> usize {
        self.records.as_ref().map_or(0, Records::len)
    }
}

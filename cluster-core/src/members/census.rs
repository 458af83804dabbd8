//! Counts of the members, which are updated with each change so that no query has to count them again.

use std::{
    collections::BTreeSet,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    sync::Arc,
};

use cluster_types::{INACTIVE_ROLES_ATTRIBUTE, ROLES_ATTRIBUTE, SERVICE_ATTRIBUTE, TopologyName};
use imbl::OrdMap;

use crate::members::member::{Member, MemberState};

/// How many members there are: in all, in each topology and in each service.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Census {
    states: StateCounts,
    held: StateCounts,
    connected: usize,
    /// No map has an entry without members.
    topologies: OrdMap<TopologyName, TopologyCounts>,
    services: OrdMap<Arc<str>, ServiceCounts>,
    /// How many instances of a service have a role configured, whether or not they hold it.
    roles: OrdMap<(Arc<str>, Arc<str>), usize>,
}

/// A number of members for each state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StateCounts([usize; MemberState::ALL.len()]);

/// The counts of the members that a topology reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct TopologyCounts {
    /// All of them.
    pub states: StateCounts,
    /// Changes with the names of those that are [connected there](Member::is_connected_in). It only has a meaning within
    /// one process.
    pub connected_checksum: u64,
}

/// The counts of a [service's](Member::services) instances.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct ServiceCounts {
    /// All of them.
    pub instances: usize,
    /// Those that name the service in their attribute `service`, and don't merely belong to a topology of that name.
    pub declared: StateCounts,
    /// Those that are up and have a reachable address, apart from the local node.
    pub(crate) working: usize,
}

/// Whether a member is being counted, or no longer.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Step {
    Add,
    Remove,
}

impl Census {
    /// Returns the counts of all members.
    #[must_use]
    pub fn states(&self) -> StateCounts {
        self.states
    }

    /// Returns the counts of the members that are [held](Member::hold).
    #[must_use]
    pub fn held(&self) -> StateCounts {
        self.held
    }

    /// Returns the number of members that are [connected](Member::is_connected).
    #[must_use]
    pub fn connected(&self) -> usize {
        self.connected
    }

    /// Returns a topology's counts.
    #[must_use]
    pub fn topology(&self, name: &TopologyName) -> TopologyCounts {
        self.topologies.get(name).copied().unwrap_or_default()
    }

    /// Returns a service's counts. Case is ignored.
    #[must_use]
    pub fn service(&self, name: &str) -> ServiceCounts {
        self.services.get(name.to_ascii_lowercase().as_str()).copied().unwrap_or_default()
    }

    /// Returns the names of the services that have members, in lower case and in order.
    pub fn services(&self) -> impl Iterator<Item = &str> {
        self.services.keys().map(AsRef::as_ref)
    }

    /// Returns the services that members name in their attribute `service`, each with the counts of those members.
    pub fn declared_services(&self) -> impl Iterator<Item = (&str, StateCounts)> {
        let all = self.services.iter().map(|(name, counts)| (name.as_ref(), counts.declared));
        all.filter(|(name, declared)| !name.is_empty() && declared.total() > 0)
    }

    /// Returns each role that an instance has configured, after its service. Both are in lower case, and in order.
    pub fn roles(&self) -> impl Iterator<Item = (&str, &str)> {
        self.roles.keys().map(|(service, role)| (service.as_ref(), role.as_ref()))
    }

    pub(crate) fn count(&mut self, member: &Member, step: Step) {
        self.states.count(member.state, step);
        if member.hold().is_some() {
            self.held.count(member.state, step);
        }
        if member.is_connected() {
            step.apply(&mut self.connected);
        }

        for report in member.topologies.iter() {
            let counts = self.topologies.entry(report.name.clone()).or_default();
            counts.states.count(member.state, step);
            if member.is_connected_in(&report.name) {
                // The same operation adds a name and takes it out again.
                counts.connected_checksum ^=
                    BuildHasherDefault::<DefaultHasher>::new().hash_one(&member.name);
            }
            if counts.states.total() == 0 {
                self.topologies.remove(&report.name);
            }
        }

        let is_declared = member.attributes.get(SERVICE_ATTRIBUTE).is_some();
        let is_working = !member.is_self
            && member.is_up()
            && member.addresses_or_host().any(|address| !member.is_unreachable_at(address));
        // The names of two topologies may differ only in case.
        for service in BTreeSet::from_iter(member.services().map(str::to_ascii_lowercase)) {
            let name = Arc::<str>::from(service);
            let counts = self.services.entry(Arc::clone(&name)).or_default();
            step.apply(&mut counts.instances);
            if is_declared {
                counts.declared.count(member.state, step);
            }
            if is_working {
                step.apply(&mut counts.working);
            }
            if counts.instances == 0 {
                self.services.remove(&name);
            }
            self.count_roles(&name, member, step);
        }
    }

    fn count_roles(&mut self, service: &Arc<str>, member: &Member, step: Step) {
        let roles = [ROLES_ATTRIBUTE, INACTIVE_ROLES_ATTRIBUTE]
            .into_iter()
            .flat_map(|key| member.attributes.list(key));
        for role in roles.filter(|role| !role.is_empty()) {
            let key = (Arc::clone(service), role.to_ascii_lowercase().into());
            let count = self.roles.entry(key.clone()).or_default();
            step.apply(count);
            if *count == 0 {
                self.roles.remove(&key);
            }
        }
    }
}

impl StateCounts {
    /// Returns the number of members in a state.
    #[must_use]
    pub fn of(self, state: MemberState) -> usize {
        self.iter().find(|(other, _)| *other == state).map_or(0, |(_, count)| count)
    }

    /// Returns the number of members in any state.
    #[must_use]
    pub fn total(self) -> usize {
        self.0.iter().sum()
    }

    /// Returns each state with its number, even if that is 0.
    pub fn iter(self) -> impl Iterator<Item = (MemberState, usize)> {
        MemberState::ALL.into_iter().zip(self.0)
    }

    fn count(&mut self, state: MemberState, step: Step) {
        for (other, count) in MemberState::ALL.into_iter().zip(&mut self.0) {
            if other == state {
                step.apply(count);
            }
        }
    }
}

impl Step {
    fn apply(self, count: &mut usize) {
        match self {
            Self::Add => *count += 1,
            Self::Remove => *count -= 1,
        }
    }
}

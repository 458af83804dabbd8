//! An index of the members that have never answered, and so haven't told us their attributes.
//!
//! Any of them might belong to a service that seems to be empty. With a closed port or a wrong secret that's the whole
//! cluster, so a query must be able to skip those that can't matter to it without reading them.

use std::sync::Arc;

use cluster_types::{NodeName, SERVICE_ATTRIBUTE, TopologyName};
use imbl::OrdMap;

use crate::{endpoints::outage::OutageKind, members::member::Member, members::name_set::NameSet};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct NeverAnswered {
    /// No group is empty.
    groups: OrdMap<Arc<Group>, NameSet>,
    members: OrdMap<NodeName, Arc<Group>>,
}

/// What some of the members have in common.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Group {
    pub(crate) outage: OutageKind,
    /// Whether a source has told us their service.
    pub(crate) has_service: bool,
    pub(crate) topologies: Vec<TopologyName>,
}

impl NeverAnswered {
    pub(crate) fn contains(&self, name: &NodeName) -> bool {
        self.members.contains_key(name)
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = (&Group, &NameSet)> {
        self.groups.iter().map(|(group, names)| (group.as_ref(), names))
    }

    /// Puts a member into a group, or takes it out. It only writes on a change, because snapshots share the maps.
    pub(crate) fn set(&mut self, name: &NodeName, group: Option<Group>) {
        if self.members.get(name).map(AsRef::as_ref) == group.as_ref() {
            return;
        }

        if let Some(old) = self.members.remove(name)
            && let Some(names) = self.groups.get_mut(&old)
        {
            names.set(name, false);
            if names.is_empty() {
                self.groups.remove(&old);
            }
        }

        if let Some(group) = group {
            let known = self.groups.get_key_value(&group).map(|(known, _)| Arc::clone(known));
            let group = known.unwrap_or_else(|| Arc::new(group));
            self.groups.entry(Arc::clone(&group)).or_default().set(name, true);
            self.members.insert(name.clone(), group);
        }
    }
}

impl Group {
    pub(crate) fn of(member: &Member, outage: OutageKind) -> Self {
        Self {
            outage,
            has_service: member.attributes.get(SERVICE_ATTRIBUTE).is_some(),
            topologies: member.topologies.iter().map(|topology| topology.name.clone()).collect(),
        }
    }
}

//! Which endpoints clients have asked for. A member that none of them uses isn't worth a warning.

use std::collections::BTreeSet;

use cluster_core::{Instances, Member, NodeName, Snapshot};

/// How many services are remembered, since a DNS client can ask for any number of names.
const SERVICES_MAX: usize = 256;

/// The endpoints that have been asked for since the engine started.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum RequestedServices {
    /// Nobody has asked yet.
    #[default]
    None,
    /// These services' endpoints, by their names in lower case. It's empty if clients have only asked for nodes by name.
    Named(BTreeSet<String>),
    /// Those of more services than are remembered.
    Any,
}

impl RequestedServices {
    /// Whether a problem with a member's addresses deserves a warning. Until somebody names a service, any member may matter.
    fn covers(&self, member: &Member) -> bool {
        match self {
            Self::Named(names) if !names.is_empty() => {
                member.services().any(|name| names.contains(&name.to_ascii_lowercase()))
            }
            Self::Named(_) | Self::None | Self::Any => true,
        }
    }

    /// Returns the members that clients need a path to: the covered ones, and the daemons that run them.
    pub fn needed<'a>(&self, members: impl IntoIterator<Item = &'a Member>) -> BTreeSet<NodeName> {
        let covered = members.into_iter().filter(|member| self.covers(member));
        covered.flat_map(|member| [Some(member.name.clone()), member.daemon_node()]).flatten().collect()
    }

    /// Leaves out the services that no member has, so that a misspelled name doesn't silence every warning.
    #[must_use]
    pub fn among(mut self, snapshot: &Snapshot) -> Self {
        if let Self::Named(names) = &mut self {
            names.retain(|name| snapshot.members.instances(name).next().is_some());
        }
        self
    }

    pub(crate) fn add(&mut self, instances: Instances<'_>) {
        if *self == Self::None {
            *self = Self::Named(BTreeSet::new());
        }

        if let Self::Named(names) = self
            && let Instances::Service { name, .. } | Instances::Peers(name) = instances
        {
            names.insert(name.to_ascii_lowercase());
            if names.len() > SERVICES_MAX {
                *self = Self::Any;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_are_remembered_up_to_a_limit() {
        let mut requested = RequestedServices::None;
        for name in ["web", "WEB"] {
            requested.add(Instances::Service { name, tag: None });
        }
        requested.add(Instances::Node("db-1"));
        assert_eq!(requested, RequestedServices::Named(["web".to_owned()].into()));

        for number in 0..SERVICES_MAX {
            requested.add(Instances::Peers(&number.to_string()));
        }
        assert_eq!(requested, RequestedServices::Any);
    }
}

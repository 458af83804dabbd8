//! Finds the endpoints for a service or node name, and resolves their addresses.

use std::{hash::Hash as _, net::SocketAddr, time::Duration};

use cluster_core::{Instances, Member, NodeName, Now, Selected, Snapshot};

use super::hosts::Hosts;

/// How long the first lookup of a member's host name may take.
const FIRST_LOOKUP_MAX: Duration = Duration::from_secs(1);

/// The members at one point in time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Directory<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) hosts: &'a Hosts,
    pub(super) now: Now,
}

/// The result of a search.
#[derive(Debug)]
pub(super) enum Found<'a> {
    /// There is at least one endpoint, and each has an address.
    Endpoints(Vec<Instance<'a>>),
    Nothing,
    Unknown,
}

#[derive(Debug)]
pub(super) struct Instance<'a> {
    pub(super) name: &'a NodeName,
    pub(super) addresses: Vec<SocketAddr>,
}

impl<'a> Directory<'a> {
    /// Reads a name as `SERVICE` or `TAG.SERVICE`. A service whose own name has a dot takes precedence.
    pub(super) fn service(self, name: &str) -> Instances<'_> {
        match name.rsplit_once('.') {
            Some((tag, service)) if self.snapshot.members.instances(name).next().is_none() => {
                Instances::Service { name: service, tag: Some(tag) }
            }
            _ => Instances::Service { name, tag: None },
        }
    }

    /// Returns a hash that changes whenever any service's endpoints or their attributes do.
    pub(super) fn fingerprint(self) -> u32 {
        let mut hash = crc32fast::Hasher::new();
        for service in self.snapshot.services() {
            let instances = Instances::Service { name: &service, tag: None };
            let Selected { endpoints, is_stale, .. } =
                Selected::new(self.snapshot, instances, self.now.instant).unwrap_or_default();
            for (member, addresses) in endpoints {
                (&service, is_stale, self.hosts.resolve(&addresses), &member.attributes).hash(&mut hash);
            }
        }
        hash.finalize()
    }

    pub(super) fn find(self, instances: Instances<'_>) -> Found<'a> {
        let Ok(Selected { endpoints, .. }) = Selected::new(self.snapshot, instances, self.now.instant) else {
            return Found::Unknown;
        };
        let resolved =
            endpoints.iter().map(|(it, at)| Instance { name: &it.name, addresses: self.hosts.resolve(at) });
        let resolved = Vec::from_iter(resolved.filter(|instance| !instance.addresses.is_empty()));
        // An answer may omit a new member whose host name is still being resolved, but not an older member, which was
        // in earlier answers.
        let is_missed = |member: &Member| {
            member.since + FIRST_LOOKUP_MAX <= self.now.wall && self.hosts.is_awaited(member)
        };
        if endpoints.is_empty() {
            Found::Nothing
        } else if resolved.is_empty() || endpoints.iter().any(|(member, _)| is_missed(member)) {
            Found::Unknown
        } else {
            Found::Endpoints(resolved)
        }
    }
}

//! Finds the endpoints for a service or node name, and resolves their addresses.

use std::{net::IpAddr, sync::Once, time::Duration};

use cluster_core::{Instances, NodeName, Now, Selected, Snapshot};
use hickory_proto::rr::RecordType;
use tracing::warn;

use super::{
    cache::{Cache, Inputs, MemberGroup},
    fingerprint::Fingerprint,
    hosts::Hosts,
    pool::Sample,
    records::Records,
};

/// How long the first lookup of a member's host name may take.
const FIRST_LOOKUP_MAX: Duration = Duration::from_secs(1);
static MISSING_PORT_WARNING: Once = Once::new();

/// The members and their addresses, as of the last [`Directory::update`].
#[derive(Debug, Default)]
pub(super) struct Directory {
    snapshot: Snapshot,
    hosts: Hosts,
    cache: Cache,
    /// `None` until a client asks for the serial.
    fingerprint: Option<Fingerprint>,
}

/// The records that a response has room for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wanted {
    pub(super) kind: RecordType,
    pub(super) count_max: usize,
}

/// The result of a search.
#[derive(Debug)]
pub(super) enum Found {
    /// There is at least one endpoint with an address, though perhaps none of the wanted type.
    Endpoints(Sample),
    Nothing,
    Unknown,
}

impl Directory {
    /// Moves on to a later snapshot. The cost depends on how much has changed.
    pub(super) fn update(&mut self, snapshot: &Snapshot) {
        let old = std::mem::replace(&mut self.snapshot, snapshot.clone());
        self.hosts.update(&old.members, &snapshot.members);

        let Some(changed) = Selected::changed_members(&old, snapshot) else {
            self.cache = Cache::default();
            self.fingerprint = None;
            return;
        };
        let mut changed = changed.peekable();
        if changed.peek().is_some() && Selected::changed_services(&old, snapshot).is_none() {
            self.cache.expire_provisional();
        }
        for name in changed {
            self.mark(name, &old);
            self.mark(name, snapshot);
        }
        self.fingerprint.take_if(|fingerprint| fingerprint.is_neglected(snapshot));
    }

    /// Takes in the result of a lookup that [`Hosts::poll_lookup`] has asked for.
    pub(super) fn handle_lookup(&mut self, host: &str, addresses: Vec<IpAddr>) {
        let snapshot = self.snapshot.clone();
        for name in self.hosts.handle_lookup(host, addresses) {
            self.mark(&name, &snapshot);
        }
    }

    /// Notes a member's change in each group that it's in according to a snapshot.
    fn mark(&mut self, name: &NodeName, snapshot: &Snapshot) {
        let Some(member) = snapshot.members.get(name) else { return };
        for group in MemberGroup::all_of(member, snapshot) {
            self.cache.mark(&group, name, &self.snapshot);
            if let (MemberGroup::Service(service), Some(fingerprint)) = (group, &mut self.fingerprint) {
                fingerprint.mark(service);
            }
        }
    }

    pub(super) fn hosts(&mut self) -> &mut Hosts {
        &mut self.hosts
    }

    /// Reads a name as `SERVICE` or `TAG.SERVICE`. A service whose own name has a dot takes precedence.
    pub(super) fn service<'a>(&self, name: &'a str) -> Instances<'a> {
        match name.rsplit_once('.') {
            Some((tag, service)) if self.snapshot.members.instances(name).next().is_none() => {
                Instances::Service { name: service, tag: Some(tag) }
            }
            _ => Instances::Service { name, tag: None },
        }
    }

    /// Returns a hash that changes whenever any service's endpoints or their attributes do.
    pub(super) fn fingerprint(&mut self, now: Now) -> u64 {
        let inputs = Inputs { snapshot: &self.snapshot, hosts: &self.hosts, now: now.instant };
        let fingerprint = self.fingerprint.get_or_insert_with(|| Fingerprint::new(&self.snapshot));
        fingerprint.current(&mut self.cache, inputs)
    }

    /// Finds the endpoints of some instances, or only those of them that have a named `port`.
    pub(super) fn find(
        &mut self,
        instances: Instances<'_>,
        port: Option<&str>,
        wanted: Wanted,
        now: Now,
    ) -> Found {
        let inputs = Inputs { snapshot: &self.snapshot, hosts: &self.hosts, now: now.instant };
        self.cache.with(instances, inputs, |entry| {
            let Some(records) = &mut entry.records else { return Found::Unknown };
            if records.is_empty() || port.is_some_and(|name| !records.has_port(name)) {
                return Found::Nothing;
            }

            // An answer may omit a new member whose host name is still being resolved, but not an older member, which was
            // in earlier answers.
            let misses_member =
                records.awaited_since().is_some_and(|since| since + FIRST_LOOKUP_MAX <= now.wall);
            if misses_member || !records.has_addresses() {
                return Found::Unknown;
            }

            let sample = records.draw(wanted.kind, port, wanted.count_max);
            if wanted.kind == RecordType::SRV && sample.addresses.iter().any(|address| address.port() == 0) {
                MISSING_PORT_WARNING.call_once(|| warn_of_missing_port(records));
            }
            Found::Endpoints(sample)
        })
    }
}

fn warn_of_missing_port(records: &Records) {
    let node = records.without_port().map(tracing::field::display);
    let help = "write HOST:PORT in `addresses` of each [node]";
    warn!(node, help, "SRV records have the port 0, because members have no port");
}

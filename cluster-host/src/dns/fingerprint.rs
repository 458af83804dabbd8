//! A hash of all services' endpoints, for the SOA serial. It only reads the services that may have changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
};

use cluster_core::{Instances, Snapshot};

use super::{
    cache::{Cache, Inputs},
    records::Records,
};

#[derive(Debug)]
pub(super) struct Fingerprint {
    /// The hash of each service that has endpoints.
    by_service: BTreeMap<String, u64>,
    /// All of those hashes, combined by XOR.
    combined: u64,
    /// The services that have changed since they were read, or that may do so by themselves.
    outdated: BTreeSet<String>,
}

impl Fingerprint {
    /// Begins with no service read.
    pub(super) fn new(snapshot: &Snapshot) -> Self {
        let mut outdated = snapshot.services();
        // The local node may be a topology's only instance.
        outdated.extend(snapshot.topologies.keys().map(|name| name.as_str().to_ascii_lowercase()));
        Self { by_service: BTreeMap::new(), combined: 0, outdated }
    }

    /// Notes that a service may have changed.
    pub(super) fn mark(&mut self, service: String) {
        self.outdated.insert(service);
    }

    /// Whether it has collected more services than the snapshot can have, because nobody has asked for a long time.
    pub(super) fn is_neglected(&self, snapshot: &Snapshot) -> bool {
        self.outdated.len() > 2 * (snapshot.members.len() + snapshot.topologies.len())
    }

    /// Returns a hash that changes whenever any service's endpoints or their attributes do.
    pub(super) fn current(&mut self, cache: &mut Cache, inputs: Inputs<'_>) -> u64 {
        for service in std::mem::take(&mut self.outdated) {
            let instances = Instances::Service { name: &service, tag: None };
            let (records_hash, is_steady) = cache.with(instances, inputs, |entry| {
                let records = entry.records.as_ref().filter(|records| !records.is_empty());
                (records.map(Records::fingerprint), entry.is_steady())
            });

            self.combined ^= self.by_service.remove(&service).unwrap_or(0);
            if let Some(records_hash) = records_hash {
                let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((&service, records_hash));
                self.combined ^= hash;
                self.by_service.insert(service.clone(), hash);
            }

            if !is_steady && may_have_instances(inputs.snapshot, &service) {
                self.outdated.insert(service);
            }
        }
        self.combined
    }
}

fn may_have_instances(snapshot: &Snapshot, service: &str) -> bool {
    snapshot.members.census().service(service).instances > 0
        || snapshot.topologies.keys().any(|name| name.as_str().eq_ignore_ascii_case(service))
}

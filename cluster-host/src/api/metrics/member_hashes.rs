//! Each topology's hash of the members that are up.

use std::collections::BTreeMap;

use cluster_client::Topology;
use cluster_core::{NodeName, Snapshot, TopologyName};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

/// The hashes of the last scrape. Computing one reads all of a topology's members, so it's kept until they change.
#[derive(Debug, Default)]
pub(crate) struct MemberHashes(Mutex<BTreeMap<TopologyName, (Names, u64)>>);

/// Stands for the names in a hash.
#[derive(Debug, PartialEq, Eq)]
struct Names {
    /// The local node, if it's up. It belongs to every topology, although no strategy reports it.
    local: Option<NodeName>,
    connected_checksum: u64,
}

impl MemberHashes {
    /// Returns the hash of each topology.
    pub(super) fn of<'a>(
        &self,
        snapshot: &Snapshot,
        topologies: &'a [Topology],
    ) -> BTreeMap<&'a TopologyName, u64> {
        let local = snapshot.local().filter(|local| local.is_up()).map(|local| &local.name);
        let mut known = self.0.lock();
        let mut previous = std::mem::take(&mut *known);

        let mut hashes = BTreeMap::new();
        for Topology { name, .. } in topologies {
            let connected_checksum = snapshot.members.census().topology(name).connected_checksum;
            let names = Names { local: local.cloned(), connected_checksum };
            let hash = match previous.remove(name) {
                Some((previous_names, hash)) if previous_names == names => hash,
                _ => hash(snapshot, name, local),
            };
            known.insert(name.clone(), (names, hash));
            hashes.insert(name, hash);
        }
        hashes
    }
}

/// Returns the first 48 bits of the SHA-256 of the sorted names, one per line. That fits in a float's 53 bits, so
/// Prometheus stores it exactly.
fn hash(snapshot: &Snapshot, topology: &TopologyName, local: Option<&NodeName>) -> u64 {
    let connected = snapshot.members.reported_by(topology).filter(|member| member.is_connected_in(topology));
    let mut names = Vec::from_iter(connected.map(|member| &member.name).chain(local));
    names.sort();

    let mut digest = Sha256::new();
    for name in names {
        digest.update(name.as_str());
        digest.update(b"\n");
    }
    digest.finalize().iter().take(6).fold(0, |hash, byte| hash << 8 | u64::from(*byte))
}

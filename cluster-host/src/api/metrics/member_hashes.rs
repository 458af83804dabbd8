//! Each topology's hashes of the members that are up.
//!
//! If a source doesn't list the local node, one daemon can't tell whether the node belongs to the topology. It does if
//! every node lists only the others, and it doesn't if they all list the same databases. So there is a hash for each
//! case, and daemons agree if either one matches.

use std::collections::BTreeMap;

use cluster_client::Topology;
use cluster_core::{NodeName, Snapshot, TopologyName};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

/// The hashes of the last scrape. Computing one reads all of a topology's members, so it's kept until they change.
#[derive(Debug, Default)]
pub(crate) struct MemberHashes(Mutex<BTreeMap<TopologyName, Known>>);

/// One topology's hashes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Hashes {
    /// Includes the local node whenever it's up.
    pub(super) members: u64,
    /// Includes the local node only if the strategy lists or announces it.
    pub(super) listed: u64,
    /// Like `members`, but without the daemons' services.
    pub(super) daemons: u64,
}

#[derive(Debug)]
struct Known {
    /// The local node, if it's up.
    local: Option<NodeName>,
    /// Stands for the other names.
    connected_checksum: u64,
    with_local: u64,
    daemons: u64,
    /// `None` if no other member is up.
    without_local: Option<u64>,
}

impl MemberHashes {
    /// Returns the hashes of each topology.
    pub(super) fn of<'a>(
        &self,
        snapshot: &Snapshot,
        topologies: &'a [Topology],
    ) -> BTreeMap<&'a TopologyName, Hashes> {
        let local = snapshot.local().filter(|local| local.is_up()).map(|local| &local.name);
        let mut all_known = self.0.lock();
        let mut previous = std::mem::take(&mut *all_known);

        let mut hashes = BTreeMap::new();
        for Topology { name, status, .. } in topologies {
            let checksum = snapshot.members.census().topology(name).connected_checksum;
            let known = match previous.remove(name) {
                Some(known) if known.local.as_ref() == local && known.connected_checksum == checksum => known,
                _ => Known::new(snapshot, name, local),
            };
            let listed = if status.includes_self {
                known.with_local
            } else {
                // Two nodes that list each other must not agree just because neither reaches anyone.
                known.without_local.unwrap_or_else(|| unreached_hash(snapshot, name))
            };
            hashes.insert(name, Hashes { members: known.with_local, listed, daemons: known.daemons });
            all_known.insert(name.clone(), known);
        }
        hashes
    }
}

impl Known {
    fn new(snapshot: &Snapshot, topology: &TopologyName, local: Option<&NodeName>) -> Self {
        let connected = snapshot.members.reported_by(topology).filter(|it| it.is_connected_in(topology));
        let connected = Vec::from_iter(connected);
        let others = Vec::from_iter(connected.iter().map(|member| member.name.as_str()));
        let daemons = connected.iter().filter(|it| it.daemon_node().is_none()).map(|it| it.name.as_str());
        Self {
            local: local.cloned(),
            connected_checksum: snapshot.members.census().topology(topology).connected_checksum,
            with_local: hash(others.iter().copied().chain(local.map(NodeName::as_str))),
            daemons: hash(daemons.chain(local.map(NodeName::as_str))),
            without_local: (!others.is_empty()).then(|| hash(others.iter().copied())),
        }
    }
}

/// Returns the hash of a topology in which no other member is up: that of an empty line and the members' names. The
/// line tells it apart from that of a daemon which reaches all of them.
fn unreached_hash(snapshot: &Snapshot, topology: &TopologyName) -> u64 {
    let others = snapshot.members.reported_by(topology).filter(|member| !member.is_self);
    hash(others.map(|member| member.name.as_str()).chain([""]))
}

/// Returns the first 48 bits of the SHA-256 of the sorted names, one per line. That fits in a float's 53 bits, so
/// Prometheus stores it exactly.
fn hash<'a>(names: impl Iterator<Item = &'a str>) -> u64 {
    let mut names = Vec::from_iter(names);
    names.sort();

    let mut digest = Sha256::new();
    for name in names {
        digest.update(name);
        digest.update(b"\n");
    }
    digest.finalize().iter().take(6).fold(0, |hash, byte| hash << 8 | u64::from(*byte))
}

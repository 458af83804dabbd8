//! Per-topology member counts by state, and a hash of the members that are up.

use std::collections::BTreeMap;

use cluster_client::Topology;
use cluster_core::{Member, MemberState, Snapshot, TopologyName};
use sha2::{Digest as _, Sha256};

/// The states, in label order.
const STATES: [MemberState; 4] =
    [MemberState::Discovered, MemberState::Up, MemberState::Down, MemberState::Leaving];

/// Number of members by state.
#[derive(Debug, Default)]
pub(super) struct StateCounts([u64; STATES.len()]);

/// One topology's member metrics.
#[derive(Debug, Default)]
pub(super) struct TopologyGauges {
    pub(super) counts: StateCounts,
    names: Sha256,
}

impl StateCounts {
    pub(super) fn of<'a>(members: impl Iterator<Item = &'a Member>) -> Self {
        let mut counts = Self::default();
        members.for_each(|member| counts.add(member.state));
        counts
    }

    fn add(&mut self, state: MemberState) {
        STATES.iter().zip(&mut self.0).filter(|(is, _)| **is == state).for_each(|(_, count)| *count += 1);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (MemberState, u64)> {
        STATES.into_iter().zip(self.0)
    }
}

impl TopologyGauges {
    /// Computes the metrics for all topologies in one pass over the members.
    pub(super) fn all<'a>(
        snapshot: &Snapshot,
        topologies: &'a [Topology],
    ) -> BTreeMap<&'a TopologyName, Self> {
        let mut views: BTreeMap<_, Self> =
            topologies.iter().map(|topology| (&topology.name, Self::default())).collect();
        for member in snapshot.members.values() {
            // The local node belongs to every topology, although no strategy reports it.
            if member.is_self && member.is_up() {
                views.values_mut().for_each(|view| view.add_name(member));
            }
            for report in member.topologies.iter() {
                let Some(view) = views.get_mut(&report.name) else {
                    continue;
                };
                view.counts.add(member.state);
                if !member.is_self && member.is_up() && report.connection.is_certain() {
                    view.add_name(member);
                }
            }
        }
        views
    }

    fn add_name(&mut self, member: &Member) {
        self.names.update(member.name.as_str());
        self.names.update(b"\n");
    }

    /// Returns the first 48 bits of the SHA-256 of the sorted names, one per line. That fits in a float's 53 bits, so
    /// Prometheus stores it exactly.
    pub(super) fn hash(self) -> u64 {
        self.names.finalize().iter().take(6).fold(0, |hash, byte| hash << 8 | u64::from(*byte))
    }
}

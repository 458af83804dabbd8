//! Gathers everything the membership knows about a node, for `explain`.

use cluster_types::{NodeName, Now};

use super::{Membership, evidence::Verdict, record::Record};
use crate::{
    diagnosis::explanation::{Explanation, ReportDetails},
    discovery::Absence,
    membership::observation::Liveness,
};

impl Membership {
    /// Returns everything that is known about a node. Returns `None` if nothing is known.
    #[must_use]
    pub fn explain(&self, name: &NodeName, now: Now) -> Option<Explanation> {
        let reported_by = Vec::from_iter(self.reports(name).map(|(topology, reported)| ReportDetails {
            topology: topology.spec.name.clone(),
            node: reported.node.clone(),
            since: reported.since,
            renewed_at: now.wall_at(topology.reported_at(reported)),
            expires_at: topology.expires_at(reported).map(|at| now.wall_at(at)),
            missing: reported.missing(&topology.spec.prune),
        }));

        let is_silent = self.reports(name).any(|(_, reported)| reported.absence() == Some(Absence::Silent));
        let connections = Vec::from_iter(self.connectors.values().filter_map(|connector| {
            Some(connector.connections().get(name)?.details(&connector.spec.name, is_silent, now))
        }));

        let member = self.members.get(name).cloned();
        if member.is_none() && reported_by.is_empty() && connections.is_empty() {
            return None;
        }

        let failure_detector = self.evidence(name).and_then(|evidence| match evidence.verdict {
            Verdict::Disabled | Verdict::Pending => None,
            Verdict::Unanswered | Verdict::UnansweredSinceRestart => Some(Liveness::Unanswered),
            Verdict::Alive { .. } => Some(Liveness::Alive),
            Verdict::Dead { liveness, .. } => Some(liveness),
        });
        let damped_until = self.records.get(name).and_then(Record::damped_until).map(|at| now.wall_at(at));
        Some(Explanation {
            name: name.clone(),
            member,
            reported_by,
            connections,
            failure_detector,
            // The daemon fills these in from the failure detector, which we have no access to.
            failure_detector_address: None,
            answers_only_by_tcp: false,
            daemon_version: None,
            is_version_unsupported: false,
            suspicion: None,
            disconnect: None,
            disconnect_obstacles: None,
            damped_until,
            takes_erlang: self.takes_erlang(name),
        })
    }
}

//! Restores the evidence about the members when the daemon restarts. They keep their state until new evidence arrives,
//! so a restart by itself causes no events.
//!
//! Flap damping and connection backoff aren't saved, so they start over.

use std::sync::Arc;

use cluster_types::{Now, Reason, ReasonCode, TopologyName};

use super::{Membership, cause::Cause, origins, record::Record};
use crate::{
    connections::SavedConnection,
    members::member::{ConnectionState, Member, MemberTopology},
};

/// What one topology's entry in a saved member implies, but has no field for.
struct Inferred {
    connection: SavedConnection,
    /// Whether the member had missed the failure detector's first probe.
    is_unanswered: bool,
}

impl Membership {
    /// Restores the members in [`MembershipOptions::members`](super::MembershipOptions::members). Call it
    /// when the connectors, the topologies and the local nodes have been added, and before any of them runs.
    ///
    /// `topologies` are the topologies from before the restart.
    pub fn restore<'a>(&mut self, topologies: impl IntoIterator<Item = &'a TopologyName>, now: Now) {
        self.handle_input(now, |this| {
            // No source is left to confirm or replace the saved listing.
            if this.topologies.is_empty() {
                this.saved_listing = None;
            }

            let members: Vec<Arc<Member>> = this.members.values().cloned().collect();
            for member in &members {
                // A service that the daemon no longer runs gets no evidence, and so is removed.
                let is_former = member.is_local() && !this.locals.contains_key(&member.name);
                if !is_former && !this.is_local(&member.name) {
                    this.restore_evidence(member, now);
                }
            }

            // Only decide once all the evidence is back. Members whose topologies are gone leave here.
            for member in &members {
                let cause = this.removal_cause(member);
                this.update(&member.name, &cause, now);
            }

            for name in topologies {
                if !this.topologies.contains_key(name) {
                    this.publish_topology(name, Some("the topology is not configured any more".into()), now);
                }
            }
        });

        self.awaits_restore = false;
        for name in Vec::from_iter(self.locals.keys().filter(|name| !self.is_local(name)).cloned()) {
            self.observe_local_service(&name, now);
        }
    }

    fn restore_evidence(&mut self, member: &Member, now: Now) {
        let mut is_listed = true;
        let mut is_unanswered = false;
        for report in member.topologies.iter() {
            let inferred = infer(report);
            is_unanswered |= inferred.is_unanswered;

            let Some(topology) = self.topologies.get_mut(&report.name) else { continue };
            // If a seed still lists the node, it will say so again.
            if topology.spec.has_seeds() && is_unheard(member) {
                continue;
            }
            let (node, is_heartbeat) = origins::reported(member, &report.name);
            is_listed &= !is_heartbeat;
            topology.restore(node, is_heartbeat, report, now);
            if !self.locals.contains_key(&member.name) {
                topology.restore_answer();
            }
            self.reporters.add(&member.name, &report.name);
            if let Some(connector) = topology.spec.connector.and_then(|id| self.connectors.get_mut(&id)) {
                connector.restore(&member.name, inferred.connection, report.since, now);
            }
        }

        let saved = &member.evidence;
        let mut description = origins::described(member, is_listed);
        if let Some(failure) = &saved.failure {
            description = description.with_failure(failure);
        }
        if saved.takes_no_erlang {
            description = description.with_erlang(false);
        }
        let record = Record::restore(member, description.with_readiness(saved.readiness), is_unanswered, now);
        self.records.insert(member.name.clone(), record);
    }

    /// Returns why a member is removed after the restart, if it is.
    fn removal_cause(&self, member: &Member) -> Cause {
        let exists = |report: &MemberTopology| self.topologies.contains_key(&report.name);
        match member.topologies.first() {
            _ if self.is_local_service(&member.name) => Cause::default(),
            Some(first) if member.is_local() => Cause::reconfigured(&first.name, "the service was removed"),
            Some(first) if !member.topologies.iter().any(exists) => {
                Cause::reconfigured(&first.name, "its topology is not configured any more")
            }
            Some(first) if self.reports(&member.name).next().is_none() => {
                Cause::new(&first.name, Some(ReasonCode::Missing.because("it has never answered")))
            }
            _ => Cause::default(),
        }
    }
}

/// Recovers the state that was only saved as a reason code. When you add a code that takes over cases of one of these,
/// add it here too.
fn infer(saved: &MemberTopology) -> Inferred {
    let code = saved.reason.as_ref().and_then(Reason::code);
    let connection = match (saved.connection, saved.reason.clone(), code) {
        (ConnectionState::Up | ConnectionState::Unknown, ..) => SavedConnection::Open {
            was_up: saved.connection == ConnectionState::Up,
            // An open connection only has this code if its machine has been unreachable.
            is_maybe_dead: code == Some(ReasonCode::ConnectionLost),
        },
        (_, Some(reason), Some(ReasonCode::ConnectFailed)) => SavedConnection::Failed(reason),
        (_, Some(reason), Some(ReasonCode::ConnectionLost)) => SavedConnection::Lost(reason),
        // Any other reason isn't about the connection.
        _ => SavedConnection::Untried,
    };
    Inferred { connection, is_unanswered: code == Some(ReasonCode::Unanswered) }
}

/// Whether nothing has ever arrived from the member itself.
fn is_unheard(member: &Member) -> bool {
    !member.has_been_up() && member.incarnation.is_none() && !member.evidence.answered
}

//! Whether the sources report that the local node will end. Its member is `leaving` then, as at the other nodes.

use std::sync::Arc;

use super::{Membership, cause::Cause};
use crate::{discovery::Topology, member::Member, node::Node, reason::ReasonCode, time::Now};

impl Membership {
    /// Whether a source reports that the local node will end, such as a pod that terminates.
    #[must_use]
    pub fn is_terminating(&self) -> bool {
        let is_saved = |(saved, local): (&Arc<Member>, &Node)| {
            saved.name == *local.name() && saved.incarnation == local.incarnation()
        };
        self.topologies.values().any(Topology::is_local_leaving)
            || self.saved_terminating.as_ref().zip(self.local.as_ref()).is_some_and(is_saved)
    }

    /// Updates the local member if [`Membership::is_terminating`] has changed, and returns that result.
    pub(super) fn refresh_terminating(&mut self, now: Now) -> bool {
        if !self.topologies.is_empty() && !self.topologies.values().any(Topology::awaits_list) {
            self.saved_terminating = None;
        }
        let is_terminating = self.is_terminating();
        if std::mem::replace(&mut self.was_terminating, is_terminating) != is_terminating
            && let Some(name) = self.local_name().cloned()
        {
            self.refresh(&name, &Cause::default(), now);
        }
        is_terminating
    }

    /// Keeps the state of the local member while the sources cannot report that it terminates.
    pub(super) fn save_terminating(&mut self) {
        let is_terminating =
            |member: &&Arc<Member>| member.is_self && member.reason_code() == Some(ReasonCode::Terminating);
        self.saved_terminating = self.members.values().find(is_terminating).cloned();
    }
}

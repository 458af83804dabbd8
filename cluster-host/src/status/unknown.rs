//! Distinguishes a list without members from one that the daemon does not know.
//!
//! A proxy that receives an empty list removes all its servers. After an error, it keeps them.

use std::time::{Duration, SystemTime};

use cluster_client::MemberFilter;
use cluster_core::{Member, MemberState, Reason, ReasonCode, Snapshot, TopologyName};

/// Time in which the other members answer after the first one, when the network has returned.
const RETURN_MAX: Duration = Duration::from_secs(2);
/// Time in which all members become silent, when the network has failed. It is twice the default interval of gossip.
const SILENCE_SPREAD_MAX: Duration = Duration::from_secs(10);

/// Why members may be up although the daemon shows none.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unknown {
    #[error("topology {0} has not answered yet")]
    Unanswered(TopologyName),
    #[error("the first probes or connections have not ended")]
    Pending,
    #[error("no other member answers, so this machine may be cut off")]
    Isolated,
}

impl Unknown {
    /// Returns why it is unknown whether one of some `members` is up, or one that `topologies` could report. Call it
    /// if none of them is up.
    pub(crate) fn of<'a>(
        snapshot: &Snapshot,
        topologies: impl Fn(&TopologyName) -> bool,
        mut members: impl Iterator<Item = &'a Member>,
        now: SystemTime,
    ) -> Option<Self> {
        if let Some((name, _)) =
            snapshot.topologies.iter().find(|(name, it)| !it.answered && topologies(name))
        {
            return Some(Self::Unanswered(name.clone()));
        }
        if snapshot.is_isolated {
            return Some(Self::Isolated);
        }
        let is_recent = |member: &Member, time| now.duration_since(member.since).is_ok_and(|age| age < time);
        let has_network = snapshot.up().any(|member| !member.is_self && !is_recent(member, RETURN_MAX));
        members.find_map(|member| match member.reason.as_ref().map(Reason::code) {
            None if member.state == MemberState::Discovered => Some(Self::Pending),
            Some(Some(ReasonCode::Unreachable | ReasonCode::Unanswered | ReasonCode::Silent))
                if !has_network =>
            {
                Some(Self::Isolated)
            }
            Some(Some(ReasonCode::Silent)) if is_recent(member, SILENCE_SPREAD_MAX) => Some(Self::Isolated),
            _ => None,
        })
    }

    /// Returns why the members of a filter are unknown, unless it selects one besides the local node.
    pub(crate) fn of_filter(snapshot: &Snapshot, filter: &MemberFilter, now: SystemTime) -> Option<Self> {
        let others = || snapshot.members.values().map(AsRef::as_ref).filter(|member| !member.is_self);
        if others().any(|member| filter.matches(member)) {
            return None;
        }
        let mut in_any_state = filter.clone();
        in_any_state.states.clear();
        let topologies =
            |name: &TopologyName| filter.topologies.is_empty() || filter.topologies.contains(name);
        Self::of(snapshot, topologies, others().filter(|member| in_any_state.matches(member)), now)
    }
}

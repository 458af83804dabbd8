//! Distinguishes a list without members from one that the daemon does not know.
//!
//! A proxy that receives an empty list removes all its servers. After an error, it keeps them.

use std::time::{Duration, SystemTime};

use cluster_client::MemberFilter;
use cluster_core::{Member, MemberState, NodeName, ReasonCode, Snapshot, TopologyName};

/// Longest pause between the first answers of two members, after a start or an isolation.
const RETURN_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Longest time for the first answers of all members.
const RETURN_MAX: Duration = Duration::from_secs(5);
/// Time in which the failure detector reports all members, when the network has failed.
const LOSS_SPREAD_MAX: Duration = Duration::from_secs(3);
/// Time in which all members become silent, when the network has failed. It is twice the default interval of gossip.
const SILENCE_SPREAD_MAX: Duration = Duration::from_secs(10);

/// Why members may be up although the daemon does not show them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unknown {
    /// The strategy of a topology has not reported its nodes.
    #[error("topology {0} has not answered yet")]
    Unanswered(TopologyName),
    /// Further members may answer in a moment.
    #[error("the first probes or connections have not ended")]
    Pending,
    /// The daemon reaches no other member.
    #[error("no other member answers, so this machine may be cut off")]
    Isolated,
    /// A listed node has never answered, and may be the only one that matches.
    #[error("{0} has never answered, so its attributes are unknown")]
    Undescribed(NodeName),
}

impl Unknown {
    /// Returns why a list may lack members that are up. The list selects `members`, in any state, from `topologies`.
    ///
    /// `has_answer` means that it is not empty. Such a list counts as complete, except while the members return
    /// one after the other.
    pub(crate) fn of<'a>(
        snapshot: &Snapshot,
        topologies: impl Fn(&TopologyName) -> bool,
        mut members: impl Iterator<Item = &'a Member>,
        has_answer: bool,
        now: SystemTime,
    ) -> Option<Self> {
        let is_recent = |member: &Member, time| now.duration_since(member.since).is_ok_and(|age| age < time);
        let reached = || snapshot.members.values().filter(|member| is_reached(member));
        let is_returning = reached().all(|it| is_recent(it, RETURN_MAX))
            && reached().any(|it| it.is_up() && is_recent(it, RETURN_PAUSE_MAX));
        if has_answer && !is_returning {
            return None;
        }
        if let Some((name, _)) =
            snapshot.topologies.iter().find(|(name, it)| !it.answered && topologies(name))
        {
            return Some(Self::Unanswered(name.clone()));
        }
        if snapshot.is_isolated {
            return Some(Self::Isolated);
        }
        let is_alone = reached().next().is_none();
        let may_return = |member: &Member| snapshot.isolated_at.is_none_or(|at| is_lost_with(member, at));
        // Connections end with a restart of the daemon, and return later than the answers after an isolation.
        let is_reconnecting = |member: &Member| match member.reason_code() {
            Some(ReasonCode::ConnectionLost) if is_recent(member, RETURN_MAX) => true,
            Some(ReasonCode::ConnectionLost | ReasonCode::ConnectFailed) => {
                Some(member.since) <= snapshot.isolated_at && may_return(member)
            }
            _ => false,
        };
        members.find_map(|member| match (member.state, member.reason_code()) {
            _ if member.is_self => None,
            (MemberState::Discovered, _) if member.reason.is_none() => Some(Self::Pending),
            (MemberState::Discovered, Some(ReasonCode::NotReady)) if is_returning => Some(Self::Pending),
            _ if (is_returning || is_alone) && is_reconnecting(member) => Some(Self::Pending),
            _ if is_lost(member) && is_returning && may_return(member) => Some(Self::Pending),
            _ if is_lost(member) && is_alone => Some(Self::Isolated),
            (_, Some(ReasonCode::Silent)) if is_recent(member, SILENCE_SPREAD_MAX) => Some(Self::Isolated),
            _ => None,
        })
    }

    /// Returns why the members of a filter are unknown. The local node alone is no answer.
    pub(crate) fn of_filter(snapshot: &Snapshot, filter: &MemberFilter, now: SystemTime) -> Option<Self> {
        let others = || snapshot.members.values().map(AsRef::as_ref).filter(|member| !member.is_self);
        let mut in_any_state = filter.clone();
        in_any_state.states.clear();
        let topologies =
            |name: &TopologyName| filter.topologies.is_empty() || filter.topologies.contains(name);
        let (members, has_answer) =
            (others().filter(|it| in_any_state.matches(it)), others().any(|it| filter.matches(it)));
        let undescribed = || {
            others().filter(|member| {
                is_undescribed(member)
                    && member.topologies.iter().any(|topology| topologies(&topology.name))
                    && filter.attributes.iter().any(|(key, _)| member.attributes.get(key).is_none())
            })
        };
        match Self::of(snapshot, topologies, members.chain(undescribed()), has_answer, now) {
            None if !snapshot.members.values().any(|it| in_any_state.matches(it)) => {
                Self::of_undescribed(undescribed())
            }
            unknown => unknown,
        }
    }

    /// Returns why a list is unknown that matches no member in any state.
    pub(crate) fn of_undescribed<'a>(mut members: impl Iterator<Item = &'a Member>) -> Option<Self> {
        members.next().map(|member| Self::Undescribed(member.name.clone()))
    }
}

/// Returns the time since a moment. It is zero for a later moment.
pub(crate) fn age(moment: SystemTime, now: SystemTime) -> Duration {
    now.duration_since(moment).unwrap_or_default()
}

/// Whether a member went down at this time, apart from the delays of its detection, or later.
pub(crate) fn is_lost_with(member: &Member, loss: SystemTime) -> bool {
    let is_detected = matches!(member.reason_code(), Some(ReasonCode::Unreachable | ReasonCode::Stopped));
    age(member.since, loss) <= if is_detected { LOSS_SPREAD_MAX } else { SILENCE_SPREAD_MAX }
}

/// Whether the first answer of a member may still add attributes.
pub(crate) fn is_undescribed(member: &Member) -> bool {
    !member.is_self
        && member.state == MemberState::Discovered
        && member.incarnation.is_none()
        && matches!(
            member.reason_code(),
            None | Some(
                ReasonCode::Unanswered
                    | ReasonCode::Unreachable
                    | ReasonCode::Frozen
                    | ReasonCode::ConnectFailed
            )
        )
}

/// Whether the state of another member shows that the daemon has a network.
fn is_reached(member: &Member) -> bool {
    let lives = matches!(member.state, MemberState::Up | MemberState::Leaving);
    !member.is_self && (lives || member.reason_code() == Some(ReasonCode::CheckFailed))
}

/// Whether a fault of the local network can explain the state of a member.
fn is_lost(member: &Member) -> bool {
    matches!(
        member.reason_code(),
        Some(ReasonCode::Unreachable | ReasonCode::Unanswered | ReasonCode::Silent)
    )
}

//! Groups the members that aren't up by what keeps them from it, so that one fault reads as one problem.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use cluster_core::{Member, MemberState, NodeName, Reason, ReasonCode, SERVICE_ATTRIBUTE};
use cluster_sdk::Check;

use crate::{
    config::DAEMON_SERVICE,
    text::{count, few, prefixed},
};

/// How many different reasons are shown for one kind of problem, so that they don't crowd out the other warnings.
pub(super) const REASONS_MAX: usize = 10;
const CHECK: &str = "members";
const HELP: &str = "'cluster-host explain NODE' has the details";

#[derive(Debug, PartialEq, Eq, Hash)]
enum Cause<'a> {
    /// Their daemon doesn't answer. The phrases say how, for one daemon and for several.
    Daemon([&'static str; 2]),
    /// A machine may well be off during its maintenance, which a phrase then says.
    Hold { machine: String, reason: &'a str, silence: Option<&'static str> },
    /// Only the member is to blame, as far as we know.
    Own { state: MemberState, reason: Option<&'a str> },
}

/// Returns a warning for each cause, with the number of its members. The widest comes first, and then the earliest.
pub(super) fn explain(mut members: Vec<&Arc<Member>>) -> Vec<(Check, usize)> {
    members.sort_by_key(|member| member.since);
    let with_services = BTreeSet::from_iter(members.iter().filter_map(|member| member.daemon_node()));
    let held = BTreeSet::from_iter(
        members.iter().filter(|member| member.hold().is_some()).map(|it| it.name.clone()),
    );
    let mut groups = HashMap::<_, Vec<&Member>>::new();
    for member in members {
        let daemon = daemon_of(member);
        groups
            .entry(Cause::of(member, with_services.contains(&daemon), held.contains(&daemon)))
            .or_default()
            .push(member);
    }

    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|(_, members)| {
        (Reverse(members.len()), members.first().map(|it| (it.since, it.name.clone())))
    });
    let mut groups = groups.into_iter();
    let shown = groups.by_ref().take(REASONS_MAX);
    let mut warnings =
        Vec::from_iter(shown.map(|(cause, members)| (cause.describe(&members), members.len())));

    let remaining = Vec::from_iter(groups.flat_map(|(_, members)| members));
    if !remaining.is_empty() {
        let details = format!("not up for other reasons: {}", names(&remaining));
        warnings
            .push((Check::warn(CHECK, details, "'cluster-host members' shows them all"), remaining.len()));
    }
    warnings
}

impl<'a> Cause<'a> {
    /// `has_services` says whether the member's daemon runs more than its own node, and `is_held` whether that node is held.
    fn of(member: &'a Member, has_services: bool, is_held: bool) -> Self {
        let silence = match member.reason_code() {
            Some(ReasonCode::Stopped) => Some(["has exited", "have exited"]),
            Some(ReasonCode::Unreachable) => Some(["can't be reached"; 2]),
            Some(ReasonCode::Frozen | ReasonCode::Unanswered) => Some(["doesn't answer", "don't answer"]),
            _ => None,
        };
        match (silence, member.hold()) {
            (_, Some(reason)) if silence.is_none() || is_held => Self::Hold {
                machine: daemon_of(member).host().to_owned(),
                reason,
                silence: silence.map(|[phrase, _]| phrase),
            },
            (Some(phrases), _) if has_services => Self::Daemon(phrases),
            _ => {
                let of_topologies = || member.topologies.iter().find_map(|topology| topology.reason.as_ref());
                Self::Own {
                    state: member.state,
                    reason: member.reason.as_ref().or_else(of_topologies).map(Reason::message),
                }
            }
        }
    }

    fn describe(&self, members: &[&Member]) -> Check {
        let mut services = members.to_vec();
        services.retain(|member| !member.attributes.has(SERVICE_ATTRIBUTE, DAEMON_SERVICE));
        let number = count(services.len(), "service");
        let verb = if services.len() == 1 { "is" } else { "are" };

        let details = match (self, &services[..]) {
            (Self::Daemon([one, several]), _) => {
                let machines =
                    BTreeSet::from_iter(members.iter().map(|member| daemon_of(member).host().to_owned()));
                let (daemons, phrase, their) =
                    if machines.len() == 1 { ("daemon", one, "its") } else { ("daemons", several, "their") };
                format!("the {daemons} on {} {phrase}, so {their} {number} {verb} down", few(machines))
            }
            // Only the machine's hold covers the daemon's stand-in.
            (Self::Hold { machine, reason, .. }, _) if services.len() < members.len() => {
                format!("the machine {machine} is held for maintenance: {reason}")
            }
            (Self::Hold { reason, .. }, [only]) => format!("{} is held for maintenance: {reason}", only.name),
            (Self::Hold { machine, reason, .. }, _) => {
                format!("{number} on {machine} are held for maintenance: {reason}")
            }
            (Self::Own { state, reason }, _) => {
                format!("not up: {} ({state}{})", names(members), prefixed(": ", *reason))
            }
        };
        match self {
            Self::Hold { silence: Some(phrase), .. } => {
                Check::warn(CHECK, format!("{details} (its daemon {phrase})"), HELP)
            }
            _ => Check::warn(CHECK, details, HELP),
        }
    }
}

fn daemon_of(member: &Member) -> NodeName {
    member.daemon_node().unwrap_or_else(|| member.name.clone())
}

fn names(members: &[&Member]) -> String {
    few(members.iter().map(|member| &member.name))
}

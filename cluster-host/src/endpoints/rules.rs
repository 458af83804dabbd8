//! Selects the endpoints among the members.

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

use cluster_client::ServiceQuery;
use cluster_core::{Member, MemberState, Readiness, ReasonCode, Snapshot, TopologyName};

use crate::{
    config::SERVICE_ATTRIBUTE,
    net::host_and_port,
    status::{Unknown, age, is_lost_with, is_undescribed},
};

/// Attribute with the tags of an instance, separated by commas.
const TAGS_ATTRIBUTE: &str = "tags";
/// Time for which the last lost instances stay endpoints. Envoy calls the idea panic mode.
const PANIC_MAX: Duration = Duration::from_secs(30);
/// Time for which an isolated daemon returns its last endpoints, as a resolver does in RFC 8767.
const STALE_MAX: Duration = Duration::from_mins(5);
/// Time after the first answer of a topology in which the first probes end.
const FIRST_PROBES_MAX: Duration = Duration::from_secs(5);
/// Time after a failed first probe in which other daemons report whether the member is unreachable.
const WITNESSES_MAX: Duration = Duration::from_secs(3);

/// Members that a client is looking for.
#[derive(Clone, Copy)]
pub(crate) enum Instances<'a> {
    Service(&'a ServiceQuery),
    Nodes(&'a dyn Fn(&Member) -> bool),
}

/// Result of [`select`].
#[derive(Debug, Default)]
pub(crate) struct Selected<'a> {
    /// Members in the order of their names, each with its usable addresses in the order of preference.
    pub(crate) endpoints: Vec<(&'a Member, Vec<&'a str>)>,
    /// Whether the daemon has no current evidence that all of them work.
    pub(crate) is_stale: bool,
}

/// Returns the endpoints, or why they are unknown.
pub(crate) fn select<'a>(
    snapshot: &'a Snapshot,
    instances: Instances<'_>,
    now: SystemTime,
) -> Result<Selected<'a>, Unknown> {
    let all = snapshot.members.values().map(AsRef::as_ref);
    let members = Vec::from_iter(all.filter(|member| instances.contains(snapshot, member)));
    let those =
        |applies: &dyn Fn(&Member) -> bool| Vec::from_iter(members.iter().copied().filter(|it| applies(it)));
    let up = those(&|member| member.is_up() && instances.has_tag(member));
    let recovering = those(&|member| snapshot.recovering.contains(&member.name) && instances.has_tag(member));
    if up.is_empty() && !recovering.is_empty() {
        return Ok(Selected::new(snapshot, recovering, instances));
    }
    let unknown = unknown(snapshot, instances, &members, now);
    if instances.tag().is_some() {
        let is_saved = |member: &&Member| snapshot.unconfirmed.contains(&member.name);
        // The tag may have moved while the daemon did not run.
        let awaits_answer = if up.is_empty() { &members } else { &up }.iter().any(is_saved);
        return match unknown {
            _ if awaits_answer => Err(Unknown::Pending),
            Some(unknown)
                if members.is_empty() || (snapshot.isolated_at.is_none() && unknown != Unknown::Isolated) =>
            {
                Err(unknown)
            }
            // After an error, a proxy would keep a former primary.
            _ => Ok(Selected::new(snapshot, up, instances)),
        };
    }
    let isolated_at = snapshot.isolated_at.filter(|at| unknown.is_some() && age(*at, now) < STALE_MAX);
    let lost = those(&|member| was_serving(member, isolated_at.is_some(), now));
    let last_loss = if up.is_empty() {
        let latest = lost.iter().map(|member| member.since).max();
        latest.filter(|at| age(*at, isolated_at.unwrap_or(now)) < PANIC_MAX)
    } else {
        // The members return one after the other.
        isolated_at
    };
    let stale =
        Vec::from_iter(lost.into_iter().filter(|it| last_loss.is_some_and(|at| is_lost_with(it, at))));
    match unknown {
        Some(unknown) if stale.is_empty() => Err(unknown),
        _ => Ok(Selected::new(snapshot, [up, stale].concat(), instances)),
    }
}

/// Returns the names of all services with members, in lower case.
pub(crate) fn service_names(snapshot: &Snapshot) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for member in snapshot.members.values() {
        match member.attributes.get(SERVICE_ATTRIBUTE) {
            Some(name) => names.extend([name]),
            None => names.extend(member.topologies.iter().map(|topology| topology.name.as_str())),
        }
    }
    names.into_iter().map(str::to_ascii_lowercase).collect()
}

/// Returns why instances may be up although `members` does not show them.
fn unknown(
    snapshot: &Snapshot,
    instances: Instances<'_>,
    members: &[&Member],
    now: SystemTime,
) -> Option<Unknown> {
    // A broken topology concerns only its own services, and those that no other topology has.
    let is_source = |name: &TopologyName| {
        instances.is_named(name)
            || members.iter().any(|member| member.topologies.iter().any(|it| it.name == *name))
    };
    let has_source = snapshot.topologies.keys().any(is_source);
    let is_relevant = |name: &TopologyName| !has_source || is_source(name);
    let is_service = matches!(instances, Instances::Service(_));
    let undescribed = || {
        snapshot.members.values().map(AsRef::as_ref).filter(|member| {
            is_service
                && is_undescribed(member)
                && member.attributes.get(SERVICE_ATTRIBUTE).is_none()
                && member.topologies.iter().any(|it| is_relevant(&it.name))
        })
    };
    let has_up = members.iter().any(|member| member.is_up());
    // After a start, the local node is up before all others.
    let is_starting = snapshot.isolated_at.is_none()
        && snapshot.up().all(|member| member.is_self)
        && snapshot.topologies.values().any(|it| !it.answered || age(it.since, now) < FIRST_PROBES_MAX);
    let candidates = members.iter().copied().chain(undescribed());
    match Unknown::of(snapshot, is_relevant, candidates, has_up && !is_starting, now) {
        Some(Unknown::Isolated) if has_up => None,
        None if members.is_empty() => Unknown::of_undescribed(undescribed()),
        unknown => unknown,
    }
}

/// Whether a member is down only because the daemon has lost contact with it.
fn was_serving(member: &Member, is_isolated: bool, now: SystemTime) -> bool {
    use ReasonCode::{ConnectFailed, ConnectionLost, Frozen, Silent, Stopped, Unanswered, Unreachable};
    let is_lost = match member.reason_code() {
        Some(Unreachable | Frozen) => true,
        _ if member.state != MemberState::Down => false,
        Some(ConnectFailed | ConnectionLost) => true,
        Some(Silent) if !member.evidence.answered => true,
        Some(Unanswered) if age(member.since, now) < WITNESSES_MAX => true,
        // A firewall can cause these too.
        Some(Stopped | Unanswered | Silent) => is_isolated,
        _ => false,
    };
    // Gossip reports a node as not ready if only a third node lists it.
    is_lost
        && member.evidence.readiness < Readiness::Leaving
        && member.evidence.failure.is_none()
        && member.topologies.iter().any(|topology| topology.readiness == Readiness::Ready)
}

impl<'a> Instances<'a> {
    /// Whether a member is an instance, with any tags.
    fn contains(self, snapshot: &Snapshot, member: &Member) -> bool {
        let query = match self {
            Self::Service(query) => query,
            Self::Nodes(is_member) => return is_member(member),
        };
        match member.attributes.get(SERVICE_ATTRIBUTE) {
            Some(name) => name.eq_ignore_ascii_case(&query.service),
            None if member.is_self => {
                snapshot.topologies.iter().any(|(name, it)| it.includes_self && self.is_named(name))
            }
            None => member.topologies.iter().any(|topology| self.is_named(&topology.name)),
        }
    }

    fn has_tag(self, member: &Member) -> bool {
        let mut tags = member.attributes.get(TAGS_ATTRIBUTE).into_iter().flat_map(|tags| tags.split(','));
        self.tag().is_none_or(|tag| tags.any(|other| other.trim().eq_ignore_ascii_case(tag)))
    }

    fn is_named(self, topology: &TopologyName) -> bool {
        matches!(self, Self::Service(query) if topology.as_str().eq_ignore_ascii_case(&query.service))
    }

    fn tag(self) -> Option<&'a str> {
        match self {
            Self::Service(query) => query.tag.as_deref(),
            Self::Nodes(_) => None,
        }
    }
}

impl<'a> Selected<'a> {
    /// Leaves out the unreachable addresses, unless that would empty a service.
    fn new(snapshot: &Snapshot, mut members: Vec<&'a Member>, instances: Instances<'_>) -> Self {
        members.sort_by_key(|member| &member.name);
        let works = |member: &Member, address: &str| {
            !host_and_port(address).0.parse().is_ok_and(|ip| member.evidence.unreachable_hosts.contains(&ip))
        };
        let working =
            members.iter().map(|&it| (it, Vec::from_iter(it.addresses_or_host().filter(|at| works(it, at)))));
        let endpoints = Vec::from_iter(working.filter(|(_, addresses)| !addresses.is_empty()));
        if endpoints.is_empty() && !members.is_empty() && instances.tag().is_none() {
            let endpoints =
                members.into_iter().map(|member| (member, member.addresses_or_host().collect())).collect();
            return Self { endpoints, is_stale: true };
        }
        let is_stale = endpoints.iter().any(|(member, _)| {
            snapshot.unconfirmed.contains(&member.name)
                || !(member.is_up() || snapshot.recovering.contains(&member.name))
        });
        Self { endpoints, is_stale }
    }
}

//! The rules of `docs/reference/membership.md`, as one pure function.
//!
//! Sources decide which nodes exist. Answers, heartbeats and connections decide which of them are alive. The node
//! itself decides whether it is serving.
//!
//! [`decide`] takes the [`Evidence`] about one member, and returns its state, whether to dial it and when to remove it.
//! Rule numbers refer to that page, and the [crate documentation](crate#terms) defines the terms.

use super::evidence::{Claim, ConnectionEvidence, Evidence, ProbeStatus, Service, Source};
use crate::{
    connections::{Reachability, Wanted},
    discovery::{Absence, FORGET_AFTER, Status},
    member::MemberState,
    node::Readiness,
    observation::Liveness,
    reach::OutageKind,
    reason::{Reason, ReasonCode},
    time::Now,
};

/// Everything that follows from the evidence about a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Decision {
    pub(super) state: MemberState,
    /// Why the member is not up. It is `None` before the first probe or attempt has ended.
    pub(super) reason: Option<Reason>,
    /// Result of the failure detector, if it keeps the member from being up.
    pub(super) death: Option<Liveness>,
    /// Whether the member is up only because it was up before, and its evidence is still awaited.
    pub(super) is_unconfirmed: bool,
    pub(super) contact: Option<Contact>,
    /// Present if only a lack of contact keeps the member from being up.
    pub(super) outage: Option<OutageKind>,
    /// Whether the member would be up, but for a source that reports that it will end.
    pub(super) is_last_resort: bool,
    /// Whether no source lists the member as serving. With a connector, it may be up all the same.
    pub(super) is_idle: bool,
    /// One entry for each source of the evidence.
    pub(super) sources: Vec<SourceDecision>,
}

/// Decision for one topology of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SourceDecision {
    /// Whether the connector of the topology may dial the member.
    pub(super) dial: Wanted,
    /// Whether the source no longer vouches for the member, so that its connection may close if its machine is dead.
    pub(super) is_dropped: bool,
    pub(super) removed_at: Option<Now>,
    /// Whether the missing heartbeats count against the member.
    pub(super) is_silent: bool,
    /// Why the connection is not up, or why the source does not support the member.
    pub(super) reason: Option<Reason>,
}

/// Whether the daemon reaches a member. A member that has left, or that was never reached, has neither value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Contact {
    /// The member answers, or may still answer.
    Reached,
    /// The member has stopped answering, without leaving.
    Lost,
}

/// How much evidence there is that a member is alive, from weakest to strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Life {
    /// Nothing shows that the member is alive.
    Unsupported,
    /// Evidence may arrive soon. Until then, the member keeps its state.
    Awaited,
    /// An answer, a heartbeat or a connection shows that it's alive, or it's listed and no failure detector checks it.
    Supported,
}

/// Applies the rules to the evidence about a member.
pub(super) fn decide(evidence: &Evidence<'_>) -> Decision {
    let sources: Vec<_> = evidence.sources.iter().map(|source| decide_source(evidence, source)).collect();
    let death = death(evidence);
    let of_sources = sources.iter().find_map(|source| source.reason.clone());
    let (state, reason) = state(evidence, death, of_sources);
    let is_unconfirmed = state == MemberState::Up && !is_confirmed(evidence);
    let contact = contact(evidence, death);

    // An outage means that the member is down for a reason that a network fault could explain, so it may still serve as
    // an endpoint for a while.
    let outage = match state {
        MemberState::Up | MemberState::Leaving => None,
        _ if is_withdrawn(evidence) => None,
        MemberState::Discovered if reason.is_none() => Some(OutageKind::Awaited),
        _ => outage(evidence, death, &sources),
    };

    let is_last_resort = state == MemberState::Leaving && still_serves(evidence);
    let is_idle = !evidence.sources.iter().any(is_listed_as_serving);
    Decision { state, reason, death, is_unconfirmed, contact, outage, is_last_resort, is_idle, sources }
}

/// Whether a leaving member would be up if its sources didn't report that it will end. A drain still counts against it.
fn still_serves(evidence: &Evidence<'_>) -> bool {
    let mut staying = evidence.clone();
    for source in &mut staying.sources {
        if source.service.readiness == Readiness::Leaving && source.is_serving {
            source.service.readiness = Readiness::Ready;
        }
    }
    state(&staying, death(&staying), None).0 == MemberState::Up
}

fn is_listed_as_serving(source: &Source<'_>) -> bool {
    // The list from before a restart counts until the source has answered again.
    let is_listed = !matches!(source.status.absence(), Some(Absence::Missing { .. } | Absence::Silent));
    is_listed && source.is_serving && source.service == Service::default()
}

/// Whether the last word of the node or of its sources is that it doesn't serve. No network fault explains that.
fn is_withdrawn(evidence: &Evidence<'_>) -> bool {
    // With a connector, the connection decides whether a node that is not ready counts as up.
    let serves = |service: Service<'_>, source: &Source<'_>| {
        service.failure.is_none()
            && (service.readiness == Readiness::Ready
                || (service.readiness == Readiness::NotReady && source.connection.is_some()))
    };
    !evidence.sources.iter().any(|it| serves(it.service, it) && serves(evidence.description, it))
}

/// Returns how the daemon has lost a member that is not up, or `None` if lost contact isn't the reason.
fn outage(
    evidence: &Evidence<'_>,
    death: Option<Liveness>,
    sources: &[SourceDecision],
) -> Option<OutageKind> {
    let is_up_without_damping = || {
        let undamped = Evidence { probe: ProbeStatus::Alive { is_damped: false }, ..evidence.clone() };
        state(&undamped, None, None).0 == MemberState::Up
    };
    let has_lost_connection =
        evidence.sources.iter().any(|source| source.connection.is_some_and(|it| it.reason.is_some()));
    match (death, evidence.probe) {
        (Some(_), ProbeStatus::Alive { .. }) if is_up_without_damping() => Some(OutageKind::Recovering),
        (Some(Liveness::Stopped), _) => Some(OutageKind::Stopped),
        (Some(_), _) => Some(OutageKind::Unreachable),
        _ if has_lost_connection => Some(OutageKind::Unreachable),
        // The member may have left while the daemon didn't run.
        (_, ProbeStatus::UnansweredSinceRestart) => Some(OutageKind::Stopped),
        _ if sources.iter().any(|source| source.is_silent) => Some(OutageKind::Silent),
        (_, ProbeStatus::Unanswered) => Some(OutageKind::Stopped),
        _ => None,
    }
}

/// Returns the reason for a drain, with the operator's own words if there are any.
fn draining(maintenance: Option<&str>) -> Reason {
    match maintenance {
        Some(reason) => ReasonCode::Draining.because(format!("it is held for maintenance: {reason}")),
        None => ReasonCode::Draining.because("it is draining"),
    }
}

/// Rule 4: decides the state. The first arm that matches wins, so their order matters.
fn state(
    evidence: &Evidence<'_>,
    death: Option<Liveness>,
    of_sources: Option<Reason>,
) -> (MemberState, Option<Reason>) {
    let Evidence { sources, description, probe, previous, .. } = evidence;
    let not_up = if evidence.has_been_up { MemberState::Down } else { MemberState::Discovered };
    let life = sources.iter().map(|source| life(evidence, source)).max().unwrap_or(Life::Unsupported);
    let has_connector = evidence.has_connector();
    let failure = sources.iter().find_map(|source| source.service.failure).or(description.failure);
    let has_left = description.readiness == Readiness::Left;
    // A connection can come up before the first answer, which tells us whether the node serves. Wait for it, or a node
    // that is failing its check would briefly be up.
    let is_awaited = if has_connector {
        *probe == ProbeStatus::Pending && is_connected(evidence) && !is_sending(evidence)
    } else {
        life == Life::Awaited
    };
    let left = || Some(ReasonCode::Left.because("the node left"));

    match (death, failure) {
        // Kubernetes marks the pods of a dead machine as terminating. They aren't handing over any work, so they must
        // show as down rather than `leaving`. `Stopped` is left out, because a daemon also stops in an ordinary
        // termination.
        (Some(death @ (Liveness::Unreachable | Liveness::Frozen)), _) if !probe.answers() && !has_left => {
            (not_up, death_reason(*probe, death))
        }
        _ if is_terminating(evidence) => (MemberState::Leaving, Some(terminating())),
        // A daemon that said goodbye and then went away has left, not failed.
        (Some(_), _) if has_left => (not_up, left()),
        (Some(death), _) if !probe.answers() => (not_up, death_reason(*probe, death)),
        _ if life == Life::Unsupported => (not_up, of_sources),
        // It has said goodbye, but is still around.
        _ if has_left => (MemberState::Leaving, left()),
        // A member that is up skips this, because the arms below must be able to take it down.
        _ if is_awaited && previous.0 != MemberState::Up => (previous.0, previous.1.cloned()),
        (_, Some(failure)) => (not_up, Some(ReasonCode::CheckFailed.because(failure))),
        _ if description.readiness == Readiness::Leaving => {
            (MemberState::Leaving, Some(draining(description.maintenance)))
        }
        // It answers again, and only flap damping keeps it down.
        (Some(death), _) => (not_up, death_reason(*probe, death)),
        _ if has_connector && sources.iter().any(|source| is_connection_up(evidence, source)) => {
            (MemberState::Up, None)
        }
        _ if !has_connector && sources.iter().any(|source| is_ready_and_alive(evidence, source)) => {
            (MemberState::Up, None)
        }
        _ => (not_up, of_sources),
    }
}

fn terminating() -> Reason {
    ReasonCode::Terminating.because("its source reports that it is terminating")
}

/// Rule 9: returns the failure detector's verdict, if it counts against the member.
fn death(evidence: &Evidence<'_>) -> Option<Liveness> {
    match evidence.probe {
        // Only the daemon is gone, and the connection shows that the node isn't.
        ProbeStatus::Dead { liveness: Liveness::Stopped, .. }
            if evidence.description.readiness != Readiness::Left
                && evidence.sources.iter().any(|source| is_connection_up(evidence, source)) =>
        {
            None
        }
        ProbeStatus::Dead { liveness, .. } => Some(liveness),
        ProbeStatus::Alive { is_damped: true } => Some(Liveness::Unreachable),
        _ => None,
    }
}

/// A damped member keeps the same reason whether it answers or not, so that its flaps cause no events.
fn death_reason(probe: ProbeStatus, death: Liveness) -> Option<Reason> {
    if matches!(probe, ProbeStatus::Alive { is_damped: true } | ProbeStatus::Dead { is_damped: true, .. }) {
        let reason = "the failure detector could not reach its machine more than once within a minute";
        let help = "check its network; it is up again when it has answered for 10 s";
        return Some(ReasonCode::Unreachable.because(reason).with_help(help));
    }
    death.reason()
}

/// Weighs the evidence that a member is alive: the failure detector, one source, and that source's connection.
fn life(evidence: &Evidence<'_>, source: &Source<'_>) -> Life {
    if evidence.probe.answers() || connection(evidence, source).is_some_and(|it| !it.is_restored) {
        return Life::Supported;
    }
    match (source.claim, source.status.absence(), evidence.probe) {
        (Claim::Listed | Claim::Heartbeat, None, _) => Life::Supported,
        // Only a restored connection gets here, and its connector has yet to confirm it.
        _ if connection(evidence, source).is_some() => Life::Awaited,
        (_, Some(Absence::Silent), _) => Life::Unsupported,
        (_, _, ProbeStatus::Pending) => Life::Awaited,
        (Claim::Exists, ..) | (Claim::Heartbeat, _, ProbeStatus::UnansweredSinceRestart) => Life::Unsupported,
        // The source has dropped the node or hasn't answered yet. The node keeps its state until it's removed.
        (Claim::Listed | Claim::Heartbeat, ..) => Life::Awaited,
    }
}

/// Returns a source's connection, if it exists. A restored one counts until its node misses a probe.
fn connection<'a>(evidence: &Evidence<'_>, source: &Source<'a>) -> Option<ConnectionEvidence<'a>> {
    let existing = source.connection.filter(|it| it.reachability == Reachability::Up);
    existing.filter(|it| !(it.is_restored && evidence.probe == ProbeStatus::UnansweredSinceRestart))
}

fn is_connection_up(evidence: &Evidence<'_>, source: &Source<'_>) -> bool {
    connection(evidence, source).is_some_and(|it| it.reason.is_none())
}

fn is_ready_and_alive(evidence: &Evidence<'_>, source: &Source<'_>) -> bool {
    let is_ready = [source.service, evidence.description].iter().all(|it| it.readiness == Readiness::Ready);
    is_ready
        && match life(evidence, source) {
            Life::Supported => true,
            // Waiting for evidence keeps a member up, but never brings it up.
            Life::Awaited => evidence.previous.0 == MemberState::Up,
            Life::Unsupported => false,
        }
}

/// Whether a source reports that the member will end.
pub(super) fn is_terminating(evidence: &Evidence<'_>) -> bool {
    evidence.sources.iter().any(|source| source.service.readiness >= Readiness::Leaving)
}

/// Whether the member is currently sending answers or heartbeats.
fn is_sending(evidence: &Evidence<'_>) -> bool {
    let has_heartbeats = |it: &Source<'_>| it.claim == Claim::Heartbeat && it.status == Status::Confirmed;
    evidence.probe.answers() || evidence.sources.iter().any(has_heartbeats)
}

/// Whether fresh evidence backs the `up` state. For a plain list, the saved answer is as good as a new one.
fn is_confirmed(evidence: &Evidence<'_>) -> bool {
    evidence.sources.iter().any(|source| match source.connection {
        Some(_) => connection(evidence, source).is_some_and(|it| !it.is_restored),
        None => {
            !evidence.has_connector()
                && (source.claim == Claim::Listed || life(evidence, source) == Life::Supported)
        }
    })
}

/// Returns what a member tells us about the daemon's own connectivity, or `None` if it tells us nothing. This is how
/// isolation is detected.
fn contact(evidence: &Evidence<'_>, death: Option<Liveness>) -> Option<Contact> {
    let of_source = |source: &Source<'_>| match (source.connection.map(|it| it.reachability), source.claim) {
        _ if connection(evidence, source).is_some() => Some(Contact::Reached),
        // A list says nothing about the network between us and the node.
        (None, Claim::Listed) => None,
        _ if !evidence.has_been_up => None,
        (Some(Reachability::Down { .. }), _) => Some(Contact::Lost),
        _ if life(evidence, source) == Life::Unsupported => Some(Contact::Lost),
        _ => (dial(evidence, source) >= Wanted::AfterHeartbeat).then_some(Contact::Reached),
    };
    let mut of_sources = evidence.sources.iter().filter_map(of_source);

    match death {
        _ if is_terminating(evidence) || evidence.description.readiness == Readiness::Left => None,
        Some(_) => Some(Contact::Lost),
        None if is_sending(evidence) || of_sources.clone().any(|it| it == Contact::Reached) => {
            Some(Contact::Reached)
        }
        None => of_sources.next(),
    }
}

fn decide_source(evidence: &Evidence<'_>, source: &Source<'_>) -> SourceDecision {
    let life = life(evidence, source);
    let removed_at = removed_at(evidence, source);
    let absence = source.status.absence().filter(|absence| match absence {
        Absence::Missing { .. } => true,
        // Missing heartbeats don't count against a member that shows other signs of life (rule 5).
        Absence::Silent => !evidence.probe.answers() && !is_connected(evidence),
        // A restart or a reload of the daemon must not cause events.
        Absence::Restored | Absence::Replaced => false,
    });
    let not_ready = match (source.service.readiness, evidence.description.readiness) {
        // With a connector, the connection decides whether a node that isn't ready counts as up.
        _ if source.connection.is_some() => None,
        (Readiness::NotReady, _) => Some("its source reports it as not ready"),
        (_, Readiness::NotReady) if life != Life::Unsupported => Some("its daemon reports it as not ready"),
        _ => None,
    };

    let unanswered = evidence.probe.is_unanswered() && life == Life::Unsupported;
    let reason = (source.connection.and_then(|it| it.reason.cloned()))
        .or_else(|| absence.map(|absence| absence.reason(&source.prune, removed_at.is_some())))
        .or_else(|| not_ready.map(|reason| ReasonCode::NotReady.because(reason)))
        .or_else(|| if unanswered { Liveness::Unanswered.reason() } else { None });

    let is_silent = absence == Some(Absence::Silent);
    SourceDecision {
        dial: dial(evidence, source),
        is_dropped: is_dropped(source),
        removed_at,
        is_silent,
        reason,
    }
}

/// Rule 2: whether a source has dropped a member. libcluster disconnects a node at this point. Its sources can't say
/// that a node isn't ready and leave it out instead, so that counts too.
fn is_dropped(source: &Source<'_>) -> bool {
    let is_missing = matches!(source.status.absence(), Some(Absence::Missing { others_since: Some(_) }));
    !source.prune.never && (is_missing || source.service.readiness != Readiness::Ready)
}

fn is_connected(evidence: &Evidence<'_>) -> bool {
    evidence.sources.iter().any(|source| connection(evidence, source).is_some())
}

/// Rule 5: decides whether to dial. Checks and damping play no part, because an application may need its peers in order
/// to pass its check.
fn dial(evidence: &Evidence<'_>, source: &Source<'_>) -> Wanted {
    let is_refused = evidence.sources.iter().any(|source| source.service.readiness != Readiness::Ready)
        || (evidence.description.readiness != Readiness::Ready && is_sending(evidence));
    match (source.claim, source.status.absence()) {
        _ if is_refused => Wanted::Keep,
        // An answer proves that the node has the secret, so its name was not reused by another cluster.
        _ if evidence.probe.answers() => Wanted::Yes,
        (_, Some(Absence::Silent)) => Wanted::Restore,
        (Claim::Heartbeat, _) => Wanted::AfterHeartbeat,
        (Claim::Exists | Claim::Listed, _) => Wanted::Yes,
    }
}

/// Rules 1, 2 and 5: returns when a topology removes the member, unless its source reports it again.
fn removed_at(evidence: &Evidence<'_>, source: &Source<'_>) -> Option<Now> {
    let Status::Unconfirmed { absence, since } = source.status else { return None };
    let down_since = |source: &Source<'_>| match source.connection?.reachability {
        Reachability::Down { since } => Some(since),
        Reachability::Up | Reachability::Unknown => None,
    };
    match (absence, evidence.probe) {
        // The source hasn't had its say yet.
        (Absence::Restored | Absence::Replaced, _) => None,
        _ if evidence.description.readiness == Readiness::Left => Some(since),
        (Absence::Silent, probe) if probe.answers() || is_connected(evidence) => None,
        _ if source.prune.never => None,
        (Absence::Silent, probe) => {
            // The hour runs from the last sign of life of any kind.
            let dead_since = if let ProbeStatus::Dead { since, .. } = probe { Some(since) } else { None };
            let ends = evidence.sources.iter().filter_map(down_since).chain(dead_since).chain([since]);
            ends.max_by_key(|end| end.instant).map(|end| end.later(FORGET_AFTER))
        }
        // The source and the connection agree that the node is gone, so there is nothing to wait for.
        (Absence::Missing { .. }, _) if down_since(source).is_some() => Some(since),
        (Absence::Missing { others_since }, _) => {
            let after_others = others_since.map(|since| since.later(source.prune.after));
            after_others.into_iter().chain([since.later(source.prune.hold)]).min_by_key(|at| at.instant)
        }
    }
}

#[cfg(test)]
mod tests;

//! Tracks the local node's identity, and whether it's running.
//!
//! Some connectors, such as `erlang`, *attach* to the local node: they stay connected to it, and report both.
//! Without one, the node is whatever the configuration describes, and it's up for as long as the daemon runs
//! and its [check](crate::check) passes.
//!
//! The tracker also has the node's roles, and its *drain*: a request to show the node as leaving, so that
//! traffic moves away. A drain ends when the application restarts. A *hold*, of the service or of its
//! machine, has the same effect but lasts until it's cancelled. See `docs/reference/node.md`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use cluster_core::{
    INACTIVE_ROLES_ATTRIBUTE, MAINTENANCE_ATTRIBUTE, Member, MemberState, Node, NodeUpdate, ROLES_ATTRIBUTE,
    Reason, ReasonCode, SERVICE_ATTRIBUTE, SavedDrain, TAGS_ATTRIBUTE,
    membership::{ConnectorId, LocalState},
};
use cluster_detector::{DESCRIPTION_BYTES_MAX, Description};
use cluster_types::{LocalIdentity, LocalNode, LocalReport, StopReason};
use tracing::{info, warn};

use crate::{
    check::{Application, CheckEvent, CheckFailure, CheckResult, Draining},
    error::StartError,
    limits::{ATTRIBUTES_MAX, ROLE_HELP, attribute_error, largest_description_bytes, role_like_tag},
    roles::RoleChecks,
};

const UNREADY: &str = "its application is not ready";

/// Why an update of the local node was refused. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UpdateError {
    /// The local node's name isn't known.
    #[error("the daemon has no local node; set `name` in [node]")]
    NoNode,
    /// The update is invalid, or would make the node too large. The message includes the fix.
    #[error("{0}")]
    Invalid(String),
    /// The node has stopped, or is about to.
    #[error("the node is stopping")]
    Stopping,
}

#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct LocalNodeTracker {
    /// The node as plugins know it. The controller sets `interface`, `detector_port` and `monitored` directly, since
    /// nothing here depends on them.
    pub(super) local: LocalNode,
    /// See [`DesiredState::takes_erlang`](crate::DesiredState::takes_erlang).
    pub(super) takes_erlang: bool,
    /// The latest report from each connector that attaches to the node.
    reports: BTreeMap<ConnectorId, LocalReport>,
    /// The attributes from the config file.
    configured: BTreeMap<String, String>,
    /// Attributes changed at run time. `None` removes a configured one.
    overrides: BTreeMap<String, Option<String>>,
    check: CheckState,
    /// Whether the application says that it isn't ready. To other nodes, that looks like a failing check.
    is_unready: bool,
    /// Whether the application is a separate process that neither started nor embeds the daemon.
    is_sidecar: bool,
    /// Whether the process that started the daemon has stopped sending keep-alives.
    is_parent_frozen: bool,
    run: Run,
    /// Whether the daemon has announced the node's leave, although the application may keep running.
    has_left: bool,
    /// Whether there is a drain. The node is leaving while it has either that or a hold.
    is_drained: bool,
    /// How many drains have been requested so far.
    drains: u64,
    /// The operator's reason for holding this service.
    hold: Option<String>,
    /// The reason for holding the whole machine.
    machine_hold: Option<String>,
    /// The sockets that the draining application listens on.
    sockets: BTreeSet<u64>,
    roles: BTreeMap<String, RoleState>,
    /// Connectors that attach to the node, but haven't reported on it yet.
    awaited: BTreeSet<ConnectorId>,
}

/// Whether the application is running, as far as we have seen. This is how we notice a restart, which ends a
/// drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Run {
    /// Neither the current check nor a connector has seen the application running, so a failure doesn't prove
    /// that it exited. Seeing it leads to `Running`, and leaves a drain in place.
    #[default]
    Unseen,
    /// The application has been seen running, and hasn't exited since. It may still be failing its check.
    Running,
    /// The application was running, and has exited. Its next start is a restart, which ends the drain.
    Ended,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RoleState {
    /// The node had the role before the daemon restarted, and its check has no result yet. Until it does, the
    /// other daemons keep their last description of the node, so the role is neither lost nor claimed without
    /// evidence.
    Awaited,
    /// The node has the role, and announces it.
    Held,
    /// The role is configured, but the node doesn't have it.
    Lacking,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
enum CheckState {
    /// There is no health check, so it can't take the node down.
    #[default]
    Unconfigured,
    /// The check has no result yet. Until it does, a node that was up before the daemon restarted is still
    /// shown as up.
    Pending { was_up: bool },
    /// The check's latest result.
    Done(CheckResult),
}

impl LocalNodeTracker {
    /// Creates a tracker for the configured node.
    pub(crate) fn new(local: LocalNode) -> Self {
        Self { configured: local.attributes.clone(), local, ..Self::default() }
    }

    /// Picks up where the node was before the daemon restarted, during the same boot.
    pub(crate) fn restore(&mut self, saved: &Member) {
        let change = |key: &String| (key.clone(), saved.attributes.get(key).map(str::to_owned));
        self.overrides = saved.evidence.runtime_attributes.iter().map(change).collect();
        let roles = saved.attributes.list(ROLES_ATTRIBUTE);
        self.roles = roles.map(|role| (role.to_owned(), RoleState::Awaited)).collect();

        self.is_drained = saved.evidence.drain.is_some();
        let drain = saved.evidence.drain.as_deref().cloned().unwrap_or_default();
        self.sockets = drain.sockets;
        self.run = if drain.has_ended {
            Run::Ended
        } else if saved.state == MemberState::Discovered {
            Run::Unseen
        } else {
            Run::Running
        };
        self.refresh();
    }

    /// Marks the daemon as a sidecar.
    pub(crate) fn set_sidecar(&mut self) {
        self.is_sidecar = true;
    }

    pub(crate) fn set_hold(&mut self, reason: Option<String>) {
        self.hold = reason;
        self.refresh();
    }

    pub(crate) fn set_machine_hold(&mut self, reason: Option<String>) {
        self.machine_hold = reason;
        self.refresh();
    }

    pub(super) fn set_parent_frozen(&mut self, is_frozen: bool) {
        self.is_parent_frozen = is_frozen;
    }

    pub(crate) fn set_ready(&mut self, is_ready: bool) {
        if self.is_unready == is_ready {
            self.is_unready = !is_ready;
            self.refresh();
        }
    }

    /// Keeps the node from being announced until its check has a result.
    pub(crate) fn await_check(&mut self, was_up: bool) {
        self.check = CheckState::Pending { was_up };
        self.refresh();
    }

    /// Handles an event from the checker. `is_configured` is false if it only runs to watch the sockets.
    pub(super) fn handle_check(&mut self, event: CheckEvent, is_configured: bool) {
        match event {
            // Without a configured check, the checker only watches the sockets.
            CheckEvent::Result(_) if !is_configured => {}
            CheckEvent::Result(result) => {
                // The node isn't up, so there is no `node down` that would explain this.
                if let (
                    Err(CheckFailure { reason, .. }),
                    CheckState::Pending { was_up: false } | CheckState::Done(Err(_)),
                ) = (&result, &self.check)
                {
                    warn!(reason = reason.message(), help = reason.help(), "node is not up");
                }
                self.check = CheckState::Done(result);
            }
            // The remaining events only serve to detect a restart. An attached connector has better evidence
            // of that: the incarnation.
            _ if self.is_expected() => {}
            CheckEvent::Sockets(sockets) => self.sockets = sockets,
            CheckEvent::Ended => self.handle_end(),
            CheckEvent::Started { ends } => self.handle_start(ends),
        }
        self.refresh();
    }

    /// Handles a changed check. Until the new one has passed, a failure may just be a wrong option, so it
    /// doesn't prove that the application exited.
    pub(super) fn replace_check(&mut self) {
        if self.run == Run::Running
            && !self.is_expected()
            && !matches!(self.check, CheckState::Pending { .. })
        {
            self.run = Run::Unseen;
        }
    }

    pub(super) fn remove_check(&mut self) {
        self.check = CheckState::Unconfigured;
        self.refresh();
    }

    /// Sets the names of the configured roles.
    pub(super) fn set_roles<'a>(&mut self, names: impl Iterator<Item = &'a String>) {
        let state = |name| self.roles.get(name).copied().unwrap_or(RoleState::Lacking);
        self.roles = names.map(|name| (name.clone(), state(name))).collect();
        self.refresh();
    }

    /// Whether the node has a role, or had it before the daemon restarted.
    pub(super) fn has_held(&self, role: &str) -> bool {
        self.roles.get(role).is_some_and(|state| *state != RoleState::Lacking)
    }

    pub(super) fn handle_role(&mut self, role: String, is_held: bool) {
        self.roles.insert(role, if is_held { RoleState::Held } else { RoleState::Lacking });
        self.refresh();
    }

    fn handle_end(&mut self) {
        if self.run == Run::Running {
            self.run = Run::Ended;
        }
    }

    fn handle_start(&mut self, ends: Draining) {
        // Only the drain that was requested before this start ends. A newer request is meant for the new run.
        if self.run == Run::Ended && ends.is_some() && ends == self.draining() {
            info!(hold = self.hold, "the application has started again, which ends its drain");
            self.is_drained = false;
        }
        self.run = Run::Running;
    }

    /// Records that the node has left, so that the next daemon doesn't resume an incarnation that the others
    /// have seen leave. That only matters if the application can outlive the daemon.
    pub(super) fn leave(&mut self) {
        self.has_left = self.is_sidecar && self.outlives_daemon();
    }

    /// Returns what the membership saves with the local member, for [`LocalNodeTracker::restore`].
    pub(super) fn state(&self) -> LocalState {
        let drain = SavedDrain { sockets: self.sockets.clone(), has_ended: self.run == Run::Ended };
        LocalState {
            runtime_attributes: self.overrides.keys().cloned().collect(),
            drain: self.is_drained.then(|| Arc::new(drain)),
            is_held: self.hold.is_some(),
            is_unconfirmed: self.awaits_role(),
        }
    }

    pub(super) fn draining(&self) -> Draining {
        self.is_drained.then_some(self.drains)
    }

    /// Returns what a new check needs to know.
    pub(super) fn application(&self) -> Application {
        let has_passed = !matches!(self.check, CheckState::Pending { .. } | CheckState::Done(Err(_)));
        Application { has_passed, draining: self.draining(), sockets: self.sockets.clone() }
    }

    /// Applies an update from the API, either completely or not at all.
    pub(crate) fn update(&mut self, update: NodeUpdate) -> Result<(), UpdateError> {
        self.local.name.as_ref().ok_or(UpdateError::NoNode)?;

        // Work on a copy, so that a refusal leaves nothing to undo.
        let mut next = self.clone();
        for (key, value) in update.attributes {
            if let Some(error) = attribute_error(&key, value.as_deref().unwrap_or_default()) {
                return Err(UpdateError::Invalid(format!("attribute {key:.40?}: {error}")));
            }
            // Otherwise, whoever can open the socket could take another service's traffic.
            if key == SERVICE_ATTRIBUTE {
                return Err(UpdateError::Invalid(
                    "`service` can't change at run time; set it in [node]".to_owned(),
                ));
            }
            if let (TAGS_ATTRIBUTE, Some(tag)) = (key.as_str(), value.as_deref().and_then(role_like_tag)) {
                warn!(tag, help = ROLE_HELP, "tag looks like a role");
            }
            next.overrides.insert(key, value);
        }

        if let Some(is_drained) = update.draining {
            next.is_drained = is_drained;
            next.drains += u64::from(is_drained);
        }
        match update.hold {
            Some(Some(_)) if !self.is_sidecar => {
                let message =
                    "this daemon ends with its application, so it can't keep a hold; drain it instead";
                return Err(UpdateError::Invalid(message.to_owned()));
            }
            Some(Some(reason)) if reason.is_empty() => {
                return Err(UpdateError::Invalid(
                    "`hold` is empty; give a reason, or null to cancel it".to_owned(),
                ));
            }
            Some(Some(reason)) if reason.len() > DESCRIPTION_BYTES_MAX => {
                let message =
                    format!("`hold` has more than {DESCRIPTION_BYTES_MAX} bytes; shorten the reason");
                return Err(UpdateError::Invalid(message));
            }
            Some(hold) => next.hold = hold,
            None => {}
        }
        next.refresh();

        // A configured node may already exceed a limit: its roles come on top of its attributes, and its size doesn't
        // matter if nothing sends it in a datagram. It just can't grow. A hold's reason gives way.
        let bytes = next.bytes_with_reason(None);
        let bytes_max = DESCRIPTION_BYTES_MAX.max(self.bytes_with_reason(None));
        let count = next.local.attributes.len();
        let count_max = ATTRIBUTES_MAX.max(self.local.attributes.len());
        if bytes > bytes_max || count > count_max {
            return Err(UpdateError::Invalid(format!(
                "the node would have {count} attributes and {bytes} bytes with its name and addresses, but the limits are \
                 {ATTRIBUTES_MAX} and {DESCRIPTION_BYTES_MAX}; remove or shorten attributes"
            )));
        }

        *self = next;
        Ok(())
    }

    /// Returns how large the description can become, if it has this reason for a hold.
    fn bytes_with_reason(&self, reason: Option<&str>) -> usize {
        let mut local = self.local.clone();
        local.attributes.remove(MAINTENANCE_ATTRIBUTE);
        local.attributes.extend(reason.map(|reason| (MAINTENANCE_ATTRIBUTE.to_owned(), reason.to_owned())));
        largest_description_bytes(&local, self.roles.keys())
    }

    /// Adds a connector that attaches to the node. The node counts as down until the connector reports it.
    pub(crate) fn await_connector(&mut self, id: ConnectorId, connector: &str) {
        let reason = format!("connector {connector} has not attached to it yet");
        self.reports.insert(id, LocalReport::Down(reason.into()));
        self.awaited.insert(id);
        self.refresh();
    }

    /// Whether a connector is responsible for reporting the node's state.
    pub(crate) fn is_expected(&self) -> bool {
        !self.reports.is_empty()
    }

    /// Whether the daemon has no node, and expects none.
    pub(super) fn is_watcher(&self) -> bool {
        self.local.name.is_none() && !self.is_expected()
    }

    /// Removes a connector, along with its report.
    pub(crate) fn remove_connector(&mut self, id: ConnectorId) {
        self.reports.remove(&id);
        self.awaited.remove(&id);
        self.refresh();
    }

    /// Checks that the attributes that were set at run time fit beside a new configuration.
    pub(super) fn check_room(&self, configured: &LocalNode, roles: &RoleChecks) -> Result<(), StartError> {
        let mut next = self.clone();
        next.set_roles(roles.keys());
        let dropped = next.configure(configured);
        if dropped.is_empty() {
            return Ok(());
        }

        let problem = format!(
            "with the attributes that were set at run time, it would need more than {DESCRIPTION_BYTES_MAX} bytes; \
             shorten its configuration, or run 'cluster-host attributes --remove {}' and reload again",
            dropped.join(" --remove ")
        );
        Err(StartError::invalid("node", problem))
    }

    /// Sets the node's configured addresses and attributes.
    pub(super) fn set_attributes(&mut self, configured: &LocalNode) {
        // Only a start gets here without room. Refusing it would leave no API to remove anything with.
        let keys = self.configure(configured);
        if !keys.is_empty() {
            warn!(
                ?keys,
                bytes_max = DESCRIPTION_BYTES_MAX,
                "node is too large; dropping attributes that were set at run time"
            );
        }
    }

    /// Applies a configuration, and returns the runtime attributes that had to go, the largest first. If the description
    /// didn't fit in a datagram, the other nodes wouldn't hear about the check either.
    fn configure(&mut self, configured: &LocalNode) -> Vec<String> {
        self.local.addresses.clone_from(&configured.addresses);
        self.configured.clone_from(&configured.attributes);
        self.refresh();

        let without_overrides = self.local.clone().with_attributes(self.configured.clone());
        let bytes_max =
            DESCRIPTION_BYTES_MAX.max(largest_description_bytes(&without_overrides, self.roles.keys()));
        let mut dropped = Vec::new();
        while self.bytes_with_reason(None) > bytes_max
            && let Some(key) = self.largest_override()
        {
            self.overrides.remove(&key);
            self.refresh();
            dropped.push(key);
        }
        dropped
    }

    fn largest_override(&self) -> Option<String> {
        let sizes =
            self.overrides.iter().filter_map(|(key, value)| Some((key.len() + value.as_ref()?.len(), key)));
        sizes.max().map(|(_, key)| key.clone())
    }

    /// Handles a connector's report. Connectors that don't attach to the node are ignored.
    pub(crate) fn on_report(&mut self, id: ConnectorId, report: LocalReport) {
        let Some(last) = self.reports.get_mut(&id) else {
            return;
        };
        *last = report;
        self.awaited.remove(&id);

        // If several connectors report the node, the first one decides its name and incarnation.
        let up = self.identities().next().cloned();
        if let Some(LocalIdentity { name, incarnation, .. }) = up {
            self.local.name = Some(name);
            // The incarnation belongs to the node, so restarting the daemon causes no events on other nodes.
            // Zero means that the connector doesn't know it.
            if incarnation != 0 && incarnation != self.local.incarnation {
                self.local.incarnation = incarnation;
                self.handle_end();
                self.handle_start(self.draining());
            } else {
                // The node kept running, and the connector had merely lost sight of it.
                self.run = Run::Running;
            }
        } else {
            self.handle_end();
        }
        self.refresh();
    }

    /// Returns the local node as plugins know it.
    pub(crate) fn local(&self) -> &LocalNode {
        &self.local
    }

    /// Returns the local node as a member, once its name is known.
    pub(crate) fn node(&self) -> Option<Node> {
        Some(self.local.description()?.with_incarnation(self.local.incarnation))
    }

    /// Returns the failure detector's view of the local node, once its name and its check result are known.
    pub(super) fn description(&self) -> Option<Description> {
        if self.is_pending() {
            return None;
        }

        // Until a connector has reported, the node's incarnation is unknown, so leave it out.
        let node =
            if self.awaited.is_empty() || self.is_up() { self.node()? } else { self.local.description()? };
        let node = if self.local.present { node } else { node.with_not_ready() };
        let mut description =
            Description::new(node.with_erlang(self.takes_erlang), self.is_checked_sidecar());
        description.is_frozen = self.is_frozen();
        Some(description)
    }

    /// Returns why the node is down.
    pub(crate) fn absence(&self) -> Option<Reason> {
        if self.has_left {
            return Some(ReasonCode::Left.because("the node left"));
        }
        if self.is_frozen() {
            return Some(ReasonCode::Frozen.because("it does not answer its daemon"));
        }

        // One connector that sees the node outweighs any that don't.
        if !self.is_up()
            && let Some(LocalReport::Down(reason)) = self.reports.values().next()
        {
            return Some(reason.clone());
        }

        if self.is_unready {
            return Some(ReasonCode::CheckFailed.because(UNREADY));
        }

        match &self.check {
            CheckState::Pending { was_up: false } => Some("its check has no result yet".into()),
            CheckState::Done(result) => result.clone().err().map(|failure| failure.reason),
            CheckState::Unconfigured | CheckState::Pending { was_up: true } => None,
        }
    }

    /// Returns the reason to give strategies when the daemon exits. The node leaves if it exits with the
    /// daemon, is about to exit, or is failing its check.
    pub(crate) fn stop_reason(&self) -> StopReason {
        let ends_with_daemon = self.local.present && !self.outlives_daemon();
        // A draining node is normally about to exit, so it leaves, with two exceptions. A held node should
        // stay visible, with its reason. And a node whose connections outlive the daemon would lose them by
        // leaving, while it makes no new ones during the drain anyway.
        let is_about_to_end = self.local.leaving && !self.is_held() && !self.has_lasting_connections();
        if ends_with_daemon || is_about_to_end || self.local.failure.is_some() {
            StopReason::Leave
        } else {
            StopReason::Restart
        }
    }

    /// Whether the application keeps running without the daemon.
    fn outlives_daemon(&self) -> bool {
        self.is_checked_sidecar() || self.has_lasting_connections()
    }

    fn has_lasting_connections(&self) -> bool {
        self.identities().any(|identity| identity.outlives_host)
    }

    /// Whether the application is a separate process that a check keeps track of.
    fn is_checked_sidecar(&self) -> bool {
        self.is_sidecar && (self.check != CheckState::Unconfigured || !self.roles.is_empty())
    }

    /// Whether the node can't be announced yet, because a first result is missing.
    fn is_pending(&self) -> bool {
        matches!(self.check, CheckState::Pending { .. }) || self.awaits_role()
    }

    fn awaits_role(&self) -> bool {
        self.roles.values().any(|state| *state == RoleState::Awaited)
    }

    /// Recomputes the fields of the local node that depend on several inputs.
    fn refresh(&mut self) {
        self.local.leaving = self.is_drained || self.is_held();
        if !self.is_drained {
            self.sockets.clear();
        }
        self.local.present = (self.reports.is_empty() || self.is_up()) && !self.is_pending();
        self.local.failure = if self.is_unready {
            Some(UNREADY.to_owned())
        } else if let CheckState::Done(Err(failure)) = &self.check {
            Some(failure.announced.clone())
        } else {
            None
        };

        // A removal is only worth remembering while it hides a configured attribute.
        self.overrides.retain(|key, value| value.is_some() || self.configured.contains_key(key));
        self.local.attributes.clone_from(&self.configured);
        for (key, value) in self.overrides.clone() {
            match value {
                Some(value) => self.local.attributes.insert(key, value),
                None => self.local.attributes.remove(&key),
            };
        }

        // Clients look tags and roles up by the same name, so they have to know of a role even while nobody holds it.
        for (role, state) in &self.roles {
            let key = if *state == RoleState::Held { ROLES_ATTRIBUTE } else { INACTIVE_ROLES_ATTRIBUTE };
            let list = self.local.attributes.entry(key.to_owned()).or_default();
            if !list.is_empty() {
                list.push(',');
            }
            list.push_str(role);
        }

        if let Some(reason) = self.announced_reason() {
            self.local.attributes.insert(MAINTENANCE_ATTRIBUTE.to_owned(), reason);
        }
    }

    /// Returns as much of the hold's reason as fits. The hold itself applies in any case.
    fn announced_reason(&self) -> Option<String> {
        let mut reason = self.hold.clone().or_else(|| self.machine_hold.clone())?;
        let room = DESCRIPTION_BYTES_MAX.saturating_sub(self.bytes_with_reason(Some("")));
        reason.truncate(reason.floor_char_boundary(room));
        (!reason.is_empty() && self.local.attributes.len() < ATTRIBUTES_MAX).then_some(reason)
    }

    fn is_held(&self) -> bool {
        self.hold.is_some() || self.machine_hold.is_some()
    }

    fn is_frozen(&self) -> bool {
        self.is_parent_frozen || self.identities().any(|identity| identity.is_frozen)
    }

    fn is_up(&self) -> bool {
        self.identities().next().is_some()
    }

    /// Returns the node's identity according to each connector that sees it running.
    fn identities(&self) -> impl Iterator<Item = &LocalIdentity> {
        self.reports.values().filter_map(|report| match report {
            LocalReport::Up(identity) => Some(identity),
            _ => None,
        })
    }
}

/// Returns the incarnation for a node that starts at this time. It grows with each start, provided that the
/// clock is right.
pub(crate) fn incarnation_at(wall: SystemTime) -> u64 {
    let millis = wall.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    u64::try_from(millis).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use cluster_core::NodeName;

    use super::*;
    use crate::limits::description_bytes;

    const A: ConnectorId = ConnectorId(1);
    const B: ConnectorId = ConnectorId(2);

    fn tracker() -> LocalNodeTracker {
        let name = Some("app@h".parse().unwrap());
        LocalNodeTracker::new(LocalNode::default().with_name(name).with_incarnation(1_000))
    }

    fn tracker_with_connector() -> LocalNodeTracker {
        let mut tracker = tracker();
        tracker.await_connector(A, "erlang");
        tracker
    }

    /// Returns a configuration whose one attribute has this size.
    fn with_attribute(bytes: usize) -> LocalNode {
        LocalNode::default().with_attributes([("configured".to_owned(), "x".repeat(bytes))].into())
    }

    fn up(name: &str, incarnation: u64, outlives_host: bool) -> LocalReport {
        let identity = LocalIdentity::new(name.parse().unwrap(), incarnation);
        LocalReport::Up(if outlives_host { identity.outliving_host() } else { identity })
    }

    /// Whether a report changes the local node.
    fn changes(tracker: &mut LocalNodeTracker, report: LocalReport) -> bool {
        let before = tracker.local().clone();
        tracker.on_report(A, report);
        before != *tracker.local()
    }

    fn shown(tracker: &LocalNodeTracker) -> (Option<&str>, u64, bool) {
        let local = tracker.local();
        (local.name.as_ref().map(NodeName::as_str), local.incarnation, local.present)
    }

    /// Without a connector that attaches to the node, the node runs and leaves with the daemon. Other
    /// connectors are ignored.
    #[test]
    fn without_a_connector_the_node_runs_as_long_as_the_daemon() {
        let mut tracker = tracker();
        assert!(!changes(&mut tracker, LocalReport::Down("gone".into())));
        assert_eq!((shown(&tracker), tracker.absence()), ((Some("app@h"), 1_000, true), None));
        assert_eq!(tracker.stop_reason(), StopReason::Leave);
        assert_eq!(tracker.node().unwrap().incarnation(), Some(1_000));
    }

    /// The node is down until its connector reports it, and again when the connector reports its end.
    #[test]
    fn the_connector_decides_whether_the_node_is_up() {
        let mut tracker = tracker_with_connector();
        assert_eq!(tracker.absence(), Some("connector erlang has not attached to it yet".into()));
        assert_eq!(tracker.stop_reason(), StopReason::Restart);
        assert!(changes(&mut tracker, up("app@h", 3, false)));
        assert_eq!((shown(&tracker), tracker.absence()), ((Some("app@h"), 3, true), None));
        assert_eq!(tracker.stop_reason(), StopReason::Leave);
        assert!(changes(&mut tracker, LocalReport::Down("connection closed".into())));
        assert!(!changes(&mut tracker, LocalReport::Down("not registered".into())));
        assert_eq!(
            (shown(&tracker), tracker.absence()),
            ((Some("app@h"), 3, false), Some("not registered".into()))
        );
    }

    /// Another start of the daemon is not another incarnation. A connector that does not know the incarnation
    /// changes nothing.
    #[test]
    fn the_incarnation_belongs_to_the_node() {
        for daemon_started in [1_000, 9_000] {
            let mut tracker = LocalNodeTracker::new(LocalNode::default().with_incarnation(daemon_started));
            tracker.await_connector(A, "erlang");
            for (report, expected) in [
                (up("app@h", 3, true), (Some("app@h"), 3, true)),
                (LocalReport::Down("connection closed".into()), (Some("app@h"), 3, false)),
                (up("app@h", 0, true), (Some("app@h"), 3, true)),
                (up("app@h", 4, true), (Some("app@h"), 4, true)),
            ] {
                tracker.on_report(A, report);
                assert_eq!(shown(&tracker), expected);
            }
        }
    }

    /// The node runs as long as one of several connectors reports it.
    #[test]
    fn is_up_while_any_connector_reports_it() {
        let mut tracker = tracker_with_connector();
        tracker.await_connector(B, "other");
        tracker.on_report(A, up("app@h", 1, false));
        tracker.on_report(B, up("app@h", 1, true));
        assert_eq!(tracker.stop_reason(), StopReason::Restart);
        assert!(!changes(&mut tracker, LocalReport::Down("gone".into())));
        assert!(tracker.local().present);
        tracker.on_report(B, LocalReport::Down("gone too".into()));
        assert_eq!(tracker.absence(), Some("gone".into()));
    }

    /// The connector can lose a node that runs on. Only another incarnation is a new start.
    #[test]
    fn a_new_incarnation_ends_a_drain_and_keeps_the_attributes() {
        let mut tracker = tracker_with_connector();
        let changes = NodeUpdate::attributes([("role", Some("api"))]);
        tracker.update(changes).unwrap();
        tracker.update(NodeUpdate::draining(true)).unwrap();
        for (incarnation, is_kept) in [(3, true), (3, true), (2, false)] {
            tracker.on_report(A, LocalReport::Down("connection closed".into()));
            tracker.on_report(A, up("app@h", incarnation, true));
            let local = tracker.local();
            assert_eq!((local.leaving, local.attributes.contains_key("role")), (is_kept, true));
        }
    }

    #[test]
    fn a_node_with_a_role_and_all_its_attributes_can_do_anything_but_grow() {
        let attributes = (0..ATTRIBUTES_MAX).map(|number| (format!("k{number}"), "v".to_owned()));
        let mut tracker = tracker();
        tracker.set_sidecar();
        tracker.set_attributes(&LocalNode::default().with_attributes(attributes.collect()));
        tracker.set_roles(["primary".to_owned()].iter());

        tracker.update(NodeUpdate::draining(true)).unwrap();
        assert!(tracker.local().leaving);
        tracker.update(NodeUpdate::draining(false)).unwrap();
        tracker.update(NodeUpdate::attributes([("k0", Some("w"))])).unwrap();
        tracker.update(NodeUpdate::attributes([("another", Some("v"))])).unwrap_err();
    }

    #[test]
    fn a_command_that_passes_again_ends_draining_and_keeps_the_attributes() {
        let mut tracker = tracker();
        tracker.handle_check(CheckEvent::Started { ends: tracker.draining() }, true);
        tracker.update(NodeUpdate::attributes([("role", Some("api"))])).unwrap();
        tracker.update(NodeUpdate::draining(true)).unwrap();
        tracker.handle_check(CheckEvent::Ended, true);
        tracker.handle_check(CheckEvent::Started { ends: tracker.draining() }, true);
        assert_eq!((tracker.local().leaving, tracker.local().attributes.len()), (false, 1));
    }

    #[test]
    fn a_hold_outlasts_a_stop_hook_and_a_restart_of_the_application() {
        let mut tracker = tracker();
        assert!(
            tracker.update(NodeUpdate::hold("new disks")).is_err(),
            "an embedded daemon restores nothing"
        );
        tracker.set_sidecar();
        tracker.handle_check(CheckEvent::Started { ends: None }, true);
        tracker.update(NodeUpdate::hold("new disks")).unwrap();
        tracker.update(NodeUpdate::draining(true)).unwrap();
        tracker.handle_check(CheckEvent::Ended, true);
        tracker.handle_check(CheckEvent::Started { ends: tracker.draining() }, true);
        assert!(tracker.local().leaving);
        assert_eq!(tracker.local().attributes["maintenance"], "new disks");

        tracker.update(NodeUpdate::release()).unwrap();
        assert!(!tracker.local().leaving && tracker.local().attributes.is_empty());
    }

    #[test]
    fn a_hold_applies_even_if_its_reason_does_not_fit() {
        for (bytes, has_reason, of_machine) in [(600, true, true), (680, false, true), (600, true, false)] {
            let mut tracker = tracker();
            tracker.update(NodeUpdate::attributes([("a".to_owned(), Some("x".repeat(bytes)))])).unwrap();
            if of_machine {
                tracker.set_machine_hold(Some("é".repeat(100)));
            } else {
                tracker.set_sidecar();
                tracker.update(NodeUpdate::hold(&"é".repeat(100))).unwrap();
            }

            let local = tracker.local();
            assert!(local.leaving && description_bytes(local) <= DESCRIPTION_BYTES_MAX);
            assert_eq!(local.attributes.contains_key("maintenance"), has_reason);
        }
    }

    #[test]
    fn the_service_cannot_change_at_run_time() {
        for value in [Some("db"), None] {
            assert!(tracker().update(NodeUpdate::attributes([("service", value)])).is_err());
        }
    }

    #[test]
    fn a_node_announces_all_of_its_roles_and_has_room_for_any_that_it_holds() {
        let mut tracker = tracker();
        tracker.set_roles(["backup", "primary", "replica"].map(str::to_owned).iter());
        assert_eq!(tracker.local().attributes["inactive_roles"], "backup,primary,replica");
        let room = tracker.bytes_with_reason(None);

        tracker.handle_role("primary".to_owned(), true);
        let local = tracker.local();
        assert_eq!(
            (&*local.attributes["roles"], &*local.attributes["inactive_roles"]),
            ("primary", "backup,replica")
        );
        assert!(description_bytes(local) <= room);
    }

    #[test]
    fn a_start_drops_only_the_runtime_attributes_that_do_not_fit() {
        let mut tracker = tracker();
        let changes =
            [("large".to_owned(), Some("x".repeat(600))), ("tags".to_owned(), Some("canary".to_owned()))];
        tracker.update(NodeUpdate::attributes(changes)).unwrap();

        tracker.set_attributes(&with_attribute(600));
        assert_eq!(Vec::from_iter(tracker.local().attributes.keys()), ["configured", "tags"]);
    }

    #[test]
    fn a_reload_shortens_the_reason_of_a_hold_that_no_longer_fits() {
        let mut tracker = tracker();
        tracker.set_sidecar();
        tracker.update(NodeUpdate::hold(&"x".repeat(550))).unwrap();
        tracker.check_room(&with_attribute(300), &RoleChecks::new()).unwrap();
        tracker.set_attributes(&with_attribute(300));

        let local = tracker.local();
        assert!(local.leaving && description_bytes(local) <= DESCRIPTION_BYTES_MAX);
        assert!(local.attributes["maintenance"].starts_with("xxx"));
    }

    /// A node without a configured name becomes a member when its connector reports the name.
    #[test]
    fn takes_its_name_from_the_connector() {
        let mut tracker = LocalNodeTracker::new(LocalNode::default());
        tracker.await_connector(A, "erlang");
        assert_eq!(tracker.node(), None);
        tracker.on_report(A, up("app@h", 1, true));
        assert_eq!(tracker.node().map(|node| node.name().to_string()).as_deref(), Some("app@h"));
    }
}

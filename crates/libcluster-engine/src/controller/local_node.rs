//! Tracks one local node's identity, and whether it's running. The anchor has a tracker, and so has each service.
//!
//! Some connectors, such as `erlang`, *attach* to the local node: they stay connected to it, and report both.
//! Without one, the node is whatever the configuration describes, and it's up for as long as the daemon runs
//! and its [check](crate::check) passes.
//!
//! The tracker joins one part for each of the node's concerns: its [`attachments`], [`attributes`], [`drain`],
//! [`hold`] and [`roles`]. See `docs/reference/node.md`.

mod attachments;
mod attributes;
mod drain;
mod hold;
mod roles;

use std::{
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use cluster_core::{
    Found, LocalKey, LocalKind, LocalStatus, MAINTENANCE_ATTRIBUTE, Member, Node, NodeUpdate, Overrides,
    Readiness, Reason, ReasonCode, SERVICE_ATTRIBUTE, TAGS_ATTRIBUTE,
    membership::{ConnectorId, LocalEntry},
};
use cluster_detector::{DESCRIPTION_BYTES_MAX, Description};
use cluster_types::{LocalIdentity, LocalNode, LocalReport};
use tracing::warn;

pub use self::attributes::room_problem;
use self::{
    attachments::Attachments, attributes::LocalAttributes, drain::DrainTracker, hold::NodeHold, roles::Roles,
};
use crate::{
    check::{Application, CheckEvent, CheckFailure, CheckResult, Draining, HealthCheck},
    desired::DesiredNode,
    error::StartError,
    holds::Holds,
    limits::{ATTRIBUTES_MAX, ROLE_HELP, attribute_error, largest_description_bytes, role_like_tag},
    roles::RoleChecks,
};

const UNREADY: &str = "its application is not ready";
const UNREADY_IN_SOURCE: &str = "its source lists it as not ready";

/// Why an update of the local node was refused. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UpdateError {
    /// The local node's name isn't known.
    #[error("the daemon has no local node; set `name` in [node]")]
    NoNode,
    /// The daemon has no service with this name.
    #[error("the daemon has no instance named {0:?}")]
    UnknownInstance(String),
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
    /// The node as plugins know it. The controller sets `detector_port` and `monitored` directly, since
    /// nothing here depends on them.
    pub(super) local: LocalNode,
    key: LocalKey,
    kind: LocalKind,
    found: Option<Arc<Found>>,
    /// See [`Application::is_list_stale`].
    pub(super) is_list_stale: bool,
    /// The node from before the daemon restarted. It stays a member until a connector has reported the name.
    pub(super) previous: Option<Node>,
    /// See [`DesiredState::takes_erlang`](crate::DesiredState::takes_erlang).
    pub(super) takes_erlang: bool,
    /// The health check that is running, and the role checks. The controller starts and stops them.
    pub(super) running_check: Option<Arc<dyn HealthCheck>>,
    pub(super) role_checks: RoleChecks,
    attachments: Attachments,
    attributes: LocalAttributes,
    drain: DrainTracker,
    pub(super) hold: NodeHold,
    /// The addresses in the configuration.
    addresses: Vec<String>,
    /// The addresses that the node was up at before a reload changed those. They're announced until the check has a new result.
    checked_addresses: Option<Vec<String>>,
    roles: Roles,
    check: CheckState,
    /// Whether the application says that it isn't ready. To other nodes, that looks like a failing check.
    is_unready: bool,
    /// Whether the application is a separate process that neither started nor embeds the daemon.
    is_sidecar: bool,
    /// Whether the process that started the daemon has stopped sending keep-alives.
    is_parent_frozen: bool,
    /// Whether the daemon has announced the node's leave, although the application may keep running.
    has_left: bool,
}

/// What becomes of a node when its daemon stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// It's failing its check, or is about to exit.
    Leaves,
    /// It stays, unless it fails its last check.
    Stays,
    /// Nothing says whether the application runs, so it only stays if another node outlives the daemon.
    FollowsOthers,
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
        let mut attributes = LocalAttributes::default();
        attributes.configure(&local.attributes);
        Self { addresses: local.addresses.clone(), local, attributes, ..Self::default() }
    }

    /// Picks up where the node was before the daemon restarted, during the same boot.
    pub(crate) fn restore(&mut self, saved: &Member) {
        self.attributes.restore(saved);
        self.roles = Roles::restore(saved);
        self.drain = DrainTracker::restore(saved);
        self.is_list_stale = saved.evidence.found.is_some();
        self.refresh();
    }

    /// Marks the daemon as a sidecar.
    pub(crate) fn set_sidecar(&mut self) {
        self.is_sidecar = true;
    }

    /// Returns the node with the addresses in its configuration, once its name is known.
    pub(super) fn configured(&self) -> Option<Node> {
        self.local.clone().with_addresses(self.addresses.clone()).description()
    }

    /// Returns how a finder has reported the node, unless it's configured.
    pub(super) fn found(&self) -> Option<&Arc<Found>> {
        self.found.as_ref()
    }

    /// Picks the holds that cover the node.
    pub(super) fn follow_holds(&mut self, holds: &Holds) {
        let earlier = self.hold.reason().cloned();
        self.hold.follow(holds);
        if self.hold.reason() != earlier.as_ref() {
            self.refresh();
        }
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

    /// Keeps the node from being announced until its check has a result. `running` is its member from before the restart, if
    /// that was up. Its result only stands for the same addresses.
    pub(crate) fn await_check(&mut self, running: Option<&Member>) {
        let is_checked = |member: &Member| self.addresses.iter().all(|it| member.addresses.contains(it));
        self.check = CheckState::Pending { was_up: running.is_some_and(is_checked) };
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
                    let node = self.local.name.as_ref().map(cluster_core::NodeName::as_str);
                    warn!(node, reason = reason.message(), help = reason.help(), "node is not up");
                }
                self.check = CheckState::Done(result);
                self.checked_addresses = None;
            }
            // The remaining events only serve to detect a restart. An attached connector has better evidence
            // of that: the incarnation.
            _ if self.is_expected() => {}
            CheckEvent::Sockets(sockets) => self.drain.set_sockets(sockets),
            CheckEvent::Ended => self.drain.handle_end(),
            CheckEvent::Started { ends } => self.drain.handle_start(ends),
        }
        self.refresh();
    }

    /// Prepares a checked node for the addresses in a new configuration. Returns whether its check has to start over, because
    /// an address only gets requests once it has passed.
    pub(super) fn await_addresses(&mut self, addresses: &[String]) -> bool {
        if addresses == self.addresses {
            return false;
        }
        let has_unchecked = addresses.iter().any(|address| !self.local.addresses.contains(address));
        self.checked_addresses = (has_unchecked && self.passes_check()).then(|| self.local.addresses.clone());
        has_unchecked
    }

    /// Handles a changed check.
    pub(super) fn replace_check(&mut self) {
        if !self.is_expected() && !matches!(self.check, CheckState::Pending { .. }) {
            self.drain.handle_new_check();
        }
    }

    pub(super) fn remove_check(&mut self) {
        self.check = CheckState::Unconfigured;
        self.checked_addresses = None;
        self.refresh();
    }

    /// Sets the names of the configured roles.
    pub(super) fn set_roles<'a>(&mut self, names: impl Iterator<Item = &'a String>) {
        self.roles.configure(names);
        self.refresh();
    }

    /// Whether the node has a role, or had it before the daemon restarted.
    pub(super) fn had_role(&self, role: &str) -> bool {
        self.roles.was_active(role)
    }

    pub(super) fn handle_role(&mut self, role: String, is_active: bool) {
        self.roles.handle_result(role, is_active);
        self.refresh();
    }

    /// Records that the node has left, so that the next daemon doesn't resume an incarnation that the others
    /// have seen leave.
    pub(super) fn leave(&mut self) {
        self.has_left = self.is_sidecar;
    }

    pub(super) fn has_left(&self) -> bool {
        self.has_left
    }

    /// Returns the node as the membership needs it, once its name is known.
    pub(super) fn entry(&self) -> Option<LocalEntry> {
        let overrides = Overrides {
            drain: self.drain.saved(),
            hold: self.hold.own.clone(),
            hold_name: self.hold.name.clone(),
            runtime_attributes: self.attributes.changed_keys(),
        };
        let mut entry = LocalEntry::new(self.key.clone(), self.node().or_else(|| self.previous.clone())?);
        entry.status = LocalStatus { kind: self.kind, found: self.found.clone(), overrides, ..entry.status };
        entry.absence = self.absence();
        entry.announced_failure = self.local.failure.as_deref().map(Into::into);
        entry.is_unconfirmed = self.roles.awaits_result();
        entry.keeps_dialing = !self.is_sidecar && self.draining().is_none();
        Some(entry)
    }

    pub(super) fn draining(&self) -> Draining {
        self.drain.draining()
    }

    /// Returns what a new check needs to know.
    pub(super) fn application(&self) -> Application {
        let has_passed = self.passes_check() && self.checked_addresses.is_none();
        Application {
            has_passed,
            draining: self.draining(),
            sockets: self.drain.sockets(),
            is_list_stale: self.is_list_stale,
        }
    }

    /// Applies an update from the API, either completely or not at all. A hold is only checked, since it belongs to the
    /// machine's [holds](Self::follow_holds).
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
                    "`service` can't change at run time; set it in the config file".to_owned(),
                ));
            }
            if let (TAGS_ATTRIBUTE, Some(tag)) = (key.as_str(), value.as_deref().and_then(role_like_tag)) {
                warn!(tag, help = ROLE_HELP, "tag looks like a role");
            }
            next.attributes.set(key, value);
        }

        match update.draining {
            Some(true) => next.drain.request(),
            Some(false) => next.drain.cancel(),
            None => {}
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
            _ => {}
        }
        next.refresh();

        // A configured node may already exceed a limit: its roles come on top of its attributes, and its size doesn't
        // matter if nothing sends it in a datagram. It just can't grow. A hold's reason isn't counted, because it's
        // shortened to fit.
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
        largest_description_bytes(&local, self.roles.names())
    }

    /// Adds a connector that attaches to the node. The node counts as down until the connector reports it.
    pub(crate) fn await_connector(&mut self, id: ConnectorId, connector: &str) {
        self.attachments.add(id, connector);
        self.refresh();
    }

    /// Whether a connector is responsible for reporting the node's state.
    pub(crate) fn is_expected(&self) -> bool {
        !self.attachments.is_empty()
    }

    /// Whether the daemon has no node, and expects none.
    pub(super) fn is_watcher(&self) -> bool {
        self.local.name.is_none() && !self.is_expected()
    }

    /// Removes a connector, along with its report.
    pub(crate) fn remove_connector(&mut self, id: ConnectorId) {
        self.attachments.remove(id);
        self.refresh();
    }

    /// Checks that the attributes that were set at run time fit beside a new configuration.
    pub(super) fn check_room(
        &self,
        configured: &LocalNode,
        roles: &RoleChecks,
        key: &LocalKey,
    ) -> Result<(), StartError> {
        match self.attributes.room_problem(configured, roles.keys(), key) {
            Some(problem) => Err(StartError::invalid(key.to_string(), problem)),
            None => Ok(()),
        }
    }

    /// Applies the node's configuration, apart from its checks.
    pub(super) fn set_node(&mut self, key: &LocalKey, node: &DesiredNode, configured: &LocalNode) {
        self.key = key.clone();
        self.kind = node.kind;
        self.found.clone_from(&node.found);
        // The name that a connector has reported stands.
        self.local.name = self.local.name.take().or_else(|| configured.name.clone());
        self.local.interface = configured.interface;
        self.set_attributes(configured);
    }

    fn set_attributes(&mut self, configured: &LocalNode) {
        self.addresses.clone_from(&configured.addresses);
        // The attributes can only be too large here while the daemon starts. If it refused to start, there would be no
        // API to remove them with, so we drop those that were set at run time.
        let keys = self.attributes.configure_within_limit(configured, self.roles.names());
        if !keys.is_empty() {
            warn!(
                ?keys,
                bytes_max = DESCRIPTION_BYTES_MAX,
                "node is too large; dropping attributes that were set at run time"
            );
        }
        self.refresh();

        // The earlier addresses may not fit beside the new attributes.
        if self.checked_addresses.is_some() && self.bytes_with_reason(None) > DESCRIPTION_BYTES_MAX {
            self.checked_addresses = None;
            self.await_check(None);
        }
    }

    /// Handles a connector's report. Connectors that don't attach to the node are ignored.
    pub(crate) fn on_report(&mut self, id: ConnectorId, report: LocalReport) {
        let is_attached = self.attachments.handle_report(id, report);
        if !is_attached {
            return;
        }

        // If several connectors report the node, the first one decides its name and incarnation.
        let up = self.attachments.identities().next().cloned();
        if let Some(LocalIdentity { name, incarnation, .. }) = up {
            self.local.name = Some(name);
            // The incarnation belongs to the node, so restarting the daemon causes no events on other nodes.
            // Zero means that the connector doesn't know it.
            if incarnation != 0 && incarnation != self.local.incarnation {
                self.local.incarnation = incarnation;
                self.drain.handle_end();
                self.drain.handle_start(self.draining());
            } else {
                // The node kept running, and the connector had merely lost sight of it.
                self.drain.handle_start(None);
            }
        } else {
            self.drain.handle_end();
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

    /// Returns the failure detector's view of the local node, once its name is known. Until its check has a result,
    /// the one from before the restart stands.
    pub(super) fn description(&self) -> Option<Description> {
        // Until a connector has reported, the node's incarnation is unknown, so leave it out.
        let node = if self.attachments.awaits_report() { self.local.description()? } else { self.node()? };
        let is_ready = self.is_running() && self.check != (CheckState::Pending { was_up: false });
        let node = if is_ready { node } else { node.with_not_ready() };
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

        if let Some(reason) = self.attachments.absence() {
            return Some(reason);
        }
        if let Some(reason) = self.unreadiness() {
            return Some(ReasonCode::CheckFailed.because(reason));
        }

        match &self.check {
            CheckState::Pending { was_up: false } => Some("its check has no result yet".into()),
            CheckState::Done(result) => result.clone().err().map(|failure| failure.reason),
            CheckState::Unconfigured | CheckState::Pending { was_up: true } => None,
        }
    }

    /// Returns what becomes of the node if the daemon stops now.
    pub(super) fn fate(&self) -> Fate {
        // A draining node is normally about to exit, so it leaves, with two exceptions. A held node should
        // stay visible, with its reason. And a node whose connections outlive the daemon would lose them by
        // leaving, while it makes no new ones during the drain anyway.
        let is_about_to_end = self.local.leaving && !self.is_held() && !self.has_lasting_connections();
        if is_about_to_end || self.local.failure.is_some() {
            Fate::Leaves
        } else if self.local.present && !self.outlives_daemon() {
            Fate::FollowsOthers
        } else {
            Fate::Stays
        }
    }

    /// Whether the application keeps running without the daemon.
    pub(super) fn outlives_daemon(&self) -> bool {
        self.is_checked_sidecar() || self.has_lasting_connections()
    }

    fn has_lasting_connections(&self) -> bool {
        self.attachments.identities().any(|identity| identity.outlives_host)
    }

    /// Whether the application is a separate process that a check keeps track of.
    fn is_checked_sidecar(&self) -> bool {
        self.is_sidecar && (self.check != CheckState::Unconfigured || !self.roles.is_empty())
    }

    /// Whether one of the node's checks has yet to have its first result.
    pub(super) fn is_pending(&self) -> bool {
        matches!(self.check, CheckState::Pending { .. }) || self.roles.awaits_result()
    }

    /// Whether the node had a role before the restart, and its check has yet to confirm that.
    pub(super) fn awaits_role(&self) -> bool {
        self.roles.awaits_result()
    }

    /// Whether the node has an application, and so isn't a stand-in.
    pub(super) fn has_application(&self) -> bool {
        self.kind == LocalKind::Application
    }

    /// Whether the connectors see the node running, if any attach to it.
    fn is_running(&self) -> bool {
        self.attachments.is_empty() || self.attachments.is_up()
    }

    /// Whether the check's latest result, which may be from before the restart, lets the node be up.
    fn passes_check(&self) -> bool {
        !matches!(self.check, CheckState::Pending { was_up: false } | CheckState::Done(Err(_)))
    }

    /// Recomputes the fields of the local node that depend on several inputs.
    fn refresh(&mut self) {
        self.local.addresses.clone_from(self.checked_addresses.as_ref().unwrap_or(&self.addresses));
        let is_stopping =
            self.found.as_ref().is_some_and(|found| found.node.readiness() > Readiness::NotReady);
        self.local.leaving = self.draining().is_some() || self.is_held() || is_stopping;
        self.local.present = self.is_running() && !self.is_pending();
        self.local.failure = if let Some(reason) = self.unreadiness() {
            Some(reason.to_owned())
        } else if let CheckState::Done(Err(failure)) = &self.check {
            Some(failure.announced.clone())
        } else {
            None
        };

        self.local.attributes = self.attributes.current();
        self.roles.add_to(&mut self.local.attributes);
        if let Some(reason) = self.announced_reason() {
            self.local.attributes.insert(MAINTENANCE_ATTRIBUTE.to_owned(), reason);
        }
    }

    /// Returns as much of the hold's reason as fits. The hold itself applies in any case.
    fn announced_reason(&self) -> Option<String> {
        let mut reason = self.hold.reason()?.clone();
        let room = DESCRIPTION_BYTES_MAX.saturating_sub(self.bytes_with_reason(Some("")));
        reason.truncate(reason.floor_char_boundary(room));
        (!reason.is_empty() && self.local.attributes.len() < ATTRIBUTES_MAX).then_some(reason)
    }

    /// Returns why the node mustn't get requests whatever its check says, according to the application or its source.
    fn unreadiness(&self) -> Option<&str> {
        let Some(Found { node, .. }) = self.found.as_deref() else {
            return self.is_unready.then_some(UNREADY);
        };
        node.failure().or_else(|| (node.readiness() == Readiness::NotReady).then_some(UNREADY_IN_SOURCE))
    }

    fn is_held(&self) -> bool {
        self.hold.reason().is_some()
    }

    fn is_frozen(&self) -> bool {
        self.is_parent_frozen || self.attachments.identities().any(|identity| identity.is_frozen)
    }
}

/// Returns the incarnation for a node that starts at this time. It grows with each start, provided that the
/// clock is right.
pub(crate) fn incarnation_at(wall: SystemTime) -> u64 {
    let millis = wall.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    u64::try_from(millis).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;

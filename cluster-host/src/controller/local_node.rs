//! Tracks the local node: its identity, and whether it is running.
//!
//! Connectors that attach to the local node report both. Without such a connector the node is the one of the
//! configuration, and it runs as long as the daemon does, or as long as it passes its check.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use cluster_client::NodeUpdate;
use cluster_core::{Member, MemberState, Node, Readiness, Reason, ReasonCode, membership::ConnectorId};
use cluster_detector::{DESCRIPTION_BYTES_MAX, Description};
use cluster_sdk::{LocalIdentity, LocalNode, LocalReport, StopReason};
use tracing::{info, warn};

use super::check::{CheckEvent, CheckResult, Draining};
use crate::config::{ATTRIBUTES_MAX, attribute_error, description_bytes};

/// Why a change of the local node was refused. Nothing has changed then.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UpdateError {
    /// The name of the local node is not known.
    #[error("the daemon has no local node; set `name` in [node]")]
    NoNode,
    /// An attribute is not valid, or all of them are too large. The message contains the fix.
    #[error("{0}")]
    Attributes(String),
    /// The host has stopped.
    #[error("cluster-host is stopping")]
    Stopping,
}

#[derive(Debug, Clone)]
pub(crate) struct LocalNodeTracker {
    local: LocalNode,
    /// Last report of each connector that attaches to the node.
    reports: BTreeMap<ConnectorId, LocalReport>,
    /// Attributes of the configuration, and their changes at run time.
    configured: BTreeMap<String, String>,
    overrides: BTreeMap<String, Option<String>>,
    check: CheckState,
    /// Whether the application is a process of its own that neither started the daemon nor embeds it.
    is_sidecar: bool,
    /// Whether the process that started the daemon has stopped sending keep-alives.
    is_parent_frozen: bool,
    run: Run,
    /// Number of requests to drain so far.
    drains: u64,
    /// Connectors that attach to the node, and have not reported it yet.
    awaited: BTreeSet<ConnectorId>,
}

/// Course of the current start of the application. Draining and the changes of attributes belong to one start.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Run {
    /// No check or connector has shown the application yet. Its first start leads to `Running`.
    Unseen,
    /// Its end leads to `Ended`, and the leave message to `Left`.
    Running,
    /// Its next start leads to `Running`, and drops the attributes in `stale`. Other attributes were set after
    /// the end, and so belong to the next start.
    Ended { stale: BTreeSet<String> },
    /// The daemon has announced that the node leaves.
    Left,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum CheckState {
    Unconfigured,
    /// The check has no result yet. If the node was up before a restart of the daemon, it is shown as up
    /// until then.
    Pending {
        was_up: bool,
    },
    Done(CheckResult),
}

impl LocalNodeTracker {
    /// Creates a tracker for the node of the configuration.
    pub(crate) fn new(local: LocalNode) -> Self {
        let (reports, configured, overrides) = (BTreeMap::new(), local.attributes.clone(), BTreeMap::new());
        let (check, run, awaited) = (CheckState::Unconfigured, Run::Unseen, BTreeSet::new());
        Self {
            local,
            reports,
            configured,
            overrides,
            check,
            is_sidecar: false,
            is_parent_frozen: false,
            run,
            drains: 0,
            awaited,
        }
    }

    /// Continues with the draining and the attributes that the node had before the restart of the daemon.
    pub(crate) fn restore(&mut self, saved: &Member) {
        let change = |key: &String| (key.clone(), saved.attributes.get(key).map(str::to_owned));
        self.overrides = saved.evidence.runtime_attributes.iter().map(change).collect();
        self.local.leaving = saved.evidence.readiness == Readiness::Leaving;
        self.run = match &saved.evidence.ended {
            Some(stale) => Run::Ended { stale: stale.iter().cloned().collect() },
            None if saved.state == MemberState::Discovered => Run::Unseen,
            None => Run::Running,
        };
        self.refresh();
    }

    /// Marks the daemon as a sidecar.
    pub(crate) fn set_sidecar(&mut self) {
        self.is_sidecar = true;
    }

    pub(super) fn set_parent_frozen(&mut self, is_frozen: bool) {
        self.is_parent_frozen = is_frozen;
    }

    /// Withholds the node from the other nodes until its check has a result.
    pub(crate) fn await_check(&mut self, was_up: bool) {
        self.check = CheckState::Pending { was_up };
        self.refresh();
    }

    pub(super) fn handle_check(&mut self, event: CheckEvent) {
        match event {
            CheckEvent::Result(result) => self.check = CheckState::Done(result),
            // A connector has better evidence of a new start: the incarnation.
            _ if self.is_expected() => {}
            CheckEvent::Ended { is_certain } => self.handle_end(is_certain),
            CheckEvent::Started { ends } => self.handle_start(ends),
        }
        self.refresh();
    }

    /// Handles another check in the configuration. Until it has passed, its failure may be a wrong option, and
    /// so does not show the end of the application.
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

    /// Handles the end of the application. Unless that `is_certain`, the attributes stay.
    fn handle_end(&mut self, is_certain: bool) {
        if self.run == Run::Running {
            let stale = if is_certain { self.overrides.keys().cloned().collect() } else { BTreeSet::new() };
            self.run = Run::Ended { stale };
        }
    }

    fn handle_start(&mut self, ends: Draining) {
        let ends_draining = ends.is_some() && ends == self.draining();
        match &self.run {
            Run::Left => return,
            Run::Ended { stale } if ends_draining || !stale.is_empty() => {
                info!(draining = ends_draining, attributes = ?stale, "the application has started again; its changes end");
                self.overrides.retain(|key, _| !stale.contains(key));
                self.local.leaving &= !ends_draining;
            }
            _ => {}
        }
        self.run = Run::Running;
    }

    /// Records that the node leaves, if the next daemon could otherwise continue this incarnation.
    pub(super) fn leave(&mut self) {
        let has_changes = self.local.leaving || !self.overrides.is_empty();
        if self.is_sidecar && (has_changes || self.outlives_daemon()) {
            self.run = Run::Left;
        }
    }

    /// Returns the keys of the attributes that were changed at run time.
    pub(super) fn runtime_attributes(&self) -> Arc<[String]> {
        self.overrides.keys().cloned().collect()
    }

    /// Returns the keys of the attributes that the next start drops, if that start has anything to end.
    pub(super) fn ended(&self) -> Option<Arc<[String]>> {
        let Run::Ended { stale } = &self.run else { return None };
        (self.local.leaving || !stale.is_empty()).then(|| stale.iter().cloned().collect())
    }

    pub(super) fn draining(&self) -> Draining {
        self.local.leaving.then_some(self.drains)
    }

    /// Whether the node counts as passing its check.
    pub(super) fn has_passed(&self) -> bool {
        !matches!(self.check, CheckState::Pending { .. } | CheckState::Done(Err(_)))
    }

    /// Applies a change at run time.
    pub(crate) fn update(&mut self, update: NodeUpdate) -> Result<(), UpdateError> {
        self.local.name.as_ref().ok_or(UpdateError::NoNode)?;
        let mut next = self.clone();
        for (key, value) in update.attributes {
            if let Some(error) = attribute_error(&key, value.as_deref().unwrap_or_default()) {
                return Err(UpdateError::Attributes(format!("attribute {key:.40?}: {error}")));
            }
            if let Run::Ended { stale } = &mut next.run {
                stale.remove(&key);
            }
            next.overrides.insert(key, value);
        }
        next.local.leaving = update.draining.unwrap_or(self.local.leaving);
        next.drains += u64::from(update.draining == Some(true));
        next.refresh();
        // The configuration may have more, if nothing sends it in a datagram.
        let (bytes, count) = (description_bytes(&next.local), next.local.attributes.len());
        if bytes > DESCRIPTION_BYTES_MAX.max(description_bytes(&self.local)) || count > ATTRIBUTES_MAX {
            return Err(UpdateError::Attributes(format!(
                "the node would have {count} attributes and {bytes} bytes with its name and addresses, but the limits are \
                 {ATTRIBUTES_MAX} and {DESCRIPTION_BYTES_MAX}; remove or shorten attributes"
            )));
        }
        *self = next;
        Ok(())
    }

    /// Adds a connector that attaches to the node. The node is down until this connector reports it.
    pub(crate) fn await_connector(&mut self, id: ConnectorId, connector: &str) {
        let reason = format!("connector {connector} has not attached to it yet");
        self.reports.insert(id, LocalReport::Down(reason.into()));
        self.awaited.insert(id);
        self.refresh();
    }

    /// Whether a connector reports the state of the node.
    pub(crate) fn is_expected(&self) -> bool {
        !self.reports.is_empty()
    }

    /// Whether the daemon has no node, and expects none.
    pub(super) fn is_watcher(&self) -> bool {
        self.local.name.is_none() && !self.is_expected()
    }

    /// Removes a connector with its report.
    pub(crate) fn remove_connector(&mut self, id: ConnectorId) {
        self.reports.remove(&id);
        self.awaited.remove(&id);
        self.refresh();
    }

    /// Changes the addresses and attributes of the node.
    pub(crate) fn set_attributes(&mut self, addresses: &[String], attributes: &BTreeMap<String, String>) {
        addresses.clone_into(&mut self.local.addresses);
        self.configured.clone_from(attributes);
        self.refresh();
        let configured = self.local.clone().with_attributes(attributes.clone());
        if description_bytes(&self.local) > DESCRIPTION_BYTES_MAX.max(description_bytes(&configured)) {
            // A description that does not fit in a datagram would also withhold the check from the other
            // nodes.
            let keys: Vec<_> = std::mem::take(&mut self.overrides).into_keys().collect();
            warn!(
                ?keys,
                bytes_max = DESCRIPTION_BYTES_MAX,
                "attributes of the run time are dropped: the node is too large"
            );
            self.refresh();
        }
    }

    /// Sets [`LocalNode::detector_port`].
    pub(super) fn set_detector_port(&mut self, port: Option<u16>) {
        self.local.detector_port = port;
    }

    /// Sets [`LocalNode::monitored`].
    pub(crate) fn set_monitored(&mut self, monitored: bool) {
        self.local.monitored = monitored;
    }

    /// Handles the report of a connector. Reports of connectors that do not attach to the node are ignored.
    pub(crate) fn on_report(&mut self, id: ConnectorId, report: LocalReport) {
        let Some(last) = self.reports.get_mut(&id) else {
            return;
        };
        *last = report;
        self.awaited.remove(&id);
        // If several connectors report the node, the first one decides its name and incarnation.
        let up = self.reports.values().find_map(|report| match report {
            LocalReport::Up(identity) => Some(identity.clone()),
            _ => None,
        });
        if let Some(LocalIdentity { name, incarnation, .. }) = up {
            self.local.name = Some(name);
            // The incarnation belongs to the node. So a restart of the daemon causes no event at other nodes.
            if incarnation != 0 && std::mem::replace(&mut self.local.incarnation, incarnation) != incarnation
            {
                self.handle_end(true);
                self.handle_start(self.draining());
            } else if self.run != Run::Left {
                // Only the connector had lost the node.
                self.run = Run::Running;
            }
        } else {
            self.handle_end(true);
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

    /// Returns the local node for the failure detector, once its name and the result of its check are known.
    pub(super) fn description(&self) -> Option<Description> {
        // Before the first report of a connector, the incarnation of the node is unknown.
        if matches!(self.check, CheckState::Pending { .. }) {
            return None;
        }
        let node =
            if self.awaited.is_empty() || self.is_up() { self.node()? } else { self.local.description()? };
        let node = if self.local.present { node } else { node.with_not_ready() };
        let mut description = Description::new(node, self.is_checked_sidecar());
        description.is_frozen = self.is_frozen();
        Some(description)
    }

    /// Returns why the node is down.
    pub(crate) fn absence(&self) -> Option<Reason> {
        if self.run == Run::Left {
            return Some(ReasonCode::Left.because("the node left"));
        }
        if self.is_frozen() {
            return Some(ReasonCode::Frozen.because("it does not answer its daemon"));
        }
        let of_connectors = self.reports.values().find_map(|report| match report {
            LocalReport::Down(reason) => Some(reason.clone()),
            _ => None,
        });
        if of_connectors.is_some() && !self.is_up() {
            return of_connectors;
        }
        match &self.check {
            CheckState::Pending { was_up: false } => Some("its check has no result yet".into()),
            CheckState::Done(result) => result.clone().err(),
            CheckState::Unconfigured | CheckState::Pending { was_up: true } => None,
        }
    }

    /// Returns the reason with which strategies are stopped when the daemon ends. The node leaves if it ends
    /// with the daemon, drains, or fails its check.
    pub(crate) fn stop_reason(&self) -> StopReason {
        let ends_with_daemon = self.local.present && !self.outlives_daemon();
        if ends_with_daemon || self.local.leaving || self.local.failure.is_some() {
            StopReason::Leave
        } else {
            StopReason::Restart
        }
    }

    /// Whether the application runs on without the daemon.
    fn outlives_daemon(&self) -> bool {
        let stays =
            |report: &LocalReport| matches!(report, LocalReport::Up(identity) if identity.outlives_host);
        self.is_checked_sidecar() || self.reports.values().any(stays)
    }

    /// Whether a check shows that the application is a process of its own.
    fn is_checked_sidecar(&self) -> bool {
        self.is_sidecar && self.check != CheckState::Unconfigured
    }

    /// Derives the fields of the local node that have several sources.
    fn refresh(&mut self) {
        let is_pending = matches!(self.check, CheckState::Pending { .. });
        self.local.present = (self.reports.is_empty() || self.is_up()) && !is_pending;
        self.local.failure = match &self.check {
            CheckState::Done(Err(reason)) => Some(reason.message().to_owned()),
            _ => None,
        };
        self.overrides.retain(|key, value| value.is_some() || self.configured.contains_key(key));
        let kept = self.configured.iter().filter(|(key, _)| !self.overrides.contains_key(*key));
        let set = self.overrides.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)));
        self.local.attributes = kept.chain(set).map(|(key, value)| (key.clone(), value.clone())).collect();
    }

    fn is_frozen(&self) -> bool {
        let is_frozen =
            |report: &LocalReport| matches!(report, LocalReport::Up(identity) if identity.is_frozen);
        self.is_parent_frozen || self.reports.values().any(is_frozen)
    }

    fn is_up(&self) -> bool {
        self.reports.values().any(|report| matches!(report, LocalReport::Up(_)))
    }
}

/// Returns the incarnation of a node that starts at this time. It grows with each start, as far as the clock
/// is right.
pub(crate) fn incarnation_at(wall: SystemTime) -> u64 {
    let millis = wall.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    u64::try_from(millis).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use cluster_core::NodeName;

    use super::*;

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
    fn draining_and_attributes_end_with_a_new_incarnation() {
        let mut tracker = tracker_with_connector();
        let changes = NodeUpdate::attributes([("role", Some("api"))]);
        tracker.update(changes).unwrap();
        tracker.update(NodeUpdate::draining(true)).unwrap();
        for (incarnation, is_kept) in [(3, true), (3, true), (2, false)] {
            tracker.on_report(A, LocalReport::Down("connection closed".into()));
            tracker.on_report(A, up("app@h", incarnation, true));
            let local = tracker.local();
            assert_eq!((local.leaving, local.attributes.contains_key("role")), (is_kept, is_kept));
        }
    }

    #[test]
    fn a_command_that_passes_again_ends_draining_and_keeps_the_attributes() {
        let mut tracker = tracker();
        tracker.handle_check(CheckEvent::Started { ends: tracker.draining() });
        tracker.update(NodeUpdate::attributes([("role", Some("api"))])).unwrap();
        tracker.update(NodeUpdate::draining(true)).unwrap();
        tracker.handle_check(CheckEvent::Ended { is_certain: false });
        tracker.handle_check(CheckEvent::Started { ends: tracker.draining() });
        assert_eq!((tracker.local().leaving, tracker.local().attributes.len()), (false, 1));
    }

    #[test]
    fn a_reload_cannot_make_the_node_too_large() {
        let mut tracker = tracker();
        tracker.update(NodeUpdate::attributes([("a".to_owned(), Some("x".repeat(600)))])).unwrap();
        let configured = BTreeMap::from([("b".to_owned(), "x".repeat(600))]);
        tracker.set_attributes(&[], &configured);
        assert_eq!(tracker.local().attributes, configured);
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

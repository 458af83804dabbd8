//! The table of the nodes that the daemon runs itself.
//!
//! None of them is connected, each stays a member without any topology, and none counts as contact with the cluster. They
//! only differ in how the topologies get to know them, which has to match what the other daemons see:
//! [`local`](super::local) has that for the anchor, and [`services`](super::services) for the others.

use std::sync::Arc;

use cluster_types::{DAEMON_ATTRIBUTE, Node, NodeName, Now, Reason, ReasonCode};

use super::{Membership, cause::Cause};
use crate::{
    local_nodes::status::{LocalKey, LocalKind, LocalStatus, Overrides},
    members::member::{Member, MemberState},
    membership::observation::Observation,
};

/// One of the nodes that the daemon runs.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LocalEntry {
    /// Its description.
    pub node: Node,
    /// What the [snapshot](crate::Snapshot::local_nodes) shows besides its member.
    pub status: LocalStatus,
    /// Why it isn't up, in more detail than the other daemons get. A reason without a code gets [`ReasonCode::NotReady`].
    pub absence: Option<Reason>,
    /// If it fails its check, as much of the reason as other machines may know.
    pub announced_failure: Option<Arc<str>>,
    /// Whether it's [unconfirmed](crate::Snapshot::unconfirmed), because its roles haven't been checked since the restart.
    pub is_unconfirmed: bool,
    /// Whether the anchor's connectors go on dialing while it's leaving. An application that starts on a held machine has to
    /// join its cluster, or it would run its own singletons.
    pub keeps_dialing: bool,
}

impl Membership {
    /// Adds or changes local nodes. The anchor has to be the first. Reports about their names describe the local members from
    /// now on, and no connection to them is made.
    ///
    /// Pass the services again after you add a topology.
    pub fn set_locals(&mut self, entries: impl IntoIterator<Item = LocalEntry>, now: Now) {
        for entry in entries {
            let name = entry.node.name().clone();
            if entry.status.key.is_anchor() {
                self.handle_input(now, |this| this.replace_anchor(entry, now));
            } else if !self.is_local(&name) {
                self.insert_local(entry);
                self.observe_local_service(&name, now);
            }
        }
    }

    /// Makes this node the anchor, as one that is up and has no overrides.
    pub fn set_local(&mut self, node: Node, now: Now) {
        self.set_locals([LocalEntry::new(LocalKey::ANCHOR, node)], now);
    }

    /// Removes one of the daemon's services, which leaves.
    pub fn remove_local(&mut self, name: &NodeName, now: Now) {
        if !self.is_local(name)
            && let Some(entry) = self.take_local(name)
        {
            self.handle_observation(name, Observation::Left { incarnation: entry.node.incarnation() }, now);
        }
    }

    /// Returns the anchor's description.
    pub(super) fn anchor(&self) -> Option<&Node> {
        Some(&self.anchor_entry()?.node)
    }

    pub(super) fn anchor_entry(&self) -> Option<&LocalEntry> {
        self.locals.get(self.anchor.as_ref()?)
    }

    /// Returns a node's description if it's the anchor.
    pub(super) fn as_anchor(&self, name: &NodeName) -> Option<&Node> {
        if self.is_local(name) { self.anchor() } else { None }
    }

    /// Whether a node is one of the daemon's services.
    pub(super) fn is_local_service(&self, name: &NodeName) -> bool {
        self.locals.contains_key(name) && !self.is_local(name)
    }

    /// Lets a service answer for itself, as it does at the other daemons through the failure detector.
    pub(super) fn observe_local_service(&mut self, name: &NodeName, now: Now) {
        // Its saved member has to stay as it is until its evidence is back.
        if self.awaits_restore {
            return;
        }
        let (Some(anchor), Some(entry)) = (self.anchor.clone(), self.locals.get(name)) else { return };

        let node = entry.node.clone().with_erlang(false).attribute(DAEMON_ATTRIBUTE, anchor.as_str());
        let node = if entry.absence.is_some() { node.with_not_ready() } else { node };
        self.handle_input(now, |this| this.observe_service(name, Observation::Alive(node), &anchor, now));
    }

    fn replace_anchor(&mut self, entry: LocalEntry, now: Now) {
        let name = entry.node.name().clone();
        self.insert_local(entry);
        let previous = self.anchor.replace(name.clone());
        if previous.as_ref() == Some(&name) {
            return;
        }
        if let Some(previous) = &previous {
            self.take_local(previous);
        }

        // Until now, this name may have stood for a remote node, with connections and a record.
        for topology in self.topologies.values_mut() {
            topology.set_local(&name);
        }
        for connector in self.connectors.values_mut() {
            connector.remove(&name);
        }
        self.update(&name, &Cause::default(), now);

        // The member under the old name leaves.
        if let Some(previous) = previous {
            let reason = Some(ReasonCode::Left.because("the local node was renamed"));
            self.refresh(&previous, &Cause { reason, ..Cause::default() }, now);
        }
    }

    fn insert_local(&mut self, mut entry: LocalEntry) {
        entry.absence = entry.absence.map(|reason| {
            let code = reason.code().unwrap_or(ReasonCode::NotReady);
            reason.with_code(code)
        });

        // Snapshots share the statuses, so only a real change may copy them.
        let name = entry.node.name();
        if self.local_statuses.get(name) != Some(&entry.status) {
            Arc::make_mut(&mut self.local_statuses).insert(name.clone(), entry.status.clone());
        }
        self.locals.insert(name.clone(), entry);
    }

    fn take_local(&mut self, name: &NodeName) -> Option<LocalEntry> {
        Arc::make_mut(&mut self.local_statuses).remove(name);
        self.locals.remove(name)
    }
}

impl LocalEntry {
    /// Returns an application's node that is up, and has no overrides.
    #[must_use]
    pub fn new(key: LocalKey, node: Node) -> Self {
        Self {
            node,
            status: LocalStatus {
                key,
                kind: LocalKind::Application,
                found: None,
                overrides: Overrides::default(),
            },
            absence: None,
            announced_failure: None,
            is_unconfirmed: false,
            keeps_dialing: false,
        }
    }

    /// Whether the node has announced that it leaves, which is the last thing that its daemon does.
    pub(super) fn has_left(&self) -> bool {
        self.absence.as_ref().and_then(Reason::code) == Some(ReasonCode::Left)
    }

    /// Adds what only the node's own daemon knows to its member, including what a restart has to find there.
    pub(super) fn complete_member(&self, member: &mut Member) {
        let LocalStatus { key, found, overrides, .. } = &self.status;
        let saved = &mut member.evidence;
        saved.instance = key.instance().map(Into::into);
        saved.found.clone_from(found);
        saved.runtime_attributes = Arc::clone(&overrides.runtime_attributes);
        saved.drain.clone_from(&overrides.drain);
        saved.held = overrides.hold.is_some();
        saved.hold_is_stored = saved.held;
        saved.hold_name =
            overrides.hold.as_ref().and(overrides.hold_name.as_ref()).map(|it| it.to_string().into());
        saved.failure.clone_from(&self.announced_failure);

        // The daemon can tell better than any other why its node isn't up.
        if self.absence.is_some() && matches!(member.state, MemberState::Down | MemberState::Discovered) {
            member.reason.clone_from(&self.absence);
        }
    }
}

//! What the connectors that attach to a node say about it.

use std::collections::BTreeMap;

use cluster_core::{Reason, membership::ConnectorId};
use cluster_types::{LocalIdentity, LocalReport};

#[derive(Debug, Clone, Default)]
pub(super) struct Attachments(BTreeMap<ConnectorId, Attachment>);

#[derive(Debug, Clone)]
enum Attachment {
    /// The connector with this name hasn't reported on the node yet.
    Awaited(String),
    /// Its latest report.
    Reported(LocalReport),
}

impl Attachments {
    pub(super) fn add(&mut self, id: ConnectorId, connector: &str) {
        self.0.insert(id, Attachment::Awaited(connector.to_owned()));
    }

    pub(super) fn remove(&mut self, id: ConnectorId) {
        self.0.remove(&id);
    }

    /// Takes in a connector's report. Returns whether that connector attaches to the node at all.
    pub(super) fn handle_report(&mut self, id: ConnectorId, report: LocalReport) -> bool {
        let Some(attachment) = self.0.get_mut(&id) else { return false };
        *attachment = Attachment::Reported(report);
        true
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a connector sees the node running. That outweighs any that don't.
    pub(super) fn is_up(&self) -> bool {
        self.identities().next().is_some()
    }

    /// Whether the node's incarnation is unknown, because its connector has yet to report.
    pub(super) fn awaits_report(&self) -> bool {
        !self.is_up() && self.0.values().any(|attachment| matches!(attachment, Attachment::Awaited(_)))
    }

    /// Returns why no connector sees the node, unless one does or there are none.
    pub(super) fn absence(&self) -> Option<Reason> {
        if self.is_up() {
            return None;
        }
        match self.0.values().next()? {
            Attachment::Awaited(connector) => {
                Some(format!("connector {connector} has not attached to it yet").into())
            }
            Attachment::Reported(LocalReport::Down(reason)) => Some(reason.clone()),
            Attachment::Reported(_) => None,
        }
    }

    /// Returns the node's identity according to each connector that sees it running.
    pub(super) fn identities(&self) -> impl Iterator<Item = &LocalIdentity> {
        self.0.values().filter_map(|attachment| match attachment {
            Attachment::Reported(LocalReport::Up(identity)) => Some(identity),
            _ => None,
        })
    }
}

//! Finds the daemon's nodes among the members, and the one that `--instance` selects.

use cluster_core::{LocalKind, LocalStatus, Member, SERVICE_ATTRIBUTE, Snapshot};

use crate::text::joined;

/// One of the nodes that the daemon runs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Local<'a> {
    pub(crate) status: &'a LocalStatus,
    pub(crate) member: &'a Member,
}

/// `--instance` selects none of the daemon's nodes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the daemon has no instance named {name:?}{choices}")]
pub(crate) struct UnknownInstance {
    name: String,
    choices: String,
}

impl<'a> Local<'a> {
    /// Returns what selects the node. The daemon's own answers to the name of its `daemon`, or else of its service.
    pub(crate) fn selector(self, daemon: Option<&'a str>) -> Option<&'a str> {
        self.status.key.instance().or(daemon).or_else(|| self.member.attributes.get(SERVICE_ATTRIBUTE))
    }
}

/// Returns the daemon's nodes, in the order of their names.
pub(crate) fn all(snapshot: &Snapshot) -> impl Iterator<Item = Local<'_>> {
    snapshot.local_nodes().map(|(status, member)| Local { status, member })
}

/// Returns the daemon's own node, unless it's a watcher.
pub(crate) fn anchor(snapshot: &Snapshot) -> Option<Local<'_>> {
    all(snapshot).find(|node| node.status.key.is_anchor())
}

/// Returns the node with an instance name, or else the only instance of the service with that name.
pub(crate) fn select<'a>(
    snapshot: &'a Snapshot,
    name: &str,
    daemon: Option<&str>,
) -> Result<Local<'a>, UnknownInstance> {
    if let Some(node) = all(snapshot).find(|node| node.selector(daemon) == Some(name)) {
        return Ok(node);
    }

    let mut of_service = all(snapshot).filter(|node| node.member.attributes.has(SERVICE_ATTRIBUTE, name));
    match (of_service.next(), of_service.next()) {
        (Some(only), None) => Ok(only),
        _ => Err(UnknownInstance { name: name.to_owned(), choices: choices(snapshot, daemon) }),
    }
}

/// Returns the end of a message that names what can be selected. It's empty if nothing can.
pub(crate) fn choices(snapshot: &Snapshot, daemon: Option<&str>) -> String {
    let nodes = all(snapshot).filter(|node| node.status.kind == LocalKind::Application);
    let names = joined(nodes.filter_map(|node| node.selector(daemon)), ", ");
    if names.is_empty() { names } else { format!("; select one of: {names}") }
}

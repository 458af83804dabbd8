//! Finds the daemon's nodes among the members, and the one that `--instance` selects.

use std::sync::Arc;

use cluster_core::{Member, SERVICE_ATTRIBUTE, Snapshot};

use crate::{config::DAEMON_SERVICE, text::joined};

/// `--instance` selects none of the daemon's nodes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the daemon has no instance named {name:?}{choices}")]
pub(crate) struct UnknownInstance {
    name: String,
    choices: String,
}

/// Returns the daemon's services, each with the name of its table or file.
pub(crate) fn services(snapshot: &Snapshot) -> impl Iterator<Item = (&str, &Arc<Member>)> {
    snapshot.locals().filter_map(|member| Some((member.evidence.instance.as_deref()?, member)))
}

/// Returns what selects a local node. The daemon's own answers to the name of its `daemon`, or else of its service.
pub(crate) fn selector<'a>(node: &'a Member, daemon: Option<&'a str>) -> Option<&'a str> {
    node.evidence.instance.as_deref().or(daemon).or_else(|| node.attributes.get(SERVICE_ATTRIBUTE))
}

/// Returns the node with an instance name, or else the only instance of the service with that name.
pub(crate) fn select<'a>(
    snapshot: &'a Snapshot,
    name: &str,
    daemon: Option<&str>,
) -> Result<&'a Arc<Member>, UnknownInstance> {
    if let Some(node) = snapshot.locals().find(|node| selector(node, daemon) == Some(name)) {
        return Ok(node);
    }

    let mut of_service = snapshot.locals().filter(|node| node.attributes.has(SERVICE_ATTRIBUTE, name));
    match (of_service.next(), of_service.next()) {
        (Some(only), None) => Ok(only),
        _ => Err(UnknownInstance { name: name.to_owned(), choices: choices(snapshot, daemon) }),
    }
}

/// Whether a node only exists to answer for its daemon's services, so that there is no application to drain.
pub(crate) fn is_implicit(node: &Member) -> bool {
    node.is_self && node.attributes.get(SERVICE_ATTRIBUTE) == Some(DAEMON_SERVICE)
}

/// Returns the end of a message that names what can be selected. It's empty if nothing can.
pub(crate) fn choices(snapshot: &Snapshot, daemon: Option<&str>) -> String {
    let nodes = snapshot.locals().filter(|node| !is_implicit(node));
    let names = joined(nodes.filter_map(|node| selector(node, daemon)), ", ");
    if names.is_empty() { names } else { format!("; select one of: {names}") }
}

//! Finds out why the BEAM node can't reach another node. `net_kernel:connect_node/1` only returns `false`, so
//! we try the connection ourselves.

use std::time::Duration;

use cluster_sdk::NodeName;

use super::cookie::Cookie;
use crate::{
    distribution::{
        dial::{DialError, Dialer, is_long},
        handshake::{HandshakeError, Hello},
    },
    epmd::EpmdError,
};

/// Timeout for our own attempt. It's shorter than the BEAM node's, so the diagnosis arrives first.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for listing the names at an epmd that has just answered.
const NAMES_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of names in a message.
const NAMES_SHOWN_MAX: usize = 6;

/// Returns why we can't connect to the node, or `None` if we can.
pub(super) async fn diagnose(
    dialer: &Dialer,
    node: &NodeName,
    own: &NodeName,
    cookie: &Cookie,
) -> Option<String> {
    let name = probe_name(own);
    let hello = Hello { name: &name, cookie: cookie.reveal() };
    match dialer.dial(node, hello, TIMEOUT).await {
        // `Nok` only means that the node is still busy with an earlier probe, so it is reachable.
        Ok(_) | Err(DialError::Handshake { source: HandshakeError::Nok, .. }) => None,
        Err(error) => Some(reason(&error)),
    }
}

/// Returns our name for probes. It never changes, because a node keeps every name it sees as an atom.
/// The name may also remain in that node's `nodes(known)`.
pub(super) fn probe_name(own: &NodeName) -> String {
    let name = format!("probing-{own}");
    if NodeName::try_new(&name).is_ok() { name } else { format!("probing@{}", own.host()) }
}

/// Returns the message for a failed connection attempt.
pub(super) fn reason(error: &DialError) -> String {
    match error {
        DialError::Handshake { at, source: HandshakeError::OtherNode { found } } => {
            format!("{found} answers at {at} instead")
        }
        other => other.to_string(),
    }
}

/// Like [`reason`], but if the node isn't registered, also lists the unknown nodes that are. That exposes a
/// deployment that has changed the name, as happens on Fly.io.
pub(super) async fn reason_with_names(
    error: &DialError,
    dialer: &Dialer,
    node: &NodeName,
    is_known: impl Fn(&NodeName) -> bool,
) -> String {
    if !matches!(error, DialError::Epmd(EpmdError::NotRegistered { .. })) {
        return reason(error);
    }

    let listed = dialer.epmd(node).alive_names(NAMES_TIMEOUT).await.unwrap_or_default();
    let nodes = listed.iter().filter_map(|alive| NodeName::try_new(&format!("{alive}@{}", node.host())).ok());
    let mut others: Vec<_> = nodes.filter(|other| !is_known(other)).map(|other| other.to_string()).collect();
    others.sort();
    if others.is_empty() { reason(error) } else { format!("{error}; registered there: {}", list(&others)) }
}

/// Formats the first few names for a message.
pub(super) fn list(names: &[String]) -> String {
    if names.is_empty() {
        return "no nodes".to_owned();
    }
    let more = if names.len() > NAMES_SHOWN_MAX { ", …" } else { "" };
    format!("{}{more}", names.get(..NAMES_SHOWN_MAX).unwrap_or(names).join(", "))
}

/// Explains the problem if one node has a short name and the other a long one.
pub(super) fn mismatch(own: &NodeName, node: &NodeName) -> Option<String> {
    let kind = |name: &NodeName| if is_long(name.host()) { "long" } else { "short" };
    (kind(own) != kind(node)).then(|| {
        format!(
            "{node} has a {} name and {own} a {} one, and Erlang never connects the two (-sname: no dot after the @, \
             -name: a host with a dot or an address)",
            kind(node),
            kind(own)
        )
    })
}

//! Logs one line per event, so that the log tells the cluster's history.

use std::net::IpAddr;

use cluster_core::{Event, EventKind, Health, Member, MemberState, Reason, ReasonCode, Snapshot};
use tracing::{debug, info, warn};

use crate::net::{host_and_port, is_loopback_host};

/// Logs an event. Events that an operator can act on are warnings.
pub(crate) fn log_event(event: &Event, after: &Snapshot) {
    let topology = event.topology.as_ref().map(tracing::field::display);
    let node = event.node.as_ref().map(tracing::field::display);
    let reason = event.reason.as_ref().map(Reason::message);
    let help = event.reason.as_ref().and_then(Reason::help);

    match event.kind {
        EventKind::NodeDiscovered => debug!(topology, node, "node discovered"),
        EventKind::NodeUp => {
            info!(topology, node, "node up");
            if let Some(address) = event.member.as_deref().and_then(misplaced_loopback) {
                let help = "announce an address of the network, as `port` in [node] does by default";
                warn!(node, address, help, "other machines cannot reach the address of a node");
            }
        }
        EventKind::NodeDown if is_leaving(event, after) => info!(topology, node, reason, "node down"),
        EventKind::NodeDown => warn!(topology, node, reason, help, "node down"),
        EventKind::NodeLeft => info!(topology, node, reason, "node left"),
        EventKind::ConnectFailed => warn!(topology, node, err = reason, help, "cannot connect; trying again"),
        EventKind::TopologyChanged => {
            let status = event.topology.as_ref().and_then(|name| after.topologies.get(name));
            // If the status has already changed again, a later event will log it.
            let status = status.filter(|status| status.reason == event.reason);
            match status.map(|status| status.health) {
                Some(health @ (Health::Degraded | Health::Denied | Health::Stopped)) => {
                    warn!(topology, %health, reason, help, "topology unhealthy");
                }
                Some(health @ Health::Running) => {
                    info!(topology, %health, note = reason, help, "topology healthy");
                }
                Some(Health::Starting) | None => {
                    debug!(topology, reason, "topology is starting or removed");
                }
            }
        }
        _ => debug!(topology, node, reason, "node updated"),
    }
}

/// Returns a loopback address that a member announces although its name has a network address.
fn misplaced_loopback(member: &Member) -> Option<&String> {
    if member.name.host().parse::<IpAddr>().ok()?.is_loopback() {
        return None;
    }
    member.addresses.iter().find(|address| is_loopback_host(host_and_port(address).0))
}

/// Whether the event's node is going away on purpose: it left, or is no longer reported. A node that merely
/// fails stays a member.
fn is_leaving(event: &Event, after: &Snapshot) -> bool {
    let member = event.node.as_ref().and_then(|node| after.members.get(node));
    let has_left = event.reason.as_ref().and_then(Reason::code) == Some(ReasonCode::Left);
    has_left || member.is_none_or(|member| member.state == MemberState::Leaving)
}

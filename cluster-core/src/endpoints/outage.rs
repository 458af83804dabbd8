//! Why and since when the daemon has no contact with a member that would otherwise serve.

use std::time::Instant;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Outage {
    pub(crate) kind: OutageKind,
    /// When the member went down, or was discovered.
    pub(crate) since: Instant,
    /// Whether the member runs on the daemon's own machine.
    pub(crate) is_nearby: bool,
    /// Whether the member was already down when the daemon restarted, and the daemon wasn't isolated. A restart
    /// interrupts all contact, but can't be the cause of such an outage.
    pub(crate) predates_restart: bool,
}

/// Why the daemon has no contact with a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OutageKind {
    /// The first probe or connection attempt hasn't ended.
    Awaited,
    /// The member answers again, and only flap damping keeps it down.
    Recovering,
    /// The failure detector or a connector has lost the member, whose application may well run on.
    Unreachable,
    /// Its heartbeats have stopped. If the network has failed, those of the others are about to be missed too.
    Silent,
    /// Its daemon doesn't seem to run. A firewall looks the same, but is only likely if all members are affected.
    Stopped,
}

//! The lasting problems that the failure detector finds.

use crate::problems::ProblemKind;

/// A member is up, but doesn't answer the detector.
pub const UNWATCHED: ProblemKind = ProblemKind {
    label: "unwatched",
    check: "members",
    message: "not watched by the failure detector",
    help: "if this node dies, it will take longer to notice; run `cluster-host doctor` to find the cause",
};

/// A member only answers over TCP.
pub const ONLY_TCP: ProblemKind = ProblemKind {
    label: "only_tcp",
    check: "members",
    message: "only reachable by TCP",
    help: "UDP is blocked; open the failure detector's port for UDP too",
};

pub(super) const RELAYED: ProblemKind = ProblemKind {
    label: "relayed",
    check: "members",
    message: "only reachable through other members",
    help: "allow the failure detector's port between all machines; 'cluster-host doctor' tests each path",
};

pub(super) const DOUBTED: ProblemKind = ProblemKind {
    label: "outdated_services",
    check: "members",
    message: "the list of services is out of date for",
    help: "check that the path from that machine carries packets of 1,280 bytes, and that its daemon isn't overloaded",
};

pub(super) const NAME_CONFLICT: ProblemKind = ProblemKind {
    label: "same_name",
    check: "same name",
    message: "a node name is used twice",
    help: "stop one of them, or give it its own `name`",
};

/// Only this daemon knows that its secret has changed. To all others, it merely seems to hang.
pub(super) const LOST_WITH_SECRET: ProblemKind = ProblemKind {
    label: "secret_changed",
    check: "secret",
    message: "no answer since this daemon's secret changed",
    help: "if they don't have the new secret, restore the previous one; then rotate it with secret = [OLD, NEW], \
           [NEW, OLD] and NEW, and finish each step on every machine before the next",
};

// We can't see a member's settings, so the advice about its addresses only names one if the evidence shows that it's missing.

/// None of a member's addresses works, but its daemon answers at another one, in one of our own subnets.
pub(super) const UNANNOUNCED_NETWORK: ProblemKind = ProblemKind {
    label: "unannounced_network",
    help: "on that node, set `interface` to the network that it shares with this machine, or in a container to \"*\"",
    ..UNREACHABLE_ADDRESSES
};

/// None of its addresses works, and we know of no network that we share with it.
pub(super) const UNREACHABLE_ADDRESSES: ProblemKind = ProblemKind {
    label: "unreachable_addresses",
    check: "addresses",
    message: "these members answer, but at none of their announced addresses",
    help: "put both on one network, and have that node announce its address there; behind NAT, publish its port, and \
           have it announce the host's address",
};

/// Its endpoint lies in one of our own subnets, but its daemon only answers outside all of them. That's how a container on
/// another host's bridge looks, and here the same address belongs to somebody else.
pub(super) const SHADOWED: ProblemKind = ProblemKind {
    label: "shadowed_address",
    // `doctor` fails a check named "addresses". A shadowed endpoint does answer, and may be the right one.
    check: "endpoints",
    message: "these members are on another network, but announce an address of ours, so their requests may go to another \
              machine",
    help: "publish that node's port, and have it announce its host's address, as in \"Docker and NAT\" in \
           docs/operations/failure-detector.md",
};

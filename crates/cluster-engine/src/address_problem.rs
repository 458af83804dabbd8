//! What can be wrong with the addresses of a member whose daemon answers.

/// Why clients on this machine probably can't use a member's endpoint.
///
/// We can't see the member's settings, so the advice only names one if the evidence shows that it's missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AddressProblem {
    /// None of its addresses works, but its daemon answers at another one, in one of our own subnets.
    UnannouncedNetwork,
    /// None of its addresses works, and we know of no network that we share with it.
    Unreachable,
    /// Its endpoint lies in one of our own subnets, but its daemon only answers outside all of them. That's how a container
    /// on another host's bridge looks, and here the same address belongs to somebody else.
    Shadowed,
}

impl AddressProblem {
    /// Describes the members that have this problem. Their names follow.
    pub fn message(self) -> &'static str {
        match self {
            Self::UnannouncedNetwork | Self::Unreachable => {
                "these members answer, but at none of their announced addresses"
            }
            Self::Shadowed => {
                "these members are on another network, but announce an address of ours, so their requests may go to another machine"
            }
        }
    }

    /// Says how to fix it.
    pub fn help(self) -> &'static str {
        match self {
            Self::UnannouncedNetwork => {
                "on that node, set `interface` to the network that it shares with this machine, or in a container to \"*\""
            }
            Self::Unreachable => {
                "put both on one network, and have that node announce its address there; behind NAT, publish its port, and \
                 have it announce the host's address"
            }
            Self::Shadowed => {
                "publish that node's port, and have it announce its host's address, as in \"Docker and NAT\" in \
                 docs/operations/failure-detector.md"
            }
        }
    }
}

//! What a daemon knows about the paths to a member that has several addresses.

use std::{net::IpAddr, sync::Arc};

use cluster_types::host_and_port;

use crate::members::member::{Member, SavedEvidence};

/// How many sources are remembered for a member, which is as many addresses as a daemon can announce.
const HEARD_MAX: usize = 16;

/// The result of trying to connect to each of a member's IP addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TestedHosts {
    /// The addresses that have answered.
    pub reachable: Arc<[IpAddr]>,
    /// The addresses that were silent, while another path to the machine worked.
    pub unreachable: Arc<[IpAddr]>,
}

#[derive(Debug, Default)]
pub(super) struct Paths {
    /// Where the member's datagrams have come from, oldest first. They are authenticated, whereas any machine can
    /// answer a test: containers on different hosts often have the same address on a local bridge. The order is
    /// kept, because following the latest datagram would make the endpoint flap.
    heard_at: Vec<IpAddr>,
    pub(super) tested: TestedHosts,
}

impl Paths {
    pub(super) fn restore(saved: &SavedEvidence) -> Self {
        let unreachable = Arc::clone(&saved.unreachable_hosts);
        let tested = TestedHosts { unreachable, ..TestedHosts::default() };
        Self { heard_at: Vec::from_iter(saved.preferred_host), tested }
    }

    /// Records where a datagram has come from. Returns whether that address is new.
    pub(super) fn add_heard_at(&mut self, host: IpAddr) -> bool {
        if self.heard_at.contains(&host) {
            return false;
        }
        if self.heard_at.len() == HEARD_MAX {
            self.heard_at.remove(0);
        }

        // Nearly every member has just one.
        self.heard_at.reserve_exact(1);
        self.heard_at.push(host);
        true
    }

    /// Returns the member's [preferred host](SavedEvidence::preferred_host).
    pub(super) fn preferred_host(&self, member: &Member) -> Option<IpAddr> {
        for (index, address) in member.addresses.iter().enumerate() {
            // We can't tell whether a host name is heard, so nothing may overtake it.
            let ip = host_and_port(address).0.parse().ok()?;
            if self.heard_at.contains(&ip) && !self.tested.unreachable.contains(&ip) {
                return (index > 0).then_some(ip);
            }
        }
        None
    }
}

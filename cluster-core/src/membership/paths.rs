//! What a daemon knows about the paths to a member that has several addresses.

use std::{net::IpAddr, sync::Arc};

use crate::{
    address::host_and_port,
    member::{Member, SavedEvidence},
};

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
    /// Where the member's last datagram came from. Until the first test, that's the only address known to work.
    pub(super) heard_at: Option<IpAddr>,
    pub(super) tested: TestedHosts,
}

impl Paths {
    pub(super) fn restore(saved: &SavedEvidence) -> Self {
        let unreachable = Arc::clone(&saved.unreachable_hosts);
        Self { heard_at: saved.preferred_host, tested: TestedHosts { unreachable, ..TestedHosts::default() } }
    }

    /// Returns the member's [preferred host](SavedEvidence::preferred_host).
    pub(super) fn preferred_host(&self, member: &Member) -> Option<IpAddr> {
        for (index, address) in member.addresses.iter().enumerate() {
            // A host name isn't tested, so nothing may overtake it.
            let ip = host_and_port(address).0.parse().ok()?;
            if self.heard_at == Some(ip) || self.tested.reachable.contains(&ip) {
                return (index > 0).then_some(ip);
            }
        }
        None
    }
}

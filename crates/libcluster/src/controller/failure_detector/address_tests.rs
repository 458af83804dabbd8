//! Finds the addresses at which a live member can't be reached, for example after it loses one of its
//! networks.
//!
//! The detector only needs one path to a member, but clients may use another. So we go through the members in
//! turn, and try a TCP connection to every address of those that have several. Any answer shows that the
//! address is reachable, even a refusal.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    ops::Bound,
    time::{Duration, Instant},
};

use cluster_core::{Member, NodeName};
use cluster_detector::Detector;
use futures_util::future::join_all;
use tokio::task::JoinSet;

use super::streams::test_port;
use crate::net::host_and_port;

const INTERVAL: Duration = Duration::from_secs(1);
/// How many members take their turn per interval.
const MEMBERS_MAX: usize = 32;
/// How many of a member's addresses are tested.
const ADDRESSES_MAX: usize = 4;
/// The timeout for one attempt. Linux resends a lost SYN after one second.
const ATTEMPT_MAX: Duration = Duration::from_millis(1_500);

#[derive(Debug, Default)]
pub(super) struct AddressTests {
    members: BTreeMap<NodeName, Paths>,
    /// The member that had the last turn, and when the next turns are due.
    turn: Option<(NodeName, Instant)>,
    tests: JoinSet<(NodeName, Option<Vec<IpAddr>>)>,
}

#[derive(Debug, Default)]
struct Paths {
    /// The member's IP addresses, each with its application's port.
    addresses: BTreeMap<IpAddr, Option<u16>>,
    /// Whether any of them has ever worked. If not, they may be meant for clients on another network.
    has_worked: bool,
    /// Whether some are unreachable.
    is_impaired: bool,
    /// Whether a test is in flight.
    is_tested: bool,
}

impl AddressTests {
    pub(super) fn set_member(&mut self, member: &Member) {
        let hosts = member.addresses_or_host().take(ADDRESSES_MAX).map(host_and_port);
        let addresses: BTreeMap<_, _> =
            hosts.filter_map(|(host, port)| Some((host.parse().ok()?, port))).collect();
        let paths = self.members.entry(member.name.clone()).or_default();
        if paths.addresses != addresses {
            // Addresses only get marked unreachable once one of them has worked, so an existing mark proves
            // that one has. Starting from `false` could make the next test clear the mark.
            paths.has_worked = member.evidence.unreachable_hosts.iter().any(|ip| addresses.contains_key(ip));
            paths.addresses = addresses;
        }
        paths.is_impaired = !member.evidence.unreachable_hosts.is_empty();
    }

    pub(super) fn remove(&mut self, name: &NodeName) {
        self.members.remove(name);
    }

    /// Records the address at which a member's daemon answered the detector.
    pub(super) fn handle_answer(&mut self, name: &NodeName, daemon: SocketAddr) {
        if let Some(paths) = self.members.get_mut(name) {
            paths.has_worked |= paths.addresses.contains_key(&daemon.ip());
        }
    }

    /// Starts the tests that are due.
    pub(super) fn start_due(&mut self, detector: &Detector, now: Instant) {
        if self.turn.as_ref().is_some_and(|(_, due)| now < *due) {
            return;
        }

        // Continue after the last member, or wrap around at the end.
        let last = self
            .turn
            .take()
            .map(|(name, _)| name)
            .filter(|name| Some(name) < self.members.keys().next_back());
        let after_last = (last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        for (name, paths) in self.members.range_mut(after_last).take(MEMBERS_MAX) {
            self.turn = Some((name.clone(), now + INTERVAL));

            // The detector already covers the address that it uses, so only test members that have others, or
            // that need to recover.
            if !paths.is_tested
                && detector.is_alive(name)
                && let Some(daemon) = detector.address(name)
                && (paths.is_impaired || paths.addresses.keys().any(|ip| *ip != daemon.ip()))
            {
                paths.is_tested = true;
                let (name, addresses) = (name.clone(), paths.addresses.clone());
                self.tests.spawn(async move { (name, unreachable(addresses, daemon).await) });
            }
        }
    }

    /// Waits for the next result: a member and its unreachable addresses. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<(NodeName, Vec<IpAddr>)> {
        loop {
            let (name, result) = self.tests.join_next().await?.ok()?;
            let Some(paths) = self.members.get_mut(&name) else { continue };
            paths.is_tested = false;
            if let Some(mut unreachable) = result {
                paths.has_worked |= unreachable.len() < paths.addresses.len();
                // Report nothing until some address has worked, and skip any that the member has dropped
                // since.
                unreachable.retain(|ip| paths.has_worked && paths.addresses.contains_key(ip));
                return Some((name, unreachable));
            }
        }
    }
}

/// Returns the addresses that fail twice, or `None` if no path works both times. In that case the machine may
/// be dead or paused, which is for the detector to decide.
async fn unreachable(
    mut addresses: BTreeMap<IpAddr, Option<u16>>,
    daemon: SocketAddr,
) -> Option<Vec<IpAddr>> {
    addresses.entry(daemon.ip()).or_default();
    let first = failing(addresses.keys().map(|ip| SocketAddr::new(*ip, daemon.port())).collect()).await;
    if first.is_empty() {
        return Some(Vec::new());
    }

    // On some networks, a firewall only lets the application's port through.
    let second = addresses.iter().map(|(ip, port)| match port {
        Some(port) if first.contains(ip) => SocketAddr::new(*ip, *port),
        _ => SocketAddr::new(*ip, daemon.port()),
    });
    let second = failing(Vec::from_iter(second)).await;
    (first.union(&second).count() < addresses.len()).then(|| first.intersection(&second).copied().collect())
}

async fn failing(addresses: Vec<SocketAddr>) -> BTreeSet<IpAddr> {
    let test =
        |address| async move { test_port(address, ATTEMPT_MAX).await.is_none().then_some(address.ip()) };
    join_all(addresses.into_iter().map(test)).await.into_iter().flatten().collect()
}

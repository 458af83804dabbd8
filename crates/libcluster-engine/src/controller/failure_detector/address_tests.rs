//! Finds the addresses at which a live member can't be reached, for example after it loses one of its
//! networks.
//!
//! The detector only needs one path to a member, but clients may use another. So we go through the members in
//! turn, and try a TCP connection to every address of those that have several. Any answer shows that the
//! address is reachable, even a refusal.
//!
//! That only happens once somebody has asked for endpoints. But a member that answers the detector at none of
//! its addresses is always tested, because it has probably announced the wrong one.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    ops::Bound,
    sync::Arc,
    time::{Duration, Instant},
};

use cluster_core::{Member, NodeName, membership::TestedHosts};
use cluster_detector::{ADDRESSES_MAX, Detector};

use super::problems::{SHADOWED, UNANNOUNCED_NETWORK, UNREACHABLE_ADDRESSES};
use crate::{
    controller::{input::AddressOutcome, output::AddressTest},
    net::{InterfaceAddress, host_and_port},
    problems::ProblemKind,
};

const INTERVAL: Duration = Duration::from_secs(1);
/// How many members take their turn per interval.
const MEMBERS_MAX: usize = 32;

#[derive(Debug, Default)]
pub(super) struct AddressTests {
    members: BTreeMap<NodeName, MemberPaths>,
    /// The member that had the last turn, and when the next turns are due.
    turn: Option<(NodeName, Instant)>,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
struct MemberPaths {
    member: Arc<Member>,
    /// The node that answers the detector for the member.
    daemon: NodeName,
    /// The member's IP addresses, each with its application's port.
    addresses: BTreeMap<IpAddr, Option<u16>>,
    /// Whether clients connect to one of exactly these: the member has a port, and no host name.
    are_endpoints: bool,
    /// Whether any of them has ever worked. If not, they may be meant for clients on another network.
    has_worked: bool,
    /// Whether some are unreachable.
    is_impaired: bool,
    /// Whether they are endpoints, and were all silent in the last test.
    are_all_silent: bool,
    progress: TestProgress,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum TestProgress {
    /// No test has ended since the member last changed or returned.
    #[default]
    Untested,
    /// A test is in flight.
    Testing,
    Tested,
}

impl MemberPaths {
    fn new(member: Arc<Member>) -> Self {
        Self {
            daemon: member.name.clone(),
            member,
            addresses: BTreeMap::new(),
            are_endpoints: false,
            has_worked: false,
            is_impaired: false,
            are_all_silent: false,
            progress: TestProgress::Untested,
        }
    }

    /// Returns what is wrong with the member's addresses. `direct` is where the detector reaches it without a witness.
    fn problem(&self, direct: Option<IpAddr>, subnets: &[InterfaceAddress]) -> Option<&'static ProblemKind> {
        let is_on_our_network = |ip: IpAddr| subnets.iter().any(|own| own.address.contains(&ip));

        if self.are_all_silent {
            let shares_a_network = direct.is_some_and(is_on_our_network);
            return Some(if shares_a_network { &UNANNOUNCED_NETWORK } else { &UNREACHABLE_ADDRESSES });
        }

        // Anyone can answer a test, but only the member itself can answer the detector.
        let direct = direct?;
        let is_proven = self.addresses.contains_key(&direct) || self.member.evidence.preferred_host.is_some();
        if !self.are_endpoints || is_proven || is_on_our_network(direct) {
            return None;
        }
        is_on_our_network(self.endpoint()?).then_some(&SHADOWED)
    }

    /// Returns the address that clients get while the detector has heard the member at none of them.
    fn endpoint(&self) -> Option<IpAddr> {
        let with_port =
            self.member.addresses.iter().map(|it| host_and_port(it)).filter(|(_, port)| port.is_some());
        let mut hosts = with_port.filter_map(|(host, _)| host.parse().ok());
        hosts.find(|ip| !self.member.evidence.unreachable_hosts.contains(ip))
    }

    /// Whether the member needs a test. `direct` is the address at which the detector reaches it without a witness.
    fn is_due(&self, direct: Option<IpAddr>, serves_endpoints: bool) -> bool {
        if self.progress == TestProgress::Testing {
            return false;
        }

        // The detector already covers the address that it uses.
        let has_others = self.addresses.keys().any(|ip| Some(*ip) != direct);
        if serves_endpoints {
            return has_others || self.is_impaired || self.are_all_silent;
        }

        // Behind NAT, the addresses may work although the detector uses another. One test settles that.
        let is_doubtful = self.are_endpoints && !direct.is_some_and(|ip| self.addresses.contains_key(&ip));
        self.are_all_silent || (is_doubtful && self.progress == TestProgress::Untested)
    }
}

impl AddressTests {
    pub(super) fn set_member(&mut self, member: &Arc<Member>) {
        let hosts = Vec::from_iter(member.addresses_or_host().take(ADDRESSES_MAX).map(host_and_port));
        let addresses: BTreeMap<_, _> =
            hosts.iter().filter_map(|(host, port)| Some((host.parse().ok()?, *port))).collect();

        let paths =
            self.members.entry(member.name.clone()).or_insert_with(|| MemberPaths::new(Arc::clone(member)));
        paths.member = Arc::clone(member);
        paths.daemon = member.daemon_node().unwrap_or_else(|| member.name.clone());
        if paths.addresses != addresses {
            // Addresses only get marked unreachable once one of them has worked, so an existing mark proves
            // that one has. Starting from `false` could make the next test clear the mark.
            paths.has_worked = member.evidence.unreachable_hosts.iter().any(|ip| addresses.contains_key(ip));
            paths.addresses = addresses;
            paths.are_all_silent = false;
        }
        paths.are_endpoints = hosts.iter().any(|(_, port)| port.is_some())
            && hosts.iter().all(|(host, _)| host.parse::<IpAddr>().is_ok());
        paths.is_impaired = !member.evidence.unreachable_hosts.is_empty();
    }

    /// Returns the living members whose endpoints probably don't lead to them. `subnets` are this machine's.
    pub(super) fn problems(
        &self,
        detector: &Detector,
        subnets: &[InterfaceAddress],
        now: Instant,
    ) -> Vec<(&Member, &'static ProblemKind)> {
        let mut problems = Vec::new();
        for paths in self.members.values().filter(|paths| detector.is_alive(&paths.daemon)) {
            if let Some(problem) = paths.problem(direct_address(detector, &paths.daemon, now), subnets) {
                problems.push((&*paths.member, problem));
            }
        }
        problems
    }

    /// Whether all of a member's addresses were silent in its last test.
    pub(super) fn is_silent(&self, name: &NodeName) -> bool {
        self.members.get(name).is_some_and(|paths| paths.are_all_silent)
    }

    pub(super) fn remove(&mut self, name: &NodeName) {
        self.members.remove(name);
    }

    /// Records the address at which a member's daemon answered the detector.
    pub(super) fn handle_answer(&mut self, name: &NodeName, daemon: SocketAddr) {
        if let Some(paths) = self.members.get_mut(name) {
            paths.has_worked |= paths.addresses.contains_key(&daemon.ip());
            if paths.progress == TestProgress::Tested {
                paths.progress = TestProgress::Untested;
            }
        }
    }

    /// Returns the tests that are due. Pass their results to [`Self::handle_outcome`].
    pub(super) fn take_due(
        &mut self,
        detector: &Detector,
        serves_endpoints: bool,
        now: Instant,
    ) -> Vec<AddressTest> {
        let mut tests = Vec::new();
        if self.turn.as_ref().is_some_and(|(_, due)| now < *due) {
            return tests;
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

            let Some(daemon) = detector.address(&paths.daemon) else { continue };
            let direct = direct_address(detector, &paths.daemon, now);
            if !detector.is_alive(&paths.daemon) || !paths.is_due(direct, serves_endpoints) {
                continue;
            }

            // A remote member may have the same address on its local bridge as we have on ours, and we would answer that
            // test. But behind NAT, our address may well be where its port is published.
            let is_remote =
                paths.addresses.contains_key(&daemon.ip()) && !detector.is_local_host(daemon.ip());
            let is_ours = |ip: &IpAddr| is_remote && detector.is_local_host(*ip);
            let mut addresses = paths.addresses.clone();
            let shadowed = addresses.extract_if(.., |ip, _| is_ours(ip)).map(|(ip, _)| ip).collect();

            paths.progress = TestProgress::Testing;
            tests.push(AddressTest { name: name.clone(), addresses, daemon, shadowed });
        }
        tests
    }

    /// Returns what a test says about a member's addresses. Silence only counts if the member `is_relayed`, because then
    /// we know that it's running.
    pub(super) fn handle_outcome(
        &mut self,
        name: &NodeName,
        outcome: AddressOutcome,
        is_relayed: bool,
    ) -> Option<TestedHosts> {
        let paths = self.members.get_mut(name)?;
        paths.progress = TestProgress::Tested;
        let mut tested = match outcome {
            AddressOutcome::Tested(tested) => tested,
            // If no address answers, that's worth a warning. But it may be only our path that is broken, so the member
            // stays an endpoint.
            AddressOutcome::Silence => {
                paths.are_all_silent = paths.are_endpoints && is_relayed;
                return None;
            }
            AddressOutcome::Inconclusive => return None,
        };

        // Skip any addresses that the member has dropped since.
        tested.retain(|ip, _| paths.addresses.contains_key(ip));
        let reachable = Vec::from_iter(tested.iter().filter(|(_, works)| **works).map(|(ip, _)| *ip));
        paths.has_worked |= !reachable.is_empty();
        paths.are_all_silent =
            paths.are_endpoints && reachable.is_empty() && tested.len() == paths.addresses.len();

        // Until some address has worked, none counts as unreachable.
        tested.retain(|_, works| !*works && paths.has_worked);
        Some(TestedHosts { reachable: reachable.into(), unreachable: tested.into_keys().collect() })
    }
}

/// Returns the address at which the detector reaches a member without a witness.
fn direct_address(detector: &Detector, name: &NodeName, now: Instant) -> Option<IpAddr> {
    let daemon = detector.address(name)?;
    (!detector.is_relayed(name, now)).then_some(daemon.ip())
}

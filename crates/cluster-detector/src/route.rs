//! A peer's addresses, and how we choose among them.
//!
//! A datagram's source may be a temporary IPv6 address, or a NAT mapping that only one peer can use. So we prefer a
//! peer's own address, and treat a source as just another candidate.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use cluster_core::{Node, host_and_port};

use crate::datagram::{PeerAddress, Transport};

/// How many addresses a node can announce, and how many a member is probed at.
pub const ADDRESSES_MAX: usize = 16;
/// How many consecutive ports a daemon may listen on. It takes the first free one, so that several daemons can share a
/// machine.
pub const PORTS: u16 = 16;
/// Number of these ports that a probe tries in one round.
const PORTS_PER_ROUND: u16 = 4;
/// Number of rounds that try all ports.
const SEARCH_ROUNDS: u32 = (PORTS / PORTS_PER_ROUND) as u32;
/// After the first search, one in this many pings of a silent peer searches again.
const PINGS_PER_SEARCH: u32 = 16;
/// After this many TCP answers with nothing arriving by UDP, we consider UDP blocked.
const TCP_ANSWERS_MAX: u8 = 4;

/// Where a member is, according to the strategies and to the member itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Location {
    /// Addresses of the machine.
    pub hosts: Vec<IpAddr>,
    /// Address that the daemon has configured for itself, such as a published port of a container.
    pub advertised: Option<SocketAddr>,
}

#[derive(Debug, Default)]
pub(crate) struct Route {
    location: Location,
    /// The best address that the daemon has answered at.
    address: Option<SocketAddr>,
    /// Where its last UDP datagram came from.
    source: Option<SocketAddr>,
    udp: UdpPath,
    /// Number of single pings since the peer's machine was found running without its daemon.
    port_search: Option<u32>,
    /// The addresses that we have tried, if the peer announces several.
    pinged_hosts: BTreeSet<IpAddr>,
}

/// Whether UDP gets through, judging by how the answers arrive.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct UdpPath {
    /// How many probes were answered by TCP since the last datagram by UDP.
    tcp_answers: u8,
}

/// Addresses that a ping goes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PingScope {
    /// The best address, if there is one.
    None,
    /// All known addresses.
    Addresses,
    /// All known addresses, plus this round's share of the other [`PORTS`]. Each port costs a handshake, so only use
    /// this on a machine that is known to be up.
    Ports { round: u32 },
}

/// How good an address is, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum AddressRank {
    /// The address that the daemon has configured for itself.
    Advertised,
    /// One of the machine's known addresses, with one of the usual ports.
    Own,
    /// Any other source of its datagrams, such as a NAT mapping.
    Other,
}

impl Location {
    /// Returns the location of a machine with one address.
    #[must_use]
    pub fn at(host: IpAddr) -> Self {
        Self { hosts: vec![host], advertised: None }
    }
}

/// Translates an address that `sender` has passed on. A daemon reaches those on its own machine by loopback, which is
/// of no use from another machine.
pub(crate) fn as_seen_from(address: SocketAddr, sender: SocketAddr) -> SocketAddr {
    let is_relative = address.ip().is_loopback() && !sender.ip().is_loopback();
    SocketAddr::new(if is_relative { sender.ip() } else { address.ip() }, address.port())
}

impl UdpPath {
    pub(crate) fn handle_message(&mut self, transport: Transport, is_answer: bool) {
        match transport {
            Transport::Udp => self.tcp_answers = 0,
            Transport::Tcp => self.tcp_answers = self.tcp_answers.saturating_add(is_answer.into()),
        }
    }

    pub(crate) fn is_blocked(self) -> bool {
        self.tcp_answers >= TCP_ANSWERS_MAX
    }
}

impl Route {
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    pub(crate) fn source(&self) -> Option<SocketAddr> {
        self.source
    }

    pub(crate) fn hosts(&self) -> &[IpAddr] {
        &self.location.hosts
    }

    pub(crate) fn lacks_udp(&self) -> bool {
        self.udp.is_blocked()
    }

    /// Whether the last answer has come only by TCP.
    pub(crate) fn may_lack_udp(&self) -> bool {
        self.udp.tcp_answers > 0
    }

    /// Handles a silent peer whose machine runs. Usually its daemon has not started yet, so the search is slow.
    pub(crate) fn begin_port_search(&mut self) {
        self.port_search = Some(0);
    }

    /// Returns the search for the next single ping. The daemon may start at any time, so the search never ends. It
    /// slows down after its first pass, unless the peer `shares_machine` with another daemon.
    pub(crate) fn next_search(&mut self, shares_machine: bool) -> PingScope {
        let Some(pings) = &mut self.port_search else { return PingScope::Addresses };
        *pings = pings.wrapping_add(1);
        let distance = if shares_machine || *pings <= SEARCH_ROUNDS { 1 } else { PINGS_PER_SEARCH };
        if pings.is_multiple_of(distance) {
            // `destinations` tries the first ports in round 3, so the offset makes the search start there.
            PingScope::Ports { round: *pings / distance + 2 }
        } else {
            PingScope::Addresses
        }
    }

    /// Sets the address at which another daemon, or a heartbeat, has found the peer.
    pub(crate) fn suggest(&mut self, address: SocketAddr) {
        self.address = Some(address);
    }

    /// Replaces the location. Returns whether it has changed.
    pub(crate) fn set_location(&mut self, location: Location) -> bool {
        if self.address.is_some() && location.advertised != self.location.advertised {
            // A newly advertised address outranks whatever has worked so far.
            self.address = location.advertised.or(self.address);
        }

        // A peer may send from its new address before it announces it. Unless we probe it, nothing else would correct ours.
        let is_given_up =
            |it: SocketAddr| self.location.hosts.contains(&it.ip()) && !location.hosts.contains(&it.ip());
        if location.advertised.is_none() && self.address.is_some_and(is_given_up) {
            self.address = self.source.filter(|it| location.hosts.contains(&it.ip())).or(self.address);
        }

        let has_changed = location != self.location;
        self.location = location;
        has_changed
    }

    /// Notes where a message came from. Returns whether that is a new address, and at least as good as the current one.
    pub(crate) fn handle_message(&mut self, from: PeerAddress, is_answer: bool, first_port: u16) -> bool {
        self.udp.handle_message(from.transport, is_answer);
        if from.transport == Transport::Tcp {
            return false;
        }

        let previous = self.source.replace(from.address);
        let is_new = previous != Some(from.address) && self.address != Some(from.address);
        is_new && self.is_as_good(from.address, first_port)
    }

    /// Whether a source is a TCP connection that the peer has opened. It does not show that the peer can be reached.
    pub(crate) fn is_inbound(&self, from: PeerAddress, first_port: u16) -> bool {
        from.transport == Transport::Tcp
            && self.address != Some(from.address)
            && self.rank(from.address, first_port) == AddressRank::Other
    }

    /// Whether an address ranks no higher than the current one.
    pub(crate) fn is_no_better(&self, address: SocketAddr, first_port: u16) -> bool {
        self.address.is_some_and(|current| self.rank(current, first_port) <= self.rank(address, first_port))
    }

    /// Whether a datagram comes from another IP address than the last one, of a peer that has several.
    pub(crate) fn has_moved(&self, from: PeerAddress) -> bool {
        from.transport == Transport::Udp
            && self.location.hosts.len() > 1
            && self.source.is_none_or(|source| source.ip() != from.address.ip())
    }

    /// Notes where an answer came from. If the current address `is_in_doubt`, even a worse one replaces it. If the new
    /// address isn't the peer's own, returns better ones to try.
    pub(crate) fn handle_answer(
        &mut self,
        from: PeerAddress,
        is_in_doubt: bool,
        first_port: u16,
    ) -> Vec<SocketAddr> {
        self.port_search = None;
        if !is_in_doubt && !self.is_as_good(from.address, first_port) {
            return Vec::new();
        }

        let previous = self.address.replace(from.address);
        if previous == Some(from.address) || self.rank(from.address, first_port) != AddressRank::Other {
            return Vec::new();
        }

        // An unusual port at the peer's own address is a NAT mapping, and there may be several daemons behind it.
        let ports = if self.location.hosts.contains(&from.address.ip()) { PORTS } else { 1 };
        let ports: Vec<_> = (0..ports).map(|offset| first_port.saturating_add(offset)).collect();
        self.location.advertised.into_iter().chain(self.own_addresses(&ports)).collect()
    }

    /// Returns the daemon's port at the other addresses that its node announces. If the peer `is_known`, that only
    /// happens when they change.
    pub(crate) fn take_other_networks(&mut self, node: &Node, is_known: bool) -> Vec<PeerAddress> {
        let addresses = node.addresses().take(ADDRESSES_MAX);
        let hosts: BTreeSet<IpAddr> = addresses.filter_map(|it| host_and_port(it).0.parse().ok()).collect();
        if hosts.len() < 2 || (is_known && hosts == self.pinged_hosts) {
            return Vec::new();
        }
        let Some(current) = self.address else { return Vec::new() };

        self.pinged_hosts = hosts;
        let others = self.pinged_hosts.iter().filter(|host| **host != current.ip());
        others.map(|host| PeerAddress::udp((*host, current.port()).into())).collect()
    }

    /// Returns the destinations of a ping, the best one first.
    pub(crate) fn destinations(&self, first_port: u16, search: PingScope) -> Vec<SocketAddr> {
        let mut destinations = Vec::from_iter(self.address);
        let mut ports = vec![self.address.map_or(first_port, |address| address.port()), first_port];
        match search {
            PingScope::None if self.address.is_some() => return destinations,
            // A peer that has never answered has no best address, so try them all.
            PingScope::None | PingScope::Addresses => {}
            PingScope::Ports { round } => {
                // The first ports are the most likely ones, and the search usually begins in round 3.
                let step = u16::try_from(round.wrapping_add(1) % SEARCH_ROUNDS).unwrap_or_default();
                let first = first_port.saturating_add(step * PORTS_PER_ROUND);
                ports.extend((0..PORTS_PER_ROUND).map(|offset| first.saturating_add(offset)));
            }
        }

        for address in
            self.location.advertised.into_iter().chain(self.own_addresses(&ports)).chain(self.source)
        {
            if !destinations.contains(&address) {
                destinations.push(address);
            }
        }
        destinations
    }

    fn own_addresses(&self, ports: &[u16]) -> impl Iterator<Item = SocketAddr> {
        self.location
            .hosts
            .iter()
            .flat_map(move |host| ports.iter().map(|port| SocketAddr::new(*host, *port)))
    }

    fn is_as_good(&self, address: SocketAddr, first_port: u16) -> bool {
        self.address.is_none_or(|current| self.rank(address, first_port) <= self.rank(current, first_port))
    }

    fn rank(&self, address: SocketAddr, first_port: u16) -> AddressRank {
        if Some(address) == self.location.advertised {
            AddressRank::Advertised
        } else if self.location.hosts.contains(&address.ip())
            && address.port().wrapping_sub(first_port) < PORTS
        {
            AddressRank::Own
        } else {
            AddressRank::Other
        }
    }
}

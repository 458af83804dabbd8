//! Addresses of one peer, and the choice among them.
//!
//! The source of a datagram may be a temporary address of IPv6, or a mapping of a NAT that only one peer can use.
//! So a peer is reached at its own address, and a source is only a further candidate.

use std::net::{IpAddr, SocketAddr};

use crate::datagram::{Endpoint, Transport};

/// Number of consecutive ports at which a daemon may receive. It takes the first free one, so that several
/// daemons can run on one machine.
pub const PORTS: u16 = 16;
/// Number of these ports that a probe tries in one round.
const PORTS_PER_ROUND: u16 = 4;
/// Number of rounds that try all ports.
const SEARCH_ROUNDS: u32 = (PORTS / PORTS_PER_ROUND) as u32;
/// After the first search, one in this many pings of a silent peer searches again.
const PINGS_PER_SEARCH: u32 = 16;
/// Number of answers by TCP without any message by UDP, after which UDP counts as blocked.
const TCP_ANSWERS_MAX: u8 = 4;

/// Location of a member, according to the strategies and to the member.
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
    /// Best address at which the daemon has answered.
    address: Option<SocketAddr>,
    /// Source of its last datagram by UDP.
    source: Option<SocketAddr>,
    /// Number of its answers by TCP since then.
    tcp_answers: u8,
    /// Number of single pings since the peer's machine was found running without its daemon.
    port_search: Option<u32>,
}

/// Addresses that a ping goes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Search {
    /// The best address, if there is one.
    None,
    /// All known addresses.
    Addresses,
    /// These, and the further ports of this round. Each costs a handshake, so the machine should be known to run.
    Ports { round: u32 },
}

/// Quality of an address. The best variant is first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Advertised,
    Own,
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

impl Route {
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    pub(crate) fn hosts(&self) -> &[IpAddr] {
        &self.location.hosts
    }

    pub(crate) fn lacks_udp(&self) -> bool {
        self.tcp_answers >= TCP_ANSWERS_MAX
    }

    /// Whether the last answer has come only by TCP.
    pub(crate) fn may_lack_udp(&self) -> bool {
        self.tcp_answers > 0
    }

    /// Handles a silent peer whose machine runs. Usually its daemon has not started yet, so the search is slow.
    pub(crate) fn begin_port_search(&mut self) {
        self.port_search = Some(0);
    }

    /// Returns the search for the next single ping. The daemon may start at any time, so the search never ends. It
    /// slows down after its first pass, unless the peer `shares_machine` with another daemon.
    pub(crate) fn next_search(&mut self, shares_machine: bool) -> Search {
        let Some(pings) = &mut self.port_search else { return Search::Addresses };
        *pings = pings.wrapping_add(1);
        let distance = if shares_machine || *pings <= SEARCH_ROUNDS { 1 } else { PINGS_PER_SEARCH };
        if pings.is_multiple_of(distance) {
            // Round 3 has the first ports.
            Search::Ports { round: *pings / distance + 2 }
        } else {
            Search::Addresses
        }
    }

    /// Sets the address at which another daemon, or a heartbeat, has found the peer.
    pub(crate) fn suggest(&mut self, address: SocketAddr) {
        self.address = Some(address);
    }

    /// Replaces the location. Returns whether it has changed.
    pub(crate) fn set_location(&mut self, location: Location) -> bool {
        if self.address.is_some() && location.advertised != self.location.advertised {
            self.address = location.advertised.or(self.address);
        }
        std::mem::replace(&mut self.location, location) != self.location
    }

    /// Handles the source of any message. Returns whether it is new, and as good as the address so far.
    pub(crate) fn handle_message(&mut self, from: Endpoint, is_answer: bool, first_port: u16) -> bool {
        if from.transport == Transport::Tcp {
            self.tcp_answers = self.tcp_answers.saturating_add(is_answer.into());
            return false;
        }
        self.tcp_answers = 0;
        self.source.replace(from.address) != self.source
            && self.address != self.source
            && self.is_as_good(from.address, first_port)
    }

    /// Whether a source is a TCP connection that the peer has opened. It does not show that the peer can be reached.
    pub(crate) fn is_inbound(&self, from: Endpoint, first_port: u16) -> bool {
        from.transport == Transport::Tcp
            && self.address != Some(from.address)
            && self.rank(from.address, first_port) == Rank::Other
    }

    /// Handles the source of an answer. If the address so far `is_in_doubt`, a worse one replaces it too. If the
    /// new address is not the peer's own, returns better ones to try.
    pub(crate) fn handle_answer(
        &mut self,
        from: Endpoint,
        is_in_doubt: bool,
        first_port: u16,
    ) -> Vec<SocketAddr> {
        self.port_search = None;
        let is_other = self.rank(from.address, first_port) == Rank::Other;
        let is_usable = is_in_doubt || self.is_as_good(from.address, first_port);
        if !is_usable || self.address.replace(from.address) == self.address || !is_other {
            return Vec::new();
        }
        // Another port at the own address is a mapping of a NAT, which may have several daemons behind it.
        let ports = if self.location.hosts.contains(&from.address.ip()) { PORTS } else { 1 };
        let ports: Vec<_> = (0..ports).map(|offset| first_port.saturating_add(offset)).collect();
        self.location.advertised.into_iter().chain(self.own_addresses(&ports)).collect()
    }

    /// Returns the destinations of a ping, the best one first.
    pub(crate) fn destinations(&self, first_port: u16, search: Search) -> Vec<SocketAddr> {
        let mut destinations = Vec::from_iter(self.address);
        let mut ports = vec![self.address.map_or(first_port, |address| address.port()), first_port];
        match search {
            Search::None if self.address.is_some() => return destinations,
            Search::None | Search::Addresses => {}
            Search::Ports { round } => {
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

    fn rank(&self, address: SocketAddr, first_port: u16) -> Rank {
        if Some(address) == self.location.advertised {
            Rank::Advertised
        } else if self.location.hosts.contains(&address.ip())
            && address.port().wrapping_sub(first_port) < PORTS
        {
            Rank::Own
        } else {
            Rank::Other
        }
    }
}

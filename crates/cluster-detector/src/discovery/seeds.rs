//! A topology's seeds, and which of them each round tries.
//!
//! A seed is the address of a daemon that we ask for its members, and a *round* is one attempt at that. A round only
//! tries a few seeds, so a long list takes turns.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use crate::{PORTS, datagram::Endpoint, message::NodeId};

/// How many seeds one round tries. Any more take turns.
const SEEDS_PER_ROUND: usize = 4;

/// A seed's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seed {
    /// The address of its machine.
    pub ip: IpAddr,
    /// Its failure detector's port. Without one, any of the topology's daemons on that machine will do.
    pub port: Option<u16>,
}

/// The current seeds, and what their replies have told us.
#[derive(Debug, Default)]
pub(super) struct Seeds {
    pub(super) all: Vec<Seed>,
    /// The address and daemon of the seed that answered last. It's part of every round.
    pub(super) last: Option<(SocketAddr, NodeId)>,
    /// The address at which the local daemon has found itself among the seeds.
    pub(super) own_address: Option<SocketAddr>,
    /// A seed that has answered without knowing the topology.
    pub(super) stranger: Option<SocketAddr>,
}

impl Seeds {
    pub(super) fn contains(&self, address: SocketAddr) -> bool {
        self.all.iter().any(|seed| seed.ip == address.ip() && seed.port.is_none_or(|it| it == address.port()))
    }

    /// Whether the local daemon is one of its own seeds.
    pub(super) fn includes_local(&self) -> bool {
        self.own_address.is_some_and(|address| self.contains(address))
    }

    /// Returns where to send a round's request. While the daemon `is_searching`, one seed gets a more thorough try.
    pub(super) fn destinations(&self, first_port: u16, round: usize, is_searching: bool) -> Vec<Endpoint> {
        let seeds = take_turn(&self.all, SEEDS_PER_ROUND, round);
        let addresses = seeds.iter().map(|seed| SocketAddr::new(seed.ip, seed.port.unwrap_or(first_port)));
        let last = self.last.map(|(address, _)| address).filter(|address| self.contains(*address));
        let mut to = BTreeSet::from_iter(addresses.chain(last).map(Endpoint::udp));

        if is_searching {
            // Another daemon on the seed's machine may have the first port, and a firewall may drop UDP.
            for seed in take_turn(&self.all, 1, round) {
                let port = seed.port.unwrap_or(first_port);
                let count = if seed.port.is_some() { 1 } else { PORTS };
                to.extend(
                    (0..count).map(|offset| Endpoint::udp((seed.ip, port.saturating_add(offset)).into())),
                );
                to.insert(Endpoint::tcp((seed.ip, port).into()));
            }
        }
        Vec::from_iter(to)
    }
}

/// Returns the items whose turn it is in a round, each at most once.
pub(super) fn take_turn<T>(items: &[T], count: usize, round: usize) -> Vec<&T> {
    let first = round.wrapping_mul(count) % items.len().max(1);
    items.iter().cycle().skip(first).take(count.min(items.len())).collect()
}

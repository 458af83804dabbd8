//! A topology's seeds: which of them each round tries, and whose answer shows that the daemon has found its cluster.
//!
//! A seed is the address of a daemon that we ask for its members, and a *round* is one attempt at that. A round only
//! tries a few seeds, so a long list takes turns.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

use crate::{Detector, PORTS, datagram::PeerAddress, message::NodeId};

/// How many seeds a round tries while they answer. Each of them may send a whole member list.
const SEEDS_PER_ROUND: usize = 4;
/// How many a round tries after a miss. That gets through 256 dead entries before the seeds count as silent.
const SEEDS_PER_RETRY: usize = 16;

/// A seed's address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seed {
    /// The address of its machine. `None` while its host name doesn't resolve, which makes it a silent seed.
    pub ip: Option<IpAddr>,
    /// Its failure detector's port. Without one, any of the topology's daemons on that machine will do.
    pub port: Option<u16>,
    /// Whether its source lists it as ready. In a fixed list, every seed is.
    pub is_ready: bool,
}

/// The current seeds, and what their replies have told us.
#[derive(Debug, Default)]
pub(super) struct Seeds {
    pub(super) all: Vec<Seed>,
    /// See [`Protocol::set_seeds`](crate::Protocol::set_seeds).
    pub(super) is_reported: bool,
    /// The address and daemon of the seed that answered last. It's part of every round.
    pub(super) last: Option<(SocketAddr, NodeId)>,
    /// The address through which the local daemon has received its own request.
    pub(super) own_address: Option<SocketAddr>,
    /// A seed that has answered without knowing the topology.
    pub(super) stranger: Option<SocketAddr>,
}

/// How much a daemon's answer says about our place in the cluster, from least to most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AnswerRank {
    /// The local daemon.
    Own,
    /// Another daemon on this machine. It's behind the same firewall, and probably reads the same secret.
    Nearby,
    /// A node that its source doesn't list as ready. It may be part of the same faulty rollout.
    Unready,
    /// Any other daemon.
    Remote,
}

impl Seeds {
    pub(super) fn contains(&self, address: SocketAddr) -> bool {
        self.all
            .iter()
            .any(|seed| seed.ip == Some(address.ip()) && seed.port.is_none_or(|it| it == address.port()))
    }

    /// Whether the local daemon is one of its own seeds.
    pub(super) fn includes_local(&self, detector: &Detector) -> bool {
        self.all.iter().any(|seed| self.rank(detector, *seed) == AnswerRank::Own)
    }

    /// Whether a new node has to reach another daemon before it may serve, judging by the seeds alone.
    ///
    /// A source lists the nodes that exist, so a ready one among them proves that there is a cluster. A fixed list
    /// can't tell, so the seeds go first, and the others wait for them.
    pub(super) fn must_be_joined(&self, detector: &Detector) -> bool {
        if self.is_reported {
            self.all.iter().any(|seed| seed.is_ready && self.rank(detector, *seed) != AnswerRank::Own)
        } else {
            !self.includes_local(detector)
        }
    }

    /// Whether an answer from this address shows that we have found the cluster. It has to be as telling as the best
    /// seed's would be.
    pub(super) fn counts(&self, detector: &Detector, address: SocketAddr) -> bool {
        let entries = self.all.iter().filter(|seed| seed.ip == Some(address.ip()));
        let is_ready = entries.map(|seed| seed.is_ready).max().unwrap_or(true);
        let daemon = Seed { ip: Some(address.ip()), port: Some(address.port()), is_ready };
        self.rank(detector, daemon) >= self.best_rank(detector)
    }

    pub(super) fn best_rank(&self, detector: &Detector) -> AnswerRank {
        self.all.iter().map(|seed| self.rank(detector, *seed)).max().unwrap_or(AnswerRank::Own)
    }

    fn rank(&self, detector: &Detector, seed: Seed) -> AnswerRank {
        // Behind NAT, the machine doesn't know the address that it is listed under, until its own request comes back.
        let is_nearby = seed.ip.is_some_and(|ip| {
            detector.is_local_host(ip) || self.own_address.is_some_and(|own| own.ip() == ip)
        });
        let has_own_port = self.own_address.is_some_and(|own| seed.port.is_none_or(|it| it == own.port()));

        match is_nearby {
            true if has_own_port => AnswerRank::Own,
            true => AnswerRank::Nearby,
            false if seed.is_ready => AnswerRank::Remote,
            false => AnswerRank::Unready,
        }
    }

    /// Returns how many rounds it takes to try every seed once, after a miss.
    pub(super) fn rounds_per_pass(&self) -> u32 {
        u32::try_from(self.all.len().div_ceil(SEEDS_PER_RETRY)).unwrap_or(u32::MAX).max(1)
    }

    /// Returns where to send a round's request.
    pub(super) fn destinations(
        &self,
        first_port: u16,
        round: usize,
        is_retry: bool,
    ) -> BTreeSet<PeerAddress> {
        let seeds = take_turn(&self.all, if is_retry { SEEDS_PER_RETRY } else { SEEDS_PER_ROUND }, round);
        let addresses = seeds.iter().flat_map(|seed| seed.addresses(first_port, 1));
        let last = self.last.map(|(address, _)| address).filter(|address| self.contains(*address));
        addresses.chain(last).map(PeerAddress::udp).collect()
    }

    /// Returns more ways to reach the seeds. Another daemon on a seed's machine may have the first port, and a firewall
    /// may drop UDP.
    ///
    /// Each port costs a handshake, so only one seed gets them all. While the daemon `is_alone`, the round's other seeds
    /// get the likeliest ways too.
    pub(super) fn search(&self, first_port: u16, round: usize, is_alone: bool) -> Vec<PeerAddress> {
        let thorough = take_turn(&self.all, 1, round).into_iter().map(|seed| (seed, PORTS));
        let others = take_turn(&self.all, if is_alone { SEEDS_PER_RETRY } else { 0 }, round);

        let mut destinations = Vec::new();
        for (seed, ports) in thorough.chain(others.into_iter().map(|seed| (seed, 2))) {
            destinations.extend(seed.addresses(first_port, ports).map(PeerAddress::udp));
            destinations.extend(seed.addresses(first_port, 1).map(PeerAddress::tcp));
        }
        destinations
    }
}

impl Seed {
    /// Returns the seed's address with its own port, or else with this many of the usual ones.
    fn addresses(self, first_port: u16, count: u16) -> impl Iterator<Item = SocketAddr> {
        let usual = first_port..=first_port.saturating_add(count - 1);
        let ports = self.port.map_or(usual, |port| port..=port);
        ports.filter_map(move |port| Some(SocketAddr::new(self.ip?, port)))
    }
}

/// Returns the items whose turn it is in a round, each at most once.
pub(super) fn take_turn<T>(items: &[T], count: usize, round: usize) -> Vec<&T> {
    let first = round.wrapping_mul(count) % items.len().max(1);
    items.iter().cycle().skip(first).take(count.min(items.len())).collect()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::{Description, Options};

    /// Returns the seeds of the daemon at 10.0.0.1:7950. A seed that isn't ready is marked with `?`.
    fn seeds(list: &str) -> Seeds {
        let seed = |text: &str| {
            let address = text.trim_end_matches('?');
            let (ip, port) =
                address.split_once(':').map_or((address, None), |(ip, port)| (ip, port.parse().ok()));
            Seed { ip: ip.parse().ok(), port, is_ready: !text.ends_with('?') }
        };
        let all = Vec::from_iter(list.split(' ').map(seed));
        Seeds { all, own_address: "10.0.0.1:7950".parse().ok(), ..Seeds::default() }
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "there is no other way to create an instant")]
    fn an_answer_counts_unless_a_seed_could_give_a_better_one() {
        let options = Options { timeout: Duration::from_secs(1), port: 7950, seed: 1 };
        let mut detector = Detector::new(options, Description::of_watcher(), Instant::now());
        detector.set_local_hosts(["10.0.0.1", "10.8.0.1"].map(|ip| ip.parse().unwrap()).into());

        for (list, from, counts) in [
            ("10.0.0.1", "10.0.0.1:7951", true),
            ("10.0.0.1 127.0.1.1", "10.0.0.1:7950", true),
            ("10.0.0.1:7950 10.0.0.1:7951", "10.0.0.1:7950", false),
            ("10.0.0.1:7950 10.0.0.1:7951", "10.0.0.1:7951", true),
            ("10.0.0.1 10.0.0.2", "10.0.0.1:7951", false),
            ("10.0.0.1 10.0.0.2", "10.8.0.1:7951", false),
            ("10.0.0.1 10.0.0.2", "127.0.0.1:7951", false),
            ("10.0.0.1 10.0.0.2", "10.0.0.2:7950", true),
            ("10.0.0.1 10.0.0.2", "10.0.0.3:7950", true),
            ("10.0.0.1 unresolved.example", "10.0.0.1:7950", false),
            ("10.0.0.2? 10.0.0.3", "10.0.0.2:7950", false),
            ("10.0.0.2? 10.0.0.3?", "10.0.0.2:7950", true),
        ] {
            assert_eq!(seeds(list).counts(&detector, from.parse().unwrap()), counts, "{from} with {list}");
        }
    }
}

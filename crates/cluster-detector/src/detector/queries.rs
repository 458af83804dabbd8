//! What the detector's users can read.

use std::{
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use cluster_core::{NodeName, Suspicion};

use super::{Detector, namesakes::NameConflict, probing::Probe};
use crate::{
    datagram::PeerAddress,
    message::{Description, Message, NodeId},
    options::Options,
    peer::Peer,
    peers::Peers,
    route::PingScope,
};

impl Detector {
    /// Returns the name of the local node.
    #[must_use]
    pub fn name(&self) -> &NodeName {
        self.context.local.name()
    }

    /// Whether a member answers.
    #[must_use]
    pub fn is_alive(&self, name: &NodeName) -> bool {
        self.peers().named(name).is_some_and(Peer::is_alive)
    }

    /// Returns the evidence that a member is dead, until it answers again.
    #[must_use]
    pub fn suspicion(&self, name: &NodeName) -> Option<&Suspicion> {
        Some(&self.peers().named(name)?.death()?.suspicion)
    }

    /// Returns the addresses of the members that answer.
    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.peers().alive_peers().filter_map(|peer| peer.route.address())
    }

    /// Returns the address of a member's daemon. Unless the member has answered, it is the first one to try.
    #[must_use]
    pub fn address(&self, name: &NodeName) -> Option<SocketAddr> {
        let route = &self.peers().named(name)?.route;
        route.destinations(self.options().port, PingScope::Addresses).first().copied()
    }

    /// Returns the members that answer by TCP, and not by UDP.
    pub fn without_udp(&self) -> impl Iterator<Item = &NodeName> {
        self.peers().alive_peers().filter(|peer| peer.route.lacks_udp()).map(|peer| &peer.name)
    }

    /// Returns the members that have only answered through witnesses for a while, as they do across a firewall.
    pub fn relayed(&self, now: Instant) -> impl Iterator<Item = &NodeName> {
        self.peers().alive_peers().filter(move |peer| peer.is_relayed(now)).map(|peer| &peer.name)
    }

    /// Whether a member is one of the [`relayed`](Self::relayed) ones.
    #[must_use]
    pub fn is_relayed(&self, name: &NodeName, now: Instant) -> bool {
        self.peers().named(name).is_some_and(|peer| peer.is_relayed(now))
    }

    /// Whether an address belongs to this machine.
    #[must_use]
    pub fn is_local_host(&self, host: IpAddr) -> bool {
        host.is_loopback() || self.context.local.hosts.contains(&host)
    }

    /// Whether messages for some members also go out by TCP, because UDP doesn't seem to reach them.
    #[must_use]
    pub fn uses_tcp(&self) -> bool {
        self.context.is_udp_blocked() || self.peers().alive_peers().any(|peer| peer.route.may_lack_udp())
    }

    /// Returns the names that two running daemons use, as far as this one has heard from both, or has lost its own name.
    pub(crate) fn name_conflicts(&self) -> impl Iterator<Item = &NameConflict> {
        self.namesakes.conflicts()
    }

    /// Returns a hash of what the daemon says about its own node and its services.
    #[must_use]
    pub fn description_version(&self) -> u64 {
        self.context.local.version
    }

    /// Returns what the detector says about the local node.
    #[must_use]
    pub fn description(&self) -> &Description {
        &self.context.local.description
    }

    pub(crate) fn id(&self) -> NodeId {
        self.context.local.id
    }

    pub(crate) fn is_watcher(&self) -> bool {
        self.context.local.is_watcher
    }

    /// Whether we sent a message ourselves.
    pub(crate) fn is_own(&self, message: &Message) -> bool {
        self.context.local.has_sent(message)
    }

    pub(crate) fn options(&self) -> Options {
        self.context.options
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.context.peers
    }

    /// Returns the daemons that get our news without being living members, such as watchers.
    pub(crate) fn subscribers(&self) -> impl Iterator<Item = PeerAddress> {
        self.news.subscribers.destinations()
    }

    /// Returns how long a peer may take to answer a request, whether it's far away or we're overloaded.
    pub(crate) fn answer_time(&self, peer: &Peer) -> Duration {
        self.probing.retry_time(&self.context).max(2 * peer.round_trip())
    }

    /// Whether replies in general are late, so that a missing one says little about its path.
    pub(crate) fn is_overloaded(&self) -> bool {
        self.probing.is_stretched(&self.context)
    }

    /// Returns when we last heard from any member.
    pub(crate) fn received_at(&self) -> Instant {
        self.received_at
    }

    /// Whether a probe of a peer is running, or its first one is still queued.
    pub(crate) fn is_probing(&self, id: NodeId) -> bool {
        self.probing.is_running(id) || self.peers().get(id).is_some_and(Peer::is_new)
    }

    /// Whether a peer's machine has answered the current probe.
    pub(crate) fn has_reached_machine(&self, id: NodeId) -> bool {
        self.probing.get(id).is_some_and(Probe::has_reached_machine)
    }

    pub(crate) fn has_left(&self) -> bool {
        self.leaving.goodbye.is_some()
    }

    /// Whether some copies of the goodbye have yet to go out.
    pub(crate) fn is_saying_goodbye(&self) -> bool {
        self.leaving.goodbye.as_ref().is_some_and(|goodbye| !goodbye.is_complete())
    }

    /// Returns the number that a ping would have now.
    #[cfg(any(test, fuzzing))]
    pub(crate) fn ping_number(&self, now: Instant) -> crate::ping_number::PingNumber {
        self.context.clock.number(now)
    }
}

//! The work that the controller hands to its driver.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use cluster_core::{Event, HoldName, LocalKey, NodeName, Snapshot, TopologyName};
use cluster_detector::{Lookup, NodeId, SavedPeers, Transmit};
use cluster_types::Secret;

use crate::{
    check::{Application, HealthCheck},
    desired::Sources,
    roles::RoleChecks,
};

/// The recent peers of each topology with seeds.
pub type Peers = BTreeMap<TopologyName, SavedPeers>;

/// Work for whoever runs the controller, to be done in order.
#[derive(Debug)]
pub enum Output {
    /// Publish these events, if there are any, and the snapshot that they lead to.
    Publish(Vec<Event>, Snapshot),
    /// Publish what this snapshot has besides its members, which are the saved ones until their events follow.
    PublishRestored(Snapshot),
    /// Save these fingerprints with the next event.
    SaveSources(Sources),
    /// Store a hold, or cancel it if there is no reason.
    SaveHold(HoldName, Option<String>),
    /// Remove a hold that has got another name, once all earlier ones are stored.
    RetireHold(HoldName),
    /// Start this health check, in place of any that runs for the node.
    RunCheck(LocalKey, Arc<dyn HealthCheck>, Application),
    /// Tell the running check about the application.
    UpdateCheck(LocalKey, Application),
    /// Stop the health check.
    StopCheck(LocalKey),
    /// Check one last time, and answer with [`Input::LastCheck`](super::Input::LastCheck).
    RunLastCheck(LocalKey, Arc<dyn HealthCheck>),
    /// Start these role checks, in place of any that run for the node. It has had the named roles so far.
    RunRoleChecks(LocalKey, RoleChecks, BTreeSet<String>),
    /// Work for the failure detector.
    Detector(DetectorOutput),
    /// Save the peers one last time, and wait for that before exiting.
    SaveLastPeers(Peers),
    /// Close the failure detector's port, so that we don't look frozen to the others.
    ClosePort,
    /// The plugins have exited, and nothing follows.
    Stopped,
}

/// What the failure detector needs from the machine.
#[derive(Debug)]
pub enum DetectorOutput {
    /// Send a datagram.
    Transmit(Transmit),
    /// Find out within this time whether a port is open. It's safe to skip that, because the probe asks again.
    TestPort(NodeId, SocketAddr, Duration),
    /// Look up host names. Each lookup needs an answer, even an empty one.
    LookUp(HostLookup),
    /// Find out which of a member's addresses work.
    TestAddresses(AddressTest),
    /// Have the Erlang node test its connections within this time.
    TestConnections(Duration),
    /// Have the Erlang node close these connections.
    CloseConnections(Vec<NodeName>),
    /// Drop the waiting datagrams unread.
    DiscardDatagrams,
    /// Read these secrets, now and at each refresh.
    ReadSecrets(Vec<Secret>),
    /// Save the peers.
    SavePeers(Peers),
    /// Do what is due every few seconds. The detector sends to these addresses.
    Refresh(BTreeSet<IpAddr>),
}

/// A request to find the IP addresses of a member or a seed.
#[derive(Debug)]
pub struct HostLookup {
    pub(super) lookup: Lookup,
    pub(super) is_seed: bool,
}

/// A request to try a TCP connection to each address of a member.
#[derive(Debug)]
pub struct AddressTest {
    /// The member.
    pub name: NodeName,
    /// Its IP addresses, each with its application's port.
    pub addresses: BTreeMap<IpAddr, Option<u16>>,
    /// Where its daemon answers.
    pub daemon: SocketAddr,
    /// Further addresses that count as unreachable without a test, because this machine has them too.
    pub shadowed: Vec<IpAddr>,
}

impl HostLookup {
    /// Returns the host names and IP addresses, in order of preference.
    pub fn hosts(&self) -> &[String] {
        &self.lookup.hosts
    }
}

//! Everything that can happen to the controller.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
};

use cluster_core::{
    Explanation, Forgotten, LocalKey, NodeName, NodeUpdate, PortState, SecretHolder, UpdatedNode,
};
use cluster_detector::{ConnectionTest, NodeId, PeerAddress};
use cluster_types::Secret;
use tokio::sync::oneshot;

use super::{local_node::UpdateError, output::HostLookup};
use crate::{
    check::CheckEvent, desired::DesiredState, error::StartError, holds::Holds, net::Interfaces,
    roles::RoleResult,
};

/// Something that has happened.
#[derive(Debug)]
pub enum Input<'a> {
    /// All datagrams that were waiting have been passed in, so the deadlines that have passed now count.
    Timeout,
    /// Plugins have sent something, and have woken [`Start::waker`](super::Start::waker).
    Plugins,
    /// A request from a handle.
    Command(Command),
    /// Whether the application says that it's ready.
    Ready(bool),
    /// News from a node's running health check.
    Check(LocalKey, CheckEvent),
    /// Whether the application has passed [`Output::RunLastCheck`](super::Output::RunLastCheck).
    LastCheck(LocalKey, bool),
    /// News from a running role check.
    Role(LocalKey, RoleResult),
    /// The process was paused, so roles may have moved without it noticing. This has to come before any datagram, or the
    /// answer would claim them.
    Paused,
    /// This machine's addresses, every few seconds.
    Interfaces(Interfaces),
    /// Something for the failure detector.
    Detector(DetectorInput<'a>),
    /// The engine is asked to stop. Only the first request counts.
    Stop(Stop),
}

/// A datagram, or the result of a [`DetectorOutput`](super::DetectorOutput).
pub enum DetectorInput<'a> {
    /// A datagram has arrived.
    Datagram(PeerAddress, &'a [u8]),
    /// More datagrams are waiting after a batch of this size. It takes the place of [`Input::Timeout`], since a missing
    /// answer may be among them.
    Backlog(usize),
    /// A port has answered.
    Port(NodeId, PortState),
    /// The addresses that a lookup has found.
    Lookup(HostLookup, Vec<IpAddr>),
    /// What a test of a member's addresses has found.
    AddressTest(NodeName, AddressOutcome),
    /// What the Erlang node says about its connections, or `None` if it couldn't test them.
    ConnectionTest(Option<ConnectionTest>),
    /// The secrets' current values.
    Secrets(Vec<String>),
}

/// The result of an [`AddressTest`](super::AddressTest).
#[derive(Debug)]
pub enum AddressOutcome {
    /// Some path to the machine has worked throughout. Has each address, with whether it works.
    Tested(BTreeMap<IpAddr, bool>),
    /// Nothing has answered, not even at the detector's address.
    Silence,
    /// No path has worked both times. The machine may have died or been paused, which is for the detector to decide.
    Inconclusive,
}

/// What the other nodes are told when the engine stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// The node leaves if it exits with the engine, is about to exit, or fails a final check.
    Automatic,
    /// The node leaves no matter what.
    Leave,
    /// Nothing is announced.
    Restart,
}

/// A request to the controller. Those that need an answer carry a channel for it.
#[derive(Debug)]
pub enum Command {
    /// Checks that the controller is responsive.
    Ping(oneshot::Sender<()>),
    /// Explains a member's state.
    Explain(NodeName, oneshot::Sender<Option<Explanation>>),
    /// Returns the versions of the daemons that the failure detector reaches.
    Versions(oneshot::Sender<BTreeMap<NodeName, String>>),
    /// Asks the other daemons for their secrets: all of them if the survey `is_new`, otherwise those that haven't
    /// answered. Returns the answers so far, and whether some are still awaited.
    Secrets {
        /// Whether earlier answers are discarded.
        is_new: bool,
        /// Where the answer goes.
        answer: oneshot::Sender<(Vec<SecretHolder>, bool)>,
    },
    /// Returns whether the failure detector runs with exactly these secrets.
    UsesSecrets(Vec<String>, oneshot::Sender<bool>),
    /// Removes a member that is gone.
    Forget(NodeName, oneshot::Sender<Option<Forgotten>>),
    /// Drains or holds a local node, or changes its attributes.
    UpdateNode {
        /// The node.
        key: LocalKey,
        /// What to change.
        update: NodeUpdate,
        /// For a drain, the sockets that the application is listening on.
        sockets: Option<BTreeSet<u64>>,
        /// Where the answer goes.
        answer: oneshot::Sender<Result<UpdatedNode, UpdateError>>,
    },
    /// Replaces the machine's holds.
    SetHolds(Holds),
    /// Reports whether the parent process has stopped sending keep-alives.
    SetFrozen(bool),
    /// Reports the visible Erlang connections of the parent process.
    SetVisibleNodes(BTreeSet<NodeName>),
    /// Replaces the cluster's secrets.
    SetSecrets(Vec<Secret>, oneshot::Sender<Result<(), StartError>>),
    /// Asks whether `Apply` would succeed.
    CheckChange(Box<DesiredState>, oneshot::Sender<Result<(), StartError>>),
    /// Switches to a new state.
    Apply(Box<DesiredState>, oneshot::Sender<Result<(), StartError>>),
}

impl fmt::Debug for DetectorInput<'_> {
    /// Omits the content, which may be a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DetectorInput")
    }
}

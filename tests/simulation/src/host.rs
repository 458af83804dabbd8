//! A machine with its application, and the daemon next to it. This is the truth of the simulation.

use std::{collections::BTreeMap, net::Ipv4Addr, time::Duration};

use cluster_core::{Node, NodeName, PortState, Snapshot, TopologyName, membership::OperationId};
use cluster_detector::{NodeId, Protocol, SavedPeers, Transport};

use crate::{clock::Clock, daemon::Daemon};

#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) name: NodeName,
    pub(crate) address: Ipv4Addr,
    pub(crate) clock: Clock,
    pub(crate) has_power: bool,
    pub(crate) daemon: Option<Daemon>,
    /// The failure detector of a daemon that has stopped, while it is still saying goodbye.
    pub(crate) leaving: Option<Protocol>,
    /// Members in the state directory when the last daemon ended.
    pub(crate) saved: Snapshot,
    /// Recent peers in the state directory.
    pub(crate) saved_peers: BTreeMap<TopologyName, SavedPeers>,
    /// Whether another start has taken over the name. Sources then do not list this machine.
    pub(crate) is_replaced: bool,
    pub(crate) application: Application,
    /// Number of the daemon's start. Inputs for an earlier start are dropped.
    pub(crate) start: u64,
    /// Since when the daemon is frozen, with the inputs that wait for it.
    pub(crate) frozen: Option<(Duration, Vec<Input>)>,
    pub(crate) sent: u64,
    pub(crate) received: u64,
}

/// The start of a node.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Application {
    pub(crate) incarnation: u64,
    pub(crate) is_failing: bool,
    pub(crate) is_draining: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct Datagram {
    pub(crate) from: Ipv4Addr,
    pub(crate) content: std::sync::Arc<[u8]>,
}

/// Input of a daemon.
#[derive(Debug)]
pub(crate) enum Input {
    Datagram(Datagram),
    /// A datagram of the failure detector, and the result of one of its connections.
    Probe(Transport, Datagram),
    Port(NodeId, PortState),
    Timeout,
    Connected {
        operation: OperationId,
        other: usize,
    },
    ConnectionChanged {
        other: usize,
    },
    Poll,
    Answer(Option<Vec<Node>>),
}

impl Host {
    pub(crate) fn new(name: NodeName, address: Ipv4Addr, clock: Clock) -> Self {
        Self {
            name,
            address,
            clock,
            has_power: true,
            daemon: None,
            leaving: None,
            saved: Snapshot::default(),
            saved_peers: BTreeMap::new(),
            is_replaced: false,
            application: Application::default(),
            start: 0,
            frozen: None,
            sent: 0,
            received: 0,
        }
    }

    /// Returns the node as a source lists it.
    pub(crate) fn node(&self) -> Node {
        Node::new(self.name.clone()).address(&self.address.to_string())
    }
}

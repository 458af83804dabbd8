//! A machine with its application, and the daemon next to it. This is the truth of the simulation.

use std::{collections::BTreeMap, net::Ipv4Addr, time::Duration};

use cluster_core::{Node, NodeName, PortState};
use cluster_detector::{NodeId, Transport};

use crate::{
    clock::Clock,
    daemon::{Daemon, SavedState},
};

#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) name: NodeName,
    pub(crate) address: Ipv4Addr,
    pub(crate) clock: Clock,
    pub(crate) has_power: bool,
    /// The daemon's process, until it has exited.
    pub(crate) process: Option<Daemon>,
    /// The state directory, as the last daemon has left it.
    pub(crate) saved: SavedState,
    /// Whether another start has taken over the name. Sources then do not list this machine.
    pub(crate) is_replaced: bool,
    pub(crate) application: Application,
    /// The services in the daemon's config file, by number, each with whether it fails its check.
    pub(crate) services: BTreeMap<usize, bool>,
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
    DetectorPacket(Transport, Datagram),
    Port(NodeId, PortState),
    Timeout,
    /// An operator begins or cancels a drain.
    Drain(bool),
    Connected {
        operation: u64,
        other: usize,
    },
    ConnectionChanged {
        other: usize,
    },
    Poll,
    Answer(Option<Vec<Node>>),
    /// The scripted source gives a new strategy its first lists.
    Replay,
}

impl Host {
    pub(crate) fn new(name: NodeName, address: Ipv4Addr, clock: Clock) -> Self {
        Self {
            name,
            address,
            clock,
            has_power: true,
            process: None,
            saved: SavedState::default(),
            is_replaced: false,
            application: Application::default(),
            services: BTreeMap::new(),
            start: 0,
            frozen: None,
            sent: 0,
            received: 0,
        }
    }

    /// Returns the daemon, unless it has begun to stop.
    pub(crate) fn daemon(&self) -> Option<&Daemon> {
        self.process.as_ref().filter(|daemon| !daemon.controller.is_stopping())
    }

    /// Returns the node as a source lists it.
    pub(crate) fn node(&self) -> Node {
        Node::new(self.name.clone()).address(&self.address.to_string())
    }
}

//! Finds an unreachable machine that has returned without its daemon, as after a rollback to libcluster.
//!
//! Such a peer is `stopped`, so that a connection keeps it up. That must not be a connection from before the outage,
//! because the machine may have started again.

use cluster_core::{Liveness, NodeName, Observation};

use super::Detector;
use crate::{message::NodeId, output::Output, peers::ConnectionAge, probe::PortState};

impl Detector {
    /// Sets whether a connector of the local node holds a connection to a member.
    pub fn set_connected(&mut self, name: &NodeName, is_connected: bool) {
        let id = NodeId::of(name);
        self.peers.get_mut(id).into_iter().for_each(|peer| peer.set_connected(is_connected));
        self.test_port_of_unreachable(id, ConnectionAge::New);
    }

    /// Tests the port of a peer, if it is unreachable and has this connection.
    pub(crate) fn test_port_of_unreachable(&mut self, id: NodeId, connection: ConnectionAge) {
        let peer = self.peers.get(id).filter(|peer| peer.is_unreachable() && peer.connection == connection);
        if let Some(address) = peer.and_then(|peer| self.address(&peer.name)) {
            self.outputs.push_back(Output::Connect(id, address));
        }
    }

    pub(super) fn handle_port_of_unreachable(&mut self, id: NodeId, port: PortState) {
        let peer =
            self.peers.get(id).filter(|peer| peer.is_unreachable() && peer.connection != ConnectionAge::Old);
        if let (Some(peer), PortState::Closed) = (peer, port) {
            let dead = Observation::Dead { conclusion: Liveness::Stopped, incarnation: peer.incarnation };
            self.observe(id, Liveness::Stopped, 0, dead);
        }
    }
}

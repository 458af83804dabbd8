//! Work that the failure detector requests.

use std::net::SocketAddr;

use cluster_core::{NodeName, Observation};
use cluster_datagram::Endpoint;

use crate::message::{Message, NodeId};

/// Work that a [`Detector`](crate::Detector) requests.
#[derive(Debug)]
pub enum Output {
    /// Send a message to each of these addresses.
    Send(Vec<Endpoint>, Message),
    /// Open a TCP connection, and pass the result to
    /// [`Detector::handle_port`](crate::Detector::handle_port). A time-out is no result.
    Connect(NodeId, SocketAddr),
    /// Pass this to [`Membership::handle_observation`](cluster_core::Membership::handle_observation).
    Observed(NodeName, Observation),
}

//! Source or destination of a datagram.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// Protocol that carries a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Transport {
    /// The usual protocol.
    Udp,
    /// The fallback if UDP does not pass. Each datagram follows its length, a big-endian `u16`.
    Tcp,
}

/// Source or destination of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Endpoint {
    /// IP address and port. For an accepted TCP connection, the port only identifies the connection.
    pub address: SocketAddr,
    /// Protocol of that port.
    pub transport: Transport,
}

impl Endpoint {
    /// Returns the UDP port at an address.
    #[must_use]
    pub const fn udp(address: SocketAddr) -> Self {
        Self { address, transport: Transport::Udp }
    }

    /// Returns the TCP port at an address.
    #[must_use]
    pub const fn tcp(address: SocketAddr) -> Self {
        Self { address, transport: Transport::Tcp }
    }
}

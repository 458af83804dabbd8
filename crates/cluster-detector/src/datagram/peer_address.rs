//! Where a datagram comes from or goes to.

use std::net::SocketAddr;

use minicbor::{Decode, Encode};

/// Maximum size of a datagram. It fits in one packet on any path that can carry IPv6, as in
/// [QUIC](https://www.rfc-editor.org/rfc/rfc9000#section-14).
pub const DATAGRAM_BYTES_MAX: usize = 1_200;

/// Protocol that carries a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum Transport {
    /// The usual protocol.
    #[n(0)]
    Udp,
    /// The fallback for when UDP is blocked. Each datagram is prefixed with its length as a big-endian `u16`.
    #[n(1)]
    Tcp,
}

/// Source or destination of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(map)]
pub struct PeerAddress {
    /// IP address and port. For an accepted TCP connection, the port only identifies the connection.
    #[n(0)]
    pub address: SocketAddr,
    /// Protocol of that port.
    #[n(1)]
    pub transport: Transport,
}

impl PeerAddress {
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

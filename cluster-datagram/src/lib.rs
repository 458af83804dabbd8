//! Datagrams between daemons. The failure detector and gossip share this code.
//!
//! A recorded datagram must have no effect, and wall clocks cannot be trusted. So a sender first answers a
//! challenge. Each further datagram has a counter, which a sliding window accepts once.
//!
//! - [`Sessions`] are for datagrams to one daemon. The challenge is a handshake, which gives keys to both sides.
//! - [`Neighbours`] are for datagrams to all daemons, which have one key.
//! - [`SpareSocket`] sends while dead machines fill the buffer of a socket. Only this type does I/O.

mod endpoint;
mod neighbours;
mod session;
mod spare;
mod version;
mod window;

pub use self::{
    endpoint::{Endpoint, Transport},
    neighbours::{Freshness, Header, Neighbours, ReplyTo},
    session::{Rejection, Sessions},
    spare::SpareSocket,
    version::Version,
};

/// Maximum size of a datagram. It fits in one packet on each path that can carry IPv6, as in
/// [QUIC](https://www.rfc-editor.org/rfc/rfc9000#section-14).
pub const DATAGRAM_BYTES_MAX: usize = 1_200;

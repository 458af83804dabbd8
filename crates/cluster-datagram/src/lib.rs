//! Datagrams between the failure detectors of two daemons.
//!
//! A recorded datagram must have no effect, and wall clocks cannot be trusted. So two daemons begin with a
//! handshake. Each further datagram has a counter, which a sliding window accepts once.
//!
//! - [`Sessions`] has the handshakes, and encrypts the messages.
//! - [`SpareSocket`] sends while dead machines fill the buffer of a socket. Only this type does I/O.

mod endpoint;
mod session;
mod spare;
mod version;
mod window;

pub use self::{
    endpoint::{Endpoint, Transport},
    session::{Rejection, Sessions},
    spare::SpareSocket,
    version::Version,
};

/// Maximum size of a datagram. It fits in one packet on each path that can carry IPv6, as in
/// [QUIC](https://www.rfc-editor.org/rfc/rfc9000#section-14).
pub const DATAGRAM_BYTES_MAX: usize = 1_200;

//! Encrypted datagrams between the failure detectors of two daemons.
//!
//! Replaying a recorded datagram must have no effect, and we can't trust wall clocks. Two daemons therefore start
//! with a handshake, after which each datagram carries a counter that a sliding window accepts only once.

mod peer_address;
mod session;
mod version;
mod window;

pub use self::{
    peer_address::{DATAGRAM_BYTES_MAX, PeerAddress, Transport},
    session::{Received, Rejection, Sessions, Transmit},
    version::Version,
};

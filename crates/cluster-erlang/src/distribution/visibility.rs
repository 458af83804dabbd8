//! Tells hidden nodes from visible ones, by the flags in the first half of a handshake.

use std::net::SocketAddr;

use tokio::net::TcpStream;

use super::{
    flags::Flags,
    handshake::{HandshakeError, request_flags},
};

/// Asks a node whether it is hidden. Returns `None` if there was no answer this time, so it's worth asking again.
pub async fn is_hidden(at: SocketAddr, query_name: &str) -> Option<bool> {
    let mut stream = TcpStream::connect(at).await.ok()?;
    match request_flags(&mut stream, query_name).await {
        Ok(flags) => Some(!flags.has(Flags::PUBLISHED)),
        Err(HandshakeError::Nok) => None,
        // The node will never answer: it uses TLS, predates OTP 23, or refuses us.
        Err(_) => Some(false),
    }
}

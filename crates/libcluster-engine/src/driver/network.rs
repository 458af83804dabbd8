//! Carries the failure detector's datagrams over UDP and TCP.

use std::{io, net::SocketAddr};

use cluster_detector::{DATAGRAM_BYTES_MAX, PeerAddress, Transmit, Transport};

use super::{socket::Sockets, streams::Streams};
use crate::platform;

/// How many datagrams are read before their answers are sent.
pub(super) const BATCH_DATAGRAMS_MAX: usize = 64;
/// How many batches are discarded at a time. It's more than the receive buffer holds, and only limits a flood.
const DISCARDED_BATCHES_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Network {
    sockets: Sockets,
    streams: Streams,
    /// Datagrams that arrived over TCP.
    streamed: Vec<(SocketAddr, Vec<u8>)>,
    /// Whether to accept connections. After an error such as too many open files, accepting pauses until
    /// [`Network::resume_accepting`].
    is_accepting: bool,
}

impl Network {
    pub(super) fn new(sockets: Sockets) -> Self {
        Self { sockets, streams: Streams::new(), streamed: Vec::new(), is_accepting: true }
    }

    /// Waits until [`Network::receive`] may have a datagram. Cancel safe.
    pub(super) async fn ready(&mut self) {
        tokio::select! {
            _ready = self.sockets.udp.readable() => {}
            () = self.streams.receive(&mut self.streamed) => {}
            accepted = self.sockets.tcp.accept(), if self.is_accepting => match accepted {
                Ok((stream, from)) => self.streams.accept(stream, from),
                // An aborted connection is that client's problem. Any other error would recur in a busy loop.
                Err(error) => self.is_accepting = error.kind() == io::ErrorKind::ConnectionAborted,
            },
        }
    }

    /// Passes the waiting datagrams to `handle`, and returns whether there may be more.
    pub(super) fn receive(&mut self, mut handle: impl FnMut(PeerAddress, &[u8])) -> bool {
        for (from, datagram) in std::mem::take(&mut self.streamed) {
            handle(PeerAddress::tcp(from), &datagram);
        }

        receive_batch(|buffer| self.sockets.udp.try_recv_from(buffer), handle)
    }

    /// Drops the waiting UDP datagrams, and calls `count` for each.
    pub(super) fn discard(&self, mut count: impl FnMut()) {
        for _ in 0..DISCARDED_BATCHES_MAX {
            let has_more = receive_batch(|buffer| self.sockets.udp.try_recv_from(buffer), |_, _| count());
            if !has_more {
                return;
            }
        }
    }

    /// Sends a datagram without blocking, and returns whether that worked. If the main socket's buffer is full,
    /// `for_spare` has to rewrite it for the spare socket.
    pub(super) fn send(
        &mut self,
        transmit: Transmit,
        for_spare: impl FnOnce(Transmit) -> Option<Vec<u8>>,
    ) -> bool {
        let PeerAddress { address, transport } = transmit.to;
        if transport == Transport::Tcp {
            return self.streams.send(transmit.datagram, address);
        }

        match self.sockets.send(&transmit.datagram, address) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => for_spare(transmit)
                .is_some_and(|datagram| self.sockets.send_from_spare(&datagram, address).is_ok()),
            result => result.is_ok(),
        }
    }

    /// Accepts connections again after an error. Call it every few seconds.
    pub(super) fn resume_accepting(&mut self) {
        self.is_accepting = true;
    }
}

/// Passes a batch of UDP datagrams to `handle`, and returns whether there may be more.
fn receive_batch(
    mut try_recv_from: impl FnMut(&mut [u8]) -> io::Result<(usize, SocketAddr)>,
    mut handle: impl FnMut(PeerAddress, &[u8]),
) -> bool {
    // The extra byte makes an oversized datagram recognizable, instead of silently cutting it off.
    let mut buffer = [0; DATAGRAM_BYTES_MAX + 1];
    for _ in 0..BATCH_DATAGRAMS_MAX {
        match try_recv_from(&mut buffer) {
            Ok((bytes, from)) => handle(PeerAddress::udp(from), buffer.get(..bytes).unwrap_or_default()),
            // If we stopped here, the timers would run before we had read the acks that are queued behind it.
            Err(error) if platform::concerns_one_datagram(&error) => {}
            Err(_) => return false,
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Wine reports neither error, so this plays the part of Windows.
    #[test]
    fn an_ack_is_read_even_if_windows_reports_a_closed_port_or_an_oversized_datagram_first() {
        let peer = SocketAddr::from(([10, 0, 0, 2], 7950));
        let mut results = [
            Err(io::Error::from_raw_os_error(10_054)),
            Err(io::Error::from_raw_os_error(10_040)),
            Ok((3, peer)),
            Err(io::ErrorKind::WouldBlock.into()),
        ]
        .into_iter();

        let mut senders = Vec::new();
        let has_more = receive_batch(|_| results.next().unwrap(), |from, _| senders.push(from));

        assert_eq!(senders, [PeerAddress::udp(peer)]);
        assert!(!has_more);
    }
}

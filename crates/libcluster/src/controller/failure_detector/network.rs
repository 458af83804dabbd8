//! Carries the failure detector's messages in encrypted sessions over UDP and TCP.

use std::{io, net::SocketAddr, sync::Arc, time::Instant};

use cluster_detector::{DATAGRAM_BYTES_MAX, Endpoint, Message, Rejection, Sessions, Transport};

use super::{socket::Sockets, streams::Streams};
use crate::{
    clock,
    counters::{Counters, DatagramResult},
};

/// How many datagrams are read before their answers are sent.
pub(super) const BATCH_DATAGRAMS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Network {
    sockets: Sockets,
    streams: Streams,
    pub(super) sessions: Sessions,
    /// Datagrams that arrived over TCP.
    streamed: Vec<(SocketAddr, Vec<u8>)>,
    /// Whether to accept connections. After an error such as too many open files, accepting pauses until the
    /// next [`Network::retain`].
    is_accepting: bool,
    counters: Option<Arc<Counters>>,
}

impl Network {
    /// Creates a network that has no secrets yet. `public_port` is the port at which others reach the
    /// sockets.
    pub(super) fn new(
        sockets: Sockets,
        cluster: &str,
        public_port: u16,
        counters: Option<Arc<Counters>>,
    ) -> Self {
        let sessions = Sessions::new(cluster, public_port, fastrand::u64(..));
        Self {
            sockets,
            streams: Streams::new(),
            sessions,
            streamed: Vec::new(),
            is_accepting: true,
            counters,
        }
    }

    /// Waits until [`Network::receive`] may have a message. Cancel safe.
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

    /// Passes the waiting messages to `handle`, and returns whether there may be more.
    pub(super) fn receive(&mut self, mut handle: impl FnMut(Endpoint, Message)) -> bool {
        for (from, datagram) in std::mem::take(&mut self.streamed) {
            self.open(Endpoint::tcp(from), &datagram, &mut handle);
        }

        // The extra byte makes an oversized datagram recognizable, instead of silently cutting it off.
        let mut buffer = [0; DATAGRAM_BYTES_MAX + 1];
        for _ in 0..BATCH_DATAGRAMS_MAX {
            let Ok((bytes, from)) = self.sockets.udp.try_recv_from(&mut buffer) else { return false };
            self.open(Endpoint::udp(from), buffer.get(..bytes).unwrap_or_default(), &mut handle);
        }
        true
    }

    /// Decrypts and decodes a datagram, and counts the outcome.
    fn open(&mut self, from: Endpoint, datagram: &[u8], handle: &mut impl FnMut(Endpoint, Message)) {
        let result = match self.sessions.receive(from, datagram, clock::now().instant) {
            Ok(Some((from, message))) => match Message::decode(&message) {
                Some(message) if message.is_known() => {
                    handle(from, message);
                    DatagramResult::Accepted
                }
                Some(_) => DatagramResult::UnknownMessage,
                None => DatagramResult::Unreadable,
            },
            Err(Rejection::UnsupportedVersion) => DatagramResult::UnsupportedVersion,
            Ok(None) | Err(Rejection::LateResponse) => DatagramResult::Handshake,
            Err(Rejection::Unreadable) => DatagramResult::Unreadable,
            Err(Rejection::Duplicate) => DatagramResult::Duplicate,
            Err(Rejection::UnknownSession) => DatagramResult::UnknownSession,
        };
        if let Some(counters) = &self.counters {
            counters.datagram(result);
        }
    }

    /// Queues a message for the next [`Network::flush`].
    pub(super) fn send(&mut self, destinations: &[Endpoint], message: &Message) {
        let message = message.encode();
        let now = clock::now().instant;
        for to in destinations {
            self.sessions.send(*to, &message, now);
        }
    }

    /// Sends all queued datagrams without blocking.
    pub(super) fn flush(&mut self) {
        while let Some((to, datagram)) = self.sessions.poll_transmit() {
            let is_sent = match to.transport {
                Transport::Udp => self.sockets.send(datagram, to.address).is_ok(),
                Transport::Tcp => self.streams.send(datagram, to.address),
            };
            let result = if is_sent { DatagramResult::Sent } else { DatagramResult::Unsent };
            if let Some(counters) = &self.counters {
                counters.datagram(result);
            }
        }
    }

    /// Keeps a session with each of these addresses. Call it every few seconds.
    pub(super) fn retain(&mut self, addresses: impl Iterator<Item = SocketAddr>, now: Instant) {
        self.is_accepting = true;
        self.sessions.retain(addresses.map(Endpoint::udp), now);
    }
}

//! Messages of the failure detector, in encrypted sessions over UDP and TCP.

use std::{io, net::SocketAddr, sync::Arc, time::Instant};

use cluster_detector::{DATAGRAM_BYTES_MAX, Endpoint, Message, Rejection, Sessions, Transport};

use super::{socket::Sockets, streams::Streams};
use crate::{
    clock,
    status::{Counters, counters::DatagramResult},
};

/// Maximum number of datagrams that are received before their answers are sent.
pub(super) const BATCH_DATAGRAMS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Network {
    sockets: Sockets,
    streams: Streams,
    pub(super) sessions: Sessions,
    /// Datagrams that have arrived by TCP.
    streamed: Vec<(SocketAddr, Vec<u8>)>,
    /// Whether connections are accepted. After an error, such as too many open files, they wait for
    /// [`Network::retain`].
    is_accepting: bool,
    counters: Option<Arc<Counters>>,
}

impl Network {
    /// Creates sessions without secrets. `public_port` is the port at which others reach the sockets.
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

    /// Waits until [`Network::receive`] may have a message. It is cancel safe.
    pub(super) async fn ready(&mut self) {
        tokio::select! {
            _ready = self.sockets.udp.readable() => {}
            () = self.streams.receive(&mut self.streamed) => {}
            accepted = self.sockets.tcp.accept(), if self.is_accepting => self.accept(accepted),
        }
    }

    fn accept(&mut self, accepted: io::Result<(tokio::net::TcpStream, SocketAddr)>) {
        match accepted {
            Ok((stream, from)) => self.streams.accept(stream, from),
            Err(error) => self.is_accepting = error.kind() == io::ErrorKind::ConnectionAborted,
        }
    }

    /// Passes on the messages that wait. Returns whether there may be more.
    pub(super) fn receive(&mut self, mut handle: impl FnMut(Endpoint, Message)) -> bool {
        for (from, datagram) in std::mem::take(&mut self.streamed) {
            self.open(Endpoint::tcp(from), &datagram, &mut handle);
        }
        let mut buffer = [0; DATAGRAM_BYTES_MAX + 1];
        for _ in 0..BATCH_DATAGRAMS_MAX {
            let Ok((bytes, from)) = self.sockets.udp.try_recv_from(&mut buffer) else { return false };
            self.open(Endpoint::udp(from), buffer.get(..bytes).unwrap_or_default(), &mut handle);
        }
        true
    }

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

    /// Prepares a message for [`Network::flush`].
    pub(super) fn send(&mut self, destinations: &[Endpoint], message: &Message) {
        let (message, now) = (message.encode(), clock::now().instant);
        for to in destinations {
            self.sessions.send(*to, &message, now);
        }
    }

    /// Sends all datagrams, without waiting.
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

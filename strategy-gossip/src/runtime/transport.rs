//! Sends and receives datagrams, and reopens the socket with backoff when it fails.

use std::{
    future, io,
    net::{Ipv4Addr, SocketAddrV4},
    time::{Duration, Instant},
};

use cluster_sdk::Backoff;

use super::socket::{OpenSocket, SocketError};
use crate::{
    config::Config,
    health::{Problem, Problems},
};

/// Time between attempts to open the socket.
const RETRY: Backoff = Backoff { first: Duration::from_millis(500), cap: Duration::from_secs(30) };

/// Socket with its multicast groups.
#[derive(Debug)]
pub(super) struct Transport {
    socket: Option<OpenSocket>,
    /// Time of the next attempt to open the socket.
    retry_at: Option<Instant>,
    failures: u32,
    groups: Vec<SocketAddrV4>,
}

impl Transport {
    /// Creates a transport that is not open yet.
    pub(super) fn new(config: &Config, now: Instant) -> Self {
        let group = |address: &Ipv4Addr| SocketAddrV4::new(*address, config.port.get());
        Self {
            socket: None,
            retry_at: Some(now),
            failures: 0,
            groups: config.multicast_addr.iter().map(group).collect(),
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.socket.is_some()
    }

    /// Returns when to call [`Transport::open`].
    pub(super) fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Opens the socket, or opens it again.
    pub(super) fn open(&mut self, now: Instant, config: &Config, health: &mut Problems) {
        // Close the old socket first.
        self.socket = None;
        self.retry_at = None;
        match OpenSocket::try_new(config) {
            Ok(socket) => {
                match &socket.group_error {
                    Some(err) => self.retry(now, Problem::Socket, err, health),
                    None => health.clear(Problem::Socket),
                }
                self.socket = Some(socket);
            }
            Err(err) => self.retry(now, Problem::Socket, &err, health),
        }
    }

    /// Handles a socket that cannot receive any more.
    pub(super) fn close(&mut self, now: Instant, source: io::Error, health: &mut Problems) {
        self.socket = None;
        self.retry(now, Problem::Socket, &OpenSocket::receive_error(source), health);
    }

    /// Waits until a datagram can be received.
    pub(super) async fn ready(&self) -> io::Result<()> {
        match &self.socket {
            Some(socket) => socket.ready().await,
            None => future::pending().await,
        }
    }

    /// Receives one datagram, truncated to the size of the buffer, and the address of its sender.
    pub(super) fn try_receive(&self, buffer: &mut [u8]) -> io::Result<Option<(usize, Ipv4Addr)>> {
        match &self.socket {
            Some(socket) => socket.try_receive(buffer),
            None => Ok(None),
        }
    }

    /// Sends a datagram to each group, without waiting. Returns the name of the counter for each attempt.
    pub(super) fn send(&mut self, now: Instant, datagram: &[u8], health: &mut Problems) -> Vec<&'static str> {
        let Some(socket) = &self.socket else { return Vec::new() };
        // If the groups' interface doesn't exist, the routing table would send this out through another one.
        if socket.group_error.is_some() {
            return Vec::new();
        }

        let results = Vec::from_iter(self.groups.iter().map(|group| socket.send_to_group(datagram, *group)));
        if let Some(err) = results.iter().find_map(|result| result.as_ref().err()) {
            // The interface may have been replaced by another one, which a new socket finds.
            self.retry(now, Problem::Send, err, health);
        } else {
            health.clear(Problem::Send);
            self.failures = 0;
        }

        results
            .iter()
            .map(|it| if matches!(it, Ok(true)) { "datagrams_sent" } else { "datagrams_unsent" })
            .collect()
    }

    /// Schedules another attempt to open the socket.
    fn retry(&mut self, now: Instant, problem: Problem, err: &SocketError, health: &mut Problems) {
        health.set(problem, err.reason());
        // Every failed send ends up here, and mustn't postpone a retry that is already scheduled.
        if self.retry_at.is_none() {
            tracing::debug!(%err, ?problem, "the gossip socket will be reopened");
            self.failures = self.failures.saturating_add(1);
            self.retry_at = Some(now + RETRY.wait(self.failures, fastrand::f64()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The routing table would choose another interface, and the heartbeats would reach the wrong network.
    #[tokio::test]
    async fn nothing_is_sent_if_the_interface_does_not_exist() {
        let config = Config {
            port: test_support::free_port().try_into().unwrap(),
            multicast_if: Some(Ipv4Addr::new(192, 0, 2, 1)),
            ..Config::default()
        };
        let now = crate::runtime::now().instant;
        let mut health = Problems::default();
        let mut transport = Transport::new(&config, now);
        transport.open(now, &config, &mut health);
        assert!(health.has(Problem::Socket));
        assert!(transport.send(now, b"hello", &mut health).is_empty());
    }
}

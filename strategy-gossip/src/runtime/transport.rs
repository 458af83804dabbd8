//! Sends and receives datagrams. If the socket fails, it is opened again after a while.

use std::{
    collections::{BTreeSet, VecDeque},
    future, io,
    net::{Ipv4Addr, SocketAddrV4},
    sync::Arc,
    time::{Duration, Instant},
};

use cluster_sdk::Backoff;

use super::{
    resolver::ADDRESSES_MAX,
    socket::{OpenSocket, SocketError},
};
use crate::{
    config::Config,
    health::{Health, Problem},
};

/// Time between attempts to open the socket.
const RETRY: Backoff = Backoff { first: Duration::from_millis(500), cap: Duration::from_secs(30) };
/// Maximum number of datagrams that wait for the kernel.
const UNSENT_MAX: usize = 1 << 16;

/// Socket with its destinations.
#[derive(Debug)]
pub(super) struct Transport {
    socket: Option<OpenSocket>,
    /// Time of the next attempt to open the socket.
    retry_at: Option<Instant>,
    failures: u32,
    groups: Vec<SocketAddrV4>,
    /// Addresses of each entry of `unicast`.
    resolved: Vec<Vec<SocketAddrV4>>,
    unicast: BTreeSet<SocketAddrV4>,
    learned: Vec<SocketAddrV4>,
    /// Datagrams for which the kernel had no room yet.
    unsent: VecDeque<(Arc<[u8]>, SocketAddrV4)>,
    random: fastrand::Rng,
}

/// Number of datagrams, for all destinations together.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sent {
    pub(super) sent: u64,
    /// Datagrams that were discarded, because too many wait for the kernel.
    pub(super) dropped: u64,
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
            resolved: vec![Vec::new(); config.unicast.len()],
            unicast: BTreeSet::new(),
            learned: Vec::new(),
            unsent: VecDeque::new(),
            random: fastrand::Rng::new(),
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.socket.is_some()
    }

    /// Returns when to call [`Transport::open`].
    pub(super) fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Opens the socket, or opens it again. If a group cannot be joined, the socket is used for unicast
    /// meanwhile.
    pub(super) fn open(&mut self, now: Instant, config: &Config, health: &mut Health) {
        // The old socket would receive a part of the datagrams.
        self.socket = None;
        self.retry_at = None;
        match OpenSocket::try_new(config) {
            Ok(socket) => {
                match &socket.group_error {
                    None => health.clear(Problem::Socket),
                    // With seeds, a machine needs no route for multicast.
                    Some(_) if !config.unicast.is_empty() && config.multicast_if.is_none() => {
                        health.clear(Problem::Socket);
                    }
                    Some(err) => self.retry(now, Problem::Socket, err, health),
                }
                self.socket = Some(socket);
            }
            Err(err) => self.retry(now, Problem::Socket, &err, health),
        }
    }

    /// Handles a socket that cannot receive any more.
    pub(super) fn close(&mut self, now: Instant, source: io::Error, health: &mut Health) {
        self.socket = None;
        self.retry(now, Problem::Socket, &OpenSocket::receive_error(source), health);
    }

    /// Waits until a datagram can be received, or waiting datagrams can be sent.
    pub(super) async fn ready(&self) -> io::Result<()> {
        match &self.socket {
            Some(socket) => socket.ready(!self.unsent.is_empty()).await,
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

    /// Sets the addresses of an entry of `unicast`. Returns whether the destinations have changed.
    pub(super) fn set_resolved(&mut self, target: usize, addresses: Vec<SocketAddrV4>) -> bool {
        if let Some(resolved) = self.resolved.get_mut(target) {
            *resolved = addresses;
        }
        let unicast = self.resolved.iter().flatten().copied().take(ADDRESSES_MAX).collect();
        std::mem::replace(&mut self.unicast, unicast) != self.unicast
    }

    /// Sets the addresses that the protocol has learned.
    pub(super) fn set_learned(&mut self, addresses: Vec<SocketAddrV4>) {
        self.learned = addresses;
        self.learned.retain(|address| !self.unicast.contains(address));
    }

    /// Sends each datagram to all destinations.
    pub(super) fn send(&mut self, now: Instant, datagrams: Vec<Vec<u8>>, health: &mut Health) -> Sent {
        let Some(socket) = &self.socket else { return Sent::default() };
        // If the interface of the groups does not exist, the routing table would choose another one.
        let groups = self.groups.iter().filter(|_| socket.group_error.is_none());
        for datagram in datagrams {
            let datagram: Arc<[u8]> = datagram.into();
            let destinations = groups.clone().chain(&self.unicast).chain(&self.learned);
            self.unsent.extend(destinations.map(|to| (Arc::clone(&datagram), *to)));
        }
        let excess = self.unsent.len().saturating_sub(UNSENT_MAX);
        self.unsent.drain(..excess);
        let count = self.send_unsent(now, health);
        Sent { dropped: count.dropped + excess as u64, ..count }
    }

    /// Sends datagrams as long as the kernel has room for them.
    pub(super) fn send_unsent(&mut self, now: Instant, health: &mut Health) -> Sent {
        let mut count = Sent::default();
        let Some(socket) = self.socket.as_ref().filter(|_| !self.unsent.is_empty()) else { return count };
        let (mut group_error, mut unicast_error) = (None, None);
        while let Some((datagram, to)) = self.unsent.front() {
            match socket.try_send(datagram, *to) {
                Ok(true) => count.sent += 1,
                Ok(false) => return count,
                Err(err) if self.groups.contains(to) => group_error = Some(err),
                Err(err) if self.unicast.contains(to) => unicast_error = unicast_error.or(Some(err)),
                // The machine at a learned address may no longer exist.
                Err(_) => count.dropped += 1,
            }
            self.unsent.pop_front();
        }
        match (group_error, unicast_error) {
            // The interface may have been replaced by another one, which a new socket finds.
            (Some(err), _) => self.retry(now, Problem::Send, &err, health),
            (None, Some(err)) => health.set(Problem::Send, err.reason()),
            (None, None) => health.clear(Problem::Send),
        }
        if !health.has(Problem::Send) && !health.has(Problem::Socket) {
            self.failures = 0;
        }
        count
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.is_open() && !self.unsent.is_empty()
    }

    /// Schedules another attempt to open the socket.
    fn retry(&mut self, now: Instant, problem: Problem, err: &SocketError, health: &mut Health) {
        health.set(problem, err.reason());
        if self.retry_at.is_none() {
            self.failures = self.failures.saturating_add(1);
            self.retry_at = Some(now + RETRY.wait(self.failures, self.random.f64()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{net::UdpSocket, num::NonZeroU16};

    use super::*;

    fn receiver() -> (UdpSocket, u16) {
        let receiver = UdpSocket::bind("127.0.0.1:0").unwrap();
        let port = receiver.local_addr().unwrap().port();
        (receiver, port)
    }

    /// Sends until the kernel has taken all datagrams.
    async fn send_all(transport: &mut Transport, datagrams: Vec<Vec<u8>>, health: &mut Health) -> u64 {
        let now = crate::runtime::now().instant;
        let mut sent = transport.send(now, datagrams, health).sent;
        while transport.has_unsent() {
            transport.ready().await.unwrap();
            sent += transport.send_unsent(now, health).sent;
        }
        sent
    }

    /// If the interface of `multicast_if` does not exist, nothing is sent to the groups.
    #[tokio::test]
    async fn no_other_interface_is_used() {
        let (receiver, port) = receiver();
        let config = Config {
            port: NonZeroU16::new(test_support::free_port()).unwrap(),
            multicast_if: Some(Ipv4Addr::new(192, 0, 2, 1)),
            unicast: vec![format!("127.0.0.1:{port}").parse().unwrap()],
            ..Config::default()
        };
        let (now, mut health) = (crate::runtime::now().instant, Health::default());
        let mut transport = Transport::new(&config, now);
        transport.open(now, &config, &mut health);
        assert!(health.has(Problem::Socket));
        assert_eq!(send_all(&mut transport, vec![b"hello".to_vec()], &mut health).await, 0);
        transport.set_resolved(0, vec![SocketAddrV4::new(Ipv4Addr::LOCALHOST, port)]);
        assert_eq!(send_all(&mut transport, vec![b"hello".to_vec()], &mut health).await, 1);
        let mut buffer = [0; 16];
        assert_eq!(receiver.recv(&mut buffer).unwrap(), 5);
    }

    #[tokio::test]
    async fn thousands_of_unicast_addresses_receive_each_datagram() {
        let (receiver, port) = receiver();
        let config = Config {
            port: NonZeroU16::new(test_support::free_port()).unwrap(),
            multicast_if: Some(Ipv4Addr::LOCALHOST),
            unicast: vec!["127.0.0.1".parse().unwrap()],
            ..Config::default()
        };
        let (now, mut health) = (crate::runtime::now().instant, Health::default());
        let mut transport = Transport::new(&config, now);
        transport.open(now, &config, &mut health);
        // 127.0.0.0/8 belongs to this machine. Only the last address has a receiver.
        let addresses = (1..5_000_u32).map(|number| Ipv4Addr::from(0x7f01_0000 + number));
        let addresses =
            addresses.chain([Ipv4Addr::LOCALHOST]).map(|address| SocketAddrV4::new(address, port));
        transport.set_resolved(0, addresses.collect());
        let groups = u64::try_from(config.multicast_addr.len()).unwrap();
        assert_eq!(send_all(&mut transport, vec![b"hello".to_vec()], &mut health).await, 5_000 + groups);
        let mut buffer = [0; 16];
        assert_eq!(receiver.recv(&mut buffer).unwrap(), 5);
    }
}

//! Sends and receives datagrams. If the socket fails, it is opened again after a while.

use std::{
    collections::BTreeSet,
    future, io,
    net::{Ipv4Addr, SocketAddrV4},
    time::{Duration, Instant},
};

use cluster_sdk::Backoff;

use super::{
    resolver::ADDRESSES_MAX,
    socket::{OpenSocket, SocketError},
};
use crate::{
    config::Config,
    health::{Problem, Problems},
    protocol::{Recipients, Transmit},
};

/// Time between attempts to open the socket.
const RETRY: Backoff = Backoff { first: Duration::from_millis(500), cap: Duration::from_secs(30) };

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
    /// Whether the protocol has challenges, which need a private port.
    has_challenges: bool,
    random: fastrand::Rng,
}

/// Number of datagrams, for all destinations together.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sent {
    pub(super) sent: u64,
    /// Datagrams that the kernel has refused.
    pub(super) dropped: u64,
}

impl Sent {
    fn add(&mut self, is_sent: bool) {
        *if is_sent { &mut self.sent } else { &mut self.dropped } += 1;
    }
}

impl Transport {
    /// Creates a transport that is not open yet.
    pub(super) fn new(config: &Config, has_challenges: bool, now: Instant) -> Self {
        let group = |address: &Ipv4Addr| SocketAddrV4::new(*address, config.port.get());
        Self {
            socket: None,
            retry_at: Some(now),
            failures: 0,
            groups: config.multicast_addr.iter().map(group).collect(),
            resolved: vec![Vec::new(); config.unicast.len()],
            unicast: BTreeSet::new(),
            has_challenges,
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
    /// meanwhile. Returns the private port, if there is one.
    pub(super) fn open(&mut self, now: Instant, config: &Config, health: &mut Problems) -> Option<u16> {
        // The old socket would receive a part of the datagrams.
        self.socket = None;
        self.retry_at = None;
        let opened = OpenSocket::try_new(config).and_then(|mut socket| {
            let private_port = self.has_challenges.then(|| socket.open_private()).transpose()?;
            Ok((socket, private_port))
        });
        match opened {
            Ok((socket, private_port)) => {
                match &socket.group_error {
                    None => health.clear(Problem::Socket),
                    Some(_) if !config.needs_multicast() => {
                        health.clear(Problem::Socket);
                    }
                    Some(err) => self.retry(now, Problem::Socket, err, health),
                }
                self.socket = Some(socket);
                private_port
            }
            Err(err) => {
                self.retry(now, Problem::Socket, &err, health);
                None
            }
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
    pub(super) fn try_receive(&self, buffer: &mut [u8]) -> io::Result<Option<(usize, SocketAddrV4)>> {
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

    /// Sends datagrams, without waiting.
    pub(super) fn send(&mut self, now: Instant, transmits: Vec<Transmit>, health: &mut Problems) -> Sent {
        let mut count = Sent::default();
        let Some(socket) = &mut self.socket else { return count };
        let (mut group_error, mut unicast_error, mut is_configured) = (None, None, false);
        for Transmit { datagram, to } in transmits {
            let (further, has_groups, has_seeds) = match to {
                Recipients::Daemon(to) => {
                    count.add(socket.send(&datagram, to.source, false).is_ok());
                    if let Some(port) = to.private_port {
                        count.add(
                            socket.send(&datagram, SocketAddrV4::new(*to.source.ip(), port), true).is_ok(),
                        );
                    }
                    continue;
                }
                Recipients::Configured(further) => (further, true, true),
                Recipients::Groups(further) => (further, true, false),
                Recipients::Addresses(further) => (further, false, false),
            };
            is_configured |= has_seeds;
            let seeds = if has_seeds { &self.unicast } else { &BTreeSet::new() };
            // If the interface of the groups does not exist, the routing table would choose another one.
            let groups =
                if has_groups && socket.group_error.is_none() { self.groups.as_slice() } else { &[] };
            for group in groups {
                let sent = socket.send_to_group(&datagram, *group);
                count.add(sent.unwrap_or_else(|err| {
                    group_error = Some(err);
                    false
                }));
            }
            for seed in seeds {
                let error = socket.send(&datagram, *seed, false).err();
                count.add(error.is_none());
                unicast_error = unicast_error.or(error);
            }
            // The machine at a learned address may no longer exist, so an error is no problem.
            for address in further.into_iter().filter(|address| !seeds.contains(address)) {
                count.add(socket.send(&datagram, address, false).is_ok());
            }
        }
        if !is_configured {
            return count;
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

    /// Schedules another attempt to open the socket.
    fn retry(&mut self, now: Instant, problem: Problem, err: &SocketError, health: &mut Problems) {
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

    fn send_hello(transport: &mut Transport, health: &mut Problems) -> u64 {
        let hello = Transmit { datagram: b"hello".to_vec(), to: Recipients::Configured(Vec::new()) };
        transport.send(crate::runtime::now().instant, vec![hello], health).sent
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
        let (now, mut health) = (crate::runtime::now().instant, Problems::default());
        let mut transport = Transport::new(&config, false, now);
        transport.open(now, &config, &mut health);
        assert!(health.has(Problem::Socket));
        assert_eq!(send_hello(&mut transport, &mut health), 0);
        transport.set_resolved(0, vec![SocketAddrV4::new(Ipv4Addr::LOCALHOST, port)]);
        assert_eq!(send_hello(&mut transport, &mut health), 1);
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
        let (now, mut health) = (crate::runtime::now().instant, Problems::default());
        let mut transport = Transport::new(&config, false, now);
        transport.open(now, &config, &mut health);
        // 127.0.0.0/8 belongs to this machine. Only the last address has a receiver.
        let addresses = (1..5_000_u32).map(|number| Ipv4Addr::from(0x7f01_0000 + number));
        let addresses =
            addresses.chain([Ipv4Addr::LOCALHOST]).map(|address| SocketAddrV4::new(address, port));
        transport.set_resolved(0, addresses.collect());
        let groups = u64::try_from(config.multicast_addr.len()).unwrap();
        assert_eq!(send_hello(&mut transport, &mut health), 5_000 + groups);
        let mut buffer = [0; 16];
        assert_eq!(receiver.recv(&mut buffer).unwrap(), 5);
    }
}

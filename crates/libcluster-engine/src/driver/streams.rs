//! TCP connections, which carry datagrams where UDP is blocked and show whether a daemon still exists.

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use cluster_core::PortState;
use cluster_detector::DATAGRAM_BYTES_MAX;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpSocket, TcpStream},
    sync::{Semaphore, mpsc},
    task::JoinSet,
    time::timeout,
};

use crate::{net::connection_limit, platform};

/// How long a connection may go without receiving a datagram. The next datagram opens a new one, which
/// recovers from an outage faster than TCP's backoff would.
const IDLE_AFTER: Duration = Duration::from_secs(2);
/// The limit on connections in each direction. Datagrams that would need another are dropped.
const CONNECTIONS_MAX: usize = 256;
/// The limit on connections with a single machine, so that it can't crowd out the others.
const MACHINE_CONNECTIONS_MAX: usize = 64;
/// How many datagrams can queue up for one connection, and how many received ones can wait.
const QUEUED_MAX: usize = 64;

type StreamDatagram = (SocketAddr, Vec<u8>);

/// The open connections, by remote address.
#[derive(Debug)]
pub(super) struct Streams {
    queues: BTreeMap<SocketAddr, mpsc::Sender<Vec<u8>>>,
    received: (mpsc::Sender<StreamDatagram>, mpsc::Receiver<StreamDatagram>),
    tasks: JoinSet<SocketAddr>,
    /// The limits are separate, so that incoming connections can never block our own.
    accepted: Arc<Semaphore>,
    dialed: Arc<Semaphore>,
}

impl Streams {
    pub(super) fn new() -> Self {
        Self {
            queues: BTreeMap::new(),
            received: mpsc::channel(QUEUED_MAX),
            tasks: JoinSet::new(),
            accepted: Arc::new(Semaphore::new(connection_limit(CONNECTIONS_MAX, 16))),
            dialed: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
        }
    }

    pub(super) fn accept(&mut self, stream: TcpStream, mut from: SocketAddr) {
        // A dual-stack listener reports IPv4 peers as mapped IPv6 addresses.
        from.set_ip(from.ip().to_canonical());
        let of_machine =
            self.queues.range(SocketAddr::new(from.ip(), 0)..=SocketAddr::new(from.ip(), u16::MAX));
        // With few descriptors, one machine gets half of the share that all accepted connections have.
        if of_machine.count() < connection_limit(MACHINE_CONNECTIONS_MAX, 32) {
            self.open(from, Some(stream));
        }
    }

    /// Queues a datagram, and connects if necessary. Returns whether there was room.
    pub(super) fn send(&mut self, datagram: Vec<u8>, to: SocketAddr) -> bool {
        if self.queues.get(&to).is_none_or(mpsc::Sender::is_closed) {
            self.open(to, None);
        }
        self.queues.get(&to).is_some_and(|queue| queue.try_send(datagram).is_ok())
    }

    /// Waits for a datagram, and appends all that have arrived. Cancel safe.
    pub(super) async fn receive(&mut self, datagrams: &mut Vec<StreamDatagram>) {
        loop {
            tokio::select! {
                _count = self.received.1.recv_many(datagrams, QUEUED_MAX) => return,
                Some(Ok(address)) = self.tasks.join_next() => {
                    // A new connection to the same address may have replaced the queue already.
                    if self.queues.get(&address).is_some_and(mpsc::Sender::is_closed) {
                        self.queues.remove(&address);
                    }
                }
            }
        }
    }

    fn open(&mut self, address: SocketAddr, accepted: Option<TcpStream>) {
        let limit = if accepted.is_some() { &self.accepted } else { &self.dialed };
        let Ok(permit) = Arc::clone(limit).try_acquire_owned() else { return };

        let (queue, queued) = mpsc::channel(QUEUED_MAX);
        let received = self.received.0.clone();
        self.queues.insert(address, queue);
        self.tasks.spawn(async move {
            // An error just means lost datagrams, which the protocol copes with anyway.
            drop(exchange(address, accepted, queued, received).await);
            drop(permit);
            address
        });
    }
}

/// Sends and receives datagrams until the connection fails or is idle.
async fn exchange(
    address: SocketAddr,
    accepted: Option<TcpStream>,
    mut queued: mpsc::Receiver<Vec<u8>>,
    received: mpsc::Sender<StreamDatagram>,
) -> io::Result<()> {
    let mut stream = match accepted {
        Some(stream) => stream,
        None => timeout(IDLE_AFTER, TcpStream::connect(address)).await??,
    };
    stream.set_nodelay(true)?;
    let (mut reader, mut writer) = stream.split();

    // On the stream, each datagram is prefixed with its length in two bytes.
    let write = async {
        while let Some(datagram) = queued.recv().await {
            let length = u16::try_from(datagram.len()).map_err(io::Error::other)?;
            writer.write_all(&[&length.to_be_bytes()[..], &datagram].concat()).await?;
        }
        Ok(())
    };
    let read = async {
        loop {
            let length = usize::from(timeout(IDLE_AFTER, reader.read_u16()).await??);
            if length > DATAGRAM_BYTES_MAX {
                return Err(ErrorKind::InvalidData.into());
            }
            let mut datagram = vec![0; length];
            timeout(IDLE_AFTER, reader.read_exact(&mut datagram)).await??;
            received.send((address, datagram)).await.map_err(io::Error::other)?;
        }
    };

    tokio::select! {
        result = write => result,
        result = read => result,
    }
}

/// Finds out whether a port is open, by starting a TCP handshake and then resetting it. Returns `None` if
/// nothing answers in time, or on any error other than a refusal.
pub(super) async fn test_port(address: SocketAddr, limit: Duration) -> Option<PortState> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }.ok()?;
    platform::keep_half_open(&socket);
    let errors = platform::IcmpErrors::of(&socket, address.is_ipv6());
    match timeout(limit, socket.connect(address)).await.ok()? {
        Ok(_closed_here) => Some(PortState::Open),
        Err(error) if error.kind() != ErrorKind::ConnectionRefused => None,
        // A refusal that came as an ICMP error is a firewall's doing, and says nothing about the process.
        Err(_) if errors.is_some_and(|errors| errors.has_any()) => Some(PortState::Rejected),
        Err(_) => Some(PortState::Closed),
    }
}

#[cfg(all(test, unix))]
mod tests {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    use tokio::net::TcpListener;

    use super::*;

    /// With a full listen queue, Linux drops further attempts, and a frozen daemon would look like a dead machine.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn tests_of_a_port_do_not_fill_the_listen_queue_of_a_frozen_daemon() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let frozen = socket.listen(16).unwrap();
        for _ in 0..100 {
            let port = test_port(frozen.local_addr().unwrap(), Duration::from_secs(20)).await;
            assert_eq!(port, Some(PortState::Open));
        }
    }

    #[tokio::test]
    async fn the_connections_of_one_machine_do_not_keep_out_another_one() {
        // The usual limit of a login shell and of a systemd service, with which few connections are accepted.
        setrlimit(Resource::Nofile, Rlimit { current: Some(1_024), ..getrlimit(Resource::Nofile) }).unwrap();

        let (listener, mut streams) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Streams::new());
        let many = (1..=300).map(|port| SocketAddr::from(([10, 0, 0, 1], port)));
        let (other, mut clients) = (SocketAddr::from(([10, 0, 0, 2], 1)), Vec::new());
        for from in many.chain([other]) {
            clients.push(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
            streams.accept(listener.accept().await.unwrap().0, from);
        }
        assert!(streams.queues.contains_key(&other));
    }
}

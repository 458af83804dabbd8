//! TCP connections: they carry datagrams if UDP does not pass, and show whether a daemon exists.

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

use crate::platform;

/// Time without a received datagram after which a connection is closed. The next datagram opens another one,
/// which is sooner than the back-off of TCP after an outage.
const IDLE_AFTER: Duration = Duration::from_secs(2);
/// Maximum number of connections in each direction. Further datagrams are lost.
const CONNECTIONS_MAX: usize = 256;
/// Number of connections with one machine above which none is accepted, so that it cannot keep others out.
const MACHINE_CONNECTIONS_MAX: usize = 64;
/// Maximum number of datagrams that wait for one connection, and of received ones.
const QUEUED_MAX: usize = 64;

type Received = (SocketAddr, Vec<u8>);

/// Open connections, by the address of their other end.
#[derive(Debug)]
pub(super) struct Streams {
    queues: BTreeMap<SocketAddr, mpsc::Sender<Vec<u8>>>,
    received: (mpsc::Sender<Received>, mpsc::Receiver<Received>),
    tasks: JoinSet<SocketAddr>,
    /// Separate limits, so that no client can prevent own connections.
    accepted: Arc<Semaphore>,
    dialled: Arc<Semaphore>,
}

impl Streams {
    pub(super) fn new() -> Self {
        let [accepted, dialled] = [(); 2].map(|()| Arc::new(Semaphore::new(CONNECTIONS_MAX)));
        let received = mpsc::channel(QUEUED_MAX);
        Self { queues: BTreeMap::new(), received, tasks: JoinSet::new(), accepted, dialled }
    }

    pub(super) fn accept(&mut self, stream: TcpStream, mut from: SocketAddr) {
        from.set_ip(from.ip().to_canonical());
        let of_machine =
            self.queues.range(SocketAddr::new(from.ip(), 0)..=SocketAddr::new(from.ip(), u16::MAX));
        if of_machine.count() < MACHINE_CONNECTIONS_MAX {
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

    /// Waits for a datagram, and appends all that have arrived. It is cancel safe.
    pub(super) async fn receive(&mut self, datagrams: &mut Vec<Received>) {
        loop {
            tokio::select! {
                _count = self.received.1.recv_many(datagrams, QUEUED_MAX) => return,
                Some(Ok(address)) = self.tasks.join_next() => {
                    if self.queues.get(&address).is_some_and(mpsc::Sender::is_closed) {
                        self.queues.remove(&address);
                    }
                }
            }
        }
    }

    fn open(&mut self, address: SocketAddr, accepted: Option<TcpStream>) {
        let limit = if accepted.is_some() { &self.accepted } else { &self.dialled };
        let Ok(permit) = Arc::clone(limit).try_acquire_owned() else { return };
        let ((queue, queued), received) = (mpsc::channel(QUEUED_MAX), self.received.0.clone());
        self.queues.insert(address, queue);
        self.tasks.spawn(async move {
            // An error is like the loss of datagrams.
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
    received: mpsc::Sender<Received>,
) -> io::Result<()> {
    let mut stream = match accepted {
        Some(stream) => stream,
        None => timeout(IDLE_AFTER, TcpStream::connect(address)).await??,
    };
    stream.set_nodelay(true)?;
    let (mut reader, mut writer) = stream.split();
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

/// Begins a connection and resets it. Returns `None` if nothing answers within the limit.
pub(super) async fn test_port(address: SocketAddr, limit: Duration) -> Option<PortState> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }.ok()?;
    platform::keep_half_open(&socket);
    let errors = platform::IcmpErrors::of(&socket, address.is_ipv6());
    match timeout(limit, socket.connect(address)).await.ok()? {
        Ok(_closed_here) => Some(PortState::Open),
        Err(error) if error.kind() != ErrorKind::ConnectionRefused => None,
        Err(_) if errors.is_some_and(|errors| errors.has_any()) => Some(PortState::Rejected),
        Err(_) => Some(PortState::Closed),
    }
}

#[cfg(test)]
mod tests {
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

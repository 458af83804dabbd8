//! Measures how long an event takes to reach 1,000 HTTP clients.
//!
//! The comparison is one thread that writes the same bytes to 1,000 sockets of the same kind. Both send their
//! events alternately, and one thread reads for all clients. So other load on the machine affects both.
//!
//! The measurement is repeated with 100 more clients that never read.

use std::{
    error::Error,
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::net::{UnixListener, UnixStream},
    },
    path::Path,
    sync::{Arc, mpsc},
    thread,
    time::{Duration, SystemTime},
};

use benches::{Memory, ROUNDS, WAIT_MAX, median, ns_each, percentile, table, wall};
use cluster_core::{
    ConnectionState, Epoch, Event, EventKind, EventLog, LogOptions, Member, MemberState, MemberTopology,
    Snapshot,
};
use cluster_host::{ApiServer, ListenAddress, Listener};
use libcluster_engine::{DesiredState, Engine, EngineBuilder, EventWriter};
use rustix::{
    event::epoll,
    process::{Resource, Rlimit, getrlimit, setrlimit},
};

const CLIENTS: usize = 1_000;
/// Number of clients that never read.
const STALLED: usize = 100;
/// Number of large events that fill the socket buffers of these clients before the measurement.
const STALLING: usize = 400;
/// Size of the reason in a large event.
const STALLING_BYTES: usize = 7_500;
/// Number of events in each round.
const EVENTS: usize = 100;
/// Last bytes of an event in the response: the end of its data, and the end of its chunk.
const LAST: &[u8] = b"\n\n\r\n";
/// Limit of open files that this program needs.
const OPEN_FILES: u64 = 8_192;
/// Maximum ratio to the comparison.
const RATIO_MAX: f64 = 3.0;
/// Maximum factor by which clients that never read may delay the others.
const DELAY_FACTOR: f64 = 1.25;

fn main() -> Result<(), Box<dyn Error>> {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: Some(OPEN_FILES), maximum: limit.maximum })?;
    table::header(&table::COMPARISONS);
    for kind in [Kind::Unix, Kind::Tcp] {
        fan_out(kind)?;
    }
    Ok(())
}

// --- Events ---

#[derive(Debug, Clone, Copy)]
enum Kind {
    Unix,
    Tcp,
}

/// Either end of a connection.
enum Socket {
    Unix(UnixStream),
    Tcp(TcpStream),
}

/// A client that reads events.
struct Client {
    socket: Socket,
    /// Last received bytes.
    tail: Vec<u8>,
    /// Whether the client has received the current event.
    has_read: bool,
}

/// Clients whose sockets are read by this thread.
struct Readers {
    poll: OwnedFd,
    clients: Vec<Client>,
    buffer: Vec<u8>,
}

fn fan_out(kind: Kind) -> Result<(), Box<dyn Error>> {
    let scratch = tempfile::tempdir()?;
    let host = Host::start(&kind.address(scratch.path()))?;
    let mut ours = Readers::new(host.subscribe(CLIENTS)?)?;
    let bytes = ours.round(|| host.publish(0))?.1;
    let writer = Writer::start(kind, scratch.path(), bytes)?;
    let mut theirs = Readers::new(writer.clients()?)?;
    let rounds = |ours: &mut Readers, theirs: &mut Readers| -> Result<[f64; 2], Box<dyn Error>> {
        let mut figures = [Vec::new(), Vec::new()];
        for _round in 0..ROUNDS {
            let mut delays = [Vec::new(), Vec::new()];
            for _event in 0..EVENTS {
                delays[0].extend(ours.round(|| host.publish(0))?.0);
                delays[1].extend(theirs.round(|| writer.write())?.0);
            }
            for (figures, delays) in figures.iter_mut().zip(delays) {
                figures.push(percentile(delays, 99));
            }
        }
        Ok(figures.map(median))
    };
    let [without, thread] = rounds(&mut ours, &mut theirs)?;
    let ratio_without = without / thread;
    let socket = match kind {
        Kind::Unix => "a Unix socket",
        Kind::Tcp => "TCP",
    };
    let case = format!("Event to {CLIENTS} HTTP clients over {socket}, 99th percentile");
    table::compare(&case, without, ("one thread", thread), &table::ratio_goal(ratio_without, RATIO_MAX));

    let before = Memory::of(std::process::id())?.rss;
    let stalled = host.subscribe(STALLED)?;
    for _event in 0..STALLING {
        ours.round(|| host.publish(STALLING_BYTES))?;
    }
    let each = Memory::of(std::process::id())?.rss.saturating_sub(before) / (STALLED as u64);
    let [with, thread] = rounds(&mut ours, &mut theirs)?;
    let case = format!("The same with {STALLED} more clients that never read");
    table::compare(&case, with, ("one thread", thread), &table::ratio_goal(with / thread, RATIO_MAX));
    // The ratios to the comparison are used, because the load of the machine can differ between the two
    // measurements.
    let factor = with / thread / ratio_without;
    let goal = table::ratio_goal(factor, DELAY_FACTOR);
    table::row(&[
        "That ratio, divided by the ratio without these clients",
        "",
        "",
        &format!("{factor:.2}"),
        &goal,
    ]);
    table::row(&["Memory for each client that never reads", &format!("{each} KiB"), "", "", ""]);
    drop(stalled);
    Ok(())
}

impl Kind {
    fn address(self, directory: &Path) -> String {
        match self {
            Self::Unix => format!("unix:{}", directory.join("api.sock").display()),
            Self::Tcp => "127.0.0.1:0".to_owned(),
        }
    }
}

/// The API server of `cluster-host` with an event log, on its own thread.
struct Host {
    address: ListenAddress,
    log: EventLog,
    up: Arc<Member>,
    _engine: Engine,
    _server: ApiServer,
}

/// The comparison: one thread that writes the bytes of an event to all sockets.
struct Writer {
    kind: Kind,
    address: String,
    sockets: mpsc::Sender<Socket>,
    write: mpsc::Sender<()>,
    begun: mpsc::Receiver<Duration>,
}

impl Host {
    fn start(address: &str) -> Result<Self, Box<dyn Error>> {
        let listener = Listener::bind(&address.parse()?)?;
        let address = listener.address().clone();
        let options = LogOptions { epoch: Epoch(1 << 60), revision: 1_000_000, retention_events_max: 16_384 };
        let snapshot = Snapshot::builder().revision(options.revision).build();
        let log = EventLog::new(options, snapshot);

        // This engine has nothing to report, so the only events are those that we put in its log.
        let desired = DesiredState {
            finders: [].into(),
            takes_erlang: false,
            cluster: "bench".to_owned(),
            locals: [].into(),
            detector: None,
            topologies: [].into(),
            connectors: Vec::new(),
        };
        let engine = EngineBuilder::bind(desired)?.start(EventWriter::new(log.clone()));
        let server = ApiServer::start(engine.handle(), listener)?;
        Ok(Self { address, log, up: Arc::new(member("app-1@10.0.0.7")?), _engine: engine, _server: server })
    }

    /// Publishes an event, and returns when that began.
    fn publish(&self, reason_bytes: usize) -> Result<Duration, Box<dyn Error>> {
        let event = Event::builder()
            .changed(Vec::new())
            .revision(self.log.revision() + 1)
            .kind(EventKind::NodeUp)
            .node(Some(self.up.name.clone()))
            .member(Some(Arc::clone(&self.up)))
            .topology(None)
            .status(None)
            .reason((reason_bytes > 0).then(|| "x".repeat(reason_bytes).into()))
            .at(SystemTime::UNIX_EPOCH)
            .is_isolated(false)
            .build();
        let (_, snapshot) = self.log.snapshot();
        let begun = wall();
        self.log.publish([event], snapshot);
        Ok(begun)
    }

    fn connect(&self) -> io::Result<Socket> {
        Ok(match &self.address {
            ListenAddress::Unix(path) => Socket::Unix(UnixStream::connect(path)?),
            ListenAddress::Tcp(address) => Socket::Tcp(TcpStream::connect(address)?),
        })
    }

    /// Creates clients that subscribe to new events.
    fn subscribe(&self, count: usize) -> Result<Vec<Socket>, Box<dyn Error>> {
        let request =
            format!("GET /v1/events?since={} HTTP/1.1\r\nHost: localhost\r\n\r\n", self.log.cursor());
        let subscribed = self.log.subscribers() + count;
        let mut clients = Vec::new();
        for _client in 0..count {
            let mut socket = self.connect()?;
            socket.write_all(request.as_bytes())?;
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                let mut byte = [0];
                socket.read_exact(&mut byte)?;
                head.extend(byte);
            }
            if !head.starts_with(b"HTTP/1.1 200 ") {
                return Err(String::from_utf8_lossy(&head).into());
            }
            clients.push(socket);
        }
        if self.log.subscribers() == subscribed {
            Ok(clients)
        } else {
            Err("a client is not subscribed".into())
        }
    }
}

impl Writer {
    fn start(kind: Kind, directory: &Path, bytes: Vec<u8>) -> Result<Self, Box<dyn Error>> {
        let (sockets, connected) = mpsc::channel::<Socket>();
        let (write, wanted) = mpsc::channel();
        let (begin, begun) = mpsc::channel();
        thread::spawn(move || {
            let mut sockets: Vec<Socket> = Vec::new();
            for () in wanted {
                sockets.extend(connected.try_iter());
                let _gone = begin.send(wall());
                for socket in &mut sockets {
                    socket.write_all(&bytes).unwrap_or_default();
                }
            }
        });
        let address = directory.join("writer.sock").display().to_string();
        Ok(Self { kind, address, sockets, write, begun })
    }

    /// Connects the clients to which the thread writes.
    fn clients(&self) -> Result<Vec<Socket>, Box<dyn Error>> {
        let mut clients = Vec::new();
        match self.kind {
            Kind::Unix => {
                let listener = UnixListener::bind(&self.address)?;
                for _client in 0..CLIENTS {
                    clients.push(Socket::Unix(UnixStream::connect(&self.address)?));
                    self.sockets.send(Socket::Unix(listener.accept()?.0))?;
                }
            }
            Kind::Tcp => {
                let listener = TcpListener::bind("127.0.0.1:0")?;
                for _client in 0..CLIENTS {
                    clients.push(Socket::Tcp(TcpStream::connect(listener.local_addr()?)?));
                    let accepted = listener.accept()?.0;
                    accepted.set_nodelay(true)?;
                    self.sockets.send(Socket::Tcp(accepted))?;
                }
            }
        }
        Ok(clients)
    }

    fn write(&self) -> Result<Duration, Box<dyn Error>> {
        self.write.send(())?;
        Ok(self.begun.recv_timeout(WAIT_MAX)?)
    }
}

impl Readers {
    fn new(sockets: Vec<Socket>) -> Result<Self, Box<dyn Error>> {
        let poll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let mut clients = Vec::new();
        for socket in sockets {
            socket.set_nonblocking()?;
            let data = epoll::EventData::new_u64(clients.len() as u64);
            epoll::add(&poll, &socket, data, epoll::EventFlags::IN)?;
            clients.push(Client { socket, tail: Vec::new(), has_read: false });
        }
        Ok(Self { poll, clients, buffer: vec![0; 64 * 1024] })
    }

    /// Sends one event. Returns the delay of each client in nanoseconds, and the bytes that the last client
    /// received.
    fn round(
        &mut self,
        send: impl FnOnce() -> Result<Duration, Box<dyn Error>>,
    ) -> Result<(Vec<f64>, Vec<u8>), Box<dyn Error>> {
        for client in &mut self.clients {
            client.has_read = false;
        }
        let begun = send()?;
        let mut events = Vec::with_capacity(CLIENTS);
        let (mut delays, mut last) = (Vec::with_capacity(self.clients.len()), Vec::new());
        while delays.len() < self.clients.len() {
            let timeout = rustix::time::Timespec { tv_sec: 60, tv_nsec: 0 };
            epoll::wait(&self.poll, rustix::buffer::spare_capacity(&mut events), Some(&timeout))?;
            if events.is_empty() {
                return Err("an event did not arrive".into());
            }
            for event in events.drain(..) {
                let index = usize::try_from(event.data.u64())?;
                let Some(client) = self.clients.get_mut(index) else { continue };
                let read = client.socket.read(&mut self.buffer)?;
                let bytes = self.buffer.get(..read).unwrap_or_default();
                if bytes.is_empty() {
                    return Err("a connection ended".into());
                }
                // The event needn't be last, because a keep-alive can follow it.
                let received = [client.tail.as_slice(), bytes].concat();
                let has_event = received.windows(LAST.len()).rev().any(|window| window == LAST);
                client.tail = received.rchunks(LAST.len() - 1).next().unwrap_or_default().to_vec();
                if has_event && !client.has_read {
                    client.has_read = true;
                    delays.push(ns_each(wall().saturating_sub(begun), 1));
                    last = bytes.to_vec();
                }
            }
        }
        Ok((delays, last))
    }
}

impl Socket {
    fn set_nonblocking(&self) -> io::Result<()> {
        match self {
            Self::Unix(socket) => socket.set_nonblocking(true),
            Self::Tcp(socket) => socket.set_nonblocking(true),
        }
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Unix(socket) => socket.read(buffer),
            Self::Tcp(socket) => socket.read(buffer),
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Unix(socket) => socket.write(bytes),
            Self::Tcp(socket) => socket.write(bytes),
        }
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Unix(socket) => socket.as_fd(),
            Self::Tcp(socket) => socket.as_fd(),
        }
    }
}

fn member(name: &str) -> Result<Member, Box<dyn Error>> {
    Ok(Member::builder()
        .name(name.parse()?)
        .is_self(false)
        .state(MemberState::Up)
        .incarnation(Some(1_767_225_600))
        .addresses(["10.0.0.7:9000".to_owned()].into())
        .attributes([("role", "api"), ("zone", "eu-1")].into_iter().collect())
        .topologies(
            [MemberTopology::builder()
                .name("office".parse()?)
                .connection(ConnectionState::Up)
                .since(SystemTime::UNIX_EPOCH)
                .reason(None)
                .removed_at(None)
                .readiness(cluster_core::Readiness::Ready)
                .silent(false)
                .build()]
            .into(),
        )
        .since(SystemTime::UNIX_EPOCH)
        .reason(None)
        .build())
}

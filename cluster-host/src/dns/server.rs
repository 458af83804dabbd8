//! The DNS interface's sockets. `docs/internals/decisions.md` explains why they don't come from `hickory-server`.

use std::{
    collections::{BTreeSet, VecDeque},
    io,
    net::{self, IpAddr},
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use cluster_core::EventLog;
use libcluster_engine::net::connection_limit;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, lookup_host},
    task::{JoinHandle, JoinSet, yield_now},
    time::{MissedTickBehavior, interval, sleep, timeout},
};
use tracing::info;

use super::{
    directory::Directory,
    responder::{Context, Responder, Transport},
    udp::QuerySocket,
};
use crate::{
    clock,
    config::DnsConfig,
    net::bind_udp_and_tcp,
    status::{Counters, counters::QueryResult},
};

/// The largest query that is read. A name has at most 255 bytes.
pub(super) const QUERY_BYTES_MAX: usize = 1_232;
/// The TCP connection limit. A new connection evicts the oldest, so idle clients can't lock others out.
const CONNECTIONS_MAX: usize = 128;
/// The timeout for a connection's next query and its response (RFC 7766, section 6.2.3).
const IDLE_MAX: Duration = Duration::from_secs(10);
/// How long to pause after a socket error, such as too many open files.
const ERROR_PAUSE: Duration = Duration::from_millis(100);
/// How often to look up a host name again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// The DNS interface's bound sockets.
#[derive(Debug)]
pub(crate) struct DnsServer {
    udp: net::UdpSocket,
    tcp: net::TcpListener,
    responder: Responder,
}

/// State that all queries share.
struct ServerState {
    responder: Responder,
    log: EventLog,
    directory: Mutex<Directory>,
    counters: Arc<Counters>,
}

impl DnsServer {
    pub(crate) fn bind(config: &DnsConfig) -> io::Result<Self> {
        let (udp, tcp) = bind_udp_and_tcp(config.listen)?;
        QuerySocket::prepare(&udp)?;
        let responder = Responder::new(&config.domain, config.udp_bytes_max).map_err(io::Error::other)?;
        info!(address = %config.listen, domain = config.domain, "DNS interface started");
        Ok(Self { udp, tcp, responder })
    }

    /// Answers queries until `stopped` completes.
    pub(crate) async fn serve(
        self,
        log: EventLog,
        counters: Arc<Counters>,
        stopped: impl Future<Output = ()>,
    ) -> io::Result<()> {
        let Self { udp, tcp, responder } = self;
        let shared = Arc::new(ServerState { responder, log, directory: Mutex::default(), counters });

        // Separate tasks each get their share of the thread, so a flood on one transport can't starve the rest.
        let mut tasks = JoinSet::new();
        tasks.spawn(serve_udp(QuerySocket::new(udp)?, Arc::clone(&shared)));
        tasks.spawn(serve_tcp(TcpListener::from_std(tcp)?, Arc::clone(&shared)));
        tokio::select! {
            () = stopped => {}
            Some(Err(panic)) = tasks.join_next() => return Err(panic.into()),
            () = follow(&shared) => {}
        }
        tasks.shutdown().await;
        Ok(())
    }
}

impl ServerState {
    fn respond(&self, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
        // `follow` may not have had its turn since the last change.
        self.catch_up();
        let context =
            Context { directory: &mut self.directory.lock(), counters: &self.counters, now: clock::now() };
        let (result, response) = self.responder.respond(query, transport, context);
        self.counters.query(result);
        response
    }

    fn catch_up(&self) {
        let mut directory = self.directory.lock();
        directory.update(&self.log.snapshot().1);
    }

    /// Starts the lookups that are due, and publishes how many have failed.
    fn start_lookups(&self, lookups: &mut JoinSet<(String, Vec<IpAddr>)>) {
        let mut directory = self.directory.lock();
        let hosts = directory.hosts();
        while let Some(name) = hosts.poll_lookup() {
            lookups.spawn(look_up(name));
        }
        self.counters.unresolved_hosts.store(hosts.failing(), Relaxed);
    }
}

/// Keeps the directory up to date, and the members' host names resolved, until the log closes.
async fn follow(shared: &ServerState) {
    let mut changed = pin!(shared.log.changed());
    shared.catch_up();
    let mut refresh = interval(REFRESH_INTERVAL);
    refresh.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // Skip the first tick, which would come at once.
    refresh.reset();

    let mut lookups = JoinSet::new();
    loop {
        shared.start_lookups(&mut lookups);
        tokio::select! {
            change = &mut changed => {
                let Some(()) = change else { return };
                // This comes first, so that no snapshot can slip in between.
                changed.set(shared.log.changed());
                shared.catch_up();
            }
            _ = refresh.tick() => shared.directory.lock().hosts().start_round(),
            Some(Ok((name, addresses))) = lookups.join_next() => {
                shared.directory.lock().handle_lookup(&name, addresses);
            }
        }
    }
}

async fn look_up(name: String) -> (String, Vec<IpAddr>) {
    let found = lookup_host((name.as_str(), 0)).await.into_iter().flatten();
    let addresses: BTreeSet<_> = found.map(|address| address.ip()).collect();
    (name, addresses.into_iter().collect())
}

async fn serve_udp(mut socket: QuerySocket, shared: Arc<ServerState>) {
    let mut buffer = [0; QUERY_BYTES_MAX];
    loop {
        let Ok((bytes, path)) = socket.receive(&mut buffer).await else {
            sleep(ERROR_PAUSE).await;
            continue;
        };
        let client = path.client.ip();
        let is_local = client.to_canonical().is_loopback() || client == path.server;
        let transport = if is_local { Transport::LocalUdp } else { Transport::RemoteUdp };
        if let Some(response) = shared.respond(buffer.get(..bytes).unwrap_or_default(), transport)
            && socket.send(&response, path).await.is_err()
        {
            shared.counters.query(QueryResult::Dropped);
        }
    }
}

async fn serve_tcp(listener: TcpListener, shared: Arc<ServerState>) {
    let mut connections = VecDeque::<JoinHandle<io::Result<()>>>::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ERROR_PAUSE).await;
            continue;
        };
        connections.retain(|task| !task.is_finished());
        if connections.len() >= connection_limit(CONNECTIONS_MAX, 16)
            && let Some(oldest) = connections.pop_front()
        {
            oldest.abort();
            shared.counters.query(QueryResult::Dropped);
        }
        let shared = Arc::clone(&shared);
        connections.push_back(tokio::spawn(async move {
            let mut stream = stream;
            stream.set_nodelay(true)?;
            loop {
                timeout(IDLE_MAX, exchange(&mut stream, &shared)).await??;
            }
        }));
        // Let the connection answer its query before newer ones evict it.
        yield_now().await;
    }
}

/// Answers one query on a connection. Each message is prefixed with its length (RFC 1035, section 4.2.2).
async fn exchange(stream: &mut TcpStream, shared: &ServerState) -> io::Result<()> {
    let mut buffer = [0; QUERY_BYTES_MAX];
    let query = buffer.get_mut(..stream.read_u16().await?.into()).unwrap_or_default();
    stream.read_exact(query).await?;
    let response = shared.respond(query, Transport::Tcp).ok_or(io::ErrorKind::InvalidData)?;
    let length = u16::try_from(response.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), &*response].concat()).await
}

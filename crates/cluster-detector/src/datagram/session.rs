//! Encrypted, replay-proof sessions between two daemons. They don't rely on wall clocks.
//!
//! Only daemons with the secret may talk to each other, and a recorded datagram must not make a dead node look alive.
//!
//! The construction is that of [WireGuard], with the shared secret instead of static keys. A handshake of the [Noise]
//! pattern `NNpsk0` gives fresh keys to both sides. Each message then has a counter, which the receiver accepts once. A
//! daemon that has restarted answers a message of an unknown session with a *reset*. Like `INVALID_SPI` in [RFC 7296],
//! it is not authenticated, so it only starts a new handshake.
//!
//! The four kinds of datagram are the initiation, the response, the message and the reset:
//!
//! ```text
//! "CHFD" 03 | 01 | handshake id | Noise message 1 with the port and the version | MAC
//! "CHFD" 03 | 02 | handshake id | Noise message 2 with the port, the version and the session id
//! "CHFD" 03 | 03 | session id   | counter | encrypted message
//! "CHFD" 03 | 04 | session id
//! ```
//!
//! Answers go to the source of a datagram, so that they pass NAT. The exception is a *spare* socket, a send-only one
//! that a daemon uses while its main socket's buffer is full. An initiation or a message from it has the highest bit of
//! the kind set, and its answers go to the port in the handshake.
//!
//! Every header but a reset's is authenticated. A handshake's id is in the Noise prologue, and a session's id selects
//! its key. The spare flag is only known when the datagram is sent, so an initiation ends with a MAC like WireGuard's
//! `mac1`, and a message has the flag in its nonce.
//!
//! Only answers go to a datagram's source, which may be a temporary address or a NAT mapping.
//!
//! [WireGuard]: https://www.wireguard.com/papers/wireguard.pdf
//! [Noise]: https://noiseprotocol.org/noise.html
//! [RFC 7296]: https://www.rfc-editor.org/rfc/rfc7296#section-2.21.4

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt,
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use minicbor::{Decode, Encode};
use ring::hmac;
use sha2::{Digest, Sha256};
use snow::{
    Builder, HandshakeState, StatelessTransportState,
    resolvers::{DefaultResolver, FallbackResolver, RingResolver},
};
use tracing::debug;

use super::{
    peer_address::{DATAGRAM_BYTES_MAX, PeerAddress, Transport},
    version::Version,
    window::Window,
};

/// The last byte is the protocol version that introduced this handshake. Later versions keep it.
const MAGIC: &[u8] = b"CHFD\x03";
const INITIATION: u8 = 1;
const RESPONSE: u8 = 2;
const MESSAGE: u8 = 3;
const RESET: u8 = 4;
const FROM_SPARE: u8 = 0x80;
const PROTOCOL: &str = "Noise_NNpsk0_25519_ChaChaPoly_SHA256";
const TAG_BYTES: usize = 16;
/// The size of an HMAC-SHA-256.
const MAC_BYTES: usize = 32;

/// Shortest interval between retransmissions of an initiation. It's shorter than any probe round.
const RETRY_AFTER: Duration = Duration::from_millis(10);
/// How long an address must be idle before [`Sessions::retain`] may drop its sessions.
const IDLE_AFTER: Duration = Duration::from_mins(1);
/// Maximum number of unfinished handshakes in each direction. Beyond that, the oldest is dropped.
const HANDSHAKES_MAX: usize = 2_048;
/// Maximum number of messages waiting for one handshake. Beyond that, the oldest is dropped.
const WAITING_MAX: usize = 4;
/// Maximum number of sessions, and of addresses with sessions.
const SESSIONS_MAX: usize = 100_000;
/// Maximum number of addresses whose unsupported versions are recorded.
const UNSUPPORTED_MAX: usize = 256;

type Key = [u8; 32];

/// Why a datagram is ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rejection {
    /// The datagram is damaged, or belongs to another secret, cluster or program.
    Unreadable,
    /// The datagram has arrived before, or is older than the last 128 of its session.
    Duplicate,
    /// The handshake is already over, or unknown. Every copy of an initiation gets a response, and only the first
    /// counts.
    LateResponse,
    /// The session is not known, usually because the local daemon has restarted. The sender receives a reset.
    UnknownSession,
    /// The two daemons have no protocol version in common: see [`Sessions::unsupported`].
    UnsupportedVersion,
}

/// What an accepted datagram has brought.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Received {
    /// A message, with the address for answers.
    Message(PeerAddress, Vec<u8>),
    /// The daemon at this address says that it couldn't read our last message, which usually means that it has
    /// restarted. The next message will get through. Each session reports this only once.
    Reset(PeerAddress),
    /// Only a step of a handshake.
    Handshake,
}

/// A datagram to send.
#[derive(Debug)]
pub struct Transmit {
    /// Its destination.
    pub to: PeerAddress,
    /// Its bytes, as the main socket or a TCP connection sends them. For a spare socket, use [`Sessions::for_spare`].
    pub datagram: Vec<u8>,
    content: Content,
}

/// What it takes to write a datagram again, with the spare flag.
#[derive(Debug)]
enum Content {
    Initiation {
        handshake: u64,
    },
    Message {
        session: u64,
        counter: u64,
        plaintext: Vec<u8>,
    },
    /// A response or a reset. Neither is answered at its source, so neither needs the flag.
    Reply,
}

/// One daemon's sessions with all the others. After each input, drain [`Sessions::poll_transmit`]. The only randomness
/// taken from the system is for the handshake keys.
pub struct Sessions {
    cluster: String,
    version: Version,
    /// Daemons without a common protocol version, each with the time of its last datagram.
    unsupported: BTreeMap<SocketAddr, (Version, Instant)>,
    keys: Vec<Key>,
    port: u16,
    /// The last id given to a handshake or a session. Ids grow, so a map's first entry is its oldest.
    next_id: u64,
    /// Handshakes that wait for a response, and their ids by address.
    initiated: BTreeMap<u64, Handshake>,
    initiated_to: BTreeMap<PeerAddress, u64>,
    /// Sessions waiting for their first message. Until it arrives, their initiation could be a replay.
    responded: BTreeMap<u64, Session>,
    /// Recent responses, by handshake id. A repeated initiation must be cheap, because a slow daemon gets many.
    responses: BTreeMap<u64, Response>,
    established: BTreeMap<u64, Session>,
    routes: BTreeMap<PeerAddress, AddressSessions>,
    transmits: VecDeque<Transmit>,
    /// Replaces the random key of each handshake, so that a recording can be repeated.
    #[cfg(test)]
    ephemeral_key: Option<Key>,
}

/// Payload of both messages of a handshake, in CBOR.
#[derive(Encode, Decode)]
#[cbor(map)]
struct Hello {
    /// The port that the sender listens on.
    #[n(0)]
    port: u16,
    #[n(1)]
    version: Version,
    /// The session's id. Only a response has one, and only if the versions are compatible.
    #[n(2)]
    session: Option<u64>,
}

struct Handshake {
    to: PeerAddress,
    key: Key,
    state: HandshakeState,
    /// The first Noise message.
    initiation: Vec<u8>,
    retry_at: Instant,
    waiting: VecDeque<Vec<u8>>,
    /// Whether an initiation from the same address was ignored in favor of this one.
    has_crossed: bool,
}

struct Response {
    initiation: Vec<u8>,
    session: u64,
    port: u16,
    datagram: Vec<u8>,
}

struct Session {
    key: Key,
    transport: StatelessTransportState,
    /// The port that the other daemon listens on.
    port: u16,
    version: Version,
    /// If we began the handshake: the address that we dialed, and the one that the response came from. Datagrams from
    /// the latter are attributed to the former.
    dialed: Option<(PeerAddress, IpAddr)>,
    counter: u64,
    window: Window,
    /// Whether a reset has arrived.
    is_reset: bool,
}

/// Sessions with an address.
struct AddressSessions {
    /// The session that the last message arrived in. We send in it too.
    current: u64,
    /// If both sides begin a handshake at the same time, each may send in another session.
    previous: Option<u64>,
    used_at: Instant,
}

/// Source of a datagram.
#[derive(Clone, Copy)]
struct DatagramSource {
    peer_address: PeerAddress,
    is_spare: bool,
}

impl Sessions {
    /// How many bytes a datagram adds to its message.
    #[cfg(test)]
    pub(crate) const OVERHEAD_BYTES: usize = MAGIC.len() + 1 + 2 * size_of::<u64>() + TAG_BYTES;

    /// Creates the sessions for a daemon that listens on `port`. Call [`Sessions::set_secrets`] before using them, and
    /// give each process a different `seed`.
    #[must_use]
    pub fn new(cluster: &str, port: u16, seed: u64) -> Self {
        Self {
            cluster: cluster.to_owned(),
            version: Version::current(),
            unsupported: BTreeMap::new(),
            keys: Vec::new(),
            port,
            next_id: fastrand::Rng::with_seed(seed).u64(..u64::MAX / 2),
            initiated: BTreeMap::new(),
            initiated_to: BTreeMap::new(),
            responded: BTreeMap::new(),
            responses: BTreeMap::new(),
            established: BTreeMap::new(),
            routes: BTreeMap::new(),
            transmits: VecDeque::new(),
            #[cfg(test)]
            ephemeral_key: None,
        }
    }

    /// Returns the version of the daemon at an address, if there is a session.
    #[must_use]
    pub fn version(&self, address: SocketAddr) -> Option<&Version> {
        let routes = [PeerAddress::udp(address), PeerAddress::tcp(address)].map(|to| self.routes.get(&to));
        routes.into_iter().find_map(|route| Some(&self.established.get(&route?.current)?.version))
    }

    /// Returns the daemons seen in the last minute that share no protocol version with us. An entry without
    /// [`Version::program`] isn't authenticated.
    pub fn unsupported(&self) -> impl Iterator<Item = (SocketAddr, &Version)> {
        self.unsupported.iter().map(|(address, (version, _))| (*address, version))
    }

    /// Replaces the secrets. We begin handshakes with the first and accept all of them. Sessions that used a removed
    /// secret end.
    ///
    /// All topologies share these sessions, so a watcher can only follow several groups of nodes if they have the same
    /// cluster name and accept the same secret.
    pub fn set_secrets(&mut self, secrets: &[impl AsRef<[u8]>]) {
        // The prefix keeps the key apart from that of `gossip`, which is the plain hash of its secret.
        let key = |secret| Sha256::new().chain_update(MAGIC).chain_update(secret).finalize().into();
        let keys: Vec<Key> = secrets.iter().map(key).collect();
        if keys != self.keys {
            self.initiated.clear();
            self.initiated_to.clear();
            self.responded.retain(|_, session| keys.contains(&session.key));
            self.established.retain(|_, session| keys.contains(&session.key));
            self.keys = keys;
        }
    }

    /// Returns a short hash of each secret, with which two daemons can compare theirs. Like a recorded handshake, it
    /// allows a weak secret to be guessed offline, so it must only be sent inside a session.
    #[must_use]
    pub fn fingerprints(&self) -> Vec<u32> {
        let hashes = self
            .keys
            .iter()
            .map(|key| Sha256::new().chain_update("fingerprint").chain_update(key).finalize());
        hashes.filter_map(|hash| Some(u32::from_le_bytes(*hash.first_chunk()?))).collect()
    }

    /// Sends a message to the daemon at an address. Without a session, the message waits for a handshake. Every further
    /// message retransmits that handshake, so it needs no timer.
    pub fn send(&mut self, to: PeerAddress, message: &[u8], now: Instant) {
        if let Some(route) = self.routes.get_mut(&to)
            && let Some(session) = self.established.get_mut(&route.current)
        {
            route.used_at = now;
            self.transmits.extend(session.transmit(route.current, to, message.to_vec()));
            // Anyone can forge a reset, so we keep sending in the old session while the new handshake runs.
            if !session.is_reset {
                return;
            }
        }

        if let Some(Handshake { waiting, .. }) = self.connect(to, now) {
            if waiting.len() >= WAITING_MAX {
                waiting.pop_front();
            }
            waiting.push_back(message.to_vec());
        }
    }

    /// Handles a datagram.
    ///
    /// # Errors
    /// [`Rejection`], in which case no session has changed.
    pub fn receive(
        &mut self,
        from: PeerAddress,
        datagram: &[u8],
        now: Instant,
    ) -> Result<Received, Rejection> {
        let mut from = from;
        // A dual-stack socket shows IPv4 senders as `::ffff:a.b.c.d`.
        from.address.set_ip(from.address.ip().to_canonical());

        // This is one of our daemons, but its handshake has a format that we can't read.
        if let [b'C', b'H', b'F', b'D', protocol, INITIATION | MESSAGE, ..] = *datagram
            && !datagram.starts_with(MAGIC)
        {
            let version =
                Version { protocol_min: protocol.into(), protocol_max: protocol.into(), program: None };
            // The source of a TCP connection is not the address of a daemon.
            if from.transport == Transport::Udp {
                self.add_unsupported(from.address, version, now);
            }
            return Err(Rejection::UnsupportedVersion);
        }

        let (kind, id, body) = split(datagram).ok_or(Rejection::Unreadable)?;
        let from = DatagramSource { peer_address: from, is_spare: kind & FROM_SPARE != 0 };
        match (kind & !FROM_SPARE, from.is_spare) {
            (INITIATION, _) => {
                let key = self.initiation_key(datagram).ok_or(Rejection::Unreadable)?;

                // A daemon dials its own port if it is one of its seeds, or shares its machine with a member. It gets
                // its message back, and so finds out.
                if let Some(own) = self.initiated.get_mut(&id) {
                    let message = own.waiting.pop_back();
                    return Ok(message.map_or(Received::Handshake, |it| Received::Message(own.to, it)));
                }

                let (body, _mac) = body.split_last_chunk::<MAC_BYTES>().ok_or(Rejection::Unreadable)?;
                self.handle_initiation(from, id, key, body, now)?;
                Ok(Received::Handshake)
            }
            (RESPONSE, false) => {
                self.handle_response(from.peer_address.address.ip(), id, body, now)?;
                Ok(Received::Handshake)
            }
            (MESSAGE, _) => self.handle_message(from, id, body, now),
            (RESET, false) => self.handle_reset(id),
            _ => Err(Rejection::Unreadable),
        }
    }

    /// Takes the next datagram to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.transmits.pop_front()
    }

    /// Returns a datagram as a spare, send-only socket has to send it, so that the answers still go to the main port.
    /// Returns `None` if its handshake or session has ended in the meantime.
    #[must_use]
    pub fn for_spare(&self, transmit: Transmit) -> Option<Vec<u8>> {
        match transmit.content {
            Content::Initiation { handshake } => {
                Some(self.initiated.get(&handshake)?.datagram(handshake, true))
            }
            Content::Message { session, counter, plaintext } => {
                self.established.get(&session)?.seal(session, counter, &plaintext, true)
            }
            Content::Reply => Some(transmit.datagram),
        }
    }

    /// Keeps a session with each of these addresses, so that a last message needs no handshake. Drops the other
    /// sessions when they have been idle for a minute. Call it every few seconds.
    pub fn retain(&mut self, addresses: impl IntoIterator<Item = PeerAddress>, now: Instant) {
        let addresses = BTreeSet::from_iter(addresses);
        self.routes.retain(|address, route| addresses.contains(address) || now < route.used_at + IDLE_AFTER);

        // Drop whatever is no longer referenced, or has been abandoned.
        let used = self.routes.values().flat_map(|route| route.previous.into_iter().chain([route.current]));
        let used: BTreeSet<_> = used.collect();
        self.established.retain(|id, _| used.contains(id));
        self.responses.retain(|_, response| self.responded.contains_key(&response.session));
        self.initiated.retain(|_, handshake| now < handshake.retry_at + IDLE_AFTER);
        self.unsupported.retain(|_, (_, at)| now < *at + IDLE_AFTER);
        self.initiated_to.retain(|_, id| self.initiated.contains_key(id));
        self.transmits.shrink_to_fit();

        for address in addresses {
            let session = self.routes.get(&address).and_then(|route| self.established.get(&route.current));
            if session.is_none_or(|session| session.is_reset) {
                self.connect(address, now);
            }
        }
    }

    /// Begins or repeats the handshake with an address.
    fn connect(&mut self, to: PeerAddress, now: Instant) -> Option<&mut Handshake> {
        let id = self.initiated_to.get(&to).copied().or_else(|| self.initiate(to, now))?;
        let handshake = self.initiated.get_mut(&id)?;
        if handshake.retry_at <= now {
            handshake.retry_at = now + RETRY_AFTER;
            let datagram = handshake.datagram(id, false);
            self.transmits.push_back(Transmit {
                to,
                datagram,
                content: Content::Initiation { handshake: id },
            });
        }
        Some(handshake)
    }

    fn initiate(&mut self, to: PeerAddress, now: Instant) -> Option<u64> {
        let id = self.take_id();
        let key = *self.keys.first()?;
        let mut state = self.handshake(id, &key, true)?;
        let initiation = write_handshake(&mut state, &self.hello(None))?;
        if self.initiated.len() >= HANDSHAKES_MAX {
            self.initiated_to.remove(&self.initiated.pop_first()?.1.to);
        }

        let waiting = VecDeque::new();
        self.initiated
            .insert(id, Handshake { to, key, state, initiation, retry_at: now, waiting, has_crossed: false });
        self.initiated_to.insert(to, id);
        Some(id)
    }

    /// Returns the key that an initiation's MAC was made with. The sender may use any of our secrets, as it does during
    /// a rotation.
    fn initiation_key(&self, datagram: &[u8]) -> Option<Key> {
        let (signed, mac) = datagram.split_last_chunk::<MAC_BYTES>()?;
        self.keys.iter().find(|key| hmac::verify(&mac_key(key), signed, mac).is_ok()).copied()
    }

    fn handle_initiation(
        &mut self,
        from: DatagramSource,
        id: u64,
        key: Key,
        body: &[u8],
        now: Instant,
    ) -> Result<(), Rejection> {
        // If both sides begin a handshake, only the one with the lower id is answered, which saves two key
        // exchanges. Ours may not pass a NAT or a firewall, so a repeated initiation is always answered.
        if let Some(own_id) = self.initiated_to.get(&from.peer_address)
            && *own_id < id
            && let Some(own) = self.initiated.get_mut(own_id)
            && !own.has_crossed
        {
            own.has_crossed = true;
            self.connect(from.peer_address, now);
            return Ok(());
        }

        // A retransmission gets the same response, which saves a key exchange.
        if let Some(Response { session, port, datagram, .. }) =
            self.responses.get(&id).filter(|it| it.initiation == body)
            && (self.responded.contains_key(session) || self.established.contains_key(session))
        {
            self.transmits.push_back(Transmit::reply(from.reply_to(*port), datagram.clone()));
            return Ok(());
        }

        let mut state = self.handshake(id, &key, false).ok_or(Rejection::Unreadable)?;
        let hello = read_handshake(&mut state, body).ok_or(Rejection::Unreadable)?;

        // An incompatible daemon still gets a response, so that it can tell its operator why.
        let port = hello.port;
        let session = self.version.supports(&hello.version).then(|| self.take_id());
        let response = write_handshake(&mut state, &self.hello(session)).ok_or(Rejection::Unreadable)?;
        let response = [header(RESPONSE, id), response].concat();
        self.transmits.push_back(Transmit::reply(from.reply_to(port), response.clone()));
        let Some(session) = session else {
            self.add_unsupported(SocketAddr::new(from.peer_address.address.ip(), port), hello.version, now);
            return Err(Rejection::UnsupportedVersion);
        };

        if self.responded.len() >= HANDSHAKES_MAX {
            self.responded.pop_first();
        }
        self.responded.insert(session, Session::new(key, state, hello, None).ok_or(Rejection::Unreadable)?);
        if self.responses.len() >= HANDSHAKES_MAX {
            self.responses.pop_first();
        }
        self.responses.insert(id, Response { initiation: body.to_vec(), session, port, datagram: response });
        Ok(())
    }

    fn handle_response(
        &mut self,
        source: IpAddr,
        id: u64,
        body: &[u8],
        now: Instant,
    ) -> Result<(), Rejection> {
        let handshake = self.initiated.get_mut(&id).ok_or(Rejection::LateResponse)?;
        // Read it before removing the handshake, so that a forged response can't cancel it.
        let hello = read_handshake(&mut handshake.state, body).ok_or(Rejection::Unreadable)?;
        let Handshake { to, key, state, waiting, .. } =
            self.initiated.remove(&id).ok_or(Rejection::LateResponse)?;
        self.initiated_to.remove(&to);

        let (Some(id), true) = (hello.session, self.version.supports(&hello.version)) else {
            self.add_unsupported(to.address, hello.version, now);
            return Err(Rejection::UnsupportedVersion);
        };

        let mut session = Session::new(key, state, hello, Some((to, source))).ok_or(Rejection::Unreadable)?;
        self.transmits.extend(waiting.into_iter().filter_map(|message| session.transmit(id, to, message)));
        self.establish(id, session);
        self.route(to, id, now);
        Ok(())
    }

    fn handle_message(
        &mut self,
        from: DatagramSource,
        id: u64,
        body: &[u8],
        now: Instant,
    ) -> Result<Received, Rejection> {
        let Some(session) = self.established.get_mut(&id).or_else(|| self.responded.get_mut(&id)) else {
            // We've probably restarted. The reset makes the sender begin a new handshake.
            self.transmits.push_back(Transmit::reply(from.peer_address, header(RESET, id)));
            return Err(Rejection::UnknownSession);
        };

        let (counter, message) = session.open(body, from.is_spare).ok_or(Rejection::Unreadable)?;
        let dialed = session.dialed.filter(|(_, source)| *source == from.peer_address.address.ip());
        let from = dialed.map_or_else(|| from.reply_to(session.port), |(dialed, _)| dialed);

        let Some(window) = session.window.with(counter) else {
            // The network usually repeats only the last datagram. A sender whose machine was restored from a
            // snapshot repeats older counters, and needs another session.
            if counter != session.window.highest() {
                self.transmits.push_back(Transmit::reply(from, header(RESET, id)));
            }
            return Err(Rejection::Duplicate);
        };
        session.window = window;
        // The other daemon has moved, or has a new temporary address. A new handshake shows which.
        if dialed.is_none() && session.dialed.is_some() {
            session.dialed = None;
            session.is_reset = true;
        }

        // The other side keeps sending in a session that was reset until it receives a message in the next one. Such a
        // message must not switch our route back to the old session.
        let is_replaced = session.is_reset && self.routes.contains_key(&from);
        // The first message proves that the initiation wasn't a replay.
        if let Some(session) = self.responded.remove(&id) {
            self.establish(id, session);
        }
        if !is_replaced {
            self.route(from, id, now);
            // The other side won't answer our own handshake, so its messages go out in this session.
            if let Some(own) = self.initiated_to.remove(&from).and_then(|id| self.initiated.remove(&id)) {
                for message in own.waiting {
                    self.send(from, &message, now);
                }
            }
        }
        Ok(Received::Message(from, message))
    }

    fn handle_reset(&mut self, id: u64) -> Result<Received, Rejection> {
        let session = self.established.get_mut(&id).ok_or(Rejection::Duplicate)?;
        if session.is_reset {
            return Ok(Received::Handshake);
        }
        session.is_reset = true;

        // The reset may come from a spare socket, so its source doesn't tell whom we had sent to.
        let Some((to, _)) = self.routes.iter().find(|(_, route)| route.current == id) else {
            return Ok(Received::Handshake);
        };
        debug!(address = %to.address, "session reset");
        Ok(Received::Reset(*to))
    }

    fn hello(&self, session: Option<u64>) -> Hello {
        Hello { port: self.port, version: self.version.clone(), session }
    }

    fn add_unsupported(&mut self, address: SocketAddr, version: Version, now: Instant) {
        if self.unsupported.len() < UNSUPPORTED_MAX || self.unsupported.contains_key(&address) {
            self.unsupported.insert(address, (version, now));
        }
    }

    fn establish(&mut self, id: u64, session: Session) {
        if self.established.len() < SESSIONS_MAX {
            self.established.insert(id, session);
        }
    }

    /// Makes a session the one for sending to an address.
    fn route(&mut self, address: PeerAddress, id: u64, now: Instant) {
        // A working session shows that the daemon has been upgraded.
        self.unsupported.remove(&address.address);
        let old = self.routes.get(&address);
        if old.is_some() || self.routes.len() < SESSIONS_MAX {
            let previous =
                old.and_then(|old| if old.current == id { old.previous } else { Some(old.current) });
            self.routes.insert(address, AddressSessions { current: id, previous, used_at: now });
        }
    }

    fn take_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    /// Sets up a handshake. The prologue makes it fail if the two sides differ in their cluster name or id.
    fn handshake(&self, id: u64, key: &Key, is_initiator: bool) -> Option<HandshakeState> {
        let prologue = [&header(INITIATION, id), self.cluster.as_bytes()].concat();
        // `ring` is several times faster, but snow can't use it for the key exchange.
        let resolver = FallbackResolver::new(Box::new(RingResolver), Box::new(DefaultResolver));
        let builder = Builder::with_resolver(PROTOCOL.parse().ok()?, Box::new(resolver))
            .psk(0, key)
            .ok()?
            .prologue(&prologue)
            .ok()?;
        #[cfg(test)]
        let builder = match &self.ephemeral_key {
            Some(key) => builder.fixed_ephemeral_key_for_testing_only(key),
            None => builder,
        };
        if is_initiator { builder.build_initiator() } else { builder.build_responder() }.ok()
    }
}

impl fmt::Debug for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sessions").field("established", &self.established.len()).finish_non_exhaustive()
    }
}

impl Transmit {
    fn reply(to: PeerAddress, datagram: Vec<u8>) -> Self {
        Self { to, datagram, content: Content::Reply }
    }
}

impl Handshake {
    fn datagram(&self, id: u64, is_spare: bool) -> Vec<u8> {
        let mut datagram = header(flagged(INITIATION, is_spare), id);
        datagram.extend(&self.initiation);
        let mac = hmac::sign(&mac_key(&self.key), &datagram);
        datagram.extend(mac.as_ref());
        datagram
    }
}

impl DatagramSource {
    /// Returns where to send replies. For a spare socket, that is the port from the handshake.
    fn reply_to(mut self, port: u16) -> PeerAddress {
        if self.is_spare {
            self.peer_address.address.set_port(port);
        }
        self.peer_address
    }
}

impl Session {
    fn new(
        key: Key,
        state: HandshakeState,
        Hello { port, version, .. }: Hello,
        dialed: Option<(PeerAddress, IpAddr)>,
    ) -> Option<Self> {
        let transport = state.into_stateless_transport_mode().ok()?;
        Some(Self {
            key,
            transport,
            port,
            version,
            dialed,
            counter: 0,
            window: Window::default(),
            is_reset: false,
        })
    }

    fn transmit(&mut self, id: u64, to: PeerAddress, plaintext: Vec<u8>) -> Option<Transmit> {
        self.counter += 1;
        let counter = self.counter;
        let datagram = self.seal(id, counter, &plaintext, false)?;
        Some(Transmit { to, datagram, content: Content::Message { session: id, counter, plaintext } })
    }

    fn seal(&self, id: u64, counter: u64, message: &[u8], is_spare: bool) -> Option<Vec<u8>> {
        let mut encrypted = vec![0; message.len() + TAG_BYTES];
        self.transport.write_message(nonce(counter, is_spare)?, message, &mut encrypted).ok()?;
        Some([&header(flagged(MESSAGE, is_spare), id)[..], &counter.to_le_bytes(), &encrypted].concat())
    }

    /// Returns the counter and the message.
    fn open(&self, body: &[u8], is_spare: bool) -> Option<(u64, Vec<u8>)> {
        let (counter, encrypted) = body.split_first_chunk()?;
        let counter = u64::from_le_bytes(*counter);
        let mut message = vec![0; encrypted.len()];
        let bytes = self.transport.read_message(nonce(counter, is_spare)?, encrypted, &mut message).ok()?;
        message.truncate(bytes);
        Some((counter, message))
    }
}

fn header(kind: u8, id: u64) -> Vec<u8> {
    [MAGIC, &[kind], &id.to_le_bytes()].concat()
}

fn flagged(kind: u8, is_spare: bool) -> u8 {
    if is_spare { kind | FROM_SPARE } else { kind }
}

/// Returns a message's nonce. Noise's transport messages take no associated data, so this is how the spare flag gets
/// authenticated. Returns `None` for a counter that no session reaches.
fn nonce(counter: u64, is_spare: bool) -> Option<u64> {
    Some(counter.checked_mul(2)? + u64::from(is_spare))
}

/// Derives the key for an initiation's MAC, so that the pre-shared key has no second use.
fn mac_key(key: &Key) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &Sha256::new().chain_update("mac").chain_update(key).finalize())
}

/// Returns the kind of a datagram, its id, and the rest.
fn split(datagram: &[u8]) -> Option<(u8, u64, &[u8])> {
    let (kind, rest) = datagram.strip_prefix(MAGIC)?.split_first()?;
    let (id, body) = rest.split_first_chunk()?;
    (datagram.len() <= DATAGRAM_BYTES_MAX).then_some((*kind, u64::from_le_bytes(*id), body))
}

/// Returns the next handshake message.
fn write_handshake(state: &mut HandshakeState, hello: &Hello) -> Option<Vec<u8>> {
    let mut message = [0; DATAGRAM_BYTES_MAX];
    let bytes = state.write_message(&minicbor::to_vec(hello).ok()?, &mut message).ok()?;
    Some(message.get(..bytes)?.to_vec())
}

/// Reads the next handshake message and returns its payload. A failure leaves the handshake usable.
fn read_handshake(state: &mut HandshakeState, message: &[u8]) -> Option<Hello> {
    let mut payload = [0; DATAGRAM_BYTES_MAX];
    let bytes = state.read_message(message, &mut payload).ok()?;
    minicbor::decode(payload.get(..bytes)?).ok()
}

#[cfg(test)]
mod tests;

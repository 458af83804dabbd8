//! Freshness of datagrams that are sent to all daemons, as in Babel ([RFC 8967]). It uses no wall clock.
//!
//! Each start of a sender has a random *index*, and counts its datagrams. A datagram with an unknown index only
//! introduces its sender. The receiver sends a *challenge* by unicast, and the answer repeats its random number.
//! Afterwards, each higher counter is accepted once.
//!
//! ```text
//! new daemon                             other daemon
//!     ── heartbeat, to all ──────────────────►    unproven
//!     ◄─────────────────────── challenge 1 ──
//!     ── answer 1, challenge 2 ──────────────►    fresh
//!     ◄────────────────────────── answer 2 ──
//! ```
//!
//! The caller authenticates each [`Header`] together with its message.
//!
//! [RFC 8967]: https://www.rfc-editor.org/rfc/rfc8967#section-4.3

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddrV4,
    time::{Duration, Instant},
};

use crate::window::Window;

/// Times between the copies of a challenge.
const RETRY_AFTER: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_millis(200), Duration::from_millis(400)];
/// Number of answers that an overloaded daemon sends in the first of these times.
const ANSWERS_PER_RETRY: usize = 6;
/// Largest factor for these times. All copies fit in the lifetime of the challenge.
const RETRY_FACTOR_MAX: u32 = 12;
/// Time in which a challenge can be answered.
const CHALLENGE_LIFETIME: Duration = Duration::from_secs(10);
/// Time after a challenge or a fresh datagram in which an old counter causes no challenge.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// Maximum number of neighbours. Further ones stay unproven.
const NEIGHBOURS_MAX: usize = 20_000;

/// First part of each datagram. In `recipient`, `challenge` and `answer`, 0 stands for none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Header {
    index: u64,
    counter: u64,
    recipient: u64,
    challenge: u64,
    answer: u64,
    private_port: u16,
}

/// Destination of a challenge or an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplyTo {
    /// Source of the neighbour's datagram. Firewalls and NAT pass a reply, but processes can share this port.
    pub source: SocketAddrV4,
    /// Port at the same IP address that only the neighbour uses. If the first attempt has failed, it receives a copy.
    pub private_port: Option<u16>,
}

/// Whether a datagram may have an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Freshness {
    /// The datagram is the newest of its sender.
    Latest,
    /// The datagram is new, but a later one has arrived first.
    Overtaken,
    /// The datagram has arrived before, or is for another daemon.
    Duplicate,
    /// The sender has not answered a challenge, so the datagram may be a recording.
    Unproven,
    /// The local daemon has sent the datagram.
    Own,
}

/// Senders of datagrams. After each input, take all replies with [`Neighbours::poll_transmit`].
#[derive(Debug)]
pub struct Neighbours {
    /// Header of the last sent datagram.
    own: Header,
    neighbours: BTreeMap<u64, Neighbour>,
    /// Next copy of each challenge, with the index of its neighbour.
    retries: BTreeSet<(Instant, u64)>,
    /// Replies that are due: the index of the neighbour, the address, and the challenge to answer.
    replies: VecDeque<(u64, ReplyTo, u64)>,
    cleaned_at: Instant,
    random: fastrand::Rng,
}

#[derive(Debug)]
struct Neighbour {
    address: ReplyTo,
    /// Counter of the datagram with that address. A recording cannot redirect the challenges.
    address_counter: u64,
    /// Counters since the answer, and the time until which they are valid.
    proof: Option<(Window, Instant)>,
    challenge: Option<Challenge>,
    /// Counter of the last answered datagram, because a challenge can arrive at two ports.
    answered: u64,
    quiet_until: Instant,
}

#[derive(Debug)]
struct Challenge {
    number: u64,
    expires_at: Instant,
    /// Number of copies in the current series. The series has ended after [`RETRY_AFTER`].
    copies: usize,
}

impl Header {
    /// Size of an encoded header.
    pub const BYTES: usize = 42;

    /// Whether the datagram answers a challenge, so that its sender has received a datagram of its recipient.
    #[must_use]
    pub fn is_answer(&self) -> bool {
        self.answer != 0
    }

    /// Appends the fields in their order, as big-endian integers.
    pub fn encode(&self, buffer: &mut Vec<u8>) {
        let numbers = [self.index, self.counter, self.recipient, self.challenge, self.answer];
        buffer.extend(numbers.into_iter().flat_map(u64::to_be_bytes).chain(self.private_port.to_be_bytes()));
    }

    /// Returns the header at the start of the bytes, and the remaining bytes.
    #[must_use]
    pub fn split(mut bytes: &[u8]) -> Option<(Self, &[u8])> {
        let mut numbers = [0; 5];
        for number in &mut numbers {
            let (first, rest) = bytes.split_first_chunk()?;
            (*number, bytes) = (u64::from_be_bytes(*first), rest);
        }
        let ([index, counter, recipient, challenge, answer], (port, rest)) =
            (numbers, bytes.split_first_chunk()?);
        Some((
            Self { index, counter, recipient, challenge, answer, private_port: u16::from_be_bytes(*port) },
            rest,
        ))
    }
}

impl Neighbours {
    /// Creates the state of one start. No other start may have the same `seed`.
    #[must_use]
    pub fn new(seed: u64, now: Instant) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        Self {
            own: Header { index: random.u64(1..), ..Header::default() },
            neighbours: BTreeMap::new(),
            retries: BTreeSet::new(),
            replies: VecDeque::new(),
            cleaned_at: now,
            random,
        }
    }

    /// Sets the port that only the local daemon uses.
    pub fn set_private_port(&mut self, port: u16) {
        self.own.private_port = port;
    }

    /// Returns the header of the next datagram to all daemons.
    pub fn next_header(&mut self) -> Header {
        self.own.counter += 1;
        self.own
    }

    /// Handles the header of an authenticated datagram. If it is fresh, its sender stays proven for `lifetime`.
    /// So a datagram that was held back has no effect after that time.
    pub fn receive(
        &mut self,
        from: SocketAddrV4,
        header: &Header,
        lifetime: Duration,
        now: Instant,
    ) -> Freshness {
        let Header { index, counter, recipient, private_port, .. } = *header;
        if index == self.own.index {
            return Freshness::Own;
        }
        if recipient != 0 && recipient != self.own.index {
            return Freshness::Duplicate;
        }
        self.remove_expired(now);
        if self.neighbours.len() >= NEIGHBOURS_MAX && !self.neighbours.contains_key(&index) {
            return Freshness::Unproven;
        }
        let factor = self.retry_factor();
        let address = ReplyTo { source: from, private_port: Some(private_port) };
        let neighbour = self.neighbours.entry(index).or_insert_with(|| Neighbour::new(address, now));
        let is_newest = counter > neighbour.address_counter;
        if is_newest {
            (neighbour.address, neighbour.address_counter) = (address, counter);
        }
        let freshness = neighbour.check(header, lifetime, now);
        // A machine that was restored from a snapshot repeats its counters, and needs a challenge too.
        let is_challenged = matches!(freshness, Freshness::Unproven | Freshness::Duplicate)
            && (is_newest || neighbour.quiet_until <= now)
            && neighbour.begin_challenge(self.random.u64(1..), now);
        if is_challenged {
            self.retries.insert((now + RETRY_AFTER[0] * factor, index));
        }
        // Daemons share a port only if they share a machine, so the first reply usually needs no copy.
        let needs_copy = neighbour.answered != 0 || from.port() == private_port || from.ip().is_loopback();
        let reply_to = |to: ReplyTo| if needs_copy { to } else { ReplyTo { private_port: None, ..to } };
        if header.challenge != 0 && std::mem::replace(&mut neighbour.answered, counter) != counter {
            self.replies.push_back((index, reply_to(address), header.challenge));
        } else if is_challenged {
            self.replies.push_back((index, reply_to(neighbour.address), 0));
        }
        freshness
    }

    /// Returns the next challenge or answer. Send it with the current description of the local node.
    pub fn poll_transmit(&mut self, now: Instant) -> Option<(ReplyTo, Header)> {
        let factor = self.retry_factor();
        while let Some(&(_, index)) = self.retries.first().filter(|(due, _)| *due <= now) {
            self.retries.pop_first();
            if let Some(Neighbour { challenge: Some(challenge), address, .. }) =
                self.neighbours.get_mut(&index)
            {
                challenge.copies += 1;
                self.retries
                    .extend(RETRY_AFTER.get(challenge.copies - 1).map(|wait| (now + *wait * factor, index)));
                self.replies.push_back((index, *address, 0));
            }
        }
        let (recipient, address, answer) = self.replies.pop_front()?;
        let challenge = self.neighbours.get(&recipient).and_then(|neighbour| neighbour.challenge.as_ref());
        let challenge = challenge.map_or(0, |challenge| challenge.number);
        Some((address, Header { recipient, challenge, answer, ..self.next_header() }))
    }

    /// Returns when to call [`Neighbours::poll_transmit`] next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.retries.first().map(|(due, _)| *due)
    }

    /// Returns the factor for [`RETRY_AFTER`]. A new daemon has to answer all neighbours, and early copies would delay it.
    fn retry_factor(&self) -> u32 {
        u32::try_from(self.neighbours.len() / ANSWERS_PER_RETRY)
            .unwrap_or(u32::MAX)
            .clamp(1, RETRY_FACTOR_MAX)
    }

    fn remove_expired(&mut self, now: Instant) {
        if now >= self.cleaned_at + CHALLENGE_LIFETIME {
            self.cleaned_at = now;
            self.neighbours.retain(|_, neighbour| {
                neighbour.expire(now);
                neighbour.proof.is_some() || neighbour.challenge.is_some()
            });
        }
    }
}

impl Neighbour {
    fn new(address: ReplyTo, now: Instant) -> Self {
        Self { address, address_counter: 0, proof: None, challenge: None, answered: 0, quiet_until: now }
    }

    fn expire(&mut self, now: Instant) {
        self.proof.take_if(|(_, until)| *until < now);
        self.challenge.take_if(|challenge| challenge.expires_at < now);
    }

    fn check(&mut self, header: &Header, lifetime: Duration, now: Instant) -> Freshness {
        self.expire(now);
        let window = match self.proof {
            _ if self.challenge.as_ref().is_some_and(|it| it.number == header.answer) => {
                Window::after(header.counter)
            }
            Some((window, _)) => match window.with(header.counter) {
                Some(window) => window,
                None => return Freshness::Duplicate,
            },
            None => return Freshness::Unproven,
        };
        let until = now.checked_add(lifetime).unwrap_or(now);
        self.proof = Some((window, self.proof.map_or(until, |(_, before)| before.max(until))));
        // A late answer must not move the window back.
        (self.challenge, self.quiet_until) = (None, now + QUIET_TIME);
        if window.highest() == header.counter { Freshness::Latest } else { Freshness::Overtaken }
    }

    /// Begins a series of copies of a challenge. Returns `false` if the last series has not ended.
    fn begin_challenge(&mut self, number: u64, now: Instant) -> bool {
        let new = Challenge { number, expires_at: now + CHALLENGE_LIFETIME, copies: usize::MAX };
        let challenge = self.challenge.get_or_insert(new);
        let has_ended = challenge.copies > RETRY_AFTER.len();
        if has_ended {
            (challenge.copies, self.quiet_until) = (1, now + QUIET_TIME);
        }
        has_ended
    }
}

#[cfg(test)]
mod tests;

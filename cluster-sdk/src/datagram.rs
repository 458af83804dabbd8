//! Protection of UDP datagrams with a shared secret. `authenticated_gossip` uses it.
//!
//! [`Cipher`] encrypts and authenticates. Against recorded datagrams, put [`ReplayGuard::next_timestamp`] in
//! each plaintext, and pass it to [`ReplayGuard::check`] at the receiver.

use std::{
    collections::HashMap,
    fmt,
    hash::Hash,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce},
    hkdf::{self, HKDF_SHA256},
    hmac::{self, HMAC_SHA256},
};

/// Difference between two clocks that does not delay the first contact after a start.
const BEFORE_START_MAX_MS: u64 = 1_000;
/// Maximum number of senders within one period of the allowed clock skew.
const SENDERS_MAX: usize = 20_000;

/// AES-256-GCM with a key that HKDF-SHA256 (RFC 5869) derives from a secret.
///
/// A datagram is `header | 12 bytes nonce | ciphertext | 16 bytes tag`. The nonce is the beginning of a keyed
/// hash of the plaintext, as in RFC 5297. So it differs for different plaintexts, without random numbers.
///
/// ```
/// use cluster_sdk::datagram::Cipher;
///
/// let datagram = Cipher::new(b"DEMO", b"demo v1", b"secret").seal(b"hello");
/// let mut plain = Vec::new();
/// assert!(Cipher::new(b"DEMO", b"demo v1", b"another").open(&datagram, &mut plain).is_none());
/// assert!(Cipher::new(b"DEMO", b"demo v1", b"secret").open(&datagram, &mut plain).is_some());
/// assert_eq!(plain, b"hello");
/// ```
pub struct Cipher {
    header: &'static [u8],
    key: LessSafeKey,
    nonces: hmac::Key,
}

/// Latest timestamp of each sender `K`, in milliseconds since 1970. The timestamps of a sender must increase,
/// and must agree with the clock of the receiver.
///
/// After a restart, earlier timestamps are not known, so datagrams from before the start are rejected. A
/// sender whose clock is some seconds behind is accepted some seconds later.
#[derive(Debug)]
pub struct ReplayGuard<K> {
    clock_skew_max_ms: u64,
    started_at: u64,
    latest: HashMap<K, u64>,
    /// Time when old timestamps were last removed.
    cleaned_at: u64,
    /// Timestamp of the last datagram that was sent.
    sent_at: u64,
}

/// Why a timestamp is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// The datagram has already arrived, or is older than another one that has arrived.
    #[error("the datagram is not newer than an earlier one")]
    Duplicate,
    /// The timestamp differs too much from the clock.
    #[error("the clock of the sender differs too much")]
    ClockSkew,
}

impl Cipher {
    /// Bytes that a datagram has in addition to its header and its plaintext.
    pub const OVERHEAD_BYTES: usize = NONCE_LEN + 16;

    /// Derives the keys. `header` begins each datagram. Protocols that share a secret need different values
    /// of `salt`.
    #[must_use]
    #[expect(clippy::expect_used, reason = "a derived key has 32 bytes, and the limit is 8,160")]
    pub fn new(header: &'static [u8], salt: &[u8], secret: &[u8]) -> Self {
        let master = hkdf::Salt::new(HKDF_SHA256, salt).extract(secret);
        Self {
            header,
            key: LessSafeKey::new(
                master.expand(&[b"aes-256-gcm"], &AES_256_GCM).expect("a short key").into(),
            ),
            nonces: master.expand(&[b"nonces"], HMAC_SHA256).expect("a short key").into(),
        }
    }

    /// Returns the datagram of a plaintext.
    #[must_use]
    pub fn seal(&self, plain: &[u8]) -> Vec<u8> {
        let (nonce, mut encrypted) = (self.nonce(plain), plain.to_vec());
        let unique = Nonce::assume_unique_for_key(nonce);
        // The only possible error is a plaintext of 64 GiB or more.
        let sealed = self.key.seal_in_place_append_tag(unique, Aad::from(self.header), &mut encrypted);
        sealed.map(|()| [self.header, &nonce[..], &encrypted].concat()).unwrap_or_default()
    }

    /// Decrypts a datagram into `plain`. Returns `None` if the datagram has another header or key, or was
    /// changed.
    pub fn open(&self, datagram: &[u8], plain: &mut Vec<u8>) -> Option<()> {
        let (nonce, encrypted) = datagram.strip_prefix(self.header)?.split_first_chunk()?;
        plain.clear();
        plain.extend_from_slice(encrypted);
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let length = self.key.open_in_place(nonce, Aad::from(self.header), plain).ok()?.len();
        plain.truncate(length);
        Some(())
    }

    /// Whether [`Cipher::seal`] chose the nonce of an opened datagram, and not a program with random nonces.
    #[must_use]
    pub fn has_derived_nonce(&self, datagram: &[u8], plain: &[u8]) -> bool {
        datagram.strip_prefix(self.header).is_some_and(|rest| rest.starts_with(&self.nonce(plain)))
    }

    fn nonce(&self, plain: &[u8]) -> [u8; NONCE_LEN] {
        let mut context = hmac::Context::with_key(&self.nonces);
        context.update(self.header);
        context.update(plain);
        context.sign().as_ref().first_chunk().copied().unwrap_or_default()
    }
}

impl fmt::Debug for Cipher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl<K: Eq + Hash> ReplayGuard<K> {
    /// Creates a guard that accepts timestamps up to `clock_skew_max` before and after the clock.
    #[must_use]
    pub fn new(clock_skew_max: Duration, now: SystemTime) -> Self {
        let clock_skew_max_ms = u64::try_from(clock_skew_max.as_millis()).unwrap_or(u64::MAX);
        let started_at = timestamp(now);
        Self { clock_skew_max_ms, started_at, latest: HashMap::new(), cleaned_at: started_at, sent_at: 0 }
    }

    /// Returns the timestamp for a datagram to send. It is greater than the last one, unless the clock was
    /// set back so far that no receiver would accept that.
    pub fn next_timestamp(&mut self, now: SystemTime) -> u64 {
        let now = timestamp(now);
        let next = now.max(self.sent_at.saturating_add(1));
        self.sent_at = if next - now > self.clock_skew_max_ms { now } else { next };
        self.sent_at
    }

    /// Checks and records the timestamp of an authenticated datagram.
    ///
    /// # Errors
    /// [`ReplayError`]. With 20,000 senders, a datagram of a further one counts as a duplicate.
    pub fn check(&mut self, sender: K, sent_at: u64, now: SystemTime) -> Result<(), ReplayError> {
        let now = timestamp(now);
        if sent_at.abs_diff(now) > self.clock_skew_max_ms {
            return Err(ReplayError::ClockSkew);
        }
        // The clock may have been ahead at the start.
        self.started_at = self.started_at.min(now);
        if now.abs_diff(self.cleaned_at) > self.clock_skew_max_ms {
            self.cleaned_at = now;
            self.latest.retain(|_, latest| now.abs_diff(*latest) <= self.clock_skew_max_ms);
        }
        let is_new = match self.latest.get(&sender) {
            Some(latest) => sent_at > *latest,
            None => self.latest.len() < SENDERS_MAX,
        };
        if !is_new || sent_at.saturating_add(BEFORE_START_MAX_MS) < self.started_at {
            return Err(ReplayError::Duplicate);
        }
        self.latest.insert(sender, sent_at);
        Ok(())
    }
}

/// Returns the milliseconds since 1970, or 0 for an earlier time.
#[must_use]
pub fn timestamp(wall: SystemTime) -> u64 {
    u64::try_from(wall.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn timestamps_must_increase_and_agree_with_the_clock() {
        let start = UNIX_EPOCH + MS * 1_000_000;
        let mut guard = ReplayGuard::new(Duration::from_secs(30), start);
        let mut check = |sender, sent_at, ms| guard.check(sender, sent_at, start + MS * ms);
        assert_eq!(check('a', 998_999, 0), Err(ReplayError::Duplicate), "sent before the start");
        assert_eq!(check('a', 1_000_005, 0), Ok(()));
        assert_eq!(check('a', 1_000_005, 1), Err(ReplayError::Duplicate));
        assert_eq!(check('a', 1_000_004, 1), Err(ReplayError::Duplicate));
        assert_eq!(check('b', 1_000_004, 1), Ok(()));
        assert_eq!(check('a', 1_030_002, 1), Err(ReplayError::ClockSkew));
        assert_eq!(check('a', 1_030_001, 1), Ok(()));
        assert_eq!(check('b', 1_000_005, 30_006), Err(ReplayError::ClockSkew));
        // The timestamp of b is removed, and that of a is not.
        assert_eq!(check('a', 1_030_001, 60_001), Err(ReplayError::Duplicate));
        assert_eq!(guard.latest.len(), 1);
    }
}

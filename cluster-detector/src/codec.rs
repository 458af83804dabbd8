//! Datagrams of the failure detector.
//!
//! ```text
//! "CHFD" 01 | 12 bytes nonce | AES-256-GCM of (timestamp, port, message) in the format postcard
//! ```

use std::{
    net::{IpAddr, SocketAddr},
    time::{Duration, SystemTime},
};

use cluster_sdk::datagram::{Cipher, ReplayError, ReplayGuard};

use crate::message::{Message, NodeId};

/// Maximum size of a datagram. It fits in one packet on nearly all networks, also in a tunnel.
pub const DATAGRAM_BYTES_MAX: usize = 1_400;
/// Maximum size of the name, the addresses and the attributes of a node, as
/// [`Node::encode`](cluster_core::Node::encode) writes them. The rest of a datagram is for the reason of a
/// failed check and for headers, also those of gossip.
pub const DESCRIPTION_BYTES_MAX: usize = 900;
const HEADER: &[u8] = b"CHFD\x01";
/// The default of `authenticated_gossip`.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(30);

/// Why a datagram is ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rejection {
    /// The datagram is damaged, or belongs to another secret, cluster or program.
    Unreadable,
    /// The timestamp is not acceptable.
    Replay(ReplayError),
}

/// Encrypts and authenticates messages, and rejects recorded ones.
#[derive(Debug)]
pub struct Codec {
    ciphers: Vec<Cipher>,
    /// Each start of a node has its own timestamps.
    replays: ReplayGuard<(NodeId, Option<u64>)>,
    port: u16,
    buffer: Vec<u8>,
}

impl Codec {
    /// Creates a codec for a daemon that receives at `port`. It needs [`Codec::set_secrets`].
    #[must_use]
    pub fn new(port: u16, now: SystemTime) -> Self {
        Self { ciphers: Vec::new(), replays: ReplayGuard::new(CLOCK_SKEW_MAX, now), port, buffer: Vec::new() }
    }

    /// Replaces the secrets. The first one seals, and all of them open. Clusters with the same secret have
    /// different keys.
    pub fn set_secrets(&mut self, cluster: &str, secrets: &[impl AsRef<[u8]>]) {
        self.ciphers = secrets.iter().map(|secret| cipher(cluster, secret.as_ref())).collect();
    }

    /// Returns the datagram of a message, or `None` without a secret.
    pub fn seal(&mut self, message: &Message, now: SystemTime) -> Option<Vec<u8>> {
        let plain = postcard::to_stdvec(&(self.replays.next_timestamp(now), self.port, message)).ok()?;
        Some(self.ciphers.first()?.seal(&plain))
    }

    /// Returns the message in a datagram from the machine `from`, and the address at which its sender
    /// receives.
    ///
    /// # Errors
    /// [`Rejection`]. The datagram has no effect then.
    pub fn open(
        &mut self,
        from: IpAddr,
        datagram: &[u8],
        now: SystemTime,
    ) -> Result<(SocketAddr, Message), Rejection> {
        let opens = |cipher: &Cipher| cipher.open(datagram, &mut self.buffer).is_some();
        if datagram.len() > DATAGRAM_BYTES_MAX || !self.ciphers.iter().any(opens) {
            return Err(Rejection::Unreadable);
        }
        let (timestamp, port, message): (u64, u16, Message) =
            postcard::from_bytes(&self.buffer).or(Err(Rejection::Unreadable))?;
        self.replays
            .check((message.sender, message.incarnation), timestamp, now)
            .map_err(Rejection::Replay)?;
        Ok((SocketAddr::new(from.to_canonical(), port), message))
    }
}

pub(crate) fn cipher(cluster: &str, secret: &[u8]) -> Cipher {
    Cipher::new(HEADER, format!("cluster-host failure detector v1 {cluster}").as_bytes(), secret)
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use cluster_core::{FAILURE_BYTES_MAX, Node};

    use super::*;
    use crate::{
        digest::Digest,
        message::{Body, Description},
    };

    const FROM: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2));

    fn now() -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000)
    }

    fn codec(cluster: &str, secrets: &[&str]) -> Codec {
        let mut codec = Codec::new(7950, now());
        codec.set_secrets(cluster, secrets);
        codec
    }

    /// Returns the largest message.
    fn message() -> Message {
        let node = Node::try_new("a@h").unwrap().attribute("k", &"x".repeat(DESCRIPTION_BYTES_MAX));
        let node = node.with_incarnation(u64::MAX).with_leaving().with_not_ready();
        let node = node.with_failure(&"x".repeat(2 * FAILURE_BYTES_MAX));
        let description = Description { node, outlives_daemon: true };
        let mut digest = Digest::default();
        digest.replace(u64::MAX - 1, 0, u64::MAX);
        let relay_to = Some((Ipv6Addr::LOCALHOST, u16::MAX).into());
        Message {
            sender: NodeId(u64::MAX),
            incarnation: Some(u64::MAX),
            digest,
            body: Body::Ack { description, relay_to },
        }
    }

    #[test]
    fn a_datagram_is_accepted_once_by_nodes_with_its_secret_and_cluster() {
        let datagram = codec("shop", &["new", "old"]).seal(&message(), now()).unwrap();
        let mut receiver = codec("shop", &["old", "new"]);
        assert_eq!(receiver.open(FROM, &datagram, now()), Ok(((FROM, 7950).into(), message())));
        assert_eq!(receiver.open(FROM, &datagram, now()), Err(Rejection::Replay(ReplayError::Duplicate)));
        let later = now() + Duration::from_secs(31);
        assert_eq!(receiver.open(FROM, &datagram, later), Err(Rejection::Replay(ReplayError::ClockSkew)));
        for mut other in [codec("shop", &["old"]), codec("blog", &["new"])] {
            assert_eq!(other.open(FROM, &datagram, now()), Err(Rejection::Unreadable));
        }
    }

    #[test]
    fn damaged_datagrams_are_rejected_and_do_not_block_the_original() {
        let datagram = codec("shop", &["s"]).seal(&message(), now()).unwrap();
        let mut receiver = codec("shop", &["s"]);
        for index in 0..datagram.len() {
            let mut changed = datagram.clone();
            changed[index] ^= 1;
            assert_eq!(receiver.open(FROM, &changed, now()), Err(Rejection::Unreadable));
            assert_eq!(receiver.open(FROM, &datagram[..index], now()), Err(Rejection::Unreadable));
        }
        assert!(receiver.open(FROM, &datagram, now()).is_ok());
    }
}

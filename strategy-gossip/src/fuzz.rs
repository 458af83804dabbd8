//! Entry points of `make fuzz`. An input is a sequence of datagrams, each after its length (u16).
//!
//! A node receives each datagram unchanged, and then correctly encrypted. So the fuzzer does not need the
//! secret.

use std::{
    iter,
    net::Ipv4Addr,
    time::{Duration, SystemTime},
};

use cluster_sdk::{LocalNode, Now};

use crate::{
    authenticated::{AuthenticatedCipher, Header},
    cipher::Cipher,
    config::Config,
    protection::Protection,
    protocol::Protocol,
    runtime,
};

const SECRET: &str = "somepassword";
/// Time since 1970 of the timestamps in the corpus.
const START: Duration = Duration::from_secs(1_800_000_000);
/// Time between two datagrams.
const STEP: Duration = Duration::from_millis(500);
const DATAGRAMS_MAX: usize = 16;

/// Passes datagrams to a node of `gossip` without a secret, and to a node with a secret.
pub fn gossip(input: &[u8]) {
    receive(Protection::gossip(&[] as &[&str]), datagrams(input).map(<[u8]>::to_vec));
    let cipher = Cipher::new(SECRET);
    let variants = datagrams(input).flat_map(|plain| [plain.to_vec(), cipher.encrypt(plain, 0)]);
    receive(Protection::gossip(&[SECRET.to_owned()]), variants);
}

/// Passes datagrams to a node of `authenticated_gossip`.
pub fn authenticated_gossip(input: &[u8]) {
    let cipher = AuthenticatedCipher::new(SECRET);
    let variants = datagrams(input).flat_map(|plain| {
        [plain.to_vec(), cipher.of(Header::Own).seal(plain), cipher.of(Header::Libcluster).seal(plain)]
    });
    receive(Protection::authenticated_gossip(&[SECRET.to_owned()]), variants);
}

fn datagrams(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    let next = move || {
        let (length, rest) = input.split_first_chunk()?;
        let datagram;
        (datagram, input) = rest.split_at(rest.len().min(u16::from_be_bytes(*length).into()));
        Some(datagram)
    };
    iter::from_fn(next).take(DATAGRAMS_MAX)
}

fn receive(protection: Protection, datagrams: impl Iterator<Item = Vec<u8>>) {
    let mut now = Now { wall: SystemTime::UNIX_EPOCH + START, ..runtime::now() };
    let mut protocol = Protocol::new(&Config::default(), 1, now);
    let local =
        LocalNode { cluster: "shop".to_owned(), name: "me@10.0.0.1".parse().ok(), ..LocalNode::default() };
    protocol.set_local(local, now.instant);
    protocol.set_protection(protection, now.instant);
    for datagram in datagrams {
        protocol.handle_datagram(now, Ipv4Addr::new(10, 0, 0, 2), &datagram);
        now = Now { instant: now.instant + STEP, wall: now.wall + STEP };
        drop((protocol.poll_transmit(now), protocol.poll_changes(now.instant), protocol.poll_timeout()));
    }
}

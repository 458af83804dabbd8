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
    authenticated::{AuthenticatedCipher, Prefix},
    cipher::Cipher,
    config::Config,
    protection::Protection,
    protocol::Protocol,
    runtime,
};

const PEER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 2);
const SECRET: &str = "somepassword";
/// Time since 1970 of the timestamps in the corpus.
const START: Duration = Duration::from_secs(1_800_000_000);
/// Time between two datagrams.
const STEP: Duration = Duration::from_millis(500);
const DATAGRAMS_MAX: usize = 16;

/// Passes datagrams to a node of `gossip` without a secret, and to a node with a secret.
pub fn gossip(input: &[u8]) {
    receive(start(Protection::gossip(&[] as &[&str])), datagrams(input).map(<[u8]>::to_vec));
    let cipher = Cipher::new(SECRET);
    let variants = datagrams(input).flat_map(|plain| [plain.to_vec(), cipher.encrypt(plain, 0)]);
    receive(start(Protection::gossip(&[SECRET.to_owned()])), variants);
}

/// Passes datagrams to a node of `authenticated_gossip`, also sealed for libcluster and for daemons.
pub fn authenticated_gossip(input: &[u8]) {
    let cipher = AuthenticatedCipher::new(SECRET);
    let variants = datagrams(input).flat_map(|plain| {
        [plain.to_vec(), cipher.of(Prefix::Own).seal(plain), cipher.of(Prefix::Libcluster).seal(plain)]
    });
    receive(start(Protection::authenticated_gossip(&[SECRET])), variants);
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

fn start(protection: Protection) -> (Protocol, Now) {
    let now = Now { wall: SystemTime::UNIX_EPOCH + START, ..runtime::now() };
    let mut protocol = Protocol::new("lan", &Config::default(), 1, now);
    let local = LocalNode::default().with_cluster("shop".to_owned()).with_name("me@10.0.0.1".parse().ok());
    protocol.set_local(local.with_detector_port(Some(7950)), now.instant);
    protocol.set_protection(protection, now.instant);
    (protocol, now)
}

fn receive((mut protocol, mut now): (Protocol, Now), datagrams: impl Iterator<Item = Vec<u8>>) {
    for datagram in datagrams {
        protocol.handle_datagram(now, PEER, &datagram);
        now = Now { instant: now.instant + STEP, wall: now.wall + STEP };
        drop((protocol.poll_transmit(now), protocol.poll_changes(now.instant), protocol.poll_timeout()));
    }
}

//! Entry point of `make fuzz`. An input is a sequence of datagrams, each after its length (u8).
//!
//! A node receives each datagram unchanged, and then correctly encrypted. So the fuzzer does not need the
//! secret.

use std::{
    net::{IpAddr, Ipv4Addr},
    time::{Duration, Instant, SystemTime},
};

use cluster_core::Node;

use crate::{Codec, Description, Detector, Options, Output, codec::cipher};

const PEER: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2));
/// Time since 1970 of the timestamps in the corpus.
const START: Duration = Duration::from_secs(1_800_000_000);
/// Time between two datagrams.
const STEP: Duration = Duration::from_millis(300);
const DATAGRAMS_MAX: usize = 16;

/// Passes datagrams to the detector of `me@h`, whose members are `a@h` and `b@h`.
pub fn failure_detector(mut input: &[u8]) {
    let (mut now, wall) = (Instant::now(), SystemTime::UNIX_EPOCH + START);
    let [node, a, b] = ["me@h", "a@h", "b@h"].map(|name| Node::try_new(name).unwrap());
    let options = Options { timeout: Duration::from_millis(800), port: 7950, seed: 1 };
    let mut detector = Detector::new(options, Description { node, outlives_daemon: false }, now);
    detector.set_member(a.name(), &[PEER], now);
    detector.set_member(b.name(), &[PEER], now);
    let (mut codec, cipher) = (Codec::new(options.port, wall), cipher("shop", b"secret"));
    codec.set_secrets("shop", &["secret"]);
    for _ in 0..DATAGRAMS_MAX {
        let Some((length, rest)) = input.split_first() else { return };
        let plain;
        (plain, input) = rest.split_at(rest.len().min(usize::from(*length)));
        assert!(codec.open(PEER, plain, wall).is_err());
        if let Ok((from, message)) = codec.open(PEER, &cipher.seal(plain), wall) {
            detector.handle_message(from, message, now);
        }
        now += STEP;
        detector.handle_timeout(now);
        while let Some(output) = detector.poll_output() {
            if let Output::Send(_, message) = output {
                assert!(codec.seal(&message, wall).is_some());
            }
        }
    }
}

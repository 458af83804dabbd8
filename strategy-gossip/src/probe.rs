//! The datagram that `cluster-host doctor` sends to itself, to see whether multicast works.
//!
//! libcluster ignores it, because it lacks the heartbeat prefix and is too short to be encrypted.

/// Length of a probe.
const PROBE_BYTES: usize = 15;
/// First bytes of a probe. The others are random.
const PROBE_PREFIX: &[u8] = b"lc-rs probe";

/// Creates a probe that can be distinguished from others.
pub(crate) fn new_probe(random: u32) -> Vec<u8> {
    [PROBE_PREFIX, &random.to_be_bytes()].concat()
}

/// Whether a datagram is a probe.
pub(crate) fn is_probe(datagram: &[u8]) -> bool {
    datagram.len() == PROBE_BYTES && datagram.starts_with(PROBE_PREFIX)
}

//! The protocol's clock: the few times from which the others follow.
//!
//! Only [`Options::timeout`](crate::Options::timeout) can be configured. Work that has to fit into it is counted in
//! rounds, and regular work is counted in intervals:
//!
//! ```text
//! timeout ─────────► round = timeout / ROUNDS ──► probes, copies of news, the guard's steps
//! PROBE_INTERVAL ──► RENEWAL_PERIOD ────────────► subscriptions, the age of relayed acks
//! GRACE_PERIOD ────► the verdict on a paused peer, the oldest ack that counts
//! SYNC_INTERVAL_MIN ► requests to seeds, the end of a name conflict
//! ```
//!
//! A constant that only one file needs is defined there, and says which of these it depends on.

use std::time::Duration;

/// Rounds in the timeout. At 30 % loss, a round with two witnesses fails with a probability of 0.29. So a living node
/// is found dead in about one of 10^8 probes.
pub(crate) const ROUNDS: u32 = 16;

/// How often an observer pings: SWIM's protocol period. Counting acks, an idle daemon sends four datagrams per second.
/// A death is reported up to this long after the timeout, and packet loss can add another second.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// Intervals in which all subscriptions are renewed.
pub(crate) const RENEWAL_INTERVALS: u32 = 40;
/// The same as a time. It has to stay below the 30 s after which Linux's connection tracking drops an idle UDP flow.
pub(crate) const RENEWAL_PERIOD: Duration = PROBE_INTERVAL.saturating_mul(RENEWAL_INTERVALS);
/// Shortest time between renewals at a peer that only answers through witnesses.
pub(crate) const INDIRECT_RENEWAL: Duration = PROBE_INTERVAL.saturating_mul(RENEWAL_INTERVALS / 2);

/// Time beyond the timeout for a suspect whose machine is up. It covers a 3 s pause, or a restart of its daemon.
/// Neither depends on the network, so it doesn't grow with the timeout.
///
/// It doesn't cover a sidecar that keeps restarting in Kubernetes, because the kubelet delays repeated restarts by 10 s
/// or more.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(4);

/// Shortest time between two requests to a seed that answers. They only repair what was lost, so they can be rare.
pub(crate) const SYNC_INTERVAL_MIN: Duration = Duration::from_secs(10);

//! State of a daemon that receives datagrams faster than it reads them. That happens if it has little CPU time, and
//! all members ping it together, as after its start.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use cluster_datagram::{Endpoint, Transport};

use crate::{message::Requester, peers::GRACE_PERIOD};

/// Maximum number of datagrams for which the end of a round waits, so that a flood cannot stop the probes. It is
/// more than the receive buffer of a daemon holds.
const DATAGRAMS_MAX: usize = 4_096;
/// Time between two repetitions of an answer. The grace period allows the loss of one.
const REPEAT_INTERVAL: Duration = Duration::from_millis(1_500);
/// Age at which an answer is no longer repeated. By then, its observer may be unable to reach the local daemon.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(20);
/// Maximum number of answers that are repeated.
const ANSWERS_MAX: usize = 512;

/// Destination of an answer. If that is a witness, also the observer.
pub(crate) type Recipient = (Endpoint, Option<Requester>);

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// Datagrams that count for [`DATAGRAMS_MAX`].
    datagrams: usize,
    /// `None` while the daemon keeps up.
    repeat_at: Option<Instant>,
    /// Recent answers and their times, by observer.
    answers: BTreeMap<Endpoint, (Recipient, Instant)>,
}

impl Backlog {
    pub(crate) fn add_answer(&mut self, (to, relay_to): Recipient, now: Instant) {
        if to.transport == Transport::Udp && self.answers.len() < ANSWERS_MAX {
            self.answers.insert(relay_to.map_or(to, |it| it.address), ((to, relay_to), now));
        }
    }

    /// Counts a batch. Returns whether the round has waited long enough.
    pub(crate) fn add_batch(&mut self, datagrams: usize) -> bool {
        let sum = self.datagrams.saturating_add(datagrams);
        self.datagrams = sum % DATAGRAMS_MAX;
        sum >= DATAGRAMS_MAX
    }

    /// Returns the answers to repeat, if that is due.
    pub(crate) fn take_repetitions(&mut self, now: Instant) -> Vec<Recipient> {
        let is_due = self.repeat_at.take_if(|due| *due <= now).is_some();
        self.repeat_at.get_or_insert(now + REPEAT_INTERVAL);
        if !is_due {
            return Vec::new();
        }
        self.answers.retain(|_, (_, at)| now < *at + ANSWER_AGE_MAX);
        self.answers.values().map(|(recipient, _)| *recipient).collect()
    }

    /// Notes that all datagrams are read.
    pub(crate) fn end(&mut self, now: Instant) {
        (self.datagrams, self.repeat_at) = (0, None);
        self.answers.retain(|_, (_, at)| now < *at + GRACE_PERIOD);
    }
}

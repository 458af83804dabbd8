//! Requests for the member list, page by page.
//!
//! Only a few daemons answer a new node. Their heartbeats contain the number of members. If the new node
//! knows fewer members, it requests the list from one of these daemons. With multicast, all nodes receive each page, so if
//! many nodes are new, only one of them needs to send requests.

use std::time::{Duration, Instant};

use cluster_sdk::NodeName;

use crate::message::Heartbeat;

/// First and longest time after which a node requests the member list again, if other nodes still know more
/// members. The time doubles. The first list may be incomplete, because its source is new too, or is overloaded.
pub(super) const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(1);
pub(super) const FETCH_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Wait of a new node for other answers, before its first request. The second value is the random part.
const FIRST_REQUEST_WAIT: (Duration, Duration) = (Duration::from_millis(25), Duration::from_millis(25));
/// Time after which a request or a page counts as lost.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(200);
/// Wait for a request by another new node, before requesting the next page. The second value is the random
/// part.
const OTHERS_WAIT: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(50));
/// Maximum number of requests without a response.
const ATTEMPTS_MAX: u32 = 10;

/// State of the requests.
#[derive(Debug)]
pub(super) struct Fetch {
    /// Number of members that another node knows.
    pub(super) members: u32,
    /// [`Heartbeat::newest`] of that node.
    pub(super) newest: Option<u64>,
    /// That node. It receives the requests until one is not answered.
    pub(super) source: Option<NodeName>,
    /// Last name that was received.
    pub(super) after: String,
    pub(super) due: Instant,
    attempts: u32,
}

impl Fetch {
    pub(super) fn new(now: Instant, heartbeat: &Heartbeat, random: &mut fastrand::Rng) -> Self {
        Self {
            members: heartbeat.members,
            newest: heartbeat.newest,
            source: Some(heartbeat.node.name().clone()),
            after: String::new(),
            due: soon(now, FIRST_REQUEST_WAIT, random),
            attempts: 0,
        }
    }

    /// Handles a page: the names from `after` to `last`.
    pub(super) fn handle_page(
        &mut self,
        now: Instant,
        (after, last): (&str, &str),
        is_own_request: bool,
        random: &mut fastrand::Rng,
    ) {
        if after > &*self.after || last <= &*self.after {
            return;
        }
        last.clone_into(&mut self.after);
        self.attempts = 0;
        self.due = if is_own_request { now } else { soon(now, OTHERS_WAIT, random) };
    }

    /// Records that a request is sent. Returns `false` after too many attempts.
    pub(super) fn attempt(&mut self, now: Instant) -> bool {
        self.source.take_if(|_| self.attempts > 0);
        self.attempts += 1;
        self.due = now + RESPONSE_TIMEOUT;
        self.attempts <= ATTEMPTS_MAX
    }
}

fn soon(now: Instant, (least, random_part): (Duration, Duration), random: &mut fastrand::Rng) -> Instant {
    now + least + random_part.mul_f64(random.f64())
}

//! When and how we ask for a list of services that doesn't add up, and when we begin to doubt its daemon.

use std::time::{Duration, Instant};

use cluster_core::membership::SERVICES_WAIT_MAX;

/// How long the changes get to follow their digest, on a quick network.
const WAIT_MIN: Duration = Duration::from_millis(100);
/// The time between two requests, unless round trips take longer. It's short, because under heavy loss half of the requests
/// fail, and the services are out of date meanwhile.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// The same once the daemon is doubted, when its path is most likely broken.
const DOUBTED_RETRY_AFTER: Duration = Duration::from_millis(500);
/// After this many requests, the path may be dropping large datagrams, so further ones go by TCP too.
const REQUESTS_BY_UDP: u32 = 4;
/// How long a list may be behind. That outlasts a restart of its daemon, and a run of lost requests at 30 % loss.
const DOUBT_AFTER: Duration = Duration::from_secs(5);
/// How many requests must have failed by then. If we were paused ourselves, there have been fewer.
const DOUBT_REQUESTS_MIN: u32 = 3;

/// A list that we're missing.
#[derive(Debug, Clone, Copy)]
pub(super) struct ListRequest {
    /// When to ask for it next.
    pub(super) due: Instant,
    /// How often we have asked.
    count: u32,
    /// Since when the list has been missing.
    since: Instant,
}

impl ListRequest {
    /// Plans the first request. A peer sends its changes unasked, so only one whose list we have never had is asked at once.
    pub(super) fn new(has_list: bool, answer_time: Duration, now: Instant) -> Self {
        let wait = if has_list { WAIT_MIN.max(answer_time) } else { Duration::ZERO };
        Self { due: now + wait, count: 0, since: now }
    }

    pub(super) fn is_first(&self) -> bool {
        self.count == 0
    }

    pub(super) fn needs_tcp(&self) -> bool {
        self.count >= REQUESTS_BY_UDP
    }

    /// Plans the next request, after one has gone out. Asking again within the `answer_time` would only slow the peer down.
    pub(super) fn postpone(&mut self, answer_time: Duration, now: Instant) {
        self.count = self.count.saturating_add(1);
        let wait = if self.is_doubtful(now) { DOUBTED_RETRY_AFTER } else { RETRY_AFTER };
        self.due = now + wait.max(answer_time);
    }

    /// Whether the list has been behind for so long that it can't be relied on.
    pub(super) fn is_doubtful(&self, now: Instant) -> bool {
        now >= self.since + DOUBT_AFTER && self.count >= DOUBT_REQUESTS_MIN
    }

    /// Whether the peer's own answer has waited long enough for the list.
    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        now >= self.since + SERVICES_WAIT_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the milliseconds at which the first requests for a first list go out.
    #[expect(clippy::disallowed_methods, reason = "there is no other way to create an instant")]
    fn times(answer_time: Duration) -> [u128; 5] {
        let start = Instant::now();
        let mut request = ListRequest::new(false, answer_time, start);
        [(); 5].map(|()| {
            let now = request.due;
            request.postpone(answer_time, now);
            (now - start).as_millis()
        })
    }

    #[test]
    fn a_slow_peer_is_not_asked_again_before_it_can_have_answered() {
        assert_eq!(times(Duration::from_millis(4)), [0, 200, 400, 600, 800]);
        assert_eq!(times(Duration::from_millis(1_500)), [0, 1_500, 3_000, 4_500, 6_000]);
    }
}

//! Collects a topology's problems into the one reason that the daemon shows.

use std::{collections::BTreeMap, time::Instant};

use cluster_sdk::Reason;

/// The kinds of problems, in the order in which they are shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Problem {
    /// The secret cannot be read.
    Secret,
    /// Another node still uses the secret that this one had before.
    PreviousSecret,
    /// The only heartbeats of other nodes are those with another strategy or secret.
    Mismatch,
    /// The heartbeat does not fit in a datagram.
    Size,
    /// The socket cannot be opened, or a group cannot be joined.
    Socket,
    /// A heartbeat cannot be sent.
    Send,
    /// Another node uses the same name.
    Namesake,
    /// The clock of another node differs too much.
    Clock,
    /// New names are ignored, because there are too many.
    Names,
    /// No heartbeats arrive.
    Silence,
    /// The daemon is a watcher, and has found no node.
    NoNode,
}

/// The current problems. Those that only incoming datagrams reveal have an expiry time, since nothing tells
/// us when they are fixed.
#[derive(Debug, Default)]
pub(crate) struct Problems(BTreeMap<Problem, (Reason, Option<Instant>)>);

impl Problems {
    pub(crate) fn set(&mut self, problem: Problem, reason: impl Into<Reason>) {
        self.0.insert(problem, (reason.into(), None));
    }

    /// Sets a problem that expires. If several nodes cause it, the first reason sticks for as long as it's
    /// renewed. Otherwise they would take turns, and every datagram would cause an event and a log line.
    pub(crate) fn set_until(&mut self, problem: Problem, reason: Reason, end: Instant) {
        if self.0.get(&problem).is_none_or(|(shown, _)| *shown == reason) {
            self.0.insert(problem, (reason, Some(end)));
        }
    }

    pub(crate) fn clear(&mut self, problem: Problem) {
        self.0.remove(&problem);
    }

    pub(crate) fn has(&self, problem: Problem) -> bool {
        self.0.contains_key(&problem)
    }

    /// Drops the expired problems, and joins the reasons of the rest.
    pub(crate) fn reason(&mut self, now: Instant) -> Option<Reason> {
        self.0.retain(|_, (_, end)| end.is_none_or(|end| now < end));
        Reason::join(self.0.values().map(|(reason, _)| reason.clone()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_first_reason_stays_while_it_is_renewed_and_then_ends() {
        let start = crate::runtime::now().instant;
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut problems = Problems::default();
        problems.set_until(Problem::Clock, "a".into(), at(10));
        problems.set_until(Problem::Clock, "b".into(), at(30));
        problems.set_until(Problem::Clock, "a".into(), at(20));
        assert_eq!(problems.reason(at(19)), Some("a".into()));
        assert_eq!(problems.reason(at(20)), None);
    }

    #[test]
    fn all_problems_are_shown_until_they_are_cleared() {
        let now = crate::runtime::now().instant;
        let mut problems = Problems::default();
        problems.set(Problem::Silence, "second");
        problems.set(Problem::Secret, "first");
        assert_eq!(problems.reason(now).unwrap().message(), "first; second");
        problems.clear(Problem::Secret);
        assert_eq!(problems.reason(now).unwrap().message(), "second");
    }
}

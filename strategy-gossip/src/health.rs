//! Problems of a topology, which are shown together as one reason.

use std::{collections::BTreeMap, time::Instant};

use cluster_sdk::Reason;

/// Kind of a problem. They are shown in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Problem {
    /// The secret cannot be read.
    Secret,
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
    /// The entry of `unicast` with this index does not resolve.
    Resolve(usize),
}

/// All current problems. A problem that only datagrams reveal ends if none of them has arrived for some time.
#[derive(Debug, Default)]
pub(crate) struct Problems {
    shown: BTreeMap<Problem, (Reason, Option<Instant>)>,
    /// Latest other reason of each problem, and its end. It replaces the shown reason when that reason ends.
    waiting: BTreeMap<Problem, (Reason, Instant)>,
}

impl Problems {
    pub(crate) fn set(&mut self, problem: Problem, reason: impl Into<Reason>) {
        self.shown.insert(problem, (reason.into(), None));
    }

    /// Sets a problem that ends by itself. If several nodes cause it, the first reason stays while it is
    /// renewed. Otherwise, each datagram would cause an event and a log line.
    pub(crate) fn set_until(&mut self, problem: Problem, reason: impl Into<Reason>, end: Instant) {
        let reason = reason.into();
        if self.shown.get(&problem).is_some_and(|(shown, _)| *shown != reason) {
            self.waiting.insert(problem, (reason, end));
        } else {
            self.shown.insert(problem, (reason, Some(end)));
        }
    }

    pub(crate) fn clear(&mut self, problem: Problem) {
        self.shown.remove(&problem);
        self.waiting.remove(&problem);
    }

    pub(crate) fn has(&self, problem: Problem) -> bool {
        self.shown.contains_key(&problem)
    }

    /// Removes the problems that have ended.
    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.shown.retain(|_, (_, end)| end.is_none_or(|end| now < end));
        self.waiting.retain(|_, (_, end)| now < *end);
        for (problem, (reason, end)) in &self.waiting {
            self.shown.entry(*problem).or_insert_with(|| (reason.clone(), Some(*end)));
        }
    }

    /// Returns when the next problem ends.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.shown.values().filter_map(|(_, end)| *end).min()
    }

    /// Returns all reasons together. `None` without a problem.
    pub(crate) fn reason(&self) -> Option<Reason> {
        Reason::join(self.shown.values().map(|(reason, _)| reason.clone()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn problems_are_shown_together_until_they_end() {
        let now = crate::runtime::now().instant;
        let mut health = Problems::default();
        assert_eq!(health.reason(), None);
        health.set(Problem::Resolve(1), "b");
        health.set_until(Problem::Secret, "a", now + Duration::from_secs(1));
        assert_eq!(health.reason(), Some("a; b".into()));
        assert_eq!(health.poll_timeout(), Some(now + Duration::from_secs(1)));
        health.handle_timeout(now + Duration::from_secs(1));
        assert!(!health.has(Problem::Secret));
        assert_eq!(health.reason(), Some("b".into()));
        health.clear(Problem::Resolve(1));
        assert_eq!((health.reason(), health.poll_timeout()), (None, None));
    }
}

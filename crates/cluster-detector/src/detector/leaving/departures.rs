//! The goodbyes that we remember, so that we can pass them on to a daemon that missed them.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use crate::message::{Departure, NodeId};

/// How long a departure is remembered. After that long, the membership removes a silent member anyway.
const REMEMBERED_TIME: Duration = Duration::from_hours(1);
/// Maximum number of departures. Beyond that, the oldest is forgotten.
const DEPARTURES_MAX: usize = 1_024;

/// Each node's latest departure, with the time at which we heard of it.
#[derive(Debug, Default)]
pub(crate) struct Departures(BTreeMap<NodeId, (Departure, Instant)>);

impl Departures {
    pub(crate) fn get(&self, id: NodeId) -> Option<Departure> {
        self.0.get(&id).map(|(departure, _)| *departure)
    }

    /// Remembers a departure, unless a later incarnation has left too.
    pub(crate) fn insert(&mut self, id: NodeId, departure: Departure, now: Instant) {
        if self.get(id).is_some_and(|known| known.incarnation > departure.incarnation) {
            return;
        }
        self.0.insert(id, (departure, now));

        if self.0.len() > DEPARTURES_MAX
            && let Some((&oldest, _)) = self.0.iter().min_by_key(|(_, (_, heard_at))| *heard_at)
        {
            self.0.remove(&oldest);
        }
    }

    /// Handles an ack to a ping that was sent at this time. A node that has said goodbye acks nothing, so if the ping
    /// is newer than the departure, the node is back.
    pub(crate) fn handle_ack(&mut self, id: NodeId, sent_at: Instant) {
        if self.0.get(&id).is_some_and(|(_, heard_at)| *heard_at <= sent_at) {
            self.0.remove(&id);
        }
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, (_, heard_at)| now < *heard_at + REMEMBERED_TIME);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEPARTURE: Departure = Departure { incarnation: Some(1) };

    #[test]
    #[expect(clippy::disallowed_methods, reason = "there is no other way to create an instant")]
    fn the_last_1024_departures_are_remembered_for_an_hour() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut departures = Departures::default();
        for second in 0..1_100 {
            departures.insert(NodeId(second), DEPARTURE, at(second));
        }
        assert_eq!([75, 76].map(|id| departures.get(NodeId(id))), [None, Some(DEPARTURE)]);

        departures.expire(at(3_600 + 500));
        assert_eq!([500, 501].map(|id| departures.get(NodeId(id))), [None, Some(DEPARTURE)]);
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "there is no other way to create an instant")]
    fn only_the_ack_of_a_ping_after_the_news_ends_a_departure() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut departures = Departures::default();
        departures.insert(NodeId(1), DEPARTURE, at(1));

        for (sent, expected) in [(0, Some(DEPARTURE)), (2, None)] {
            departures.handle_ack(NodeId(1), at(sent));
            assert_eq!(departures.get(NodeId(1)), expected);
        }
    }
}

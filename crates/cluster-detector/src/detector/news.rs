//! Sends news to the daemons that list the local node.
//!
//! News goes out by UDP and isn't acknowledged, so the important kinds are sent three times in case they get
//! lost. If all copies do, [`repair`](super::repair) finds out. The [crate documentation](crate#terms) defines the
//! terms.

use std::time::Instant;

use self::{copies::Copies, subscribers::Subscribers};
use super::context::Context;
use crate::{
    message::{Alert, Body, Departure, ITEMS_MAX, NodeId},
    peer::Peer,
};

mod copies;
mod subscribers;

pub(super) use self::copies::COPIES;

#[derive(Debug, Default)]
pub(super) struct News {
    /// The receivers that aren't living members.
    pub(super) subscribers: Subscribers,
    description: NextCopy,
    pub(super) alerts: Copies<Alert>,
    /// The silent peers that our search has found.
    pub(super) found: Copies<NodeId>,
    /// The goodbyes that we had missed.
    pub(super) departures: Copies<(NodeId, Departure)>,
}

/// When the local description goes out again after a change.
///
/// The second copy makes up for a lost packet. The last waits for a whole timeout, so that it outlasts any outage that
/// is too short to be reported. Other news can't wait that long: a late alert would start new probes.
#[derive(Debug, Clone, Copy, Default)]
enum NextCopy {
    #[default]
    None,
    /// In the next round, and then at this time.
    Second { last_at: Instant },
    /// At this time.
    Last { at: Instant },
}

impl News {
    /// Sends the first copy of a changed local description.
    pub(super) fn spread_description(&mut self, context: &mut Context, now: Instant) {
        self.description = NextCopy::Second { last_at: now + context.options.timeout };
        self.send_description(context);
    }

    /// Returns when the description's last copy is due.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        if let NextCopy::Last { at } = self.description { Some(at) } else { None }
    }

    pub(super) fn handle_timeout(&mut self, context: &mut Context, now: Instant) {
        if self.poll_timeout().is_some_and(|at| at <= now) {
            self.description = NextCopy::None;
            self.send_description(context);
        }
    }

    /// Whether the next round has anything to send.
    pub(super) fn has_copies(&self) -> bool {
        matches!(self.description, NextCopy::Second { .. })
            || !self.alerts.is_empty()
            || !self.found.is_empty()
            || !self.departures.is_empty()
    }

    /// Sends the copies of one round. The alerts share their messages: after a partition, a message for each pair of
    /// members would keep a slow daemon from answering.
    pub(super) fn send_copies(&mut self, context: &mut Context) {
        if let NextCopy::Second { last_at } = self.description {
            self.description = NextCopy::Last { at: last_at };
            self.send_description(context);
        }
        for alerts in self.alerts.take().chunks(ITEMS_MAX) {
            self.send(context, Body::Alerts(alerts.to_vec()));
        }
        for departures in self.departures.take().chunks(ITEMS_MAX) {
            self.send(context, Body::Departures(departures.to_vec()));
        }
        for ids in self.found.take().chunks(ITEMS_MAX) {
            self.send(context, Body::Found(ids.to_vec()));
        }
    }

    /// Sends the local description once.
    pub(super) fn send_description(&self, context: &mut Context) {
        let body = context.local.news();
        self.send(context, body);
    }

    /// Sends a message once to all daemons that list the local node.
    pub(super) fn send(&self, context: &mut Context, body: Body) {
        let lists_us = |id: &&NodeId| context.peers.get(**id).is_some_and(Peer::lists_us);
        let mut destinations = context.destinations(context.peers.alive().iter().filter(lists_us));
        destinations.extend(self.subscribers.destinations());
        context.send(destinations, body);
    }
}

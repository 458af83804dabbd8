//! Sends news to the daemons that list the local node.
//!
//! News goes out by UDP and isn't acknowledged, so the important kinds are repeated over several rounds in case they
//! get lost. If all copies do, [`repair`](super::repair) finds out. The [crate documentation](crate#terms) defines the
//! terms.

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
    /// How many copies of the local description have yet to go out.
    description_copies: u8,
    pub(super) alerts: Copies<Alert>,
    /// The silent peers that our search has found.
    pub(super) found: Copies<NodeId>,
    /// The goodbyes that we had missed.
    pub(super) departures: Copies<(NodeId, Departure)>,
}

impl News {
    /// Sends the first copy of a changed local description. The others follow in the next rounds.
    pub(super) fn spread_description(&mut self, context: &mut Context) {
        self.description_copies = COPIES;
        self.send_description_copy(context);
    }

    /// Whether the next round has anything to send.
    pub(super) fn has_copies(&self) -> bool {
        self.description_copies > 0
            || !self.alerts.is_empty()
            || !self.found.is_empty()
            || !self.departures.is_empty()
    }

    /// Sends the copies of one round. The alerts share their messages: after a partition, a message for each pair of
    /// members would keep a slow daemon from answering.
    pub(super) fn send_copies(&mut self, context: &mut Context) {
        self.send_description_copy(context);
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

    fn send_description_copy(&mut self, context: &mut Context) {
        if let Some(left) = self.description_copies.checked_sub(1) {
            self.description_copies = left;
            self.send_description(context);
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
        let mut destinations = context.endpoints(context.peers.alive().iter().filter(lists_us));
        destinations.extend(self.subscribers.endpoints());
        context.send(destinations, body);
    }
}

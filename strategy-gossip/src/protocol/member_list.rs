//! Exchange of the member list: when a node requests it, and how its pages are sent and read.

use std::{
    borrow::Cow,
    net::SocketAddrV4,
    time::{Duration, Instant},
};

use cluster_sdk::NodeName;

use super::{
    Protocol, Recipients,
    fetch::{FETCH_INTERVAL_MAX, FETCH_INTERVAL_MIN, Fetch},
    watcher::is_watcher,
};
use crate::{
    message::{Content, Heartbeat, Message, Page, Request},
    protection::DATAGRAM_BYTES_MAX,
    record::protection_bytes_max,
};

/// Maximum number of requests that wait for their page.
const REQUESTED_PAGES_MAX: usize = 32;
/// Maximum number of pages of the member list that are sent per second.
const PAGES_PER_SECOND_MAX: u32 = 500;

impl Protocol {
    /// Starts to request the member list, if the sender of the heartbeat knows further members.
    pub(super) fn fetch_if_behind(&mut self, now: Instant, heartbeat: &Heartbeat) {
        let knows_fewer = self.knows_fewer(heartbeat.members);
        if self.fetch.is_none()
            && !is_watcher(heartbeat.node.name())
            && (knows_fewer || self.has_missed(heartbeat.newest))
        {
            // The newest node may only be on its way. The random part spreads the requests of all that have missed it.
            let soon =
                if knows_fewer { now } else { now + FETCH_INTERVAL_MIN.mul_f64(0.5 + self.random.f64()) };
            let earliest = self.fetched_at.map_or(soon, |at| soon.max(at + self.fetch_interval));
            let is_repeated = self.fetched_at.is_some_and(|at| now < at + 2 * FETCH_INTERVAL_MAX);
            self.fetch_interval = if is_repeated {
                FETCH_INTERVAL_MAX.min(2 * self.fetch_interval)
            } else {
                FETCH_INTERVAL_MIN
            };
            self.fetch = Some(Fetch::new(earliest, heartbeat, &mut self.random));
        }
    }

    fn has_missed(&self, newest: Option<u64>) -> bool {
        newest.is_some_and(|it| it != self.local.incarnation && !self.peers.has_incarnation(it))
    }

    /// Whether the local node knows clearly fewer members than another one.
    fn knows_fewer(&self, members: u32) -> bool {
        let own = self.peers.members();
        // Nodes that are missing send their own heartbeats soon, unless they do not know the address of this
        // node.
        let is_exact = self.has_seeds || self.fetched_at.is_none() && self.local.monitored;
        members > own.saturating_add(if is_exact { 0 } else { own / 10 })
    }

    pub(super) fn handle_request(&mut self, sender: &NodeName, source: SocketAddrV4, request: &Request<'_>) {
        let is_recipient = self.record.as_ref().is_some_and(|node| node.name().as_str() == request.to);
        if is_recipient && !self.is_watcher() && self.requested_pages.len() < REQUESTED_PAGES_MAX {
            self.requested_pages.push((sender.clone(), source, request.after.clone().into_owned()));
        }
    }

    pub(super) fn handle_page(&mut self, now: Instant, page: &Page<'_>) {
        let (mut last, before) = (None, self.peers.members());
        let members = self.peers.members().max(self.fetch.as_ref().map_or(0, |fetch| fetch.members));
        for (record, heartbeat) in page.nodes.iter().zip(&page.heartbeats) {
            let Ok(node) = record.to_node() else { return };
            if self.local.name.as_ref() != Some(node.name()) {
                // A node with rare heartbeats answers the failure detector, or sends frequent ones to a daemon without it.
                let can_prove = self.local.monitored
                    || self.is_authenticated()
                    || self.peers.is_rare(heartbeat.interval, members);
                self.peers.handle_listed(now, &node, *heartbeat, can_prove && node.incarnation().is_some());
                let is_daemon =
                    node.incarnation().is_some() && self.peers.is_allowed(node.name(), heartbeat.from);
                if is_daemon
                    && self.learn((heartbeat.from, heartbeat.port), heartbeat.interval, now)
                    && let Some(address) = self.unicast((heartbeat.from, heartbeat.port))
                {
                    self.destinations.introduce(address, false);
                }
            }
            last = Some(node);
        }
        // The back-off is for lists that bring nothing new.
        if self.peers.members() > before {
            self.fetch_interval = FETCH_INTERVAL_MIN;
        }
        let Some(fetch) = &mut self.fetch else { return };
        let is_own_request = self.local.name.as_ref().is_some_and(|name| name.as_str() == page.to);
        if let Some(last) = last {
            let names = (&*page.after, last.name().as_str());
            fetch.handle_page(now, names, is_own_request, &mut self.random);
        }
        if page.rest == 0 {
            self.fetch = None;
            self.fetched_at = Some(now);
        }
    }

    /// Returns a request for the next page of the member list and its recipients, if one is due.
    pub(super) fn poll_request(&mut self, now: Instant) -> Option<(Content<'static>, Recipients)> {
        let fetch = self.fetch.as_mut().filter(|fetch| now >= fetch.due)?;
        let (members, newest, is_over) = (fetch.members, fetch.newest, !fetch.attempt(now));
        let (after, source) = (fetch.after.clone(), fetch.source.clone());
        // Heartbeats may have arrived from all other members in the meantime.
        if is_over || (after.is_empty() && !self.knows_fewer(members) && !self.has_missed(newest)) {
            self.fetch = None;
            self.fetched_at = is_over.then_some(now).or(self.fetched_at);
            return None;
        }
        let to = source.or_else(|| self.peers.any_daemon(&mut self.random).cloned())?;
        let address = self.peers.address(&to).and_then(|address| self.unicast(address));
        let request = Request { to: to.as_str().to_owned().into(), after: after.into() };
        Some((Content::Request(request), Recipients::Groups(Vec::from_iter(address))))
    }

    /// Returns a page of the member list, unless too many were sent in this second.
    pub(super) fn page(&mut self, now: Instant, to: &NodeName, after: String) -> Option<Content<'static>> {
        let (second, sent) = &mut self.sent_pages;
        if now.saturating_duration_since(*second) >= Duration::from_secs(1) {
            (*second, *sent) = (now, 0);
        }
        *sent += 1;
        if *sent > PAGES_PER_SECOND_MAX {
            return None;
        }
        let mut page = Page {
            to: Cow::Owned(to.as_str().to_owned()),
            after: after.into(),
            nodes: [].into_iter().collect(),
            heartbeats: Vec::new(),
            rest: 0,
        };
        let mut empty = Vec::new();
        Message::of(&self.local, Content::Page(page.clone()))?.encode(&mut empty);
        let bytes = DATAGRAM_BYTES_MAX.saturating_sub(empty.len() + protection_bytes_max());
        let (nodes, rest) = self.peers.page(now, &page.after, bytes);
        page.heartbeats = nodes.iter().map(|(_, heartbeat)| *heartbeat).collect();
        page.nodes = nodes.into_iter().map(|(node, _)| node).collect();
        page.rest = rest;
        Some(Content::Page(page))
    }
}

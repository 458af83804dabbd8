//! Handles the messages of other detectors.

use std::time::{Duration, Instant};

use cluster_core::Liveness;
use cluster_datagram::Endpoint;

use super::Detector;
use crate::{
    message::{Alert, Body, Deaths, Description, Message, NodeId, Requester},
    peers::Peer,
    probe::Probe,
};

/// Time after the last sign that UDP fails in which TCP is used too.
const TCP_PERIOD: Duration = Duration::from_secs(10);

impl Detector {
    /// Handles a message. Answers go to `from`, also for nodes that are not members, because member lists can
    /// differ.
    pub fn handle_message(&mut self, from: Endpoint, message: Message, now: Instant) {
        let Message { sender, incarnation, digest, body } = message;
        if sender == self.id || matches!(body, Body::Guard(_)) {
            return;
        }
        if !matches!(body, Body::Watch { .. }) && !self.watchers.contains(from) {
            (self.received_at, self.silent_rounds) = (now, 0);
        }
        // A node that cannot be reached still sends requests, and opens connections.
        let is_inbound =
            self.peers.get(sender).is_some_and(|it| it.route.is_inbound(from, self.options.port));
        let is_proof = !is_inbound && !matches!(body, Body::Ping { .. } | Body::PingRequest { .. });
        // A paused daemon answers many pings together, so only the first answer of a probe counts.
        let is_answer = matches!(body, Body::Ack { .. }) && self.probes.contains_key(&sender);
        // If the link to the predecessor is broken, the digest of a witness replaces its own.
        let subject = match &body {
            Body::IndirectAck { description, .. } => NodeId::of(description.node.name()),
            _ => sender,
        };
        match body {
            Body::Ack { description, .. } if is_inbound => self.update_description(description),
            body => self.handle_body(sender, from, body, now),
        }
        // An earlier start receives answers, and changes nothing.
        let Some(peer) = self.peers.get_mut(sender).filter(|peer| !peer.supersedes(incarnation)) else {
            return self.finish(now);
        };
        let is_candidate = peer.route.handle_message(from, is_answer, self.options.port);
        if peer.route.lacks_udp() {
            self.tcp_until = Some(now + TCP_PERIOD);
        }
        let is_current = peer.is_alive() && incarnation.is_none_or(|it| Some(it) == peer.incarnation);
        if is_candidate || (!is_current && !is_inbound && !self.probes.contains_key(&sender)) {
            self.ping(vec![from], None);
        }
        if !is_current {
            self.start_probe(sender);
        } else if is_proof {
            self.handle_answer(sender, now);
        }
        if is_current && self.watched.is_some_and(|(watched, _)| watched == subject) {
            self.received_digest = Some(digest);
        }
        self.finish(now);
    }

    fn handle_body(&mut self, sender: NodeId, from: Endpoint, body: Body, now: Instant) {
        match body {
            Body::Ring | Body::Guard(_) => {}
            Body::Ping { description, relay_to, deaths } => {
                self.answer(from, relay_to, deaths, now);
                if NodeId::of(description.node.name()) == sender {
                    self.update_description(description);
                }
            }
            Body::Watch { lease_seconds, deaths } => {
                self.watchers.subscribe(from, lease_seconds, now);
                self.answer(from, None, deaths, now);
            }
            Body::Ack { description, relay_to, deaths } => {
                if let Some(Requester { address: observer, epoch }) = relay_to {
                    let body = Body::IndirectAck { description: description.clone(), address: from, epoch };
                    self.send(vec![observer], body);
                }
                if self.peers.get(sender).is_some_and(|peer| peer.has_died_after(deaths)) {
                    return;
                }
                // If an earlier incarnation answers a probe at the address of the later one, the later one has
                // ended. A clock was set back then, or the incarnations of the node have no order.
                let has_replaced = self.probes.contains_key(&sender)
                    && !description.node.has_left()
                    && self.peers.get(sender).is_some_and(|peer| peer.route.address() == Some(from.address));
                if has_replaced || !self.peers.is_superseded(&description) {
                    let has_failed = self.probes.get(&sender).is_some_and(Probe::is_suspicious);
                    self.handle_description(description, from, has_failed, now);
                }
            }
            Body::IndirectAck { description, address, epoch } => {
                let id = NodeId::of(description.node.name());
                let is_fresh = self.peers.get(id).is_some_and(|peer| peer.epoch == epoch);
                if is_fresh && !self.peers.is_superseded(&description) {
                    self.peers.get_mut(id).into_iter().for_each(|peer| peer.witness = Some(sender));
                    // The peer may not know the address of the local node either.
                    if self.peers.get(id).is_some_and(|peer| !peer.is_alive()) {
                        self.ping(vec![address], None);
                    }
                    self.handle_description(description, address, false, now);
                }
            }
            Body::PingRequest { target, address, transport, round, epoch } => {
                let peer = self.peers.get(target);
                let conclusion = peer.and_then(Peer::conclusion);
                let known = peer.and_then(|peer| peer.route.address()).filter(|it| Some(*it) != address);
                self.send(vec![from], Body::Nack { target, round, conclusion });
                let to = known.into_iter().chain(address).map(|address| Endpoint { address, transport });
                self.ping(to.collect(), Some(Requester { address: from, epoch }));
            }
            Body::Nack { target, round, conclusion } => {
                let conclusion = conclusion.filter(|conclusion| self.peers.applies(target, *conclusion, now));
                if conclusion.is_some() && self.peers.unwatched().contains(&target) {
                    self.start_probe(target);
                }
                if let Some(probe) = self.probes.get_mut(&target) {
                    probe.handle_witness(round);
                    if let Some(conclusion) = conclusion {
                        probe.handle_opinion(conclusion);
                    }
                }
            }
            Body::Alerts(alerts) => alerts.into_iter().for_each(|alert| self.handle_alert(alert, now)),
            Body::DeadPeers(ids) => self.handle_dead_peers(ids),
        }
    }

    fn answer(&mut self, to: Endpoint, relay_to: Option<Requester>, deaths: Deaths, now: Instant) {
        self.backlog.add_answer((to, relay_to), now);
        self.send(vec![to], Body::Ack { description: self.local.clone(), relay_to, deaths });
    }

    fn handle_alert(&mut self, Alert { target, conclusion }: Alert, now: Instant) {
        if self.peers.applies(target, conclusion, now) {
            let is_new = !self.probes.contains_key(&target);
            self.probes.entry(target).or_insert_with(Probe::new).handle_alert(conclusion);
            if is_new {
                self.send_pings(target);
            }
        }
    }

    /// Handles an answer from an address. The address so far `has_failed` if the answer follows a search.
    fn handle_description(
        &mut self,
        description: Description,
        from: Endpoint,
        has_failed: bool,
        now: Instant,
    ) {
        let id = NodeId::of(description.node.name());
        let Some(peer) = self.peers.get_mut(id) else { return };
        let is_in_doubt = has_failed
            || !peer.is_alive()
            || description.node.incarnation().is_some_and(|it| Some(it) != peer.incarnation);
        let better = peer.route.handle_answer(from, is_in_doubt, self.options.port);
        self.ping(better.into_iter().map(Endpoint::udp).collect(), None);
        self.describe(description);
        self.handle_answer(id, now);
    }

    /// Handles a description without an answer. Only an answer shows that another start lives.
    fn update_description(&mut self, description: Description) {
        let is_known = |peer: &Peer| peer.is_alive() && description.node.incarnation() == peer.incarnation;
        if self.peers.get(NodeId::of(description.node.name())).is_some_and(is_known) {
            self.describe(description);
        }
    }

    /// Sets the description of a living node.
    fn describe(&mut self, description: Description) {
        let id = NodeId::of(description.node.name());
        let is_current = |peer: &&mut Peer| !description.revision.is_before(peer.revision);
        let Some(peer) = self.peers.get_mut(id).filter(is_current) else { return };
        self.has_revival |= peer.is_dead();
        let (version, observation) = (description.version(), peer.describe(description));
        self.observe(id, Liveness::Alive, version, observation);
    }

    /// Ends the suspicion of a living peer.
    fn handle_answer(&mut self, id: NodeId, now: Instant) {
        self.probes.remove(&id);
        self.unprobed.remove(id);
        if let Some(peer) = self.peers.get_mut(id) {
            (peer.answered_at, peer.is_reconnected) = (Some(now), false);
        }
        self.sweep.iter_mut().for_each(|sweep| _ = sweep.awaited.remove(&id));
        if self.watched.is_some_and(|(watched, _)| watched == id) {
            self.watch(id, now);
        }
    }
}

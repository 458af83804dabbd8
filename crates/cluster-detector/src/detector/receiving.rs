//! Handles messages from other daemons.
//!
//! Only a fresh ack makes a peer alive, and only our own probe finds it dead. Any other sign of life or death is
//! verified with a ping first. The [crate documentation](crate#terms) defines the terms.

use std::{
    collections::BTreeSet,
    net::IpAddr,
    time::{Duration, Instant},
};

use cluster_core::host_and_port;
use tracing::debug;

use super::{Detector, namesakes::NameConflict};
use crate::{
    budget::Priority,
    datagram::{Endpoint, Transport},
    message::{Ack, Alert, Body, Description, Message, Nack, NodeId, Opinion, Ping, PingRequest, Target},
    output::{Output, SuspicionEvent},
    peer::{BACKLOG_TIME, GRACE_PERIOD, Peer, Subscription},
    probe::{Probe, Purpose, ROUNDS},
    route::{ADDRESSES_MAX, as_seen_from},
};

/// How long we keep using TCP as well after the last sign that UDP is failing.
const TCP_PERIOD: Duration = Duration::from_secs(10);

impl Detector {
    /// Handles a message. Replies go to `from` even if the sender isn't a member, because member lists can differ.
    pub(crate) fn handle_message(&mut self, from: Endpoint, mut message: Message, now: Instant) {
        let sender = message.sender;
        let Some(body) = message.body.take() else { return };
        self.notice_namesake(from, &message, now);
        if sender == self.id {
            return;
        }

        // Nobody pings a daemon that has lost its name, so it can only find out from the replies to its own requests.
        if matches!(body, Body::Ping(_) | Body::MembersRequest(_))
            && let Some(holder) = self.namesakes.holder(sender, from.address)
        {
            self.send(vec![from], Body::NameTaken(holder));
        }

        // A paused daemon answers many pings together, so only the first ack of a probe counts.
        let is_answer = matches!(body, Body::Ack(_)) && self.probes.contains_key(&sender);
        match body {
            Body::Ping(ping) => self.handle_ping(from, &message, ping, now),
            Body::Ack(ack) => match ack.ping.relay_to {
                // We pinged as a witness, so the ack belongs to whoever asked us.
                Some(requester) => self.send(vec![requester], Body::IndirectAck { ack, from }),
                None => self.handle_ack(ack, from, None, now),
            },
            Body::IndirectAck { ack, from } => self.handle_ack(ack, from, Some(sender), now),
            Body::PingRequest(request) => self.handle_request(from, request),
            Body::Nack(nack) => self.handle_nack(sender, nack, now),
            Body::Description(description) if description.node.has_left() => {
                self.handle_goodbye(description, now);
            }
            Body::Description(description) => {
                if self.peers.get(description.id()).is_some_and(|peer| peer.accepts_news(&description)) {
                    self.ping_other_networks(&description, now);
                    self.describe(description);
                }
            }
            Body::Alerts(alerts) => {
                let name =
                    self.peers.get(sender).map_or_else(|| from.address.to_string(), |it| it.name.to_string());
                for alert in alerts {
                    self.handle_alert(&name, alert, now);
                }
            }
            // The restarted daemon lists us, so it will ping us at its own pace. Probing it now would only add to its
            // load.
            Body::Started(id)
                if self.peers.get(id).is_some_and(|it| it.subscription != Subscription::None) => {}
            Body::Started(id) | Body::Unobserved(id) => self.probe(id, now),
            Body::Departures(departures) => self.handle_departures(departures, now),
            Body::NameTaken(holder) => {
                let other = as_seen_from(holder, from.address);
                let conflict = NameConflict { name: self.name().clone(), member: None, other };
                self.namesakes.record_report(self.id, conflict, now);
            }
            Body::Found(ids) => self.handle_found(ids, now),
            Body::Unsubscribe => {
                self.subscribers.remove(from);
                self.peers.set_subscription(sender, Subscription::None);
                // By removing us, the sender has also dropped our subscription. A ping renews it.
                self.probe(sender, now);
            }
            Body::DeadPeersRequest => self.send_dead_peers(from),
            Body::DeadPeers(ids) => self.handle_dead_peers(ids, now),
            Body::Forget(id) => {
                // The sender may have noticed the death a moment before us, or be on the wrong side of a partition. So
                // we keep the request for a while, and only carry it out if we find the peer dead too.
                if let Some(peer) = self.peers.get_mut(id) {
                    peer.forget_until = Some(now + self.options.timeout + GRACE_PERIOD);
                    self.forget_if_dead(id, now);
                }
            }
            // These belong to the guard, discovery and the secret survey.
            Body::Guard(_)
            | Body::MembersRequest(_)
            | Body::Members(_)
            | Body::SecretsRequest
            | Body::Secrets(_) => return,
        }

        if let Some(ping) = message.ping {
            self.handle_ping(from, &message, ping, now);
        }
        self.handle_sender(from, &message, is_answer, now);
        self.finish(now);

        // Merge the ack and the ping only in a first contact. Later on, two datagrams are two chances to refute a
        // suspicion.
        if self.peers.get(sender).is_some_and(|peer| !peer.is_described()) {
            self.combine_last_messages();
        }
    }

    /// Records a message's sender if another daemon holds its name.
    fn notice_namesake(&mut self, from: Endpoint, header: &Message, now: Instant) {
        // The source of a TCP connection is not the address of a daemon.
        if from.transport == Transport::Tcp {
            return;
        }

        let (name, member) = match self.peers.get(header.sender) {
            Some(peer) if peer.is_alive() && header.revision.run != peer.revision.run => {
                (&peer.name, peer.route.address())
            }
            // All watchers share an id.
            None if header.sender == self.id && !self.is_own(header) && !self.is_watcher => {
                (self.name(), None)
            }
            _ => return,
        };
        // This is a restart, which the next ack will confirm.
        if member == Some(from.address) {
            return;
        }

        let conflict = NameConflict { name: name.clone(), member, other: from.address };
        self.namesakes.record(header.sender, conflict, now);
    }

    /// Pings a sender if we're missing its current description, or if it has a new address.
    fn handle_sender(&mut self, from: Endpoint, header: &Message, is_answer: bool, now: Instant) {
        let id = header.sender;
        let port = self.options.port;
        // An earlier incarnation gets its replies, but changes nothing.
        if self.peers.get(id).is_none_or(|peer| peer.supersedes(header.incarnation)) {
            return;
        }

        self.received_at = now;
        self.silent_rounds = 0;
        if let Some(peer) = self.peers.get(id).filter(|peer| peer.route.has_moved(from)) {
            self.outputs.push_back(Output::Heard(peer.name.clone(), from.address.ip()));
        }

        let is_candidate = self.peers.update(id, |peer| peer.route.handle_message(from, is_answer, port));
        let Some(peer) = self.peers.get(id) else { return };
        if peer.route.lacks_udp() {
            if self.tcp_until.is_none() {
                debug!(node = %peer.name, "TCP fallback began");
            }
            self.tcp_until = Some(now + TCP_PERIOD);
        }

        let is_current = peer.is_alive() && !header.revision.is_news_for(peer.revision);
        let is_elsewhere = peer.is_alive() && peer.route.address() != Some(from.address);
        let needs_ping = if peer.route.is_inbound(from, port) {
            false
        } else if is_current {
            // All is well, but the new address is worth a try.
            is_candidate == Some(true)
        } else if let Some(probe) = self.probes.get_mut(&id) {
            // The peer is evidently running, so it's worth one ping ahead of the next round.
            let is_extra = (probe.round > 0 || probe.suspicion.pings == 0) && !probe.has_extra_ping;
            probe.has_extra_ping |= is_extra;
            is_extra || is_elsewhere
        } else {
            is_elsewhere
        };

        if needs_ping {
            self.ping(id, vec![from], now);
        }
        if !is_current {
            self.probe(id, now);
        }
    }

    fn handle_ping(&mut self, from: Endpoint, header: &Message, ping: Ping, now: Instant) {
        let peer = self.peers.get(header.sender).filter(|peer| !peer.supersedes(header.incarnation));
        let is_subscribed = peer.is_some();
        let is_alive = peer.is_some_and(Peer::is_alive);

        // A ping subscribes its sender, unless it comes from a witness or from `doctor`.
        if ping.relay_to.is_none() && header.sender != NodeId::ANONYMOUS {
            if is_subscribed {
                self.peers.set_subscription(header.sender, Subscription::Active);
            }
            // Living members get our news anyway. Anyone else, such as a watcher, gets it until its lease runs out.
            if !is_alive {
                self.subscribers.insert(from, now);
            } else if self.local.observer == Some(header.sender) {
                self.unobserved_intervals = 0;
            }
        }
        if self.local.observer.is_none() {
            self.choose_first_observer();
        }

        let [digest, _] = self.digests();
        self.send(
            vec![from],
            Body::Ack(Ack { ping, description: self.local.clone(), digest, is_subscribed }),
        );
    }

    /// Handles an ack, which a `witness` may have relayed. This is the only way for a peer to become alive.
    fn handle_ack(&mut self, ack: Ack, from: Endpoint, witness: Option<NodeId>, now: Instant) {
        let id = ack.description.id();
        let timeout = self.round_time() * ROUNDS;
        let Some(sent_at) = self.clock.sent_at(ack.ping.number, now) else { return };
        // Even an ack that a relayed one has overtaken shows that the direct path works.
        if let (None, Some(peer)) = (witness, self.peers.get_mut(id)) {
            peer.relayed_since = None;
        }

        let Some(peer) = self.peers.get_mut(id).filter(|peer| peer.is_fresh(sent_at, timeout, now)) else {
            if witness.is_none() && now > sent_at + timeout {
                self.handle_late_ack(id, from, sent_at, now);
            }
            return;
        };
        let node = &ack.description.node;
        let probe = self.probes.get(&id);
        // An ack to an older ping doesn't clear a suspect.
        let probe = probe.filter(|probe| probe.began <= sent_at || !peer.is_alive());

        // If an earlier incarnation answers a probe at the later one's address, the later one is gone. Either a clock
        // was set back, or the node's incarnations aren't ordered.
        let has_replaced = probe.is_some()
            && witness.is_none()
            && !node.has_left()
            && peer.route.address() == Some(from.address);
        if peer.supersedes(node.incarnation()) && !has_replaced {
            return;
        }

        // If the address that we had may have stopped working, even a worse one replaces it.
        let is_in_doubt = !peer.is_alive()
            || ack.description.revision.run != peer.revision.run
            || (witness.is_none() && probe.is_some_and(Probe::is_suspicious));
        // A witness may reach the peer on a network that we aren't on, so its address has to be better than ours.
        let keeps_address =
            witness.is_some() && !is_in_doubt && peer.route.is_no_better(from.address, self.options.port);
        let mut further = Vec::new();
        if !keeps_address {
            let better = peer.route.handle_answer(from, is_in_doubt, self.options.port);
            further.extend(better.into_iter().map(Endpoint::udp));
        }
        // The peer may not know our address either, so contact it directly.
        if witness.is_some() && !peer.is_alive() {
            further.push(from);
        }

        // In a first contact, the peer may list us a moment after sending its ack, and its ping may overtake that ack.
        // The ack must not cancel the subscription that the ping has made.
        let may_be_overtaken = !ack.is_subscribed && !peer.is_described();
        let was_silent = peer.is_silent();
        let was_unreachable = peer.is_unreachable();
        let ends_probe = probe.is_some();
        peer.record_ack(sent_at, witness);
        if ends_probe {
            peer.add_round_trip(now.saturating_duration_since(sent_at), self.options.timeout);
            self.budget.add_round_trip(now.saturating_duration_since(sent_at));
            self.end_probe_by_ack(id);
        }

        // Only a direct ping subscribes, so a relayed ack says nothing about subscriptions.
        if witness.is_none() {
            self.subscribers.remove(from);
            let subscription = if ack.is_subscribed { Subscription::Active } else { Subscription::None };
            if !may_be_overtaken {
                self.peers.set_subscription(id, subscription);
            }
        }

        self.budget.remove(id);
        self.ping(id, further, now);
        if self.peers.get(id).is_some_and(|peer| !peer.is_described()) {
            self.newcomer_at = now;
        }

        self.departures.handle_ack(id, sent_at);
        if was_silent {
            self.announce_return(&ack.description, sent_at);
            // It may have been on the other side of a partition, and have heard goodbyes there.
            self.begin_inquiry(id);
        }

        self.ping_other_networks(&ack.description, now);
        self.describe(ack.description);
        self.compare_digest(id, ack.digest, now);
        if was_unreachable {
            self.search_further(now);
        }
    }

    /// Handles an ack that is too late to revive a dead peer. The peer is running but behind, and a probe from every
    /// member would keep it there. So it gets one ping at a time, until it answers promptly or falls silent.
    fn handle_late_ack(&mut self, id: NodeId, from: Endpoint, sent_at: Instant, now: Instant) {
        let Some(peer) = self.peers.get_mut(id).filter(|peer| peer.is_dead()) else { return };
        let has_ping_in_flight = peer.has_backlog(now) && sent_at < peer.pinged_at;
        peer.backlog_until = Some(now + BACKLOG_TIME);
        if !has_ping_in_flight {
            peer.pinged_at = now;
            peer.is_searched = false;
            self.ping(id, vec![from], now);
        }

        self.budget.remove(id);
        // The guard may be waiting for the result of an urgent probe.
        if self.probes.get(&id).is_some_and(|probe| probe.priority() != Priority::Urgent) {
            self.probes.remove(&id);
        }
    }

    fn end_probe_by_ack(&mut self, id: NodeId) {
        let (Some(probe), Some(peer)) = (self.probes.remove(&id), self.peers.get_mut(id)) else { return };
        self.budget.refund();
        peer.is_reconnected = false;
        if probe.is_raised {
            self.outputs.push_back(Output::Suspicion(
                peer.name.clone(),
                SuspicionEvent::Refuted,
                probe.suspicion,
            ));
        }
    }

    /// Pings a peer once at each of its other addresses, when it appears, returns or gets new ones. The acks show which
    /// of them lead to it from here. We may only have heard of it on a network that we aren't on.
    fn ping_other_networks(&mut self, description: &Description, now: Instant) {
        let id = description.id();
        let Some(peer) = self.peers.get_mut(id) else { return };
        let addresses = description.node.addresses().take(ADDRESSES_MAX);
        let hosts: BTreeSet<IpAddr> = addresses.filter_map(|it| host_and_port(it).0.parse().ok()).collect();

        let is_known = peer.is_alive() && peer.revision.run == description.revision.run;
        if hosts.len() < 2 || (is_known && hosts == peer.pinged_hosts) {
            return;
        }
        let Some(current) = peer.route.address() else { return };

        let others = hosts.iter().filter(|host| **host != current.ip());
        let to = Vec::from_iter(others.map(|host| Endpoint::udp((*host, current.port()).into())));
        peer.pinged_hosts = hosts;
        self.ping(id, to, now);
    }

    /// Takes in a living peer's description, and tells our subscribers if they may have to subscribe to it again.
    pub(super) fn describe(&mut self, description: Description) {
        let id = description.id();
        let Some(peer) = self.peers.get(id) else { return };

        self.newcomers += usize::from(!peer.is_described());
        let has_restarted = peer.is_described() && peer.revision.run != description.revision.run;
        let [was_observer, is_observer] = [peer.observer, description.observer].map(|it| it == Some(self.id));
        if let Some(Some((name, observation))) = self.peers.update(id, |peer| peer.describe(description)) {
            self.outputs.push_back(Output::Observed(name, observation));
        }
        if has_restarted {
            self.peers.forget_observer(id);
        }
        if was_observer && !is_observer {
            self.begin_handover(id);
        }

        // A restarted daemon has forgotten its subscribers, and its observer is the first to notice. Tell them, so that
        // they subscribe again.
        if was_observer && has_restarted {
            self.send_news(Body::Started(id));
        } else if is_observer && !was_observer {
            self.send(self.subscribers.endpoints().collect(), Body::Started(id));
        }
    }

    /// Acts as a witness: replies at once with our own opinion, and pings the targets on the sender's behalf.
    fn handle_request(&mut self, from: Endpoint, request: PingRequest) {
        let PingRequest { number, targets, transport } = request;
        let mut opinions = Vec::new();
        let mut addresses = Vec::new();
        for Target { id, address } in targets {
            let peer = self.peers.get(id);
            opinions.push(Opinion {
                target: id,
                result: peer.and_then(Peer::result),
                departure: self.departure(id),
            });
            let may_answer =
                peer.is_some_and(Peer::is_alive) && !self.probes.get(&id).is_some_and(Probe::verifies_alert);
            if may_answer || address.is_some() {
                addresses.extend(peer.and_then(|peer| peer.route.address()).into_iter().chain(address));
            }
        }
        addresses.dedup();

        self.send(vec![from], Body::Nack(Nack { number, opinions }));
        let to = addresses.into_iter().map(|address| Endpoint { address, transport });
        self.send(to.collect(), Body::Ping(Ping { number, relay_to: Some(from) }));
    }

    /// Handles a witness's reply, which shows that our own network works and may carry its verdict on the target.
    fn handle_nack(&mut self, witness: NodeId, nack: Nack, now: Instant) {
        let Some(sent_at) = self.clock.sent_at(nack.number, now) else { return };
        let round_trip = now.saturating_duration_since(sent_at);
        let rounds = u32::try_from(round_trip.as_micros() / self.round_time().as_micros().max(1));
        self.budget.add_round_trip(round_trip);
        self.last_witness = Some(witness);

        self.handle_witnessed_departures(witness, &nack, sent_at, now);

        for Opinion { target, result, .. } in nack.opinions {
            let news = result.filter(|result| self.peers.applies(target, *result, now));
            if let Some(probe) = self.probes.get_mut(&target)
                && let Some(witness) = self.peers.get(witness)
                && probe.began <= sent_at
            {
                probe.handle_nack(sent_at, rounds.unwrap_or(u32::MAX));
                probe.add_witness(&witness.name, result.map(|it| it.liveness));
                if let Some(result) = news {
                    probe.handle_opinion(result);
                }
            } else if news.is_some() && self.peers.unwatched().contains(&target) {
                // This answers the question that `repair` asked, and we've missed an alert.
                self.probe(target, now);
            }
        }
    }

    /// Verifies an alert with a probe of our own, instead of taking the sender's word for it.
    fn handle_alert(&mut self, sender: &str, Alert { target, result }: Alert, now: Instant) {
        if !self.peers.applies(target, result, now) {
            return;
        }
        // A running probe keeps the evidence that it has gathered. A test of the machine has none to keep.
        if let Some(probe) = self.probes.get_mut(&target).filter(|probe| probe.purpose != Purpose::Machine) {
            return probe.handle_alert(sender, result);
        }

        let is_alive = self.peers.alive().contains(&target);
        let mut probe =
            Probe::new(if is_alive { Purpose::Check } else { Purpose::Contact(Priority::Expected) }, now);
        probe.handle_alert(sender, result);
        self.start_probe(target, probe, now);
    }
}

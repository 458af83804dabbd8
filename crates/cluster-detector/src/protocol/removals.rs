//! The members that an operator has removed at another daemon, with `forget`.
//!
//! That daemon may have noticed a death a moment before us, or be on the wrong side of a partition. So we keep its
//! request for as long as the observer's probe can take, and only carry it out if we find the member dead too.

use std::{collections::BTreeMap, time::Instant};

use cluster_core::NodeName;

use crate::{detector::Detector, message::NodeId, services::ServiceMembers, timing::GRACE_PERIOD};

#[derive(Debug, Default)]
pub(super) struct Removals {
    requests: BTreeMap<NodeName, Request>,
}

#[derive(Debug)]
struct Request {
    /// The peer whose verdict counts: the member itself, or its daemon if it's a service.
    peer: NodeId,
    until: Instant,
}

impl Removals {
    pub(super) fn request(
        &mut self,
        id: NodeId,
        detector: &Detector,
        services: &ServiceMembers,
        now: Instant,
    ) {
        let (name, peer) = match (services.get(id), detector.peers().get(id)) {
            (Some(service), _) => (&service.name, NodeId::of(&service.daemon)),
            (None, Some(peer)) => (&peer.name, id),
            (None, None) => return,
        };
        let until = now + detector.options().timeout + GRACE_PERIOD;
        self.requests.insert(name.clone(), Request { peer, until });
    }

    /// Returns the members to remove now.
    pub(super) fn take_dead(&mut self, detector: &Detector, now: Instant) -> Vec<NodeName> {
        self.requests.retain(|_, request| now < request.until);
        let dead =
            self.requests.extract_if(.., |_, request| !detector.peers().alive().contains(&request.peer));
        dead.map(|(name, _)| name).collect()
    }
}

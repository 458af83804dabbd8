//! Sends requests for members, and splits a member list into datagrams.

use std::net::SocketAddr;

use crate::{
    Detector,
    datagram::PeerAddress,
    message::{Body, MembersRequest, NodeId},
};

/// Room in a datagram for a list's entries and the sender's name. The rest is for headers and topology names.
const PAGE_BYTES: usize = 820;
/// Size of an entry with an IPv6 address, not counting its name.
const ENTRY_BYTES: usize = 28;

/// Asks for a topology's members, and introduces the local node to it in the same message.
pub(super) fn send_request(detector: &mut Detector, to: Vec<PeerAddress>, request: MembersRequest) {
    let topologies = vec![request.topology.clone()];
    detector.send_with_join(to, Body::MembersRequest(request), topologies);
}

/// Returns these peers' names and addresses, in pages that each fit in a datagram.
///
/// There is always at least one page, because even an empty one tells the other daemon that its seed answers.
pub(super) fn paginate(
    detector: &Detector,
    ids: impl Iterator<Item = NodeId>,
) -> Vec<Vec<(String, SocketAddr)>> {
    let mut pages = Vec::new();
    let mut page = Vec::new();
    let mut bytes = 0;
    for peer in ids.filter_map(|id| detector.peers().get(id)) {
        let Some(address) = peer.route.address() else { continue };
        let entry_bytes = peer.name.as_str().len() + ENTRY_BYTES;
        bytes += entry_bytes;
        if bytes + detector.name().as_str().len() > PAGE_BYTES {
            pages.push(page);
            page = Vec::new();
            bytes = entry_bytes;
        }
        page.push((peer.name.to_string(), address));
    }

    pages.push(page);
    pages
}

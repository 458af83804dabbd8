//! Description of the local node in its heartbeats.

use std::{num::NonZeroU16, time::Duration};

use cluster_sdk::{LocalNode, Node, NodeName};

use crate::{
    authenticated, cipher,
    message::{Content, Heartbeat, Message},
    protection::{DATAGRAM_BYTES_MAX, PREFIX},
};

/// Error: the heartbeat does not fit in a datagram. The message contains the parts that can be shortened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the heartbeat would have {bytes} bytes, but a datagram has at most {DATAGRAM_BYTES_MAX}: the name takes \
     {name}, the name of the cluster {cluster}, addresses {addresses}, attributes {attributes}{largest}; shorten \
     them under [node]"
)]
pub(crate) struct TooLarge {
    bytes: usize,
    name: usize,
    cluster: usize,
    addresses: usize,
    attributes: usize,
    /// Description of the largest attribute, if there is one.
    largest: String,
}

/// Returns the maximum number of bytes that protection adds to a message.
pub(crate) fn protection_bytes_max() -> usize {
    (PREFIX.len() + cipher::OVERHEAD_BYTES).max(authenticated::OVERHEAD_BYTES)
}

/// Returns the description of the local node, or `None` if it has no name.
///
/// # Errors
/// [`TooLarge`] if the heartbeat would not fit in a datagram.
pub(crate) fn record(local: &LocalNode) -> Result<Option<Node>, TooLarge> {
    let Some(node) = local.description() else { return Ok(None) };
    let mut encoded = Vec::new();
    if let Some(message) = Message::of(local, largest_heartbeat(node.clone())) {
        message.encode(&mut encoded);
    }
    let bytes = encoded.len() + protection_bytes_max();
    if bytes > DATAGRAM_BYTES_MAX { Err(TooLarge::new(local, node.name(), bytes)) } else { Ok(Some(node)) }
}

fn largest_heartbeat(node: Node) -> Content<'static> {
    let (interval, port) = (Some(Duration::MAX), NonZeroU16::new(1));
    Content::Heartbeat(Heartbeat {
        node,
        interval,
        members: u32::MAX,
        port,
        monitored: true,
        newest: Some(u64::MAX),
    })
}

impl TooLarge {
    fn new(local: &LocalNode, name: &NodeName, bytes: usize) -> Self {
        let size = |(key, value): (&String, &String)| key.len() + value.len();
        let largest = local.attributes.iter().max_by_key(|entry| size(*entry));
        Self {
            bytes,
            name: name.as_str().len(),
            cluster: local.cluster.len(),
            addresses: local.addresses.iter().map(String::len).sum(),
            attributes: local.attributes.iter().map(size).sum(),
            largest: largest
                .map(|entry| format!(" (`{}` alone {})", entry.0, size(entry)))
                .unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protection::Protection;

    fn local(attribute_bytes: usize) -> LocalNode {
        let name: NodeName = "app@10.0.0.7".parse().unwrap();
        LocalNode::default()
            .with_cluster("blue".to_owned())
            .with_name(Some(name))
            .with_addresses(vec!["10.0.0.7:9000".to_owned()])
            .with_attributes(
                [("zone", "eu-1".to_owned()), ("notes", "x".repeat(attribute_bytes))]
                    .map(|(key, value)| (key.to_owned(), value))
                    .into(),
            )
    }

    #[test]
    fn a_heartbeat_that_is_too_large_is_rejected() {
        let largest = (0..).map(local).take_while(|local| record(local).is_ok());
        let local_node = largest.last().unwrap();
        let node = record(&local_node).unwrap().unwrap();
        let message = Message::of(&local_node, largest_heartbeat(node)).unwrap();
        for (protection, spare) in [
            (Protection::gossip(&["s".to_owned()]), 48),
            (Protection::authenticated_gossip(&["s".to_owned()]), 0),
        ] {
            let bytes = protection.seal_any(&message, 1).len();
            assert!((DATAGRAM_BYTES_MAX - spare..=DATAGRAM_BYTES_MAX).contains(&bytes), "{bytes}");
        }
        assert_eq!(
            record(&local(1_500)).unwrap_err().to_string(),
            "the heartbeat would have 1798 bytes, but a datagram has at most 1200: the name takes 12, the name of \
             the cluster 4, addresses 13, attributes 1513 (`notes` alone 1505); shorten them under [node]"
        );
    }
}

//! The description of the local node that goes into its heartbeats.

use cluster_sdk::{LocalNode, Node};

/// Room in a datagram for the name, the cluster, the addresses and the attributes. The rest is for the other fields
/// of a heartbeat, including the longest topology name, and for the encryption.
const RECORD_BYTES_MAX: usize = 1_020;

/// The heartbeat doesn't fit in a datagram.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the name, the cluster, the addresses and the attributes need {0} bytes, but a heartbeat has room for \
     {RECORD_BYTES_MAX}; shorten some of them"
)]
pub(crate) struct TooLarge(usize);

/// Returns the description of the local node, or `None` if it has no name.
///
/// # Errors
/// [`TooLarge`] if the heartbeat would not fit in a datagram.
pub(crate) fn record(local: &LocalNode) -> Result<Option<Node>, TooLarge> {
    let Some(node) = local.description() else { return Ok(None) };
    let bytes = node.name().as_str().len() + local.cluster.len() + node.entry_bytes().len();
    if bytes > RECORD_BYTES_MAX { Err(TooLarge(bytes)) } else { Ok(Some(node)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        message::{Content, Message, Sender},
        protection::{DATAGRAM_BYTES_MAX, Protection},
    };

    fn local(attribute_bytes: usize) -> LocalNode {
        LocalNode::default()
            .with_cluster("c".repeat(300))
            .with_name(format!("{}@h", "ä".repeat(200)).parse().ok())
            .with_incarnation(u64::MAX)
            .with_attributes([("zone".to_owned(), "x".repeat(attribute_bytes))].into())
    }

    #[test]
    fn the_largest_accepted_heartbeat_fits_in_a_datagram() {
        let largest = (0..).map(local).take_while(|local| record(local).is_ok()).last().unwrap();
        let node = record(&largest).unwrap().unwrap();
        let topology = "t".repeat(64);
        let sender =
            Sender { interval_ms: u32::MAX, detector: Some((u16::MAX, &topology)), ..Sender::default() };
        let message = Message::of(&largest, node.name().clone(), Content::Heartbeat(node, Some(sender)));
        for protection in [Protection::gossip(&["s"]), Protection::authenticated_gossip(&["s"])] {
            assert!(protection.seal(&message, 1).len() <= DATAGRAM_BYTES_MAX);
        }
    }

    #[test]
    fn a_larger_node_is_an_error_with_the_fix() {
        let error = record(&local(1_000)).unwrap_err().to_string();
        assert!(error.ends_with("a heartbeat has room for 1020; shorten some of them"), "{error}");
    }
}

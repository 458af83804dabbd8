//! Detects hidden nodes, such as remote shells, so that the strategies don't report them as members. epmd
//! can't tell us, because hidden BEAM nodes register as visible too.
//!
//! A node reveals its capabilities in the handshake before any cookie is needed, so we start one and hang up
//! at the challenge:
//!
//! ```text
//! this node  -- N flags creation "listing-TOPOLOGY-…@host" -->  node
//!            <-- s ok ------------------------------------
//!            <-- N flags … -------------------------------    if PUBLISHED is in the flags, the node is visible
//!            closed
//! ```
//!
//! On OTP 25 this takes 1 ms, and the node neither logs it nor emits an event. It does keep our name as an
//! atom, so we always use the same one. (A dynamic name would cost a new atom each time, and the answer would
//! lack PUBLISHED.) Each node is asked only once while its address stays the same.

use std::{cell::RefCell, collections::BTreeMap, net::SocketAddr, time::Duration};

use cluster_sdk::Context;
use tokio::time::timeout;

/// Timeout for the answer. It's short so that a frozen node doesn't hold up the others.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum size of the name of this node in bytes. The limit of Erlang is 255 characters.
const NAME_BYTES_MAX: usize = 200;

/// Remembers which nodes are hidden, so that each one is asked only once.
#[derive(Debug, Default)]
pub(super) struct HiddenNodes(RefCell<BTreeMap<NodeKey, bool>>);

/// Address and name of a node.
type NodeKey = (SocketAddr, String);

impl HiddenNodes {
    /// Whether a node is hidden. One that doesn't answer counts as visible, so that no member goes missing.
    pub(super) async fn is_hidden(&self, at: SocketAddr, alive: &str, query_name: &str) -> bool {
        let key = (at, alive.to_owned());
        if let Some(known) = self.0.borrow().get(&key) {
            return *known;
        }

        let Ok(Some(is_hidden)) = timeout(ANSWER_TIMEOUT, cluster_erlang::is_hidden(at, query_name)).await
        else {
            return false;
        };
        tracing::debug!(%at, alive, is_hidden, "asked a node whether it is hidden");
        self.0.borrow_mut().insert(key, is_hidden);
        is_hidden
    }

    /// Removes the results of nodes that no longer exist.
    pub(super) fn retain(&self, exists: impl Fn(&SocketAddr, &str) -> bool) {
        self.0.borrow_mut().retain(|(at, alive), _| exists(at, alive));
    }
}

/// Returns our name for these queries. It includes the topology, because a node answers only one of two
/// concurrent queries under the same name.
pub(super) fn query_name(ctx: &Context) -> String {
    let local = ctx.local();
    let name = local.name.as_ref().map(|name| format!("listing-{}-{name}", ctx.topology()));
    name.filter(|name| name.len() <= NAME_BYTES_MAX)
        .unwrap_or_else(|| "listing-strategy@127.0.0.1".to_owned())
}

#[cfg(test)]
mod tests;

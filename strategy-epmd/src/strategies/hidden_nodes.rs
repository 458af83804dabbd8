//! Detects hidden nodes. epmd cannot distinguish them, because hidden BEAM nodes also register as visible.
//!
//! In the handshake, a node sends its capabilities before any cookie is used. This module starts a handshake,
//! and ends it at the challenge:
//!
//! ```text
//! this node  -- N flags creation "listing-TOPOLOGY-…@host" -->  node
//!            <-- s ok ------------------------------------
//!            <-- N flags … -------------------------------    if PUBLISHED is in the flags, the node is visible
//!            closed
//! ```
//!
//! With OTP 25, this takes 1 ms, and the node logs nothing and sends no event. The node stores the name of
//! this node as an atom indefinitely, so the name must always be the same. If the node assigned a name, it
//! would create a new atom each time, and the response would lack PUBLISHED. Each node is queried once, as
//! long as its address stays the same.

use std::{cell::RefCell, collections::BTreeMap, net::SocketAddr, time::Duration};

use cluster_sdk::Context;
use tokio::{net::TcpStream, time::timeout};

use crate::dist::{
    flags::Flags,
    handshake::{HandshakeError, request_flags},
};

/// Time limit for the response. A frozen node must not delay the others for long.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum size of the name of this node in bytes. The limit of Erlang is 255 characters.
const NAME_BYTES_MAX: usize = 200;

/// Remembers which nodes are hidden, so that each one is asked only once.
#[derive(Debug, Default)]
pub(super) struct HiddenNodes(RefCell<BTreeMap<NodeKey, bool>>);

/// Address and name of a node.
type NodeKey = (SocketAddr, String);

/// Result of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum QueryResult {
    Visible,
    Hidden,
    /// The node never answers this query: it uses TLS, is older than OTP 23, or refuses this node.
    Unsupported,
    /// There was no answer, but a later query may have one.
    Unavailable,
}

impl HiddenNodes {
    /// Whether a node is hidden. A node that does not answer is treated as visible, so that no member is
    /// missing.
    pub(super) async fn is_hidden(&self, at: SocketAddr, alive: &str, query_name: &str) -> bool {
        let key = (at, alive.to_owned());
        if let Some(known) = self.0.borrow().get(&key) {
            return *known;
        }
        let answer = timeout(ANSWER_TIMEOUT, query(at, query_name)).await.unwrap_or(QueryResult::Unavailable);
        let is_hidden = answer == QueryResult::Hidden;
        if answer != QueryResult::Unavailable {
            self.0.borrow_mut().insert(key, is_hidden);
        }
        is_hidden
    }

    /// Removes the results of nodes that no longer exist.
    pub(super) fn retain(&self, exists: impl Fn(&SocketAddr, &str) -> bool) {
        self.0.borrow_mut().retain(|(at, alive), _| exists(at, alive));
    }
}

/// Returns the name of this node for queries. It contains the topology, because a node answers only one of
/// two queries with the same name.
pub(super) fn query_name(ctx: &Context) -> String {
    let local = ctx.local();
    let name = local.name.as_ref().map(|name| format!("listing-{}-{name}", ctx.topology()));
    name.filter(|name| name.len() <= NAME_BYTES_MAX)
        .unwrap_or_else(|| "listing-strategy@127.0.0.1".to_owned())
}

async fn query(at: SocketAddr, query_name: &str) -> QueryResult {
    let Ok(mut stream) = TcpStream::connect(at).await else { return QueryResult::Unavailable };
    match request_flags(&mut stream, query_name).await {
        Ok(flags) if flags.has(Flags::PUBLISHED) => QueryResult::Visible,
        Ok(_hidden) => QueryResult::Hidden,
        Err(HandshakeError::Nok) => QueryResult::Unavailable,
        // A node that closes the connection or sends something else does not support the distribution without
        // TLS.
        Err(_) => QueryResult::Unsupported,
    }
}

#[cfg(test)]
mod tests;

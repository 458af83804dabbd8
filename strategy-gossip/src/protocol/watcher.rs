//! Watchers. A *watcher* is a daemon without a node, such as that of a proxy.
//!
//! It takes part under a reserved name, so that the other daemons learn its address and send it their heartbeats.
//! No daemon reports such a name as a node, and libcluster never receives it. A watcher sends no member list, because
//! that would merge the clusters that it watches.

use std::hash::{BuildHasher as _, RandomState};

use cluster_sdk::NodeName;

const PREFIX: &str = "watcher-";
/// Erlang uses this host for a node that no other node can connect.
const HOST: &str = "nohost";

/// Returns a new name. It reveals nothing about the random numbers of the protocol.
pub(super) fn random_name() -> Option<NodeName> {
    format!("{PREFIX}{:016x}@{HOST}", RandomState::new().hash_one(PREFIX)).parse().ok()
}

pub(super) fn is_watcher(name: &NodeName) -> bool {
    name.host() == HOST && name.as_str().starts_with(PREFIX)
}

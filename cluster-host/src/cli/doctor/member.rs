//! Builds the failed check for a `--node` that no strategy finds.

use std::collections::BTreeMap;

use cluster_core::{Node, NodeName};
use cluster_sdk::Check;

use crate::text::joined;

/// The maximum number of names to show on one line.
const NAMES_SHOWN_MAX: usize = 4;

/// Returns a failed check that lists the closest matches among the nodes the strategy did find.
pub(super) fn unknown_node(strategy: &str, node: &NodeName, found: &BTreeMap<NodeName, Node>) -> Check {
    let first_part = |name: &NodeName| name.as_str().split('@').next().unwrap_or_default().to_owned();
    let same_host = Vec::from_iter(found.keys().filter(|name| name.host() == node.host()));
    let same_name = Vec::from_iter(found.keys().filter(|name| first_part(name) == first_part(node)));
    let (description, names) = match (same_host.as_slice(), same_name.as_slice()) {
        ([], []) => ("", found.keys().collect()),
        ([], _) => (" on another host", same_name),
        _ => (" on the same host", same_host),
    };
    let details = if names.is_empty() {
        format!("{strategy} finds no nodes")
    } else {
        let names = joined(names.iter().take(NAMES_SHOWN_MAX), ", ");
        format!("{strategy} does not find it, but it finds{description}: {names}")
    };
    let fix = format!("check that {node} is running, that this is its name, and that {strategy} selects it");
    Check::fail("discovery", details, fix)
}

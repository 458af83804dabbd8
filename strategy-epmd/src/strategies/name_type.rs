//! Catches a mix of short and long node names in the config, since such nodes never connect.

use cluster_erlang::is_long;
use cluster_sdk::{LocalNode, NodeName};

/// Returns why a node with this host can never connect to the local node.
pub(super) fn mismatch(host: &str, local: &LocalNode) -> Option<String> {
    // This is what a node is called before distribution starts, and it is neither short nor long.
    let local: &NodeName = local.name.as_ref().filter(|name| name.as_str() != "nonode@nohost")?;
    let (here, there) = match (is_long(local.host()), is_long(host)) {
        (false, true) => ("a short name", "a long one"),
        (true, false) => ("a long name", "a short one"),
        _ => return None,
    };
    Some(format!(
        "the local node {local} has {here} and host {host} makes {there}: Erlang never connects the two; start all \
         nodes with -name and a host with a dot, or all with -sname"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Addresses and hosts with a dot make long names.
    #[test]
    fn detects_short_and_long_names() {
        let local = |name: &str| LocalNode::default().with_name(name.parse().ok());
        for (name, host, is_refused) in [
            ("a@db1", "db2", false),
            ("a@db1", "db2.example", true),
            ("a@127.0.0.1", "db2", true),
            ("a@127.0.0.1", "fd00::1", false),
            ("a@127.0.0.1", "localhost", true),
            ("", "db2", false),
            ("nonode@nohost", "db2.example", false),
        ] {
            assert_eq!(mismatch(host, &local(name)).is_some(), is_refused, "{name} {host}");
        }
    }
}

//! `docs/guides/from-libcluster.md` names our counterpart of each of libcluster's strategies, and says that it has the same
//! options.

use std::{collections::BTreeSet, fs};

use super::repository;

/// Modules `Cluster.Strategy.…`, and the options that they read.
const LIBCLUSTER: &[(&str, &[&str])] = &[
    (
        "Gossip",
        &[
            "port",
            "if_addr",
            "multicast_if",
            "multicast_addr",
            "multicast_ttl",
            "broadcast_only",
            "secret",
            "max_new_node_names",
        ],
    ),
    ("AuthenticatedGossip", &["secret", "max_clock_skew"]),
    ("Epmd", &["hosts", "timeout"]),
    ("LocalEpmd", &[]),
    ("ErlangHosts", &["timeout"]),
    (
        "Kubernetes",
        &[
            "kubernetes_node_basename",
            "kubernetes_selector",
            "kubernetes_namespace",
            "kubernetes_service_account_path",
            "kubernetes_master",
            "kubernetes_cluster_name",
            "kubernetes_ip_lookup_mode",
            "kubernetes_use_cached_resources",
            "kubernetes_trusted_peer_cert_file",
            "mode",
            "kubernetes_service_name",
            "polling_interval",
        ],
    ),
    ("Kubernetes.DNS", &["service", "application_name", "polling_interval", "resolver"]),
    ("Kubernetes.DNSSRV", &["service", "namespace", "application_name", "polling_interval", "resolver"]),
    ("DNSPoll", &["query", "node_basename", "polling_interval", "prune", "resolver"]),
];

/// Returns the text under a heading.
fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    let after =
        page.split_once(&format!("\n### {heading}\n")).unwrap_or_else(|| panic!("no ### {heading}")).1;
    after.split("\n#").next().unwrap_or(after)
}

/// Returns the options in the first column of the tables.
fn options(section: &str) -> BTreeSet<&str> {
    let cells = section.lines().filter_map(|line| line.strip_prefix("| ")?.split(" |").next());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}

#[test]
fn the_strategy_that_the_migration_guide_names_has_every_option() {
    let read = |name: &str| fs::read_to_string(repository().join(name)).unwrap();
    let page = read("docs/guides/from-libcluster.md");
    let reference = read("cluster-host/src/cli/options/options.txt");
    for (module, theirs) in LIBCLUSTER {
        let row = page.lines().find_map(|line| line.strip_prefix(&format!("| `{module}` | `")));
        let (strategy, _) = row.unwrap_or_else(|| panic!("{module} is missing")).split_once('`').unwrap();
        let ours = options(section(&reference, &format!("`{strategy}`")));
        for option in *theirs {
            assert!(ours.contains(option), "{module}: {strategy} has no option {option}");
        }
    }
}

//! Warns before a cluster outgrows Linux's neighbor table, the cache behind ARP and IPv6 neighbor discovery.
//!
//! Every member on a directly attached subnet takes an entry. When the table is full, the kernel silently drops
//! packets to new neighbors, whichever program sends them. See `gc_thresh3` in `arp(7)`.
//!
//! In a container with its own network, the warning is unreliable. We can't read the limit there, so we keep warning
//! after it has been raised. And we only count our own entries, although all containers share the host's table.

use std::{collections::BTreeSet, fs, net::IpAddr};

use cluster_core::Reason;
use tracing::warn;

use super::InterfaceAddress;

/// Linux's default for `gc_thresh3`.
const DEFAULT_LIMIT: usize = 1_024;
/// Smaller clusters skip the check.
const MEMBERS_MIN: usize = 64;

/// Logs the warning when it begins to apply.
#[derive(Debug, Default)]
pub(crate) struct NeighborTable {
    /// How many members there were at the last check, which takes a dozen system calls.
    members: usize,
    is_crowded: bool,
}

impl NeighborTable {
    /// Checks the table again if the cluster's size has changed.
    pub(crate) fn check(&mut self, members: &BTreeSet<IpAddr>) {
        if members.len() == self.members {
            return;
        }
        self.members = members.len();

        let crowded = neighbor_table_warning(members);
        if let Some(reason) = &crowded
            && !self.is_crowded
        {
            warn!(err = reason.message(), help = reason.help(), "neighbor table may overflow");
        }
        self.is_crowded = crowded.is_some();
    }
}

/// Returns a warning if the members on this machine's own subnets can fill half of the neighbor table.
///
/// The daemon passes the addresses that its failure detector uses. `doctor` takes them from the member list, and so
/// leaves out the members that only have a host name.
pub fn neighbor_table_warning(members: &BTreeSet<IpAddr>) -> Option<Reason> {
    if !cfg!(target_os = "linux") || members.len() < MEMBERS_MIN {
        return None;
    }

    check(members, &InterfaceAddress::all(), |family| {
        let limit = fs::read_to_string(format!("/proc/sys/net/{family}/neigh/default/gc_thresh3")).ok()?;
        limit.trim().parse().ok()
    })
}

fn check(
    members: &BTreeSet<IpAddr>,
    interfaces: &[InterfaceAddress],
    read_limit: impl Fn(&str) -> Option<usize>,
) -> Option<Reason> {
    let is_neighbor =
        |ip: &IpAddr| !ip.is_loopback() && interfaces.iter().any(|own| own.address.contains(ip));

    // Each address family has one table, which all interfaces share.
    for (family, is_ipv6) in [("ipv4", false), ("ipv6", true)] {
        let neighbors = members.iter().filter(|ip| ip.is_ipv6() == is_ipv6 && is_neighbor(ip)).count();

        // A container's network namespace hides the setting, although the host's limit still applies.
        let (limit, note) = match read_limit(family) {
            Some(limit) => (limit, ""),
            None => (DEFAULT_LIMIT, " (assuming Linux's default, because the limit isn't visible here)"),
        };

        if neighbors >= limit / 2 {
            let message = format!(
                "{neighbors} members are on this machine's subnets, and the kernel drops packets once its neighbor \
                 table has {limit} entries{note}"
            );
            let help = format!(
                "raise the limit on the host, if you haven't yet: sysctl -w net.{family}.neigh.default.gc_thresh3={}",
                neighbors * 8
            );
            return Some(Reason::new(message).with_help(help));
        }
    }

    None
}

#[cfg(test)]
mod tests {
    use ipnet::IpNet;

    use super::*;

    /// Checks `count` members of a subnet, on a machine with three subnets and loopback.
    fn warning(subnet: &str, count: usize, limit: Option<usize>) -> Option<Reason> {
        let members = subnet.parse::<IpNet>().unwrap().hosts().take(count).collect();
        let interfaces = ["127.0.0.1/8", "10.0.0.5/16", "192.0.2.5/24", "fd00::5/64"].map(|address| {
            InterfaceAddress { interface: "eth0".to_owned(), address: address.parse().unwrap() }
        });

        check(&members, &interfaces, |_| limit)
    }

    #[test]
    fn warns_from_half_of_the_limit_and_names_the_sysctl() {
        assert_eq!(warning("10.0.0.0/16", 2_047, Some(4_096)), None);

        let reason = warning("10.0.0.0/16", 2_048, Some(4_096)).unwrap();
        assert!(reason.message().ends_with("has 4096 entries"), "{reason}");
        assert!(reason.help().unwrap().ends_with("sysctl -w net.ipv4.neigh.default.gc_thresh3=16384"));
    }

    #[test]
    fn assumes_the_default_limit_in_a_container_and_says_so() {
        assert_eq!(warning("10.0.0.0/16", 511, None), None);

        let reason = warning("10.0.0.0/16", 512, None).unwrap();
        assert!(reason.message().contains("1024 entries (assuming Linux's default"), "{reason}");
    }

    #[test]
    fn ipv6_has_its_own_sysctl() {
        let reason = warning("fd00::/64", 512, Some(1_024)).unwrap();

        assert!(reason.help().unwrap().contains("net.ipv6.neigh.default.gc_thresh3"));
    }

    #[test]
    fn members_behind_a_router_or_on_loopback_take_no_entries() {
        assert_eq!(warning("10.1.0.0/16", 5_000, Some(1_024)), None);
        assert_eq!(warning("127.0.0.0/8", 5_000, Some(1_024)), None);
    }
}

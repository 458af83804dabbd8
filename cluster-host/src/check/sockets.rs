//! Finds the sockets that an application listens on. New ones show that it has restarted.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use crate::{
    config::NodeConfig,
    net::{InterfaceAddress, Locality, is_loopback_host},
    platform,
};

/// Where an application is expected to listen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ApplicationPort {
    hosts: Vec<String>,
    port: u16,
}

impl ApplicationPort {
    /// Returns a node's port, if it has one.
    pub(super) fn of(node: &NodeConfig) -> Option<Self> {
        Some(Self { hosts: node.application_hosts(), port: node.application_port()? })
    }

    /// Returns the inodes of the sockets that may be the application's.
    pub(super) fn sockets(&self) -> BTreeSet<u64> {
        let machine = InterfaceAddress::all();
        let mut sockets = platform::listening_sockets(self.port);
        sockets.retain(|_, bound| self.hosts.iter().any(|host| may_serve(*bound, host, &machine)));
        sockets.into_keys().collect()
    }
}

/// Whether a socket of this machine that is `bound` to an address may get the connections to `host`.
fn may_serve(bound: IpAddr, host: &str, machine: &[InterfaceAddress]) -> bool {
    let bound = bound.to_canonical();
    let ip = match host.parse::<IpAddr>() {
        Ok(ip) if !ip.is_unspecified() => ip.to_canonical(),
        // A connection to the wildcard goes to loopback.
        Ok(IpAddr::V4(_)) => Ipv4Addr::LOCALHOST.into(),
        Ok(IpAddr::V6(_)) => Ipv6Addr::LOCALHOST.into(),
        Err(_name) if is_loopback_host(host) => return bound.is_loopback() || bound.is_unspecified(),
        // A request to drain waits for this answer, so we can't afford a DNS lookup.
        Err(_name) => return true,
    };

    match Locality::of(ip, machine) {
        // The IPv6 wildcard normally accepts IPv4 too, but not the other way around.
        Locality::Own => bound == ip || (bound.is_unspecified() && (bound.is_ipv6() || ip.is_ipv4())),
        Locality::Neighbor => false,
        Locality::Foreign => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_only_counts_at_the_checked_address_or_a_wildcard_and_never_for_a_neighbor() {
        let machine = [("eth0", "10.0.0.2/24"), ("eth0", "fd00::2/64"), ("docker0", "172.17.0.1/16")].map(
            |(name, address)| InterfaceAddress {
                interface: name.to_owned(),
                address: address.parse().unwrap(),
            },
        );
        let all = "0.0.0.0 :: 127.0.0.1 10.0.0.2 ::ffff:10.0.0.2 172.17.0.1 fd00::2";

        for (host, expected) in [
            ("10.0.0.2", "0.0.0.0 :: 10.0.0.2 ::ffff:10.0.0.2"),
            ("fd00::2", ":: fd00::2"),
            ("127.0.0.1", "0.0.0.0 :: 127.0.0.1"),
            ("localhost", "0.0.0.0 :: 127.0.0.1"),
            ("0.0.0.0", "0.0.0.0 :: 127.0.0.1"),
            ("172.17.0.2", ""),
            // These may lead to any of the machine's addresses.
            ("192.0.2.7", all),
            ("web.example", all),
        ] {
            let counted = all.split(' ').filter(|bound| may_serve(bound.parse().unwrap(), host, &machine));
            assert_eq!(Vec::from_iter(counted).join(" "), expected, "{host}");
        }
    }
}

//! Finds the sockets that an application listens on. New ones show that it has restarted.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
};

use super::blocking::BlockingCall;
use crate::{
    config::NodeConfig,
    net::{InterfaceAddress, Locality, host_and_port, is_loopback_host},
    platform,
};

/// Where an application is expected to listen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ApplicationPort {
    hosts: Vec<String>,
    port: u16,
}

/// All of the machine's listening sockets at one time.
#[derive(Debug, Default)]
pub(super) struct Listeners {
    /// For each port, the sockets' inodes and the addresses that they're bound to.
    sockets: BTreeMap<u16, Vec<(u64, IpAddr)>>,
    machine: Vec<InterfaceAddress>,
}

impl Listeners {
    /// Asks the kernel, which takes milliseconds.
    pub(super) fn read() -> Self {
        let mut sockets = BTreeMap::<_, Vec<_>>::new();
        for (inode, address) in platform::listening_sockets() {
            sockets.entry(address.port()).or_default().push((inode, address.ip()));
        }
        Self { sockets, machine: InterfaceAddress::all() }
    }
}

impl ApplicationPort {
    /// Returns the address that a node's check connects to, or else the node's first port.
    pub(super) fn of(node: &NodeConfig, checked: Option<&(String, u16)>) -> Option<Self> {
        if let Some((host, port)) = checked {
            return Some(Self::at(host, *port));
        }

        let port = host_and_port(node.announced_address()?).1?;
        let announced = node.addresses.iter().map(|address| host_and_port(address));
        let hosts =
            announced.filter(|(_, its_port)| *its_port == Some(port)).map(|(host, _)| host.to_owned());
        Some(Self { hosts: hosts.collect(), port })
    }

    pub(super) fn at(host: &str, port: u16) -> Self {
        Self { hosts: vec![host.to_owned()], port }
    }

    /// Returns the application's sockets, from a scan that other checks may share.
    pub(super) async fn scan(&self, scans: &mut BlockingCall<Arc<Listeners>>) -> BTreeSet<u64> {
        self.sockets(&scans.fresh(|| Ok(Arc::new(Listeners::read()))).await.unwrap_or_default())
    }

    /// Returns the inodes of the sockets that may be the application's.
    pub(super) fn sockets(&self, Listeners { sockets, machine }: &Listeners) -> BTreeSet<u64> {
        let at_port = sockets.get(&self.port).into_iter().flatten();
        let own = at_port.filter(|(_, bound)| self.hosts.iter().any(|host| may_serve(*bound, host, machine)));
        own.map(|(inode, _)| *inode).collect()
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

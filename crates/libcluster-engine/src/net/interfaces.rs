//! Chooses the address at which other machines reach this one.

use std::{collections::BTreeSet, fmt, net::IpAddr};

use ipnet::IpNet;

use crate::platform;

/// The selector with which a node announces all of its addresses.
pub const ALL_INTERFACES: &str = "*";

/// Prefixes of the default names for interfaces that only lead to containers or virtual machines.
const LOCAL_BRIDGES: [&str; 12] = [
    "docker",
    "podman",
    "cni",
    "flannel",
    "kube-",
    "virbr",
    "lxcbr",
    "lxdbr",
    "incusbr",
    // Windows creates these for WSL, Hyper-V and containers.
    "vEthernet (WSL",
    "vEthernet (Default Switch)",
    "vEthernet (nat)",
];
/// Docker names an additional network's bridge `br-`, followed by this many hex digits.
const DOCKER_ID_CHARS: usize = 12;

/// This machine on its networks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Interfaces {
    /// The host names and addresses by which node names may refer to it, apart from loopback.
    pub hosts: BTreeSet<String>,
    /// All of its addresses, with their subnets.
    pub addresses: Vec<InterfaceAddress>,
}

/// An address of an interface that is up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterfaceAddress {
    /// The interface's name, such as `eth0`.
    pub interface: String,
    /// The address with its prefix length.
    pub address: IpNet,
}

impl InterfaceAddress {
    /// Returns this machine's addresses. An interface's primary address comes before its others.
    pub fn all() -> Vec<Self> {
        let addresses = platform::interface_addresses().into_iter();
        addresses.map(|(interface, address)| Self { interface, address }).collect()
    }

    /// Returns the candidates for a node's address. A `selector` is an interface, a subnet, an address or
    /// [`ALL_INTERFACES`].
    ///
    /// IPv6 needs a subnet or an address. Otherwise, a node's name would depend on which address arrives first.
    pub fn candidates<'a>(all: &'a [Self], selector: Option<&str>) -> Vec<&'a Self> {
        let mut candidates = Vec::<&Self>::new();
        for next in all.iter().filter(|it| it.matches(selector)) {
            if !candidates.iter().any(|earlier| next.is_secondary_of(earlier)) {
                candidates.push(next);
            }
        }
        candidates
    }

    /// Whether a selector accepts this address. Without one, any address that other machines may use will do.
    pub fn matches(&self, selector: Option<&str>) -> bool {
        let ip = self.address.addr();
        let is_usual = matches!(ip, IpAddr::V4(ip) if !ip.is_link_local());
        let is_shared = is_usual && !self.is_local();
        let Some(selector) = selector else { return is_shared };
        if selector == ALL_INTERFACES {
            return is_shared || self.is_routable_ipv6();
        }

        match selector.parse::<IpNet>().or_else(|_no_subnet| selector.parse::<IpAddr>().map(IpNet::from)) {
            Ok(subnet) => subnet.contains(&ip),
            Err(_name) => is_usual && self.interface == selector,
        }
    }

    /// Whether this is an IPv6 address that other machines may use.
    pub fn is_routable_ipv6(&self) -> bool {
        let IpAddr::V6(ip) = self.address.addr() else { return false };
        !ip.is_unicast_link_local() && !self.is_local()
    }

    fn is_local(&self) -> bool {
        let is_id = |id: &str| id.len() == DOCKER_ID_CHARS && id.chars().all(|it| it.is_ascii_hexdigit());
        self.interface == "lo"
            || self.address.addr().is_loopback()
            || LOCAL_BRIDGES.iter().any(|prefix| self.interface.starts_with(prefix))
            || self.interface.strip_prefix("br-").is_some_and(is_id)
    }

    /// Whether this is a secondary IPv4 address in the same subnet, such as one that keepalived moves between machines.
    fn is_secondary_of(&self, primary: &Self) -> bool {
        let ip = self.address.addr();
        ip.is_ipv4()
            && self.interface.split(':').next() == Some(&primary.interface)
            && primary.address.contains(&ip)
    }
}

impl Interfaces {
    /// Reads this machine's addresses and its name.
    pub fn read() -> Self {
        let addresses = InterfaceAddress::all();
        // Every machine with Docker has 172.17.0.1.
        let shared = addresses.iter().filter(|address| !address.is_local());
        let name = gethostname::gethostname().to_string_lossy().into_owned();
        let hosts = shared.map(|it| it.address.addr().to_string()).chain([name]).collect();
        Self { hosts, addresses }
    }
}

impl fmt::Display for InterfaceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.address.addr(), self.interface)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_that_other_machines_may_use_are_candidates() {
        let common = "lo=127.0.0.1/8 docker0=172.17.0.1/16 br-0123456789ab=172.18.0.1/16 eth0=fd00::5/64";
        for (machine, selector, expected) in [
            ("eth0=169.254.3.4/16", None, ""),
            ("eth0=10.0.0.5/24 eth0=10.0.0.100/32", None, "10.0.0.5"),
            ("br-lan=10.0.0.5/24 wg0=10.8.0.5/24", None, "10.0.0.5 10.8.0.5"),
            ("eth0=10.0.0.5/24 wg0=10.8.0.5/24", Some("wg0"), "10.8.0.5"),
            ("eth0=10.0.0.5/24 eth0=192.0.2.5/24", Some("eth0"), "10.0.0.5 192.0.2.5"),
            ("eth0=10.0.0.5/24 eth0=192.0.2.5/24", Some("192.0.0.0/8"), "192.0.2.5"),
            ("eth0=10.0.0.5/24", Some("fd00::/8"), "fd00::5"),
            ("eth0=10.0.0.5/24", Some("127.0.0.1"), "127.0.0.1"),
        ] {
            let pairs = common.split(' ').chain(machine.split(' ')).filter_map(|it| it.split_once('='));
            let all = Vec::from_iter(pairs.map(|(name, address)| InterfaceAddress {
                interface: name.to_owned(),
                address: address.parse().unwrap(),
            }));
            let found = InterfaceAddress::candidates(&all, selector);
            let found = Vec::from_iter(found.iter().map(|it| it.address.addr().to_string()));
            assert_eq!(found.join(" "), expected, "{machine} {selector:?}");
        }
    }

    #[test]
    fn a_windows_laptop_with_wsl_has_one_candidate() {
        let all = [
            ("Loopback Pseudo-Interface 1", "127.0.0.1/8"),
            ("vEthernet (Default Switch)", "172.27.16.1/20"),
            ("vEthernet (WSL (Hyper-V firewall))", "172.22.0.1/20"),
            ("Wi-Fi", "192.168.1.5/24"),
        ]
        .map(|(name, address)| InterfaceAddress {
            interface: name.to_owned(),
            address: address.parse().unwrap(),
        });

        assert_eq!(InterfaceAddress::candidates(&all, None), [&all[3]]);
    }
}

//! Chooses the addresses that a node announces. It takes the first of these that exists:
//!
//! 1. The address in `$POD_IP`, even if it's IPv6.
//! 2. The address that the node used last time, if the machine still has it.
//! 3. The address that routes to the seeds, if they only have IPv6 addresses and `node.interface` isn't set. The remaining steps only consider IPv4.
//! 4. The machine's only address, not counting loopback and container bridges.
//! 5. The address that routes to the seeds.
//! 6. An address on the interface that the node used last time.
//! 7. The loopback address, if every seed is a loopback address or `localhost`.
//! 8. Any address, if the node has run on this machine before. On a first start, the daemon refuses to guess, and fails.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs as _, UdpSocket},
};

use cluster_core::{host_and_port, is_loopback_host};

use super::{ALL_INTERFACES, InterfaceAddress};
use crate::platform;

/// Chooses a node's own address among those that a [selector](InterfaceAddress::candidates) accepts. `previous` is the
/// one that it had at its last start. This may block to look up the seeds' names.
///
/// # Errors
/// Returns the candidates if there are none, or if nothing decides between them.
pub fn choose_address<'a>(
    all: &'a [InterfaceAddress],
    selector: Option<&str>,
    seeds: &[String],
    previous: Option<&InterfaceAddress>,
) -> Result<&'a InterfaceAddress, Vec<&'a InterfaceAddress>> {
    let selects_all = selector == Some(ALL_INTERFACES);
    let may_use_ipv6 = selector.is_none() || selects_all;
    let may_use_loopback = selector.is_none() && are_all_loopback(seeds);

    let is_eligible = |it: &InterfaceAddress| {
        it.matches(selector)
            || (may_use_ipv6 && it.is_routable_ipv6())
            || (may_use_loopback && it.address.addr().is_loopback())
    };
    let previous_ip = previous.map(|it| it.address.addr());
    if let Some(kept) = all.iter().find(|it| is_eligible(it) && Some(it.address.addr()) == previous_ip) {
        return Ok(kept);
    }

    let ipv6_seeds = if may_use_ipv6 { ipv6_only_seeds(seeds, all) } else { Vec::new() };
    if !ipv6_seeds.is_empty() {
        // An IPv4 address is no substitute for a missing route, since nobody may be able to reach it.
        return stable_ipv6_source(all, &ipv6_seeds).ok_or_else(Vec::new);
    }

    if selects_all {
        // In a container, a name's addresses depend on which seeds are running, so the route to it would keep changing.
        let mut fixed_seeds = seeds.to_vec();
        fixed_seeds.retain(|seed| host_and_port(seed).0.parse::<IpAddr>().is_ok());

        // The kernel lists interfaces in the order of their creation, so a network that comes later changes nothing.
        // Containers on different hosts can have the same first address, though, which gives their nodes the same name.
        let candidates = every_address(all);
        return leading_to_seeds(&fixed_seeds, &candidates)
            .or_else(|| candidates.first().copied())
            .ok_or_else(Vec::new);
    }

    let candidates = InterfaceAddress::candidates(all, selector);
    let mut chosen = match candidates.as_slice() {
        // Looking up the seeds would only block while the machine has no network.
        [] => None,
        [only] => Some(*only),
        _ => leading_to_seeds(seeds, &candidates),
    };
    if let Some(previous) = previous {
        chosen = chosen.or_else(|| candidates.iter().find(|it| it.interface == previous.interface).copied());
    }
    if may_use_loopback {
        chosen = chosen.or_else(|| all.iter().find(|it| it.address.addr() == Ipv4Addr::LOCALHOST));
    }
    if previous.is_some() {
        // The machine has run the node before, so refusing to start would be the worst choice.
        chosen = chosen.or_else(|| candidates.first().copied());
    }
    chosen.ok_or(candidates)
}

/// Returns the address in `$POD_IP`, unless the selector asks for a particular one. The other pods know this one by
/// that address, and it may be IPv6.
pub fn pod_address<'a>(
    all: &'a [InterfaceAddress],
    selector: Option<&str>,
    pod_ip: Option<&str>,
) -> Option<&'a InterfaceAddress> {
    if selector.is_some_and(|selector| selector != ALL_INTERFACES) {
        return None;
    }
    let pod_ip: IpAddr = pod_ip?.parse().ok()?;
    all.iter().find(|it| it.address.addr() == pod_ip)
}

/// Returns the addresses that a node announces, starting with its `own`. Only [`ALL_INTERFACES`] adds any others.
pub fn announced_addresses(all: &[InterfaceAddress], selector: Option<&str>, own: IpAddr) -> Vec<IpAddr> {
    let mut announced = vec![own];
    if selector == Some(ALL_INTERFACES) {
        for other in every_address(all) {
            if !announced.contains(&other.address.addr()) {
                announced.push(other.address.addr());
            }
        }
    }
    announced
}

/// Returns the addresses that [`ALL_INTERFACES`] selects, IPv4 first. Temporary IPv6 addresses would soon expire.
pub fn every_address(all: &[InterfaceAddress]) -> Vec<&InterfaceAddress> {
    let temporary = platform::temporary_addresses();
    let mut addresses = InterfaceAddress::candidates(all, Some(ALL_INTERFACES));
    addresses.retain(|it| !temporary.contains(&it.address.addr()));
    addresses.sort_by_key(|it| it.address.addr().is_ipv6());
    addresses
}

/// Whether the seeds say that the cluster is on this machine. Debian resolves a machine's own name to loopback, so a
/// host name doesn't count.
pub fn are_all_loopback(seeds: &[String]) -> bool {
    !seeds.is_empty() && seeds.iter().all(|seed| is_loopback_host(host_and_port(seed).0))
}

/// Returns the seeds' addresses, or nothing if one of them is IPv4. Loopback says nothing about the network.
fn ipv6_only_seeds(seeds: &[String], all: &[InterfaceAddress]) -> Vec<IpAddr> {
    // A lookup can block, so machines without IPv6 are spared it.
    let has_ipv6 = all.iter().any(InterfaceAddress::is_routable_ipv6);
    let mut addresses = Vec::new();
    for seed in seeds {
        let (host, _) = host_and_port(seed);
        if !has_ipv6 && host.parse::<IpAddr>().is_err() {
            return Vec::new();
        }

        addresses.extend(resolve(host).filter(|ip| !ip.is_loopback()));
        if addresses.iter().any(IpAddr::is_ipv4) {
            return Vec::new();
        }
    }
    addresses
}

/// Finds the first seed that the kernel has a route to, and returns the candidate that it would send from.
fn leading_to_seeds<'a>(
    seeds: &[String],
    candidates: &[&'a InterfaceAddress],
) -> Option<&'a InterfaceAddress> {
    seeds.iter().find_map(|seed| {
        let source =
            resolve(host_and_port(seed).0).filter(IpAddr::is_ipv4).find_map(|ip| source_address(ip).ok())?;
        candidates.iter().find(|candidate| candidate.address.addr() == source).copied()
    })
}

/// Returns the address that routes to one of the `seeds`. With privacy extensions, the kernel picks one that expires
/// within days, so this takes its permanent sibling instead.
fn stable_ipv6_source<'a>(all: &'a [InterfaceAddress], seeds: &[IpAddr]) -> Option<&'a InterfaceAddress> {
    let temporary = platform::temporary_addresses();
    let is_stable = |it: &&InterfaceAddress| it.is_routable_ipv6() && !temporary.contains(&it.address.addr());

    seeds.iter().find_map(|seed| {
        let source = source_address(*seed).ok()?;
        let mut stable = all.iter().filter(is_stable);
        let exact = stable.clone().find(|it| it.address.addr() == source);
        exact.or_else(|| stable.find(|it| it.address.contains(&source)))
    })
}

/// Returns a host's addresses, or none if the lookup fails.
fn resolve(host: &str) -> impl Iterator<Item = IpAddr> {
    (host, 1).to_socket_addrs().into_iter().flatten().map(|address| address.ip().to_canonical())
}

/// Asks the routing table for the source address. Connecting a UDP socket sends nothing.
fn source_address(destination: IpAddr) -> io::Result<IpAddr> {
    let socket = match destination {
        IpAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
        IpAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
    };
    socket.connect((destination, 1))?;
    Ok(socket.local_addr()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(addresses: &str) -> Vec<InterfaceAddress> {
        let pairs = addresses.split_whitespace().filter_map(|pair| pair.split_once('='));
        Vec::from_iter(pairs.map(|(name, address)| InterfaceAddress {
            interface: name.to_owned(),
            address: address.parse().unwrap(),
        }))
    }

    fn announced(addresses: &str, selector: Option<&str>, seeds: &str, previous: &str) -> String {
        let all = machine(&format!("lo=127.0.0.1/8 {addresses}"));
        let seeds = Vec::from_iter(seeds.split_whitespace().map(str::to_owned));
        let Ok(own) = choose_address(&all, selector, &seeds, machine(previous).first()) else {
            return "refused".to_owned();
        };
        let announced = announced_addresses(&all, selector, own.address.addr());
        Vec::from_iter(announced.iter().map(ToString::to_string)).join(" ")
    }

    #[test]
    fn a_cluster_on_one_laptop_uses_loopback_unless_one_address_stands_out() {
        let with_vpn = "en0=192.0.2.20/24 utun4=198.51.100.7/32";
        for (addresses, seeds, previous, expected) in [
            ("", "127.0.0.1", "", "127.0.0.1"),
            ("en0=192.0.2.20/24", "127.0.0.1", "", "192.0.2.20"),
            (with_vpn, "127.0.0.1:7951 localhost [::1]", "", "127.0.0.1"),
            (with_vpn, "127.0.0.1", "en0=203.0.113.9/24", "192.0.2.20"),
            ("en0=192.0.2.20/24", "127.0.0.1", "lo=127.0.0.1/8", "127.0.0.1"),
            // The cluster has grown beyond this machine.
            ("en0=192.0.2.20/24", "127.0.0.1 192.0.2.1", "lo=127.0.0.1/8", "192.0.2.20"),
            // The network may just be late.
            ("", "127.0.0.1 192.0.2.1", "", "refused"),
            (with_vpn, "", "", "refused"),
            // The resolver takes this for 127.0.0.1, but it isn't written as a loopback address.
            (with_vpn, "0x7f.1", "", "refused"),
        ] {
            assert_eq!(announced(addresses, None, seeds, previous), expected, "{addresses}, seeds {seeds}");
        }
    }

    #[test]
    fn a_star_announces_every_shared_address_and_keeps_the_first() {
        let two = "eth0=192.0.2.5/24 eth1=198.51.100.5/24";
        for (addresses, previous, expected) in [
            (two, "", "192.0.2.5 198.51.100.5"),
            (two, "eth0=198.51.100.5/24", "198.51.100.5 192.0.2.5"),
            ("eth0=2001:db8::5/64 eth0=fe80::5/64 eth1=192.0.2.5/24", "", "192.0.2.5 2001:db8::5"),
            ("eth0=169.254.172.2/22 docker0=172.17.0.1/16 eth1=192.0.2.5/24", "", "192.0.2.5"),
            ("eth0=2001:db8::5/64", "", "2001:db8::5"),
            ("", "", "refused"),
        ] {
            assert_eq!(announced(addresses, Some("*"), "", previous), expected, "{addresses}");
        }
    }
}

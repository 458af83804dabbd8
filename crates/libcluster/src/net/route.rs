//! Finds out which of the machine's addresses leads to the seeds.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs as _, UdpSocket},
};

use cluster_core::host_and_port;

use super::InterfaceAddress;
use crate::platform;

/// Chooses a node's address among those that a [selector](InterfaceAddress::candidates) accepts: the only one, or else
/// the one with the route to the seeds. This may block to look up their names.
///
/// # Errors
/// Returns the candidates if there are none, or if the seeds don't decide between them.
pub fn choose_address<'a>(
    all: &'a [InterfaceAddress],
    selector: Option<&str>,
    seeds: &[String],
) -> Result<&'a InterfaceAddress, Vec<&'a InterfaceAddress>> {
    let ipv6_seeds = if selector.is_none() { ipv6_only_seeds(seeds, all) } else { Vec::new() };
    if !ipv6_seeds.is_empty() {
        // An IPv4 address is no substitute for a missing route, since nobody may be able to reach it.
        return stable_ipv6_source(all, &ipv6_seeds).ok_or_else(Vec::new);
    }

    let candidates = InterfaceAddress::candidates(all, selector);
    let chosen = match candidates.as_slice() {
        // Looking up the seeds would only block while the machine has no network.
        [] => None,
        [only] => Some(*only),
        _ => leading_to_seeds(seeds, &candidates),
    };
    chosen.ok_or(candidates)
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

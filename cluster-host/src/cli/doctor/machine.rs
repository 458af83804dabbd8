//! Checks this machine: the local node's name and the network interfaces.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, UdpSocket},
};

use cluster_sdk::Check;
use nix::{ifaddrs::getifaddrs, net::if_::InterfaceFlags};

use super::{
    application,
    report::{Phase, Report},
    resolve::resolve,
};
use crate::{
    config::{ConnectConfig, LoadedConfig},
    text::joined,
};

/// The maximum number of interfaces to show on one line.
const INTERFACES_SHOWN_MAX: usize = 16;

#[derive(Debug)]
struct Interface {
    flags: InterfaceFlags,
    addresses: BTreeSet<IpAddr>,
}

/// Checks this machine. `other_hosts` are the host parts of the other nodes' names.
pub(super) async fn check(loaded: &LoadedConfig, other_hosts: &[String], report: &mut Report) {
    let interfaces = interfaces();
    let addresses: Vec<IpAddr> = interfaces.values().flat_map(|it| it.addresses.iter().copied()).collect();
    report.add(Phase::NodeName, check_name(loaded, &addresses, other_hosts).await);
    report.add(Phase::Interfaces, check_interfaces(&interfaces));
    let remote = other_hosts.iter().find(|host| host.parse().is_ok_and(|address| !is_own(address)));
    for address in
        loaded.config.node.iter().chain(loaded.config.services.values()).flat_map(|node| &node.addresses)
    {
        if let Some(check) = application::check(address, remote).await {
            report.add(Phase::Interfaces, check);
        }
    }
}

async fn check_name(loaded: &LoadedConfig, own_addresses: &[IpAddr], other_hosts: &[String]) -> Check {
    let Some(node) = loaded.config.own_node() else {
        return Check::skipped("name", "without [node], the daemon has no local node");
    };
    let (name, host) = (&node.name, node.name.host());
    let connects = loaded.config.topologies.values().any(|it| it.connect != ConnectConfig::None);
    let rename = || {
        let reachable =
            own_addresses.iter().find(|address| !address.is_loopback()).or_else(|| own_addresses.first());
        let Some(address) = reachable else { return "give this machine an address".to_owned() };
        let first_part = name.as_str().split('@').next().unwrap_or_default();
        let (line, file) = (loaded.line_of("node.name").unwrap_or(1), loaded.file().display());
        format!("set name = \"{first_part}@{address}\" in line {line} of {file}")
    };
    let addresses = match resolve(host).await {
        Ok(addresses) => addresses,
        Err(error) => {
            let details = format!("{host}, the host in {name}, has no address on this machine: {error}");
            let fix = format!("{}, or add the host to DNS or /etc/hosts", rename());
            // The failure detector can fall back on the heartbeats' source address, but a connector can't.
            return if connects {
                Check::fail("name", details, fix)
            } else {
                Check::warn("name", details, fix)
            };
        }
    };
    if let Some(advertised) = loaded.config.advertised().filter(|it| addresses.contains(&it.ip())) {
        return Check::pass("name", format!("{name} has the advertised address {}", advertised.ip()));
    }
    let Some(address) = addresses.iter().find(|address| is_own(**address)) else {
        let details = format!(
            "{name} is not this machine: the address of {host} is {}, but this machine has {}",
            joined(&addresses, ", "),
            joined(own_addresses, ", ")
        );
        let has_detector = loaded.config.failure_detector.is_some();
        let nat = if has_detector { "; behind NAT, set `advertise` in [failure_detector]" } else { "" };
        return Check::fail("name", details, rename() + nat);
    };
    // Debian resolves its own hostname to loopback. That's harmless without a connector, because then only the
    // announced addresses matter.
    let is_unused = !node.addresses.is_empty() && !connects;
    let is_remote = |host: &&String| host.parse::<IpAddr>().is_ok_and(|address| !address.is_loopback());
    if address.is_loopback()
        && !is_unused
        && let Some(remote) = other_hosts.iter().find(is_remote)
    {
        let details =
            format!("only this machine can reach {name} at {address}, but other nodes are at {remote}");
        return Check::fail("name", details, rename());
    }
    Check::pass("name", format!("{name} has the address {address} of this machine"))
}

/// Returns whether an address belongs to this machine, by trying to bind it.
pub(super) fn is_own(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

fn check_interfaces(interfaces: &BTreeMap<String, Interface>) -> Check {
    let up: Vec<_> =
        interfaces.iter().filter(|(_, interface)| interface.flags.contains(InterfaceFlags::IFF_UP)).collect();
    if up.is_empty() {
        let details = format!("no network interface is up: {}", joined(interfaces.keys(), ", "));
        return Check::fail("interfaces", details, "run 'ip link set DEVICE up', and give it an address");
    }
    let shown = up.iter().take(INTERFACES_SHOWN_MAX).map(|(name, interface)| {
        let multicast = match interface.flags {
            flags if flags.contains(InterfaceFlags::IFF_MULTICAST) => "",
            flags if flags.contains(InterfaceFlags::IFF_LOOPBACK) => " (loopback)",
            _ => " (no multicast)",
        };
        format!("{name} {}{multicast}", joined(&interface.addresses, " ")).trim_end().to_owned()
    });
    Check::pass("interfaces", format!("up: {}", joined(shown, ", ")))
}

fn interfaces() -> BTreeMap<String, Interface> {
    let mut interfaces = BTreeMap::<String, Interface>::new();
    // If the call fails, we simply show no interfaces.
    for found in getifaddrs().into_iter().flatten() {
        let new = Interface { flags: found.flags, addresses: BTreeSet::new() };
        let interface = interfaces.entry(found.interface_name).or_insert(new);
        interface.addresses.extend(found.address.and_then(ip_address));
    }
    interfaces
}

/// Returns the IP address in an entry of `getifaddrs`, unless it has another kind, such as a hardware address.
fn ip_address(address: nix::sys::socket::SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|it| IpAddr::V4(it.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|it| IpAddr::V6(it.ip())))
}

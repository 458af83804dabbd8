//! Tries a TCP connection to each address of a member.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use cluster_core::NodeName;
use futures_util::future::join_all;

use super::streams::test_port;
use crate::controller::{AddressOutcome, AddressTest};

/// The timeout for one attempt. Linux resends a lost SYN after one second.
const ATTEMPT_MAX: Duration = Duration::from_millis(1_500);

/// Runs a test, and returns the member's name with the result.
pub(super) async fn run(request: AddressTest) -> (NodeName, AddressOutcome) {
    let mut outcome = test(request.addresses, request.daemon).await;
    if let AddressOutcome::Tested(tested) = &mut outcome {
        tested.extend(request.shadowed.into_iter().map(|ip| (ip, false)));
    }
    (request.name, outcome)
}

/// Tests each address, which works unless it fails twice.
async fn test(mut addresses: BTreeMap<IpAddr, Option<u16>>, daemon: SocketAddr) -> AddressOutcome {
    addresses.entry(daemon.ip()).or_default();
    let first = failing(addresses.keys().map(|ip| SocketAddr::new(*ip, daemon.port())).collect()).await;
    if first.is_empty() {
        return AddressOutcome::Tested(addresses.into_keys().map(|ip| (ip, true)).collect());
    }

    // On some networks, a firewall only lets the application's port through.
    let second = addresses.iter().map(|(ip, port)| match port {
        Some(port) if first.contains(ip) => SocketAddr::new(*ip, *port),
        _ => SocketAddr::new(*ip, daemon.port()),
    });
    let second = failing(Vec::from_iter(second)).await;
    let silent = BTreeSet::from_iter(first.intersection(&second).copied());
    if silent.len() == addresses.len() {
        AddressOutcome::Silence
    } else if first.union(&second).count() == addresses.len() {
        AddressOutcome::Inconclusive
    } else {
        AddressOutcome::Tested(addresses.into_keys().map(|ip| (ip, !silent.contains(&ip))).collect())
    }
}

async fn failing(addresses: Vec<SocketAddr>) -> BTreeSet<IpAddr> {
    let test =
        |address| async move { test_port(address, ATTEMPT_MAX).await.is_none().then_some(address.ip()) };
    join_all(addresses.into_iter().map(test)).await.into_iter().flatten().collect()
}

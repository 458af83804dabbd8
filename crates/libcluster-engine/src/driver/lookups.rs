//! Looks up the host names of members and seeds.

use std::net::IpAddr;

use tokio::net::lookup_host;

use crate::controller::HostLookup;

pub(super) async fn look_up(lookup: HostLookup) -> (HostLookup, Vec<IpAddr>) {
    let mut resolved = Vec::new();
    for host in lookup.hosts() {
        // If a name doesn't resolve, the member stays unanswered, which `explain` shows.
        let mut found: Vec<_> =
            lookup_host((host.as_str(), 0)).await.into_iter().flatten().map(|at| at.ip()).collect();
        // Name servers rotate their answers, so sort them to keep the location stable.
        found.sort_unstable();
        found.retain(|ip| !resolved.contains(ip));
        resolved.extend(found);
    }
    (lookup, resolved)
}

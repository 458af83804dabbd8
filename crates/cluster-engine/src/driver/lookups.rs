//! Looks up the host names of members and seeds.

use std::net::IpAddr;

use cluster_detector::Lookup;
use tokio::{net::lookup_host, task::JoinSet};

/// How many lookups run at once. Each one occupies a thread.
const LOOKUPS_MAX: usize = 8;

/// The lookups in flight.
#[derive(Debug, Default)]
pub(crate) struct Lookups(JoinSet<(Lookup, Vec<IpAddr>)>);

impl Lookups {
    /// Starts as many of the queued lookups as there is room for.
    pub(crate) fn start(&mut self, mut poll_lookup: impl FnMut() -> Option<Lookup>) {
        while self.0.len() < LOOKUPS_MAX
            && let Some(lookup) = poll_lookup()
        {
            self.0.spawn(look_up(lookup));
        }
    }

    /// Waits for a lookup to finish, or returns `None` if there is none. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<(Lookup, Vec<IpAddr>)> {
        self.0.join_next().await?.ok()
    }
}

async fn look_up(lookup: Lookup) -> (Lookup, Vec<IpAddr>) {
    let mut resolved = Vec::new();
    for host in &lookup.hosts {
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

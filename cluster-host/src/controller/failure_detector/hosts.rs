//! IP addresses of the machines of the members.

use std::{
    collections::{BTreeMap, VecDeque},
    net::{IpAddr, SocketAddr},
};

use cluster_core::{Member, NodeName};
use tokio::{net::lookup_host, task::JoinSet};

/// Maximum number of addresses of one member.
const ADDRESSES_MAX: usize = 4;
/// Maximum number of concurrent lookups. Each occupies a thread.
const LOOKUPS_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Hosts {
    members: BTreeMap<NodeName, Entry>,
    /// Members whose host names wait for a lookup.
    waiting: VecDeque<NodeName>,
    lookups: JoinSet<(NodeName, Entry)>,
}

#[derive(Debug, Default)]
struct Entry {
    /// Host names and IP addresses, without ports.
    hosts: Vec<String>,
    resolved: Vec<IpAddr>,
    is_waiting: bool,
}

impl Hosts {
    pub(super) fn iter(&self) -> impl Iterator<Item = (&NodeName, &[IpAddr])> {
        self.members.iter().map(|(name, entry)| (name, entry.resolved.as_slice()))
    }

    pub(super) fn contains(&self, name: &NodeName) -> bool {
        self.members.contains_key(name)
    }

    /// Adds or updates a member. Returns its addresses so far, if its hosts have changed and it has any. The
    /// first probe decides about a saved member, so it must not begin before the lookup has ended.
    pub(super) fn set(&mut self, member: &Member) -> Option<Vec<IpAddr>> {
        let mut hosts = Vec::new();
        let candidates = member.addresses.iter().map(String::as_str).take(ADDRESSES_MAX - 1);
        for host in candidates.chain([member.name.host()]).map(without_port) {
            if !hosts.contains(&host) {
                hosts.push(host);
            }
        }
        let entry = self.members.entry(member.name.clone()).or_default();
        if entry.hosts == hosts {
            return None;
        }
        entry.resolved = hosts.iter().filter_map(|host| host.parse().ok()).collect();
        entry.hosts = hosts;
        let resolved = entry.resolved.clone();
        self.resolve(&member.name);
        (!resolved.is_empty()).then_some(resolved)
    }

    pub(super) fn remove(&mut self, name: &NodeName) {
        if self.members.remove(name).is_some_and(|entry| entry.is_waiting) {
            self.waiting.retain(|other| other != name);
        }
    }

    /// Looks up the host names of a member, if it has any.
    pub(super) fn resolve(&mut self, name: &NodeName) {
        let Some(entry) = self.members.get_mut(name).filter(|entry| !entry.is_waiting) else { return };
        if entry.hosts.iter().any(|host| host.parse::<IpAddr>().is_err()) {
            entry.is_waiting = true;
            self.waiting.push_back(name.clone());
        }
    }

    /// Waits for the next lookup. If that finds nothing, the earlier addresses stay. It is cancel safe.
    pub(super) async fn next(&mut self) -> (NodeName, Vec<IpAddr>) {
        loop {
            while self.lookups.len() < LOOKUPS_MAX
                && let Some(name) = self.waiting.pop_front()
                && let Some(entry) = self.members.get_mut(&name)
            {
                entry.is_waiting = false;
                self.lookups.spawn(look_up(name, entry.hosts.clone()));
            }
            let Some(joined) = self.lookups.join_next().await else { return std::future::pending().await };
            if let Ok((name, found)) = joined
                && let Some(entry) = self.members.get_mut(&name)
                && entry.hosts == found.hosts
            {
                if !found.resolved.is_empty() {
                    entry.resolved = found.resolved;
                }
                return (name, entry.resolved.clone());
            }
        }
    }
}

async fn look_up(name: NodeName, hosts: Vec<String>) -> (NodeName, Entry) {
    let mut resolved = Vec::new();
    for host in &hosts {
        // A name that cannot be resolved leaves the member unanswered, which `explain` shows.
        let mut found: Vec<_> =
            lookup_host((host.as_str(), 0)).await.into_iter().flatten().map(|at| at.ip()).collect();
        // Name servers rotate their answers.
        found.sort_unstable();
        found.retain(|ip| !resolved.contains(ip));
        resolved.extend(found);
    }
    resolved.truncate(ADDRESSES_MAX);
    (name, Entry { hosts, resolved, is_waiting: false })
}

/// Returns the host of `ip`, `ip:port`, `[ip]`, `[ip]:port`, `host` or `host:port`.
fn without_port(address: &str) -> String {
    match (address.parse::<SocketAddr>(), address.split_once(':')) {
        (Ok(address), _) => address.ip().to_string(),
        (_, Some((host, port))) if !port.contains(':') => host.to_owned(),
        _ => address.trim_matches(['[', ']']).to_owned(),
    }
}

//! Tracks where the watched nodes are: their machines' IP addresses, and the addresses that they advertise.

use std::{
    collections::{BTreeMap, VecDeque},
    net::{IpAddr, SocketAddr},
};

use cluster_core::{ConnectionState, Member, NodeName};
use cluster_detector::{ADVERTISE_ATTRIBUTE, Location};
use tokio::{net::lookup_host, task::JoinSet};

use crate::net::host_and_port;

/// How many addresses a member is probed at.
pub(super) const ADDRESSES_MAX: usize = 4;
/// How many lookups run at once. Each one occupies a thread.
const LOOKUPS_MAX: usize = 8;

#[derive(Debug, Default)]
pub(super) struct ResolvedHosts {
    nodes: BTreeMap<NodeName, ResolvedHost>,
    /// Nodes that are queued for a lookup.
    waiting: VecDeque<NodeName>,
    /// Lookups in flight. Each returns the node, the names it looked up, and what it found.
    lookups: JoinSet<(NodeName, Vec<String>, Vec<IpAddr>)>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct MemberStatus {
    /// Whether the member is up, and so likely to answer.
    pub(super) is_up: bool,
    pub(super) is_connected: bool,
}

#[derive(Debug, Default)]
struct ResolvedHost {
    /// Host names and IP addresses, without ports.
    hosts: Vec<String>,
    location: Location,
    /// `None` if the node isn't a member: it's a seed, or is only watched for the [guard](super::guard).
    member: Option<MemberStatus>,
    /// Whether there is an address, or the first lookup has finished. Until then the node isn't probed,
    /// because a member that was up before the daemon restarted would fail its first probe.
    is_known: bool,
    is_waiting: bool,
}

impl ResolvedHosts {
    pub(super) fn names(&self) -> impl Iterator<Item = &NodeName> {
        self.nodes.keys()
    }

    /// Returns a node's location. It's `None` for an unknown node, and for one that has no address yet while
    /// its first lookup is still running.
    pub(super) fn location(&self, name: &NodeName) -> Option<Location> {
        self.nodes.get(name).filter(|entry| entry.is_known).map(|entry| entry.location.clone())
    }

    pub(super) fn member(&self, name: &NodeName) -> Option<MemberStatus> {
        self.nodes.get(name)?.member
    }

    /// Adds or updates a member. `source` is where its heartbeats come from.
    pub(super) fn set_member(&mut self, member: &Member, source: Option<IpAddr>) {
        let source = source.map(|source| source.to_string());
        let mut hosts = Vec::new();
        let candidates = member.addresses.iter().map(String::as_str).take(ADDRESSES_MAX - 1);
        for host in
            source.as_deref().into_iter().chain(candidates).chain([member.name.host()]).map(without_port)
        {
            if !hosts.contains(&host) {
                hosts.push(host);
            }
        }

        let entry = self.nodes.entry(member.name.clone()).or_default();
        let mut connections = member.topologies.iter().map(|topology| topology.connection);
        let is_connected = connections.any(|it| matches!(it, ConnectionState::Up | ConnectionState::Unknown));
        entry.member = Some(MemberStatus { is_up: member.is_up(), is_connected });
        entry.location.advertised = advertised_address(member);
        self.set_hosts(&member.name, hosts);
    }

    /// Adds a node that isn't a member, using the host in its name. A former member keeps its location.
    pub(super) fn set_unlisted(&mut self, name: &NodeName) {
        match self.nodes.get_mut(name) {
            Some(entry) => entry.member = None,
            None => self.set_hosts(name, vec![without_port(name.host())]),
        }
    }

    fn set_hosts(&mut self, name: &NodeName, hosts: Vec<String>) {
        let entry = self.nodes.entry(name.clone()).or_default();
        let has_changed = entry.hosts != hosts;
        if has_changed {
            // IP addresses can be used right away. Host names have to wait for the lookup.
            entry.location.hosts = hosts.iter().filter_map(|host| host.parse().ok()).collect();
            entry.hosts = hosts;
            entry.is_known = false;
        }
        entry.is_known |= entry.location != Location::default();

        if has_changed {
            self.resolve(name);
        }
    }

    pub(super) fn remove(&mut self, name: &NodeName) {
        if self.nodes.remove(name).is_some_and(|entry| entry.is_waiting) {
            self.waiting.retain(|other| other != name);
        }
    }

    /// Queues a lookup of a node's host names, if it has any.
    pub(super) fn resolve(&mut self, name: &NodeName) {
        let Some(entry) = self.nodes.get_mut(name).filter(|entry| !entry.is_waiting) else { return };
        if entry.hosts.iter().any(|host| host.parse::<IpAddr>().is_err()) {
            entry.is_waiting = true;
            self.waiting.push_back(name.clone());
        }
    }

    /// Waits for the next lookup to finish, and returns its node. Cancel safe.
    pub(super) async fn next(&mut self) -> NodeName {
        loop {
            while self.lookups.len() < LOOKUPS_MAX
                && let Some(name) = self.waiting.pop_front()
                && let Some(entry) = self.nodes.get_mut(&name)
            {
                entry.is_waiting = false;
                self.lookups.spawn(look_up(name, entry.hosts.clone()));
            }

            let Some(joined) = self.lookups.join_next().await else { return std::future::pending().await };

            // The result is stale if the node was removed, or its hosts changed, in the meantime.
            if let Ok((name, hosts, resolved)) = joined
                && let Some(entry) = self.nodes.get_mut(&name)
                && entry.hosts == hosts
            {
                // A failed lookup keeps the earlier addresses.
                if !resolved.is_empty() {
                    entry.location.hosts = resolved;
                }
                entry.is_known = true;
                return name;
            }
        }
    }
}

async fn look_up(name: NodeName, hosts: Vec<String>) -> (NodeName, Vec<String>, Vec<IpAddr>) {
    let mut resolved = Vec::new();
    for host in &hosts {
        // If a name doesn't resolve, the member stays unanswered, which `explain` shows.
        let mut found: Vec<_> =
            lookup_host((host.as_str(), 0)).await.into_iter().flatten().map(|at| at.ip()).collect();
        // Name servers rotate their answers, so sort them to keep the location stable.
        found.sort_unstable();
        found.retain(|ip| !resolved.contains(ip));
        resolved.extend(found);
    }
    (name, hosts, resolved)
}

fn without_port(address: &str) -> String {
    host_and_port(address).0.to_owned()
}

/// Returns the address in a member's `failure_detector` attribute.
pub fn advertised_address(member: &Member) -> Option<SocketAddr> {
    member.attributes.get(ADVERTISE_ATTRIBUTE)?.parse().ok()
}

//! Tracks where nodes are: their machines' IP addresses, and the addresses that they advertise.

use std::{
    collections::{BTreeMap, VecDeque},
    net::{IpAddr, SocketAddr},
};

use cluster_core::{NodeName, host_and_port};

use crate::route::Location;

/// The locations of some nodes. Host names have to be looked up, which is left to the caller: see
/// [`Hosts::poll_lookup`].
#[derive(Debug, Default)]
pub struct Hosts {
    nodes: BTreeMap<NodeName, HostEntry>,
    /// Nodes that are queued for a lookup.
    waiting: VecDeque<NodeName>,
}

/// A request to find a node's IP addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lookup {
    /// The node.
    pub node: NodeName,
    /// Its host names and IP addresses, without ports, in order of preference.
    pub hosts: Vec<String>,
}

#[derive(Debug, Default)]
struct HostEntry {
    /// See [`Lookup::hosts`].
    hosts: Vec<String>,
    location: Location,
    /// Whether there is an address, or the first lookup has finished. Until then the node isn't probed,
    /// because a member that was up before the daemon restarted would fail its first probe.
    is_known: bool,
    is_waiting: bool,
}

impl Hosts {
    /// Returns all nodes.
    pub fn names(&self) -> impl Iterator<Item = &NodeName> {
        self.nodes.keys()
    }

    /// Returns a node's location. It's `None` for an unknown node, and for one that has no address yet while
    /// its first lookup is still running.
    #[must_use]
    pub fn location(&self, name: &NodeName) -> Option<Location> {
        self.nodes.get(name).filter(|entry| entry.is_known).map(|entry| entry.location.clone())
    }

    /// Adds a node at the host in its name. A node that is known already keeps its location.
    pub fn add(&mut self, name: &NodeName) {
        if !self.nodes.contains_key(name) {
            self.set(name, vec![host_and_port(name.host()).0.to_owned()], None);
        }
    }

    /// Adds a node, or replaces its hosts.
    pub(crate) fn set(&mut self, name: &NodeName, hosts: Vec<String>, advertised: Option<SocketAddr>) {
        let entry = self.nodes.entry(name.clone()).or_default();
        entry.location.advertised = advertised;

        let has_changed = entry.hosts != hosts;
        if has_changed {
            // IP addresses can be used right away. Host names have to wait for the lookup.
            let addresses = hosts.iter().filter_map(|host| host.parse::<IpAddr>().ok());
            entry.location.hosts = addresses.map(|address| address.to_canonical()).collect();
            entry.hosts = hosts;
            entry.is_known = false;
        }
        entry.is_known |= entry.location != Location::default();

        if has_changed {
            self.resolve(name);
        }
    }

    /// Forgets a node.
    pub fn remove(&mut self, name: &NodeName) {
        if self.nodes.remove(name).is_some_and(|entry| entry.is_waiting) {
            self.waiting.retain(|other| other != name);
        }
    }

    /// Queues a lookup of a node's host names, if it has any.
    pub fn resolve(&mut self, name: &NodeName) {
        let Some(entry) = self.nodes.get_mut(name).filter(|entry| !entry.is_waiting) else { return };
        if entry.hosts.iter().any(|host| host.parse::<IpAddr>().is_err()) {
            entry.is_waiting = true;
            self.waiting.push_back(name.clone());
        }
    }

    /// Takes the next queued lookup. Pass its result to [`Hosts::handle_lookup`].
    pub fn poll_lookup(&mut self) -> Option<Lookup> {
        let node = self.waiting.pop_front()?;
        let entry = self.nodes.get_mut(&node)?;
        entry.is_waiting = false;
        Some(Lookup { hosts: entry.hosts.clone(), node })
    }

    /// Handles the result of a lookup. A failed one has no addresses, and keeps the earlier ones.
    ///
    /// Returns `false` if the result is stale, because the node was removed or its hosts changed in the meantime.
    pub fn handle_lookup(&mut self, lookup: &Lookup, addresses: Vec<IpAddr>) -> bool {
        let Some(entry) = self.nodes.get_mut(&lookup.node).filter(|entry| entry.hosts == lookup.hosts) else {
            return false;
        };
        if !addresses.is_empty() {
            entry.location.hosts = addresses;
        }
        entry.is_known = true;
        true
    }
}

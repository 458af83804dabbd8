//! Finds the addresses of the *seeds*, the daemons that this one asks for the members.
//!
//! Seeds come from a list in the config file, or from any strategy whose topology has `seeds = true`. Such a
//! strategy's nodes only say whom to ask, and don't become members directly. See `docs/strategies/seeds.md`.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Instant,
};

use cluster_core::{Completeness, Node, NodeList, NodeName, Report, TopologyName, View};
use cluster_detector::{ADVERTISE_ATTRIBUTE, Hosts, Lookup, Protocol, Seed};
use tracing::warn;

use crate::{desired::DesiredTopology, net::host_and_port};

/// How many of a source's nodes are kept as seeds. A single running one is enough.
const NODES_MAX: usize = 256;

/// One part of a source, such as a DNS name.
type SeedPart = Option<Arc<str>>;

/// The seeds of all topologies.
///
/// Each seed has the name `seed@HOST` or `seed@HOST:PORT` here, so that it can be looked up like a member.
#[derive(Debug, Default)]
pub(super) struct SeedLists {
    topologies: BTreeMap<TopologyName, SeedSource>,
    hosts: Hosts,
    /// Seeds whose failed lookup has been logged.
    unresolved: BTreeSet<NodeName>,
}

#[derive(Debug)]
struct SeedSource {
    config: DesiredTopology,
    /// The nodes that the strategy has reported. `None` until it has answered.
    reported: Option<BTreeMap<(SeedPart, NodeName), Node>>,
}

impl SeedLists {
    /// Replaces the topologies. A strategy that keeps running won't repeat its nodes, so they stay.
    pub(super) fn configure(&mut self, topologies: &BTreeMap<TopologyName, DesiredTopology>) {
        let mut previous = std::mem::take(&mut self.topologies);
        for (name, config) in topologies.iter().filter(|(_, config)| config.seeds.are_used()) {
            let is_same = |old: &DesiredTopology| match (&old.strategy, &config.strategy) {
                (Some(old), Some(new)) => config.seeds.are_reported() && old.has_same_options(new),
                _ => false,
            };
            let reported = previous.remove(name).filter(|it| is_same(&it.config)).and_then(|it| it.reported);
            self.topologies.insert(name.clone(), SeedSource { config: config.clone(), reported });
        }
    }

    /// If a topology's nodes are seeds rather than members, takes them out of the report and returns `true`.
    pub(super) fn take_nodes(&mut self, topology: &TopologyName, report: &mut Report) -> bool {
        let Some(source) = self.topologies.get_mut(topology).filter(|it| it.config.seeds.are_reported())
        else {
            return false;
        };

        // The membership still gets a report, but one that neither adds nor removes anyone.
        match std::mem::replace(report, Report::Reset(View::partial([]))) {
            // An empty partial list only says that a part of the source exists, so it changes no seed. A source with
            // heartbeats never sends any other list.
            Report::Reset(View { completeness: Completeness::Partial, ttl: None, nodes, .. })
                if nodes.is_empty() => {}
            Report::Reset(view) => {
                let is_complete = view.completeness == Completeness::Complete;
                source.update(&view.part, &view.nodes, |(part, _)| is_complete && *part == view.part);
            }
            Report::Apply(changes) => {
                let gone = changes.removals.iter().chain(changes.silent.iter());
                let gone = BTreeSet::from_iter(gone.flat_map(|it| it.to_name()));
                source.update(&changes.part, &changes.upserts, |(_, name)| gone.contains(name));
            }
        }
        true
    }

    /// Passes the current addresses of each topology's seeds on, and starts looking up any new host names.
    pub(super) fn update(&mut self, protocol: &mut Protocol, now: Instant) {
        let mut unused = BTreeSet::from_iter(self.hosts.names().cloned());
        for (topology, source) in &self.topologies {
            let mut seeds = Vec::new();
            for (name, is_ready) in source.names() {
                unused.remove(&name);
                self.hosts.add(&name);
                let port = host_and_port(name.host()).1;
                let ips = self.hosts.location(&name).unwrap_or_default().hosts;
                if ips.is_empty() {
                    seeds.push(Seed { ip: None, port, is_ready });
                }
                seeds.extend(ips.into_iter().map(|ip| Seed { ip: Some(ip), port, is_ready }));
            }
            protocol.set_seeds(topology, seeds, source.reported.is_some(), now);
        }

        for name in &unused {
            self.hosts.remove(name);
            self.unresolved.remove(name);
        }
    }

    /// Looks up all host names again.
    pub(super) fn refresh(&mut self) {
        for name in Vec::from_iter(self.hosts.names().cloned()) {
            self.hosts.resolve(&name);
        }
    }

    pub(super) fn poll_lookup(&mut self) -> Option<Lookup> {
        self.hosts.poll_lookup()
    }

    pub(super) fn handle_lookup(
        &mut self,
        lookup: &Lookup,
        addresses: Vec<IpAddr>,
        protocol: &mut Protocol,
        now: Instant,
    ) {
        let is_current = self.hosts.handle_lookup(lookup, addresses);
        if !is_current {
            return;
        }

        let name = &lookup.node;
        let has_no_address = self.hosts.location(name).unwrap_or_default().hosts.is_empty();
        if has_no_address && !self.unresolved.contains(name) {
            warn!(seed = name.host(), help = "correct the name, or add it to DNS", "seed has no address");
            self.unresolved.insert(name.clone());
        }
        self.update(protocol, now);
    }
}

impl SeedSource {
    /// Drops the nodes that are gone, and adds those that a part reports.
    fn update(&mut self, part: &SeedPart, nodes: &NodeList, is_gone: impl Fn(&(SeedPart, NodeName)) -> bool) {
        let reported = self.reported.get_or_insert_default();
        reported.retain(|key, _| !is_gone(key));
        for node in nodes.iter().flat_map(|record| record.to_node()) {
            if reported.len() >= NODES_MAX {
                reported.pop_first();
            }
            reported.insert((part.clone(), node.name().clone()), node);
        }
    }

    /// Returns the seeds, each with whether any node at its address is ready.
    fn names(&self) -> BTreeMap<NodeName, bool> {
        let listed = self.config.seeds.list();
        let mut addresses = Vec::from_iter(listed.iter().map(|seed| (seed.as_str(), true)));
        for node in self.reported.iter().flat_map(BTreeMap::values) {
            addresses.extend(seed_addresses(node).into_iter().map(|address| (address, node.is_ready())));
        }

        let mut names = BTreeMap::new();
        for (address, is_ready) in addresses {
            if let Ok(name) = format!("seed@{address}").parse() {
                *names.entry(name).or_default() |= is_ready;
            }
        }
        names
    }
}

/// Returns where a node's daemon may be listening. The ports in its addresses belong to the application, so
/// they are dropped.
pub fn seed_addresses(node: &Node) -> Vec<&str> {
    if let Some((_, advertised)) = node.attributes().find(|(key, _)| *key == ADVERTISE_ATTRIBUTE) {
        return vec![advertised];
    }
    let mut addresses = Vec::from_iter(node.addresses());
    if addresses.is_empty() {
        addresses.push(node.name().host());
    }
    addresses.into_iter().map(|address| host_and_port(address).0).collect()
}

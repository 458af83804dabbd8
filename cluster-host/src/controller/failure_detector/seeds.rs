//! Finds the addresses of the *seeds*, the daemons that this one asks for the members.
//!
//! Seeds come from gossip's `unicast` option, or from any strategy whose topology has `seeds = true`. Such a
//! strategy's nodes only say whom to ask, and don't become members directly. See `docs/strategies/seeds.md`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster_core::{Completeness, Node, NodeList, NodeName, Report, TopologyName, View};
use cluster_detector::{ADVERTISE_ATTRIBUTE, Seed};
use tracing::warn;

use super::hosts::ResolvedHosts;
use crate::{config::TopologyConfig, net::host_and_port};

/// How many of a source's nodes are kept as seeds. A single running one is enough.
const NODES_MAX: usize = 256;

/// One part of a source, such as a DNS name.
type Part = Option<Arc<str>>;

/// The seeds of all topologies.
///
/// Each seed has the name `seed@HOST` or `seed@HOST:PORT` here, so that it can be looked up like a member.
#[derive(Debug, Default)]
pub(super) struct Seeds {
    topologies: BTreeMap<TopologyName, Source>,
    hosts: ResolvedHosts,
    /// Seeds whose failed lookup has been logged.
    unresolved: BTreeSet<NodeName>,
}

#[derive(Debug)]
struct Source {
    config: TopologyConfig,
    /// The seeds for each node that the strategy has reported.
    reported: BTreeMap<(Part, NodeName), Vec<NodeName>>,
}

impl Seeds {
    /// Replaces the topologies. A strategy that keeps running won't repeat its nodes, so they stay.
    pub(super) fn configure<'a>(
        &mut self,
        topologies: impl Iterator<Item = (&'a TopologyName, &'a TopologyConfig)>,
    ) {
        let mut previous = std::mem::take(&mut self.topologies);
        for (name, config) in topologies.filter(|(_, config)| config.has_seeds()) {
            let kept = previous.remove(name).filter(|it| config.seeds && it.config.config == config.config);
            let reported = kept.map(|it| it.reported).unwrap_or_default();
            self.topologies.insert(name.clone(), Source { config: config.clone(), reported });
        }
    }

    /// If a topology's nodes are seeds rather than members, takes them out of the report and returns `true`.
    pub(super) fn take_nodes(&mut self, topology: &TopologyName, report: &mut Report) -> bool {
        let Some(source) = self.topologies.get_mut(topology).filter(|it| it.config.seeds) else {
            return false;
        };

        // The membership still gets a report, but one that neither adds nor removes anyone.
        match std::mem::replace(report, Report::Reset(View::partial([]))) {
            Report::Reset(view) => {
                if view.completeness == Completeness::Complete {
                    source.reported.retain(|(part, _), _| *part != view.part);
                }
                source.add(&view.part, &view.nodes);
            }
            Report::Apply(changes) => {
                for name in changes.removals.iter().chain(changes.silent.iter()).flat_map(|it| it.to_name()) {
                    source.reported.retain(|(_, other), _| *other != name);
                }
                source.add(&changes.part, &changes.upserts);
            }
        }
        true
    }

    /// Returns the current addresses of each topology's seeds, and starts looking up any new host names.
    pub(super) fn addresses(&mut self) -> Vec<(TopologyName, Vec<Seed>)> {
        let mut unused = BTreeSet::from_iter(self.hosts.names().cloned());
        let mut all = Vec::new();
        for (topology, source) in &self.topologies {
            let mut seeds = Vec::new();
            for name in source.names() {
                unused.remove(&name);
                self.hosts.set_unlisted(&name);
                let port = host_and_port(name.host()).1;
                let location = self.hosts.location(&name).unwrap_or_default();
                seeds.extend(location.hosts.into_iter().map(|ip| Seed { ip, port }));
            }
            all.push((topology.clone(), seeds));
        }

        for name in &unused {
            self.hosts.remove(name);
            self.unresolved.remove(name);
        }
        all
    }

    /// Looks up all host names again.
    pub(super) fn refresh(&mut self) {
        for name in Vec::from_iter(self.hosts.names().cloned()) {
            self.hosts.resolve(&name);
        }
    }

    /// Waits for a lookup to finish. Cancel safe.
    pub(super) async fn next(&mut self) {
        let name = self.hosts.next().await;
        let has_no_address = self.hosts.location(&name).unwrap_or_default().hosts.is_empty();
        if has_no_address && !self.unresolved.contains(&name) {
            warn!(seed = name.host(), help = "correct the name, or add it to DNS", "seed has no address");
            self.unresolved.insert(name);
        }
    }
}

impl Source {
    fn add(&mut self, part: &Part, nodes: &NodeList) {
        for node in nodes.iter().flat_map(|record| record.to_node()) {
            if self.reported.len() >= NODES_MAX {
                self.reported.pop_first();
            }
            self.reported.insert((part.clone(), node.name().clone()), seeds_of(&node));
        }
    }

    fn names(&self) -> BTreeSet<NodeName> {
        let mut names = BTreeSet::from_iter(self.reported.values().flatten().cloned());
        names.extend(self.config.unicast().iter().filter_map(|seed| seed_name(seed)));
        names
    }
}

/// Returns where a node's daemon may be listening. The ports in its addresses belong to the application, so
/// they are dropped.
fn seeds_of(node: &Node) -> Vec<NodeName> {
    if let Some(advertised) = node.attribute_map().get(ADVERTISE_ATTRIBUTE) {
        return Vec::from_iter(seed_name(advertised));
    }
    let mut addresses = Vec::from_iter(node.addresses());
    if addresses.is_empty() {
        addresses.push(node.name().host());
    }
    addresses.into_iter().filter_map(|address| seed_name(host_and_port(address).0)).collect()
}

fn seed_name(address: &str) -> Option<NodeName> {
    format!("seed@{address}").parse().ok()
}

//! Checks one topology: its plugins, its strategy on its own, and the connections to the nodes it finds.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use cluster_core::{Member, Node, NodeName, TopologyName};
use cluster_loader::{DryRun, PluginHandle, PluginRegistry};
use cluster_sdk::{Check, CheckResult, ExportKind};
use futures_util::future::{join, join_all};
use libcluster_engine::{ResolvedPlugin, seed_addresses};
use serde_json::Value;

use super::{
    DoctorArgs,
    daemon::Daemon,
    discovery::Discovery,
    failure_detector::{check_seeds, check_stranger},
    member::unknown_node,
    report::{Phase, Report},
    resolve::resolve,
};
use crate::{
    clock,
    config::{LoadedConfig, PluginRef, TopologyConfig},
    text::{few, joined},
};

/// The maximum number of nodes to check a connection to. Nodes that are up are skipped; `--node` picks one.
const NODES_MAX: usize = 8;
/// The maximum number of names to show on one line.
const NAMES_SHOWN_MAX: usize = 8;
/// The maximum number of hosts to resolve.
const HOSTS_MAX: usize = 64;

/// Everything needed to check a topology, and the checks so far.
pub(super) struct TopologyCheck<'a> {
    pub(super) args: &'a DoctorArgs,
    pub(super) loaded: &'a LoadedConfig,
    pub(super) registry: &'a PluginRegistry,
    pub(super) daemon: &'a Daemon,
    pub(super) name: &'a TopologyName,
    pub(super) topology: &'a TopologyConfig,
    pub(super) report: Report,
}

type Nodes = BTreeMap<NodeName, Node>;

/// A strategy or a connector whose plugin can be loaded.
struct Component {
    kind: ExportKind,
    name: String,
    config: Value,
    plugin: PluginHandle,
    /// For example, `strategy epmd of strategy-epmd 0.1.0`.
    description: String,
}

impl TopologyCheck<'_> {
    /// Runs the checks, and returns the nodes known to the strategy or the daemon, excluding the local node.
    pub(super) async fn run(&mut self) -> Vec<NodeName> {
        let topology = self.topology;
        let strategy = topology.strategy_plugin().map(|wanted| self.load(&wanted));
        let connector = topology.connector_plugin().and_then(|wanted| self.load(&wanted));
        let mut nodes = match strategy {
            Some(Some(strategy)) => self.discover(&strategy).await,
            Some(None) => return Vec::new(),
            None => Nodes::new(),
        };

        let mut seeds = topology.seeds.list();
        if topology.seeds.are_reported() {
            // Seeds aren't members, and their names may be made up.
            seeds.extend(std::mem::take(&mut nodes).values().flat_map(seed_addresses).map(str::to_owned));
        }
        match &self.args.node {
            None => check_seeds(&self.loaded.config, &seeds, &mut self.report).await,
            // No source can say whether it should be here, so ask the node itself.
            Some(node) if topology.seeds.are_used() && !self.daemon.has_member(node) => {
                check_stranger(&self.loaded.config, node, &mut self.report).await;
            }
            Some(_) => {}
        }
        nodes.retain(|name, _| self.args.selects_node(name));

        let allow = topology.allow();
        let excluded =
            few(nodes.extract_if(.., |name, _| !allow.contains(name.host())).map(|(name, _)| name));
        if !excluded.is_empty() {
            let fix = "if they belong here, add their networks to `allow`";
            self.report.add(Phase::Discovery, Check::warn("allow", format!("it excludes {excluded}"), fix));
        }

        self.add_members(&mut nodes);
        if let Some(connector) = connector {
            check_resolution(&nodes, &mut self.report).await;
            self.check_connections(&connector, &nodes).await;
        } else if topology.connect.connector().is_none() {
            let reason = "connect = \"none\": nodes are not connected";
            self.report.add(Phase::Connection, Check::skipped("connection", reason));
        }
        nodes.into_keys().collect()
    }

    /// Loads a strategy's or connector's plugin, and reports the result.
    fn load(&mut self, wanted: &PluginRef<'_>) -> Option<Component> {
        let PluginRef { kind, name, .. } = *wanted;
        let reason = match wanted.open(self.registry) {
            Ok((source, plugin)) => {
                let manifest = source.manifest();
                let description = format!("{kind} {name} of {} {}", manifest.name, manifest.version);
                self.report.add(Phase::Plugin, Check::pass("plugin", &description));
                let surroundings = self.loaded.config.surroundings();
                let (ResolvedPlugin { name, config, .. }, _files) =
                    wanted.ask(Arc::clone(&plugin), source.is_shipped(), &surroundings);
                return Some(Component { kind, name, config, plugin, description });
            }
            Err(problem) => problem.reason(),
        };

        let fix = reason.help().unwrap_or("see the available plugins: cluster-host plugins");
        self.report.add(Phase::Plugin, Check::fail("plugin", reason.message(), fix));
        None
    }

    /// Adds the daemon's members to the discovered nodes, and removes the local node.
    fn add_members(&self, nodes: &mut Nodes) {
        for member in self.members() {
            let node = Node::new(member.name.clone());
            let node = member.addresses.iter().fold(node, |node, address| node.address(address));
            nodes
                .entry(member.name.clone())
                .or_insert_with(|| node.with_attributes(member.attributes.iter()));
        }
        if let Some(own) = self.loaded.config.own_node() {
            nodes.remove(&own.name);
        }
    }

    fn dry_run(&self, component: &Component) -> DryRun {
        let incarnation = self.daemon.local_node().and_then(|node| node.incarnation);
        let local = self.loaded.config.local_node(incarnation.unwrap_or_default());
        DryRun::new(component.kind, &component.name, component.config.clone(), self.name.as_str(), local)
    }

    /// Runs a strategy's or connector's own checks. Returns `None` if it has none.
    async fn diagnose(&self, component: &Component, node: Option<&Node>) -> Option<Vec<Check>> {
        let checks =
            self.dry_run(component).diagnose(&*component.plugin, node, self.args.timeout.get()).await;
        checks.unwrap_or_else(|reason| {
            let details = format!("the checks of {} failed: {reason}", component.description);
            let fix = "see its log with --log-level debug, or increase --timeout";
            Some(vec![Check::warn(&component.name, details, fix)])
        })
    }

    /// Runs the strategy on its own, concurrently with its checks.
    async fn discover(&mut self, component: &Component) -> Nodes {
        let strategy = component.name.as_str();
        let time_limit = self.args.timeout.get();
        let started = clock::now().instant;
        let dry_run = async {
            let result = self.dry_run(component).run(&*component.plugin, time_limit).await;
            (result, clock::now().instant.saturating_duration_since(started))
        };
        let (checks, (result, elapsed)) = join(self.diagnose(component, None), dry_run).await;

        let mut has_findings = false;
        for check in checks.unwrap_or_default() {
            has_findings |= check.result >= CheckResult::Warn;
            self.report.add(Phase::Discovery, check);
        }
        let result = match result {
            Ok(result) => result,
            Err(error) => {
                let fix = format!("check its options: cluster-host strategies {strategy}");
                self.report.add(Phase::Discovery, Check::fail("discovery", error.to_string(), fix));
                return Nodes::new();
            }
        };

        let own = self.loaded.config.own_node().map(|node| &node.name);
        let discovery = Discovery {
            strategy,
            result: &result,
            own,
            topology: self.topology,
            has_findings,
            elapsed,
            time_limit,
        };
        self.report.add(Phase::Discovery, discovery.check());

        let nodes = result.discovered.map(|view| view.nodes).unwrap_or_default();
        if let Some(node) = &self.args.node
            && own != Some(node)
            && !self.topology.seeds.are_used()
        {
            if nodes.contains_key(node) {
                let check = Check::pass("discovery", format!("{strategy} finds it"));
                self.report.add_for_node(node, Phase::Discovery, check);
            } else if !self.daemon.members_of(self.name).any(|member| member.name == *node) {
                self.report.add_for_node(node, Phase::Discovery, unknown_node(strategy, node, &nodes));
            }
        }
        nodes
    }

    /// Runs the connector's checks: first the general ones, then those for each node that isn't up.
    async fn check_connections(&mut self, connector: &Component, nodes: &Nodes) {
        if let Some(checks) = self.diagnose(connector, None).await {
            for check in checks {
                self.report.add(Phase::Connector, check);
            }
            self.check_nodes(connector, nodes).await;
        } else {
            let reason = format!("{} has no checks; the state of the daemon is shown", connector.description);
            self.report.add(Phase::Connector, Check::skipped(&connector.name, reason));
        }

        // Add the connections that the daemon reports as down, unless another check has already found the cause.
        for name in nodes.keys() {
            let has_cause =
                self.report.with_result(CheckResult::Fail).any(|it| it.node.as_ref() == Some(name));
            if !has_cause && let Some(check) = self.daemon.check_connection(name) {
                self.report.add_for_node(name, Phase::Connection, check);
            }
        }
    }

    async fn check_nodes(&mut self, connector: &Component, nodes: &Nodes) {
        let is_up =
            |name: &NodeName| self.daemon.members_of(self.name).any(|it| it.name == *name && it.is_up());
        let (up, mut down): (Vec<_>, Vec<_>) = nodes.values().partition(|node| is_up(node.name()));
        if !up.is_empty() {
            let names = joined(up.iter().map(|node| node.name()).take(NAMES_SHOWN_MAX), ", ");
            let details = format!("the daemon reports {} as up: {names}", up.len());
            self.report.add(Phase::Connection, Check::pass("connection", details));
        }

        let skipped = down.len().saturating_sub(NODES_MAX);
        down.truncate(NODES_MAX);
        let results = join_all(down.iter().map(|node| self.diagnose(connector, Some(node)))).await;
        for (node, checks) in down.iter().zip(results) {
            for check in checks.unwrap_or_default() {
                self.report.add_for_node(node.name(), Phase::Connection, check);
            }
        }
        if skipped > 0 {
            let reason = format!("{skipped} more nodes are not checked; select one with --node");
            self.report.add(Phase::Connection, Check::skipped("connection", reason));
        }
    }

    /// Returns the daemon's members in this topology, as far as `--node` selects them.
    fn members(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.daemon.members_of(self.name).filter(|member| self.args.selects_node(&member.name))
    }
}

/// Checks that the hosts in the node names resolve.
async fn check_resolution(nodes: &Nodes, report: &mut Report) {
    let is_name = |host: &&str| host.parse::<IpAddr>().is_err();
    let hosts: BTreeSet<&str> = nodes.keys().map(NodeName::host).filter(is_name).collect();
    let hosts: Vec<&str> = hosts.into_iter().take(HOSTS_MAX).collect();
    if hosts.is_empty() {
        let reason = "the names of the nodes contain addresses";
        report.add(Phase::Resolution, Check::skipped("resolution", reason));
        return;
    }

    let results = join_all(hosts.iter().map(|host| resolve(host))).await;
    if results.iter().all(Result::is_ok) {
        let details = format!("all {} hosts have addresses", hosts.len());
        report.add(Phase::Resolution, Check::pass("resolution", details));
    }
    for (host, result) in hosts.iter().zip(results) {
        let Err(error) = result else { continue };
        let details = format!("{host} has no address on this machine: {error}");
        let fix = format!("add {host} to DNS or to /etc/hosts, or use addresses in the names of the nodes");
        report.add(Phase::Resolution, Check::fail("resolution", details, fix));
    }
}

//! Checks one topology: its plugins, its strategy on its own, and the connections to the nodes it finds.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

use cluster_core::{Node, NodeName, Reason, TopologyName};
use cluster_plugin::{DryRun, PluginHandle, PluginRegistry, open_plugin};
use cluster_sdk::{Check, CheckResult, ExportKind};
use futures_util::future::{join, join_all};

use super::{
    daemon::Daemon,
    discovery::Discovery,
    failure_detector::check_seeds,
    member::unknown_node,
    report::{Phase, Report, Subject},
    resolve::resolve,
};
use crate::{
    clock,
    config::{ConnectorConfig, IsolationConfig, LoadedConfig, PluginConfig, TopologyConfig, load_reason},
    controller::seed_addresses,
    text::{few, joined},
};

/// The maximum number of nodes to check a connection to. Nodes that are up are skipped; `--node` picks one.
const NODES_MAX: usize = 8;
/// The maximum number of names to show on one line.
const NAMES_SHOWN_MAX: usize = 8;
/// The maximum number of hosts to resolve.
const HOSTS_MAX: usize = 64;

/// Everything needed to check a topology.
#[derive(Debug, Clone, Copy)]
pub(super) struct TopologyCheck<'a> {
    pub(super) loaded: &'a LoadedConfig,
    pub(super) registry: &'a PluginRegistry,
    pub(super) daemon: &'a Daemon,
    /// Check only this node.
    pub(super) node: Option<&'a NodeName>,
    /// The timeout for the strategy and for each connector check.
    pub(super) time_limit: Duration,
}

#[derive(Debug, Default)]
pub(super) struct TopologyResult {
    pub(super) report: Report,
    /// The nodes known to the strategy or the daemon, excluding the local node.
    pub(super) nodes: Vec<NodeName>,
}

type Nodes = BTreeMap<NodeName, Node>;

/// A strategy or a connector whose plugin can be loaded.
struct Component<'a> {
    kind: ExportKind,
    name: &'a str,
    config: &'a PluginConfig,
    plugin: PluginHandle,
    /// For example, `strategy epmd of strategy-epmd 0.1.0`.
    description: String,
}

impl TopologyCheck<'_> {
    pub(super) async fn run(&self, name: &TopologyName) -> TopologyResult {
        let mut result = TopologyResult::default();
        let Some(topology) = self.loaded.config.topologies.get(name) else { return result };
        let subject = Subject::topology(name.as_str());
        let report = &mut result.report;
        let TopologyConfig { strategy, config, opts, connect, .. } = topology;
        let strategy =
            strategy.as_ref().map(|name| self.component(ExportKind::Strategy, name, config, &opts.isolation));
        let connector = connect.connector().map(|connector| {
            let ConnectorConfig { name, config, isolation, .. } = connector;
            self.component(ExportKind::Connector, name, config, isolation)
        });
        let strategy = strategy.map(|strategy| usable(strategy, &subject, report));
        let connector = connector.and_then(|connector| usable(connector, &subject, report));
        let mut nodes = match strategy {
            Some(Some(strategy)) => self.discover(&strategy, topology, &subject, report).await,
            Some(None) => return result,
            None => Nodes::new(),
        };

        let mut seeds = topology.seed_list().to_vec();
        if topology.reports_seeds() {
            // Seeds aren't members, and their names may be made up.
            seeds.extend(std::mem::take(&mut nodes).values().flat_map(seed_addresses).map(str::to_owned));
        }
        report.add_all(Phase::Discovery, &subject, check_seeds(&self.loaded.config, &seeds).await);

        let allow = topology.allow();
        let excluded =
            few(nodes.extract_if(.., |name, _| !allow.contains(name.host())).map(|(name, _)| name));
        if !excluded.is_empty() {
            let fix = "if they belong here, add their networks to `allow`";
            report.add(
                Phase::Discovery,
                &subject,
                Check::warn("allow", format!("it excludes {excluded}"), fix),
            );
        }

        let nodes = self.with_members(name, nodes);
        result.nodes = nodes.keys().cloned().collect();
        if let Some(connector) = connector {
            check_resolution(&nodes, &subject, report).await;
            self.check_connections(&connector, &nodes, &subject, report).await;
        } else if connect.connector().is_none() {
            let reason = "connect = \"none\": nodes are not connected";
            report.add(Phase::Connection, &subject, Check::skipped("connection", reason));
        }
        result
    }

    fn component<'a>(
        &self,
        kind: ExportKind,
        name: &'a str,
        config: &'a PluginConfig,
        isolation: &IsolationConfig,
    ) -> Result<Component<'a>, Reason> {
        let source = self
            .registry
            .find(kind, name)
            .map_err(|error| Reason::new(error.message).with_help(error.help))?;
        let plugin = open_plugin(self.registry, source, isolation, &config.to_value());
        let plugin = plugin.map_err(load_reason)?;
        let manifest = source.manifest();
        let description = format!("{kind} {name} of {} {}", manifest.name, manifest.version);
        Ok(Component { kind, name, config, plugin, description })
    }

    /// Adds the daemon's members to the discovered nodes, and removes the local node.
    fn with_members(&self, topology: &TopologyName, mut nodes: Nodes) -> Nodes {
        for member in self.daemon.members_of(topology.as_str()) {
            let node = Node::new(member.name.clone());
            let node = member.addresses.iter().fold(node, |node, address| node.address(address));
            let node = node.with_attributes(member.attributes.iter());
            nodes.entry(node.name().clone()).or_insert(node);
        }
        if let Some(own) = &self.loaded.config.node {
            nodes.remove(&own.name);
        }
        nodes
    }

    fn dry_run(&self, component: &Component<'_>, subject: &Subject) -> DryRun {
        let local = self.loaded.config.local_node(self.daemon.incarnation().unwrap_or_default());
        let label = subject.topology.clone().unwrap_or_default();
        DryRun::new(component.kind, component.name, component.config.to_value(), &label, local)
    }

    /// Runs a strategy's or connector's own checks. Returns `None` if it has none.
    async fn diagnose(
        &self,
        component: &Component<'_>,
        subject: &Subject,
        node: Option<&Node>,
    ) -> Option<Vec<Check>> {
        let dry_run = self.dry_run(component, subject);
        let checks = dry_run.diagnose(&*component.plugin, node, self.time_limit).await;
        checks.unwrap_or_else(|reason| {
            let details = format!("the checks of {} failed: {reason}", component.description);
            let fix = "see its log with --log-level debug, or increase --timeout";
            Some(vec![Check::warn(component.name, details, fix)])
        })
    }

    /// Runs the strategy on its own, concurrently with its checks.
    async fn discover(
        &self,
        strategy: &Component<'_>,
        topology: &TopologyConfig,
        subject: &Subject,
        report: &mut Report,
    ) -> Nodes {
        let started = clock::now().instant;
        let dry_run = async {
            let result = self.dry_run(strategy, subject).run(&*strategy.plugin, self.time_limit).await;
            (result, clock::now().instant.saturating_duration_since(started))
        };
        let (checks, (result, elapsed)) = join(self.diagnose(strategy, subject, None), dry_run).await;
        let checks = checks.unwrap_or_default();
        let has_findings = checks.iter().any(|check| check.result >= CheckResult::Warn);
        report.add_all(Phase::Discovery, subject, checks);
        let result = match result {
            Ok(result) => result,
            Err(error) => {
                let fix = format!("check its options: cluster-host strategies {}", strategy.name);
                report.add(Phase::Discovery, subject, Check::fail("discovery", error.to_string(), fix));
                return Nodes::new();
            }
        };
        let own = self.loaded.config.node.as_ref().map(|node| &node.name);
        let time_limit = self.time_limit;
        let discovery = Discovery {
            strategy: strategy.name,
            result: &result,
            own,
            topology,
            has_findings,
            elapsed,
            time_limit,
        };
        report.add(Phase::Discovery, subject, discovery.check());
        let nodes = result.discovered.map(|view| view.nodes).unwrap_or_default();
        if let Some(node) = self.node.filter(|node| own != Some(*node)) {
            let subject = subject.node(node.as_str());
            if nodes.contains_key(node) {
                let check = Check::pass("discovery", format!("{} finds it", strategy.name));
                report.add(Phase::Discovery, &subject, check);
            } else if !self.daemon.has_member(&subject) {
                report.add(Phase::Discovery, &subject, unknown_node(strategy.name, node, &nodes));
            }
        }
        nodes
    }

    /// Runs the connector's checks: first the general ones, then those for each node that isn't up.
    async fn check_connections(
        &self,
        connector: &Component<'_>,
        nodes: &Nodes,
        subject: &Subject,
        report: &mut Report,
    ) {
        if let Some(checks) = self.diagnose(connector, subject, None).await {
            report.add_all(Phase::Connector, subject, checks);
            self.check_nodes(connector, nodes, subject, report).await;
        } else {
            let reason = format!("{} has no checks; the state of the daemon is shown", connector.description);
            report.add(Phase::Connector, subject, Check::skipped(connector.name, reason));
        }
        self.check_daemon_connections(nodes, subject, report);
    }

    async fn check_nodes(
        &self,
        connector: &Component<'_>,
        nodes: &Nodes,
        subject: &Subject,
        report: &mut Report,
    ) {
        let is_up = |name: &NodeName| self.daemon.is_up(&subject.node(name.as_str()));
        let (up, mut down): (Vec<_>, Vec<_>) = nodes.iter().partition(|(name, _)| is_up(name));
        if !up.is_empty() {
            let names = joined(up.iter().map(|(name, _)| name).take(NAMES_SHOWN_MAX), ", ");
            let details = format!("the daemon reports {} as up: {names}", up.len());
            report.add(Phase::Connection, subject, Check::pass("connection", details));
        }
        down.retain(|(name, _)| self.is_requested(name));
        let skipped = down.len().saturating_sub(NODES_MAX);
        down.truncate(NODES_MAX);
        let checks =
            join_all(down.iter().map(|(_, node)| self.diagnose(connector, subject, Some(node)))).await;
        for ((name, _), checks) in down.iter().zip(checks) {
            report.add_all(Phase::Connection, &subject.node(name.as_str()), checks.unwrap_or_default());
        }
        if skipped > 0 {
            let reason = format!("{skipped} more nodes are not checked; select one with --node");
            report.add(Phase::Connection, subject, Check::skipped("connection", reason));
        }
    }

    /// Adds the connections that the daemon reports as down, unless another check has already found the cause.
    fn check_daemon_connections(&self, nodes: &Nodes, subject: &Subject, report: &mut Report) {
        for name in nodes.keys().filter(|name| self.is_requested(name)) {
            let subject = subject.node(name.as_str());
            if !report.has_failure(&subject)
                && let Some(check) = self.daemon.check_connection(name)
            {
                report.add(Phase::Connection, &subject, check);
            }
        }
    }

    fn is_requested(&self, node: &NodeName) -> bool {
        self.node.is_none_or(|requested| requested == node)
    }
}

fn usable<'a>(
    component: Result<Component<'a>, Reason>,
    subject: &Subject,
    report: &mut Report,
) -> Option<Component<'a>> {
    match component {
        Ok(component) => {
            report.add(Phase::Plugin, subject, Check::pass("plugin", component.description.clone()));
            Some(component)
        }
        Err(reason) => {
            let fix = reason.help().unwrap_or("see the available plugins: cluster-host plugins");
            report.add(Phase::Plugin, subject, Check::fail("plugin", reason.message(), fix));
            None
        }
    }
}

/// Checks that the hosts in the node names resolve.
async fn check_resolution(nodes: &Nodes, subject: &Subject, report: &mut Report) {
    let is_name = |host: &&str| host.parse::<IpAddr>().is_err();
    let hosts: BTreeSet<&str> = nodes.keys().map(NodeName::host).filter(is_name).collect();
    let hosts: Vec<&str> = hosts.into_iter().take(HOSTS_MAX).collect();
    if hosts.is_empty() {
        let reason = "the names of the nodes contain addresses";
        report.add(Phase::Resolution, subject, Check::skipped("resolution", reason));
        return;
    }
    let results = join_all(hosts.iter().map(|host| resolve(host))).await;
    let failures: Vec<_> =
        hosts.iter().zip(results).filter_map(|(host, result)| Some((host, result.err()?))).collect();
    if failures.is_empty() {
        let details = format!("all {} hosts have addresses", hosts.len());
        report.add(Phase::Resolution, subject, Check::pass("resolution", details));
    }
    for (host, error) in failures {
        let details = format!("{host} has no address on this machine: {error}");
        let fix = format!("add {host} to DNS or to /etc/hosts, or use addresses in the names of the nodes");
        report.add(Phase::Resolution, subject, Check::fail("resolution", details, fix));
    }
}

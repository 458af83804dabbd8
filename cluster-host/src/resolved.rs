//! Translates a configuration for the engine, finding and checking its plugins. That starts nothing and changes nothing.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use cluster_core::{LocalKey, LocalKind, Node, NodeName, Reason, TopologyName};
use cluster_loader::{CONNECTOR_DEFAULT, MissingPlugin, PluginRegistry, connectors::stdio};
use cluster_sdk::ExportKind;
use futures_util::future::BoxFuture;
use libcluster_engine::{
    ConnectionTest, DesiredConnector, DesiredFinder, DesiredNode, DesiredState, DesiredTopology,
    DetectorOptions, DisconnectAfter, ErlangNode, ResolvedPlugin, RestartPolicy, ServiceTemplate, Sources,
    Surroundings, UNPROTECTED,
};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use crate::{
    check::{ApplicationCheck, Checker, Role},
    config::{
        Config, FailureDetectorConfig, NodeConfig, PluginRef, PluginUser, Severity, Template, TopologyConfig,
    },
    text::with_help,
};

/// The configuration names a strategy or connector that doesn't exist, or gives one of ours wrong options.
#[derive(Debug, thiserror::Error)]
#[error("topology {topology}: {}", with_help(reason))]
pub(crate) struct PluginError {
    /// The topology that uses the strategy or connector.
    topology: TopologyName,
    /// What went wrong, and the fix.
    reason: Reason,
}

/// A configuration, and the same in the engine's terms.
#[derive(Debug, Clone)]
pub(crate) struct ResolvedConfig {
    /// Includes what the strategies have said about themselves.
    pub(crate) config: Config,
    pub(crate) desired: DesiredState,
    pub(crate) unusable: Vec<UnusablePlugin>,
    /// Runs the nodes' checks. Every later configuration has to use it too.
    pub(crate) checker: Checker,
}

/// A strategy or connector that a daemon would start without.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UnusablePlugin {
    pub(crate) user: PluginUser,
    pub(crate) kind: ExportKind,
    pub(crate) reason: Reason,
}

/// Turns the nodes that a finder reports into services with checks.
#[derive(Debug)]
struct CheckedTemplate {
    template: Template,
    checker: Checker,
}

/// Finds the plugins that a configuration needs.
struct Resolver<'a> {
    registry: &'a PluginRegistry,
    surroundings: Surroundings,
    /// An earlier result for the same configuration. Its plugins are kept, unless they have broken down.
    earlier: Option<&'a ResolvedConfig>,
    unusable: Vec<UnusablePlugin>,
}

/// The Erlang node that has started the daemon with `run --stdio`.
#[derive(Debug)]
struct ParentProcess;

impl ResolvedConfig {
    /// Finds and checks a configuration's plugins.
    pub(crate) fn new(
        config: Config,
        registry: &mut PluginRegistry,
        checker: Checker,
    ) -> Result<Self, PluginError> {
        registry.apply_config(&config.plugins);
        Self::resolve(config, registry, checker, None)
    }

    /// Whether a plugin crashed or hung in the check. It doesn't run until it has been [asked again](Self::resolve_again).
    pub(crate) fn has_broken_down_plugins(&self) -> bool {
        let strategies = self.desired.topologies.values().filter_map(|it| it.strategy.as_ref());
        let connectors = self.desired.connectors.iter().map(|it| &it.plugin);
        let finders = self.desired.finders.values().map(|it| &it.strategy);
        strategies.chain(connectors).chain(finders).any(|plugin| plugin.breakdown().is_some())
    }

    /// Checks the plugins that have broken down once more, and leaves the others alone.
    pub(crate) fn resolve_again(&self, registry: &PluginRegistry) -> Result<Self, PluginError> {
        let mut resolved = Self::resolve(self.config.clone(), registry, self.checker.clone(), Some(self))?;
        resolved.keep_sources(&self.desired.sources());
        Ok(resolved)
    }

    pub(crate) fn unusable_plugin(&self, user: &PluginUser, kind: ExportKind) -> Option<&UnusablePlugin> {
        self.unusable.iter().find(|it| it.user == *user && it.kind == kind)
    }

    fn plugin(&self, user: &PluginUser, kind: ExportKind) -> Option<&ResolvedPlugin> {
        let DesiredState { finders, topologies, connectors, .. } = &self.desired;
        match (user, kind) {
            (PluginUser::Service(name), _) => Some(&finders.get(name)?.strategy),
            (PluginUser::Topology(name), ExportKind::Strategy) => topologies.get(name)?.strategy.as_ref(),
            (PluginUser::Topology(name), ExportKind::Connector) => {
                connectors.iter().find(|it| it.topologies.contains(name)).map(|it| &it.plugin)
            }
        }
    }

    fn resolve(
        mut config: Config,
        registry: &PluginRegistry,
        checker: Checker,
        earlier: Option<&Self>,
    ) -> Result<Self, PluginError> {
        let mut resolver =
            Resolver { registry, surroundings: config.surroundings(), earlier, unusable: Vec::new() };
        let finders = resolver.resolve_finders(&config, &checker);
        let mut topologies = BTreeMap::new();
        let mut connectors = Vec::<DesiredConnector>::new();

        for (name, topology) in &mut config.topologies {
            let strategy =
                topology.strategy_plugin().map(|wanted| resolver.resolve(name, &wanted)).transpose()?;
            if let Some(strategy) = &strategy {
                topology.describe(strategy);
            }
            topologies.insert(
                name.clone(),
                desired_topology(topology, strategy, config.failure_detector.is_some()),
            );

            let identity = topology.connector_identity();
            if let Some(shared) = connectors.iter_mut().find(|it| it.identity == identity) {
                shared.topologies.push(name.clone());
            } else if let Some(wanted) = topology.connector_plugin() {
                let plugin = resolver.resolve(name, &wanted)?;
                connectors.push(desired_connector(name, topology, plugin, config.is_parent_erlang));
            }
        }

        registry.end_questions();

        // A parent process that makes its own connections, and doesn't say of which kind, may be an Erlang node.
        let has_own_connections = connectors.iter().any(|it| it.plugin.name == "stdio");
        let desired = DesiredState {
            takes_erlang: config.is_parent_erlang.unwrap_or(has_own_connections)
                || connectors.iter().any(|it| it.is_erlang),
            cluster: config.cluster.clone(),
            locals: desired_locals(&config, &checker),
            finders,
            detector: config.failure_detector.as_ref().map(detector_options),
            topologies,
            connectors,
        };
        Ok(Self { config, desired, unusable: resolver.unusable, checker })
    }

    /// Keeps the running strategy, and its old options, wherever its new plugin is unusable. Stopping it would
    /// take this node out of its cluster, or freeze its list of services.
    pub(crate) fn keep_strategies_of(&mut self, running: &Self) {
        for (name, topology) in &mut self.desired.topologies {
            if let Some(old) = running.desired.topologies.get(name)
                && let Some(old_config) = running.config.topologies.get(name)
                && let Some(config) = self.config.topologies.get_mut(name)
                && is_unusable(topology.strategy.as_ref())
                && !is_unusable(old.strategy.as_ref())
            {
                topology.clone_from(old);
                *config = TopologyConfig { connect: config.connect.clone(), ..old_config.clone() };
            }
        }
        for (name, finder) in &mut self.desired.finders {
            if let Some(old) = running.desired.finders.get(name)
                && !finder.strategy.is_usable()
                && old.strategy.is_usable()
            {
                finder.strategy.clone_from(&old.strategy);
            }
        }
        self.keep_sources(&running.desired.sources());
    }

    /// Keeps the earlier fingerprint wherever a strategy hasn't answered. Only it can say whether the cluster's secret
    /// belongs to its source, and a wrong guess would replace the members.
    pub(crate) fn keep_sources(&mut self, earlier: &Sources) {
        for (name, topology) in &mut self.desired.topologies {
            if topology.strategy.as_ref().is_some_and(|strategy| !strategy.has_answered())
                && let Some(fingerprint) = earlier.get(name)
            {
                topology.fingerprint.clone_from(fingerprint);
            }
        }
    }
}

impl Resolver<'_> {
    /// Finds, opens and asks a plugin. One that is unusable only degrades its topology, unless the daemon can't run with it.
    fn resolve(
        &mut self,
        topology: &TopologyName,
        wanted: &PluginRef<'_>,
    ) -> Result<ResolvedPlugin, PluginError> {
        let user = PluginUser::Topology(topology.clone());
        if let Some(plugin) = self.keep_earlier(&user, wanted.kind) {
            return Ok(plugin);
        }

        let (mut plugin, problem) = wanted.resolve(self.registry, &self.surroundings);
        let mut reason = match problem {
            Some(problem) if problem.severity == Severity::Error => {
                return Err(PluginError { topology: topology.clone(), reason: problem.reason() });
            }
            problem => problem.map(|problem| problem.reason()),
        };

        // The config's check refuses such a strategy, but only if it has answered there.
        if plugin.properties.is_unauthenticated && self.surroundings.secret.is_some() {
            plugin.handle = Arc::new(MissingPlugin(UNPROTECTED.to_owned()));
            plugin.problem = Some(cluster_sdk::host::PluginError::Unknown(UNPROTECTED.to_owned()));
            reason = Some(UNPROTECTED.into());
        }
        if let Some(reason) = reason {
            self.unusable.push(UnusablePlugin { user, kind: plugin.kind, reason });
        }
        Ok(plugin)
    }

    /// Does the same for the services' strategies, none of which can keep the daemon from running.
    fn resolve_finders(&mut self, config: &Config, checker: &Checker) -> BTreeMap<String, DesiredFinder> {
        let mut finders = BTreeMap::new();
        for (name, service) in &config.services {
            let Some((finder, template)) =
                service.finder.as_ref().zip(Template::of(service, config.node.as_ref()))
            else {
                continue;
            };
            let user = PluginUser::Service(name.clone());
            let strategy = self.keep_earlier(&user, ExportKind::Strategy).unwrap_or_else(|| {
                let (plugin, problem) = finder.plugin().resolve_finder(self.registry, &self.surroundings);
                self.unusable.extend(problem.map(|it| UnusablePlugin {
                    user,
                    kind: plugin.kind,
                    reason: it.reason(),
                }));
                plugin
            });
            let template = Arc::new(CheckedTemplate { template, checker: checker.clone() });
            finders.insert(name.clone(), DesiredFinder { strategy, template });
        }
        finders
    }

    /// Returns a plugin from the earlier result, unless it has broken down.
    fn keep_earlier(&mut self, user: &PluginUser, kind: ExportKind) -> Option<ResolvedPlugin> {
        let earlier = self.earlier?;
        let plugin = earlier.plugin(user, kind).filter(|plugin| plugin.breakdown().is_none())?;
        self.unusable.extend(earlier.unusable_plugin(user, kind).cloned());
        Some(plugin.clone())
    }
}

impl ServiceTemplate for CheckedTemplate {
    fn service(&self, reported: &Node) -> Result<DesiredNode, Reason> {
        Ok(desired_node(&self.template.service(reported)?, LocalKind::Application, &self.checker))
    }
}

impl ErlangNode for ParentProcess {
    fn test_connections(&self, limit: Duration) -> BoxFuture<'_, Result<ConnectionTest, Reason>> {
        Box::pin(async move {
            let (connected, silent) =
                stdio::test_connections(limit).await.map_err(|error| error.to_string())?;
            Ok(ConnectionTest { connected, silent })
        })
    }

    fn close_connections(&self, nodes: &[NodeName]) {
        stdio::close_connections(nodes);
    }
}

/// Returns the nodes that a configuration has the daemon run.
fn desired_locals(config: &Config, checker: &Checker) -> BTreeMap<LocalKey, DesiredNode> {
    let mut locals = BTreeMap::new();
    if let Some(node) = config.own_node() {
        let kind = if config.node.is_some() { LocalKind::Application } else { LocalKind::StandIn };
        locals.insert(LocalKey::ANCHOR, desired_node(node, kind, checker));
    }
    for (name, node) in config.services.iter().filter(|(_, node)| node.finder.is_none()) {
        locals.insert(LocalKey::service(name.as_str()), desired_node(node, LocalKind::Application, checker));
    }
    locals
}

fn desired_node(node: &NodeConfig, kind: LocalKind, checker: &Checker) -> DesiredNode {
    let roles =
        node.roles.iter().map(|(role, check)| (role.clone(), Arc::new(Role::new(check, node, checker)) as _));
    DesiredNode {
        name: node.name.clone(),
        kind,
        addresses: node.addresses.clone(),
        attributes: node.attributes.clone(),
        interface: node.local_node().interface,
        check: ApplicationCheck::of(node, checker).map(|check| Arc::new(check) as _),
        roles: roles.collect(),
        found: None,
    }
}

fn detector_options(config: &FailureDetectorConfig) -> DetectorOptions {
    let disconnect_after = config
        .disconnect_after
        .map(|delay| DisconnectAfter { delay: delay.get(), node: Arc::new(ParentProcess) });
    DetectorOptions { disconnect_after, ..config.options() }
}

fn desired_topology(
    config: &TopologyConfig,
    strategy: Option<ResolvedPlugin>,
    has_detector: bool,
) -> DesiredTopology {
    // Giving up would stop the topology, although it's only waiting for its plugin.
    let restart =
        if is_unusable(strategy.as_ref()) { RestartPolicy::ALWAYS } else { config.opts.restart_policy() };

    DesiredTopology {
        fingerprint: fingerprint(config, strategy.as_ref()),
        restart,
        uses_failure_detector: config.is_watched() && has_detector,
        // A daemon's list may well have nodes without a daemon, and `status` warns about each one that isn't up.
        expects_answers: false,
        allow: config.allow(),
        prune: config.prune.policy(),
        missing_is_leaving: config.missing_is_leaving(),
        members_max: config.members_max,
        ..DesiredTopology::new(strategy, config.seeds.clone())
    }
}

fn desired_connector(
    name: &TopologyName,
    config: &TopologyConfig,
    plugin: ResolvedPlugin,
    is_parent_erlang: Option<bool>,
) -> DesiredConnector {
    let is_parent = plugin.name == "stdio";
    // `connect = "erlang"` means Erlang distribution, whichever plugin supplies it, and even while that is missing.
    let is_erlang = plugin.name == CONNECTOR_DEFAULT || (is_parent && is_parent_erlang == Some(true));
    let defaults = DesiredConnector::new(plugin, name);
    DesiredConnector {
        identity: config.connector_identity(),
        is_guarded: is_parent,
        is_erlang: defaults.is_erlang || is_erlang,
        dials_max: config.opts.dials_max,
        deadline: config.opts.deadline.get(),
        retry: config.opts.retry.into(),
        list_interval: Some(config.opts.list_interval.get()),
        ..defaults
    }
}

/// Returns a fingerprint of a topology's source. Hashing keeps any secrets in its config out of the state directory.
fn fingerprint(topology: &TopologyConfig, strategy: Option<&ResolvedPlugin>) -> String {
    // Paths count as they were written, but the cluster's secret is added if the strategy takes it.
    let mut config = topology.config.to_value();
    if let (Some(options), Some(secret)) =
        (config.as_object_mut(), strategy.and_then(|it| it.config.get("secret")))
    {
        options.entry("secret").or_insert_with(|| secret.clone());
    }
    let source = json!([topology.strategy, config, topology.seeds.are_reported(), topology.allow]);
    let digest = Sha256::new().chain_update(source.to_string());
    digest.finalize().iter().take(16).map(|byte| format!("{byte:02x}")).collect()
}

/// Whether there is a strategy, but its plugin can't run it.
fn is_unusable(strategy: Option<&ResolvedPlugin>) -> bool {
    strategy.is_some_and(|strategy| !strategy.is_usable())
}

#[cfg(test)]
mod tests {
    use cluster_loader::connectors;
    use libcluster_engine::ConnectionLifetime;

    use super::*;

    #[test]
    fn only_connectors_that_opt_out_keep_unreachable_members_connected() {
        for (connect, expected) in [
            (json!("erlang"), true),
            (json!({ "tcp": { "port": 9000 } }), false),
            (json!({ "exec": { "connect": ["true"] } }), false),
            (json!({ "exec": { "connect": ["true"], "keep_unreachable": true } }), true),
        ] {
            let topology = json!({ "strategy": "local_epmd", "connect": connect });
            let config = json!({ "node": { "name": "a@127.0.0.1" }, "topologies": { "t": topology } });
            let registry = PluginRegistry::new().with_builtin(connectors::plugin()).unwrap();
            let mut registry = registry.with_builtin(strategy_epmd::plugin()).unwrap();

            let loaded =
                Config::parse("cluster.toml".as_ref(), &toml::to_string(&config).unwrap(), &|_| None)
                    .unwrap();
            let desired =
                ResolvedConfig::new(loaded.config, &mut registry, Checker::start().unwrap()).unwrap().desired;
            assert_eq!(desired.connectors[0].lifetime == ConnectionLifetime::Member, expected, "{connect}");
        }
    }

    /// Saved state has the first 16 bytes of the SHA-256 of
    /// `["authenticated_gossip",{"secret":"the secret of the tests"},false,null]`.
    #[test]
    fn a_fingerprint_covers_the_cluster_secret_and_survives_a_missing_plugin() {
        let resolve = |mut registry: PluginRegistry| {
            let text = "secret = 'the secret of the tests'\ntopologies.t.strategy = 'authenticated_gossip'";
            let loaded = Config::parse("cluster.toml".as_ref(), text, &|_| None).unwrap();
            ResolvedConfig::new(loaded.config, &mut registry, Checker::start().unwrap()).unwrap()
        };
        let saved = Sources::from([("t".parse().unwrap(), "18a7101dafd2d48a639e6010524b736c".to_owned())]);

        let with_plugin = resolve(PluginRegistry::new().with_builtin(strategy_gossip::plugin()).unwrap());
        assert_eq!(with_plugin.desired.sources(), saved);

        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("libstrategy_gossip.so"), "cut off").unwrap();
        let mut without_plugin = resolve(PluginRegistry::scan(directory.path()));
        without_plugin.keep_sources(&saved);
        assert_eq!(without_plugin.desired.sources(), saved);
    }
}

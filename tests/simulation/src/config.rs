//! Translates a simulated daemon's options for the engine, as a config file would be.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    num::{NonZeroU16, NonZeroUsize},
    sync::Arc,
    time::Duration,
};

use cluster_core::{Allow, Backoff, LocalKey, NodeName, SERVICE_ATTRIBUTE, TopologyName};
use cluster_sdk::{ExportKind, LocalNode, Secret, serde_json::json};
use futures_util::future::BoxFuture;
use libcluster_engine::{
    Application, CheckEvent, ConnectionLifetime, DesiredConnector, DesiredNode, DesiredState,
    DesiredTopology, DetectorOptions, HealthCheck, Identity, ResolvedPlugin, Seeds, Surroundings,
};
use tokio::sync::{mpsc, watch};

use crate::{
    options::{ConnectorKind, Options},
    plugins::{ERLANG, Queue, SEEDS, TCP},
    rules::{GOSSIP, LIST, REGISTRY},
    script::SCRIPTED,
};

pub(crate) const DETECTOR_PORT: u16 = 7950;
pub(crate) const DETECTOR_SECRET: &str = "secret";

/// A daemon's config file.
#[derive(Debug, Clone)]
pub(crate) struct Config {
    pub(crate) options: Options,
    pub(crate) name: NodeName,
    pub(crate) address: Ipv4Addr,
    /// The numbers of its services. See [`service_name`].
    pub(crate) services: BTreeSet<usize>,
    /// The host in their names.
    pub(crate) service_host: Ipv4Addr,
    /// How often the options of the strategies that announce the node have been edited.
    pub(crate) edits: u32,
}

/// Stands for the application's health check. The simulation passes its results to the controller.
#[derive(Debug)]
struct Check;

/// Returns the name that selects a service, which is also its service.
pub(crate) fn service_instance(index: usize) -> Arc<str> {
    format!("service{index}").into()
}

/// Returns the node name of a machine's service.
pub(crate) fn service_name(address: Ipv4Addr, index: usize) -> NodeName {
    let name = format!("{}@{address}", service_instance(index));
    NodeName::try_new(&name).unwrap_or_else(|error| panic!("{error}"))
}

impl Config {
    pub(crate) fn desired(&self, plugins: &Queue) -> DesiredState {
        let options = &self.options;
        let mut topologies = BTreeMap::new();
        if !options.omits_gossip {
            topologies.insert(name(GOSSIP), self.gossip_or_seeds(plugins));
        }
        if options.polls {
            let list = self.topology(Some(LIST), Seeds::default(), plugins);
            let missing_is_leaving = options.missing_is_leaving;
            topologies.insert(
                name(LIST),
                DesiredTopology { missing_is_leaving, fingerprint: String::new(), ..list },
            );
        }
        if let Some(scripted) = options.scripted {
            let topology = self.with_allow(self.topology(Some(SCRIPTED), Seeds::default(), plugins));
            topologies
                .insert(name(SCRIPTED), DesiredTopology { members_max: scripted.members_max, ..topology });
        }
        if options.registers {
            topologies.insert(name(REGISTRY), self.topology(Some(REGISTRY), Seeds::default(), plugins));
        }

        DesiredState {
            cluster: "shop".to_owned(),
            locals: self.locals(),
            finders: [].into(),
            takes_erlang: false,
            detector: options.detects.then(detector),
            connectors: Vec::from_iter(
                options.connects.then(|| connector(options.connector, &topologies, plugins)),
            ),
            topologies,
        }
    }

    fn locals(&self) -> BTreeMap<LocalKey, DesiredNode> {
        let services =
            self.services.iter().map(|it| (LocalKey::service(service_instance(*it)), self.service(*it)));
        self.node().map(|node| (LocalKey::ANCHOR, node)).into_iter().chain(services).collect()
    }

    /// Returns the node, unless the host stands for a daemon without one. Only the simulation knows that one's name.
    fn node(&self) -> Option<DesiredNode> {
        (self.name.host() != "nohost").then(|| DesiredNode {
            addresses: vec![self.address.to_string()],
            check: Some(Arc::new(Check)),
            ..DesiredNode::new(self.name.clone())
        })
    }

    fn service(&self, index: usize) -> DesiredNode {
        DesiredNode {
            addresses: vec![format!("{}:{}", self.address, 8000 + index)],
            attributes: [(SERVICE_ATTRIBUTE.to_owned(), service_instance(index).to_string())].into(),
            check: Some(Arc::new(Check)),
            ..DesiredNode::new(service_name(self.service_host, index))
        }
    }

    fn gossip_or_seeds(&self, plugins: &Queue) -> DesiredTopology {
        let options = &self.options;
        let topology = if options.unready_seeds.is_some() {
            self.topology(Some(SEEDS), Seeds::FromStrategy(true), plugins)
        } else if options.seeds.is_empty() {
            self.topology(Some(GOSSIP), Seeds::default(), plugins)
        } else {
            self.topology(None, Seeds::List(options.seeds.clone()), plugins)
        };
        self.with_allow(topology)
    }

    fn with_allow(&self, topology: DesiredTopology) -> DesiredTopology {
        let options = &self.options;
        let allow = Allow::try_new(options.allow.as_deref()).unwrap_or_else(|error| panic!("{error}"));
        // The daemon counts `allow` as a part of the source.
        let fingerprint = format!("{} {:?}", topology.fingerprint, options.allow);
        DesiredTopology { fingerprint, allow, ..topology }
    }

    fn topology(&self, strategy: Option<&str>, seeds: Seeds, plugins: &Queue) -> DesiredTopology {
        let strategy = strategy.map(|name| resolve(ExportKind::Strategy, name, plugins));
        DesiredTopology {
            fingerprint: self.edits.to_string(),
            uses_failure_detector: self.options.detects && !self.options.only_answers,
            ..DesiredTopology::new(strategy, seeds)
        }
    }
}

fn name(topology: &str) -> TopologyName {
    TopologyName::try_new(topology).unwrap_or_else(|error| panic!("{error}"))
}

fn resolve(kind: ExportKind, name: &str, plugins: &Queue) -> ResolvedPlugin {
    let surroundings = Surroundings { local: LocalNode::default(), secret: None };
    ResolvedPlugin::new(Arc::new(plugins.clone()), kind, name, json!({}), &surroundings)
}

fn detector() -> DetectorOptions {
    DetectorOptions {
        secrets: vec![Secret::inline(DETECTOR_SECRET)],
        timeout: Duration::from_millis(800),
        port: const { NonZeroU16::new(DETECTOR_PORT).unwrap() },
        bind: None,
        advertise: None,
        disconnect_after: None,
    }
}

/// Returns the connector that all topologies share.
fn connector(
    kind: ConnectorKind,
    topologies: &BTreeMap<TopologyName, DesiredTopology>,
    plugins: &Queue,
) -> DesiredConnector {
    let name_in_plugin = if kind == ConnectorKind::Erlang { ERLANG } else { TCP };
    let mut defaults =
        DesiredConnector::new(resolve(ExportKind::Connector, name_in_plugin, plugins), &name(GOSSIP));
    if kind == ConnectorKind::Library {
        defaults.lifetime = ConnectionLifetime::Node;
    }

    DesiredConnector {
        topologies: topologies.keys().cloned().collect(),
        dials_max: const { NonZeroUsize::new(3).unwrap() },
        deadline: Duration::from_secs(2),
        retry: Backoff { first: Duration::from_millis(500), cap: Duration::from_secs(5) },
        list_interval: None,
        ..defaults
    }
}

impl HealthCheck for Check {
    fn identity(&self) -> Identity {
        Identity::new(())
    }

    fn decides_health(&self) -> bool {
        true
    }

    fn run(&self, _: watch::Receiver<Application>, _: mpsc::Sender<CheckEvent>) -> BoxFuture<'static, ()> {
        panic!("only a driver runs checks")
    }

    fn passes_last_check(&self) -> BoxFuture<'_, bool> {
        panic!("only a driver runs checks")
    }

    fn listening_sockets(&self) -> Option<BTreeSet<u64>> {
        None
    }
}

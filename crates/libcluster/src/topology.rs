//! Describes how a group of nodes is found and connected, and translates that for the engine.

use std::{error::Error, fmt, time::Duration};

use cluster_core::TopologyName;
use cluster_types::{ExportKind, plugin::Configured};
use libcluster_engine::{
    ConnectionLifetime, DesiredConnector, DesiredState, DesiredTopology, ResolvedPlugin, Seeds, Surroundings,
    UNPROTECTED, secrets_config, split_seeds,
};
use tracing::warn;

use crate::closure::{Closure, Connect, Discovered, LookupClosure, Peer};

/// The default time between two lookups, as in Elixir's libcluster.
const INTERVAL_DEFAULT: Duration = Duration::from_secs(5);
/// The longest interval or timeout. Anything longer is a mistake, and could overflow a deadline.
const DURATION_MAX: Duration = Duration::from_hours(24);

/// A group of nodes that are found in one way, and optionally connected in one way.
///
/// Most programs need only one, which the methods of [`ClusterBuilder`](crate::ClusterBuilder) set up. Use this type for a
/// second one, or for the less common options.
///
/// ```
/// use std::time::Duration;
///
/// use libcluster::{Node, Topology};
///
/// // A hosted database runs none of our code, so it can't answer the failure detector.
/// let databases = Topology::new()
///     .discover(|| async { Node::try_new("db@10.0.0.8").map(|node| vec![node.address("10.0.0.8:5432")]) })
///     .interval(Duration::from_secs(30))
///     .failure_detector(false);
/// ```
#[derive(Clone, Default)]
#[must_use]
pub struct Topology {
    pub(crate) seeds: Vec<String>,
    /// These two hold at most one entry. A second one is kept so that it can be refused rather than ignored.
    sources: Vec<StrategyChoice>,
    connectors: Vec<ConnectorChoice>,
    /// `None` leaves it to the kind of source.
    is_complete_list: Option<bool>,
    interval: Option<Duration>,
    connect_timeout: Option<Duration>,
    is_unwatched: bool,
}

#[derive(Clone)]
enum StrategyChoice {
    Plugin(Configured),
    Closure(LookupClosure),
}

#[derive(Clone)]
enum ConnectorChoice {
    Plugin(Configured),
    Closure(Connect),
}

impl Topology {
    /// Creates a topology that has no seeds yet. If it stays that way, other nodes have to join through this one.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds nodes to join through: host names or IP addresses, each with an optional port.
    ///
    /// One running seed is enough, and the list may include this node. A name can have several addresses, and is looked up
    /// again every 5 s. The port is the one that the seed [binds](crate::ClusterBuilder::bind), not that of its service.
    pub fn seeds(mut self, seeds: impl IntoIterator<Item: ToString>) -> Self {
        self.seeds.extend(seeds.into_iter().flat_map(|seed| split_seeds(&seed.to_string())));
        self
    }

    /// Finds the other nodes with a strategy, such as one from the crates `strategy-gossip` or `strategy-k8s`.
    ///
    /// Gossip and registries carry each node's own name. Any other strategy only says where to look: its nodes are
    /// [seeds](Self::seeds), whatever it calls them, so they need to share the failure detector's port.
    pub fn strategy(mut self, strategy: impl Into<Configured>) -> Self {
        self.sources.push(StrategyChoice::Plugin(strategy.into()));
        self
    }

    /// Finds [seeds](Self::seeds) by polling a closure, which returns their addresses, or [nodes](Discovered).
    ///
    /// The closure runs on your runtime. If it fails, panics or takes more than a minute, the members stay, the topology
    /// becomes `degraded`, and the lookup is retried with backoff. So never return an empty list in place of an error.
    ///
    /// ```
    /// use libcluster::ClusterBuilder;
    ///
    /// fn with_inventory(builder: ClusterBuilder) -> ClusterBuilder {
    ///     builder.discover(|| async {
    ///         let addresses = tokio::net::lookup_host("inventory.internal:7950").await?;
    ///         std::io::Result::Ok(addresses.collect())
    ///     })
    /// }
    /// ```
    pub fn discover<F, T, E>(mut self, lookup: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Vec<T>, E>> + Send + 'static,
        T: Discovered,
        E: Into<Box<dyn Error>> + 'static,
    {
        self.sources.push(StrategyChoice::Closure(LookupClosure::new(lookup)));
        self
    }

    /// Sets whether the strategy or closure decides who belongs, instead of only supplying seeds.
    ///
    /// Its readiness and its removals then count. It has to list every node, including this one, under the node's
    /// [own name](crate::ClusterBuilder::name). If none of the others ever answers, the topology is `degraded`.
    pub fn complete_list(mut self, is_complete: bool) -> Self {
        self.is_complete_list = Some(is_complete);
        self
    }

    /// Sets the time between two calls of that closure. The default is 5 s. A shorter one finds new nodes sooner, but has
    /// no effect on how soon a death is reported.
    pub fn interval(mut self, interval: Duration) -> Self {
        self.interval = Some(interval);
        self
    }

    /// Keeps a connection to each of the other members. A connection is one future, which runs on your runtime.
    ///
    /// - Call [`Peer::established`] once it works. The peer is `up` from then until the future ends.
    /// - If it ends, fails or panics, the closure is called again after a backoff of 0.25 to 2 s.
    /// - If a connection ends within 10 s, the next one has to last that long before the peer is `up` again.
    /// - If the peer dies, leaves or restarts, the future is dropped.
    ///
    /// Both nodes of a pair call their closure, even while they aren't ready. A draining node keeps its connections, but
    /// gets no new ones.
    ///
    /// Your closure runs for the members of every service. For a peer that you don't want to dial, call `established`, and then
    /// await `std::future::pending()`.
    ///
    /// ```
    /// use libcluster::{ClusterBuilder, Peer};
    /// use tokio::{io, net::TcpStream};
    ///
    /// fn with_connections(builder: ClusterBuilder) -> ClusterBuilder {
    ///     builder.connect(session)    // or: move |peer| session(state.clone(), peer)
    /// }
    ///
    /// async fn session(peer: Peer) -> io::Result<()> {
    ///     let mut stream = TcpStream::connect(peer.address()).await?;
    ///     peer.established();
    ///     io::copy(&mut stream, &mut io::sink()).await?;
    ///     Ok(())
    /// }
    /// ```
    pub fn connect<F, E>(mut self, session: impl Fn(Peer) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Box<dyn Error>> + 'static,
    {
        self.connectors.push(ConnectorChoice::Closure(Connect::new(session)));
        self
    }

    /// Connects the members with a plugin's connector instead of a closure.
    pub fn connector(mut self, connector: impl Into<Configured>) -> Self {
        self.connectors.push(ConnectorChoice::Plugin(connector.into()));
        self
    }

    /// Sets how long a connection may take to be established before it's retried. The default is 5 s.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = Some(timeout);
        self
    }

    /// Sets whether the failure detector watches the members, as it does by default.
    ///
    /// Turn it off for machines that run neither this library nor the daemon. They can't be seeds, so the source is then a
    /// [complete list](Self::complete_list), and they're `up` while they're listed, and connected if there is a connector.
    pub fn failure_detector(mut self, is_watched: bool) -> Self {
        self.is_unwatched = !is_watched;
        self
    }

    /// Whether the topology has no way to find other nodes.
    pub(crate) fn is_sourceless(&self) -> bool {
        self.seeds.is_empty() && self.sources.is_empty()
    }

    /// Adds the topology and its connector to a state, or returns what is wrong with them.
    pub(crate) fn add_to(self, name: TopologyName, desired: &mut DesiredState) -> Result<(), String> {
        if desired.topologies.contains_key(&name) {
            return Err("it's defined twice; give each topology its own name".to_owned());
        }
        self.validate()?;

        let secret = desired.detector.as_ref().map(|detector| secrets_config(&detector.secrets));
        let surroundings = Surroundings { local: desired.local_node(), secret };
        let strategy =
            self.sources.first().map(|source| self.resolve_strategy(source, &surroundings)).transpose()?;
        if let Some(connector) = self.connectors.first() {
            let connector = self.resolve_connector(connector, &name, &surroundings)?;
            desired.takes_erlang |= connector.is_erlang;
            desired.connectors.push(connector);
        }

        let properties = strategy.as_ref().map(|it| it.properties.clone()).unwrap_or_default();
        for warning in &properties.warnings {
            warn!(topology = %name, details = %warning, "configuration warning");
        }
        if properties.is_unauthenticated {
            return Err(format!(
                "{UNPROTECTED}; use `authenticated_gossip`, or give the strategy its own `secret`"
            ));
        }

        let offer = strategy.as_ref().and_then(|strategy| strategy.offer.as_ref());
        let announces = offer.is_some_and(|offer| offer.announces_local_node);
        let is_complete_list = self.is_complete_list.unwrap_or(announces || self.is_unwatched);
        let seeds = if self.seeds.is_empty() {
            Seeds::FromStrategy(!is_complete_list)
        } else {
            Seeds::List(self.seeds)
        };

        let topology = DesiredTopology {
            uses_failure_detector: !self.is_unwatched,
            expects_answers: !seeds.are_used() && !announces && !self.is_unwatched,
            ..DesiredTopology::new(strategy, seeds)
        };
        desired.topologies.insert(name, topology);
        Ok(())
    }

    /// Refuses any setting that would have no effect.
    fn validate(&self) -> Result<(), &'static str> {
        let mut durations = [self.interval, self.connect_timeout].into_iter().flatten();

        let has_only_addresses =
            matches!(self.sources.first(), Some(StrategyChoice::Closure(lookup)) if !lookup.has_names);

        if self.sources.len() > 1 {
            Err("it has two ways to find nodes; give each its own topology")
        } else if self.is_complete_list.is_some() && !self.seeds.is_empty() {
            Err("`complete_list` needs a strategy or a closure, and no list of seeds; remove it")
        } else if has_only_addresses && self.is_complete_list.unwrap_or(self.is_unwatched) {
            Err("a complete list needs the nodes' names, so have the closure return `Node`s")
        } else if self.connectors.len() > 1 {
            Err("it has two connectors; remove one, or give each its own topology")
        } else if self.interval.is_some() && !matches!(self.sources.first(), Some(StrategyChoice::Closure(_)))
        {
            Err("`interval` only applies to a closure; remove it, or set it in the strategy's options")
        } else if self.connect_timeout.is_some() && self.connectors.is_empty() {
            Err("`connect_timeout` has no effect without `connect` or `connector`; remove it")
        } else if durations.any(|duration| duration.is_zero() || duration > DURATION_MAX) {
            Err("`interval` and `connect_timeout` must be more than zero, and at most a day")
        } else {
            Ok(())
        }
    }

    fn resolve_strategy(
        &self,
        source: &StrategyChoice,
        surroundings: &Surroundings,
    ) -> Result<ResolvedPlugin, String> {
        let configured = match source.clone() {
            StrategyChoice::Plugin(plugin) => plugin,
            StrategyChoice::Closure(lookup) => {
                on_runtime(Closure::Lookup { lookup, interval: self.interval.unwrap_or(INTERVAL_DEFAULT) })?
            }
        };
        resolve(&configured, ExportKind::Strategy, surroundings)
    }

    fn resolve_connector(
        &self,
        connector: &ConnectorChoice,
        topology: &TopologyName,
        surroundings: &Surroundings,
    ) -> Result<DesiredConnector, String> {
        let configured = match connector.clone() {
            ConnectorChoice::Plugin(plugin) => plugin,
            ConnectorChoice::Closure(connect) => on_runtime(Closure::Connect(connect))?,
        };
        let plugin = resolve(&configured, ExportKind::Connector, surroundings)?;

        let mut desired = DesiredConnector::new(plugin, topology);
        desired.deadline = self.connect_timeout.unwrap_or(desired.deadline);
        if matches!(connector, ConnectorChoice::Closure(_)) {
            desired.lifetime = ConnectionLifetime::Node;
            // We always notice when a session's future ends, so there's no need to poll for lost connections.
            desired.list_interval = None;
        }
        Ok(desired)
    }
}

impl fmt::Debug for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Topology").field("seeds", &self.seeds).finish_non_exhaustive()
    }
}

fn on_runtime(closure: Closure) -> Result<Configured, &'static str> {
    closure.into_plugin().ok_or("its closures need a tokio runtime; call `start` from within one")
}

/// Opens a plugin, and has it check its options.
fn resolve(
    configured: &Configured,
    kind: ExportKind,
    surroundings: &Surroundings,
) -> Result<ResolvedPlugin, String> {
    let name = configured.name();
    if configured.kind() != kind {
        return Err(format!("{name} is a {0}, not a {kind}; pass it to `{0}`", configured.kind()));
    }

    let failed = |error: &dyn fmt::Display| format!("{kind} {name}: {error}");
    let handle = configured.open().map_err(|error| failed(&error))?;
    let mut plugin = ResolvedPlugin::new(handle, kind, name, configured.config().clone(), surroundings);
    plugin.source = Some("the application".to_owned());
    match &plugin.problem {
        Some(error) => Err(failed(error)),
        None => Ok(plugin),
    }
}

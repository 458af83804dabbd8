//! Topologies and their connectors.

use std::{num::NonZeroUsize, time::Duration};

use cluster_core::{
    Address, Allow, Backoff, TopologyName,
    membership::{ConnectionLifetime, ConnectorId, ConnectorSpec, PrunePolicy, TopologyMode, TopologySpec},
};
use cluster_detector::DiscoveryOptions;
use serde_json::Value;

use super::{ResolvedPlugin, Seeds};
use crate::{identity::Identity, restart::RestartPolicy};

/// A named group of nodes, and how they are found.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "the properties are independent")]
pub struct DesiredTopology {
    /// The strategy, or `None` if the topology has only a list of seeds.
    pub strategy: Option<ResolvedPlugin>,
    /// Where the seeds come from.
    pub seeds: Seeds,
    /// Identifies the source of the members. When it changes, the strategy restarts, and its first answer replaces the
    /// members. It's saved with them, so it must not reveal a secret.
    pub fingerprint: String,
    /// When to restart the strategy after it has exited.
    pub restart: RestartPolicy,
    /// Whether the failure detector watches the members. Seeds need that.
    pub uses_failure_detector: bool,
    /// See [`TopologySpec::expects_answers`].
    pub expects_answers: bool,
    /// Whether nodes that hear each other's heartbeats also learn members from each other.
    pub is_peer_to_peer: bool,
    /// Whether the topology stays on this machine.
    pub is_loopback_only: bool,
    /// The networks whose nodes are accepted.
    pub allow: Allow,
    /// When to remove nodes that the strategy no longer reports.
    pub prune: PrunePolicy,
    /// Whether such a node counts as `leaving` until then.
    pub missing_is_leaving: bool,
    /// See [`TopologySpec::parts_may_be_empty`].
    pub parts_may_be_empty: bool,
    /// How many nodes the strategy may report.
    pub members_max: NonZeroUsize,
}

/// A connector, which several topologies can share.
#[derive(Debug, Clone)]
pub struct DesiredConnector {
    /// The connector and its options.
    pub plugin: ResolvedPlugin,
    /// The topologies whose members it connects.
    pub topologies: Vec<TopologyName>,
    /// Recognizes the connector in a later state, even if other topologies use it then.
    pub identity: Identity,
    /// What ends a connection.
    pub lifetime: ConnectionLifetime,
    /// Whether its dials wait for permission if [`DisconnectAfter`](super::DisconnectAfter) is set.
    pub is_guarded: bool,
    /// See [`ConnectorSpec::is_erlang`].
    pub is_erlang: bool,
    /// How many attempts may start per quarter second.
    pub dials_max: NonZeroUsize,
    /// The time limit for connecting or disconnecting.
    pub deadline: Duration,
    /// The backoff between attempts.
    pub retry: Backoff,
    /// How often to ask for the list of connections, or `None` for never.
    pub list_interval: Option<Duration>,
}

impl DesiredTopology {
    /// The default for [`members_max`](Self::members_max), which only a faulty source reaches.
    pub const MEMBERS_MAX_DEFAULT: NonZeroUsize = NonZeroUsize::new(100_000).unwrap();

    /// Returns a watched topology with the defaults, and with what follows from its strategy's properties.
    pub fn new(strategy: Option<ResolvedPlugin>, seeds: Seeds) -> Self {
        let properties = strategy.as_ref().map(|it| it.properties.clone()).unwrap_or_default();
        Self {
            strategy,
            fingerprint: String::new(),
            restart: RestartPolicy::ALWAYS,
            uses_failure_detector: true,
            expects_answers: false,
            is_peer_to_peer: properties.is_peer_to_peer,
            is_loopback_only: properties.is_loopback_only && !seeds.has_remote(),
            allow: Allow::default(),
            prune: PrunePolicy::default(),
            missing_is_leaving: properties.missing_is_leaving,
            parts_may_be_empty: properties.parts_may_be_empty,
            members_max: Self::MEMBERS_MAX_DEFAULT,
            seeds,
        }
    }

    /// Whether the nodes announce themselves, through the strategy or through seeds.
    pub(crate) fn has_heartbeats(&self) -> bool {
        self.seeds.are_used() || self.strategy_announces() == Some(true)
    }

    fn mode(&self) -> TopologyMode {
        if self.seeds.are_used() {
            TopologyMode::Seeds
        } else if self.has_heartbeats() {
            TopologyMode::Heartbeats
        } else {
            TopologyMode::Lists
        }
    }

    fn strategy_announces(&self) -> Option<bool> {
        Some(self.strategy.as_ref()?.offer.as_ref()?.announces_local_node)
    }

    /// Returns what is wrong with the topology, if anything is.
    pub(super) fn problem(&self, has_detector: bool) -> Option<String> {
        let seeds = self.seeds.list();
        if let Some(seed) = seeds.iter().find(|seed| Address::try_new(seed).is_err()) {
            return Some(format!(
                "the seed {seed:?} is not a node's address; use a host name or an IP address, with an optional port"
            ));
        }

        let problem = if self.strategy.is_none() && seeds.is_empty() {
            "it needs a strategy or a list of seeds"
        } else if self.seeds.are_used() && !self.uses_failure_detector {
            "seeds need the failure detector, so don't turn it off"
        } else if self.uses_failure_detector && !has_detector {
            "it uses the failure detector, but there is none"
        } else if !seeds.is_empty() && self.strategy_announces() == Some(false) {
            "a list of seeds can't be combined with a strategy that only lists nodes; give each its own topology"
        } else {
            return None;
        };
        Some(problem.to_owned())
    }

    /// Returns the topology as the failure detector's discovery needs it.
    pub(crate) fn discovery(&self) -> DiscoveryOptions {
        DiscoveryOptions {
            has_seeds: self.seeds.are_used(),
            learns: self.seeds.are_used() || (self.is_peer_to_peer && self.uses_failure_detector),
            is_loopback_only: self.is_loopback_only,
            allow: self.allow.clone(),
        }
    }

    /// Returns the topology as the membership needs it.
    pub(crate) fn spec(&self, name: &TopologyName, connector: Option<ConnectorId>) -> TopologySpec {
        TopologySpec {
            name: name.clone(),
            connector,
            mode: self.mode(),
            expects_answers: self.expects_answers,
            allow: self.allow.clone(),
            uses_failure_detector: self.uses_failure_detector,
            prune: self.prune,
            parts_may_be_empty: self.parts_may_be_empty,
            members_max: self.members_max.get(),
        }
    }
}

impl DesiredConnector {
    /// The default for [`dials_max`](Self::dials_max).
    pub const DIALS_MAX_DEFAULT: NonZeroUsize = NonZeroUsize::new(16).unwrap();
    /// The default for [`deadline`](Self::deadline).
    pub const DEADLINE_DEFAULT: Duration = Duration::from_secs(5);
    /// The default for [`list_interval`](Self::list_interval).
    pub const LIST_INTERVAL_DEFAULT: Duration = Duration::from_secs(30);

    /// Returns one topology's own connector, with the defaults.
    pub fn new(plugin: ResolvedPlugin, topology: &TopologyName) -> Self {
        Self {
            topologies: vec![topology.clone()],
            identity: Identity::new(topology.clone()),
            lifetime: lifetime_of(&plugin),
            is_guarded: false,
            is_erlang: plugin.offer.as_ref().is_some_and(|offer| offer.is_erlang),
            dials_max: Self::DIALS_MAX_DEFAULT,
            deadline: Self::DEADLINE_DEFAULT,
            retry: Backoff::CONNECT,
            list_interval: Some(Self::LIST_INTERVAL_DEFAULT),
            plugin,
        }
    }

    /// Returns the connector as the membership needs it.
    pub(crate) fn spec(&self, id: ConnectorId) -> ConnectorSpec {
        let offer = self.plugin.offer.as_ref();
        ConnectorSpec {
            id,
            name: self.plugin.name.as_str().into(),
            uses_addresses: offer.is_some_and(|it| it.uses_addresses),
            uses_attributes: offer.map(|it| it.uses_attributes.clone()).unwrap_or_default(),
            connections_persist: offer.is_some_and(|it| it.connections_persist),
            disconnects_dead_nodes: offer.is_some_and(|it| it.disconnects_dead_nodes),
            lifetime: self.lifetime,
            is_erlang: self.is_erlang,
            dials_max: self.dials_max.get(),
            deadline: self.deadline,
            retry: self.retry,
            list_interval: self.list_interval,
        }
    }

    /// Whether the connector attaches to the local node: it stays connected to that node and reports whether
    /// it's running, as `erlang` does.
    pub(crate) fn attaches(&self) -> bool {
        self.plugin.offer.as_ref().is_some_and(|offer| offer.tracks_local_node)
    }
}

/// Returns the lifetime of the connections that a plugin's connector makes.
fn lifetime_of(connector: &ResolvedPlugin) -> ConnectionLifetime {
    // A plugin that hasn't described itself may be one for which closing a connection does harm.
    let is_declared = connector.offer.as_ref().is_none_or(|offer| offer.keeps_unreachable);
    // One that can't know what kind of connections it makes leaves that to an option.
    let is_configured = connector.config.get("keep_unreachable") == Some(&Value::Bool(true));

    if is_declared || is_configured { ConnectionLifetime::Member } else { ConnectionLifetime::Machine }
}

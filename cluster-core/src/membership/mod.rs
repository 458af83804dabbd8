//! Membership: which nodes are in the cluster, and which of them are up. `docs/reference/membership.md` has
//! the rules.
//!
//! - **Configuration:** [`Membership::add_topology`], [`Membership::add_connector`], and similar methods.
//! - **Inputs:** [`Membership::handle_report`], [`Membership::handle_connector`],
//!   [`Membership::handle_observation`] and [`Membership::handle_timeout`]. The last one is due at the time
//!   that [`Membership::poll_timeout`] returns.
//! - **Outputs:** [`Membership::take_effects`] returns operations for the connectors, and
//!   [`Membership::take_events`] returns events.
//! - **State:** [`Membership::snapshot`], which is cheap for any number of members, and
//!   [`Membership::explain`].
//!
//! After each call, execute the effects, and publish the events with [`Membership::snapshot`].
//!
//! Members are derived from the reports of the strategies and from the connections. Events are derived from
//! changes of members. So they always agree.

mod cause;
mod explain;
mod members;
mod observations;
mod observed;
mod restore;
mod status;

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use imbl::OrdMap;

use self::{cause::Cause, observed::Observed};
pub use crate::{
    connections::{
        CONNECTIONS_MAX, ConnectorId, ConnectorInput, ConnectorSpec, Dials, Effect, OUTCOME_GRACE,
        OperationId, Outcome, STABLE_AFTER, UNKNOWN_MAX,
    },
    discovery::{FORGET_AFTER, PARTS_MAX, PrunePolicy, ReportRefused, TopologySpec},
};
use crate::{
    connections::{ConnectionChange, Connector, Demand, Reachability, Recovery, Wanted},
    discovery::{Absence, Accepted, NodeChange, Topology},
    event::Event,
    member::Member,
    name::{NodeName, TopologyName},
    node::Node,
    reason::Reason,
    snapshot::Snapshot,
    status::{Health, TopologyStatus},
    time::Now,
    view::Report,
};

/// Delay of a timer after which the daemon counts as frozen. Heartbeats may then wait in a socket, so their
/// absence must not count against the other nodes. [Lifeguard](https://arxiv.org/abs/1707.00788) calls this
/// local health.
const FROZEN_MIN: Duration = Duration::from_secs(1);
/// Maximum number of nodes that [`Membership::solicited`] returns. If more connections are lost, the other
/// ends have lost them too, and announce themselves without a request.
pub const SOLICITED_MAX: usize = 16;

/// Initial state of a membership.
#[derive(Debug, Clone, Default)]
pub struct MembershipOptions {
    /// Local node, if its name is known.
    pub local: Option<Node>,
    /// Revision of the last event before the first one of this membership.
    pub revision: u64,
    /// Members at that revision. See [`Membership::restore`].
    pub members: OrdMap<NodeName, Arc<Member>>,
    /// Seed for the jitter of the back-off. Give each process another one.
    pub seed: u64,
}

/// State machine of the membership, without I/O. The module documentation describes how to drive it.
///
/// ```
/// use std::time::{Duration, Instant, SystemTime};
///
/// use cluster_core::{
///     Membership, Node, Now, Report, TopologyName, View,
///     membership::{MembershipOptions, PrunePolicy, TopologySpec},
/// };
///
/// let now = Now { instant: Instant::now(), wall: SystemTime::now() };
/// let mut membership = Membership::new(MembershipOptions::default(), now);
/// let shop = TopologyName::try_new("shop")?;
/// let prune = PrunePolicy::default();
/// membership.add_topology(TopologySpec { name: shop.clone(), connector: None, prune, members_max: 100 }, now);
/// membership.strategy_started(&shop, now);
/// let (a, b) = (Node::try_new("a@h")?, Node::try_new("b@h")?);
/// membership.handle_report(&shop, Report::Reset(View::complete([a.clone(), b])), now)?;
/// assert_eq!(membership.snapshot().up().count(), 2);
///
/// // A node that disappears from the answers is removed after ten seconds.
/// membership.handle_report(&shop, Report::Reset(View::complete([a.clone()])), now)?;
/// assert_eq!(membership.snapshot().up().count(), 2);
/// let later = Now { instant: now.instant + Duration::from_secs(10), ..now };
/// membership.handle_timeout(later);
/// assert_eq!(membership.snapshot().up().count(), 1);
/// let last = membership.take_events().pop().ok_or("there are events")?;
/// assert_eq!(last.revision, membership.snapshot().revision);
/// let explanation = membership.explain(a.name(), later).ok_or("the node is known")?;
/// assert_eq!(explanation.reported_by.len(), 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
/// `examples/membership.rs` shows connections, attempts and time.
#[derive(Debug)]
pub struct Membership {
    local: Option<Node>,
    /// Why the local node is not up, such as a failed check.
    absence: Option<Reason>,
    revision: u64,
    random: fastrand::Rng,
    members: OrdMap<NodeName, Arc<Member>>,
    statuses: OrdMap<TopologyName, Arc<TopologyStatus>>,
    topologies: BTreeMap<TopologyName, Topology>,
    connectors: BTreeMap<ConnectorId, Connector>,
    /// Results of the failure detector, for members only.
    observations: BTreeMap<NodeName, Observed>,
    /// Members that prevent [`Membership::is_monitored`].
    unmonitored: BTreeSet<NodeName>,
    /// Attempts of connectors that were removed, so that the counters never decrease.
    dials: Dials,
    effects: Vec<Effect>,
    events: Vec<Event>,
}

impl Membership {
    /// Creates a membership whose only member is the local node.
    #[must_use]
    pub fn new(options: MembershipOptions, now: Now) -> Self {
        let MembershipOptions { local, revision, members, seed } = options;
        let mut membership = Self {
            local: None,
            absence: None,
            revision,
            random: fastrand::Rng::with_seed(seed),
            members,
            statuses: OrdMap::new(),
            topologies: BTreeMap::new(),
            connectors: BTreeMap::new(),
            observations: BTreeMap::new(),
            unmonitored: BTreeSet::new(),
            dials: Dials::default(),
            effects: Vec::new(),
            events: Vec::new(),
        };
        if let Some(node) = local {
            membership.set_local(node, now);
        }
        membership
    }

    /// Sets or changes the local node. Reports about its name are ignored from now on, and no connection to
    /// it is made.
    pub fn set_local(&mut self, node: Node, now: Now) {
        let name = node.name().clone();
        let previous = self.local.replace(node);
        if previous.as_ref().is_none_or(|previous| *previous.name() != name) {
            for topology in self.topologies.values_mut() {
                topology.is_local_leaving = topology.get(&name).is_some_and(|local| local.node.is_leaving());
                topology.remove(&name);
            }
        }
        for connector in self.connectors.values_mut() {
            connector.remove(&name);
        }
        if let Some(previous) = previous.filter(|previous| *previous.name() != name) {
            self.refresh(previous.name(), &Cause::default(), now);
        }
        self.refresh(&name, &Cause::default(), now);
        self.finish(now);
    }

    /// Sets whether the local node is up, or why it is not. Without a call, it is up.
    pub fn set_presence(&mut self, presence: Result<(), Reason>, now: Now) {
        self.absence = presence.err();
        if let Some(name) = self.local_name().cloned() {
            self.refresh(&name, &Cause::default(), now);
        }
    }

    /// Adds a connector with a new identity. [`ConnectorInput::Started`] reports its start. Add the
    /// topologies that use it afterwards.
    pub fn add_connector(&mut self, spec: ConnectorSpec) {
        self.connectors.insert(spec.id, Connector::new(spec, self.random.u64(..)));
    }

    /// Changes the limits of a connector.
    pub fn change_connector(&mut self, spec: ConnectorSpec) {
        if let Some(connector) = self.connectors.get_mut(&spec.id) {
            connector.spec = spec;
        }
    }

    /// Removes a connector. Its connections stay, and are not tracked any more.
    pub fn remove_connector(&mut self, id: ConnectorId, now: Now) {
        let Some(connector) = self.connectors.remove(&id) else { return };
        self.dials = self.dials + connector.dials;
        let cause = Cause { reason: Some("its connector was removed".into()), ..Cause::default() };
        for node in connector.connections().keys() {
            self.refresh(node, &cause, now);
        }
        self.finish(now);
    }

    /// Handles an event of a connector. Events about earlier operations and generations are ignored, as are
    /// all events while the connector does not run.
    pub fn handle_connector(&mut self, id: ConnectorId, input: ConnectorInput, now: Now) {
        self.detect_freeze(now);
        let Some(connector) = self.connectors.get_mut(&id) else { return };
        connector.handle_input(input, self.local.as_ref().map(Node::name), now);
        self.finish(now);
    }

    /// Adds a topology whose strategy does not run yet. It replaces a topology with the same name.
    pub fn add_topology(&mut self, spec: TopologySpec, now: Now) {
        self.remove_topology(&spec.name, now);
        self.topologies.insert(spec.name.clone(), Topology::new(spec));
        self.finish(now);
    }

    /// Changes the settings of a topology. Its nodes stay. A topology that does not exist is added.
    pub fn change_topology(&mut self, spec: TopologySpec, now: Now) {
        let Some(topology) = self.topologies.get_mut(&spec.name) else {
            return self.add_topology(spec, now);
        };
        let name = spec.name.clone();
        let has_other_connector = topology.spec.connector != spec.connector;
        topology.spec = spec;
        topology.check_removals(now.instant);
        if has_other_connector {
            let nodes: Vec<_> = topology.names().cloned().collect();
            let cause = Cause::new(&name, "its topology has another connector");
            for node in &nodes {
                self.update(node, Recovery::None, &cause, now);
            }
        }
        self.finish(now);
    }

    /// Handles a changed configuration of the strategy. The members stay until the new source has answered.
    pub fn replace_source(&mut self, name: &TopologyName, now: Now) {
        let Some(topology) = self.topologies.get_mut(name) else { return };
        let unconfirmed: Vec<_> = topology.unconfirmed().map(|(node, _)| node.clone()).collect();
        topology.replace_source(now);
        for node in &unconfirmed {
            self.refresh(node, &Cause::default(), now);
        }
        self.finish(now);
    }

    /// Removes a topology. Nodes that no other topology reports leave.
    pub fn remove_topology(&mut self, name: &TopologyName, now: Now) {
        let Some(topology) = self.topologies.remove(name) else { return };
        let cause = Cause::new(name, "the topology was removed");
        for node in topology.names() {
            self.update(node, Recovery::None, &cause, now);
        }
        self.finish(now);
    }

    /// Handles the start of a topology's strategy. Its first report must be a list.
    pub fn strategy_started(&mut self, name: &TopologyName, now: Now) {
        if let Some(topology) = self.topologies.get_mut(name) {
            topology.start(now.instant);
            self.finish(now);
        }
    }

    /// Handles the end of a topology's strategy. Its nodes stay as they are until it runs again.
    pub fn strategy_stopped(&mut self, name: &TopologyName, now: Now) {
        if let Some(topology) = self.topologies.get_mut(name) {
            topology.stop(now.instant);
        }
    }

    /// Sets the health of a topology, as its strategy or its supervisor reports it.
    pub fn set_health(&mut self, name: &TopologyName, health: Health, reason: Option<Reason>, now: Now) {
        self.detect_freeze(now);
        if let Some(topology) = self.topologies.get_mut(name) {
            topology.health = (health, reason);
            topology.has_answered |= health == Health::Running;
            self.resume_attempts(now);
            self.finish(now);
        }
    }

    /// Handles a report of a topology's strategy. Returns the number of new nodes that were ignored because
    /// the topology has [`members_max`](TopologySpec::members_max) nodes.
    ///
    /// # Errors
    /// [`ReportRefused`]: the report changed nothing, and the topology is degraded until the next valid report.
    pub fn handle_report(
        &mut self,
        name: &TopologyName,
        report: Report,
        now: Now,
    ) -> Result<usize, ReportRefused> {
        self.detect_freeze(now);
        let local = self.local.as_ref().map(Node::name);
        let Some(topology) = self.topologies.get_mut(name) else {
            return Err(ReportRefused::UnknownTopology(name.clone()));
        };
        let accepted = topology.handle_report(report, local, now);
        topology.refusal = match &accepted {
            Ok(Accepted { refused: 0, .. }) => None,
            Ok(Accepted { refused, .. }) => {
                let max = topology.spec.members_max;
                let message = format!("new nodes are ignored ({refused}): the topology has {max} members");
                Some(Reason::new(message).with_help("raise members_max of the topology"))
            }
            Err(refused) => Some(refused.to_string().into()),
        };
        if accepted.is_ok() && topology.health.0 == Health::Starting {
            topology.health = (Health::Running, None);
        }
        let result = accepted.map(|Accepted { changes, refused }| {
            self.handle_topology_timeout(name, now);
            self.apply(name, changes, now);
            self.resume_attempts(now);
            refused
        });
        self.finish(now);
        result
    }

    /// Removes a node that its strategies do not report any more. Returns the topologies that had the node. A
    /// topology whose strategy still reports the node keeps it.
    pub fn forget(&mut self, node: &NodeName, now: Now) -> Vec<TopologyName> {
        let is_unconfirmed =
            |topology: &Topology| topology.get(node).is_some_and(|node| node.absence().is_some());
        let topologies = self.topologies.iter_mut().filter(|(_, topology)| is_unconfirmed(topology));
        let names: Vec<_> = topologies
            .map(|(name, topology)| {
                topology.remove(node);
                name.clone()
            })
            .collect();
        for name in &names {
            self.update(node, Recovery::None, &Cause::new(name, "an operator removed the node"), now);
        }
        self.finish(now);
        names
    }

    /// Handles the changes of nodes in a topology.
    fn apply(&mut self, topology: &TopologyName, changes: Vec<NodeChange>, now: Now) {
        for NodeChange { node, recovery, reason } in changes {
            let reason = reason.map(Into::into);
            let has_restarted = recovery == Recovery::Started;
            let cause = Cause { topology: Some(topology.clone()), reason, has_restarted, has_failed: false };
            self.update(&node, recovery, &cause, now);
        }
    }

    /// Updates the connections of a node and its member after a change in a topology.
    fn update(&mut self, node: &NodeName, recovery: Recovery, cause: &Cause, now: Now) {
        let connectors: Vec<_> = self.connectors.keys().copied().collect();
        for id in connectors {
            let demand = self.demand(id, node, recovery);
            if let Some(connector) = self.connectors.get_mut(&id) {
                connector.handle_demand(node, demand, now);
            }
        }
        self.refresh(node, cause, now);
    }

    /// Returns what the topologies of a connector want of the connection to a node.
    fn demand(&self, connector: ConnectorId, node: &NodeName, recovery: Recovery) -> Demand {
        let mut addresses: Vec<String> = Vec::new();
        let observed = self.observed(node);
        let (mut is_wanted, mut is_silent) = (false, !observed.is_alive());
        let mut is_kept = observed.is_alive() && !observed.is_available();
        for topology in self.topologies.values() {
            let Some(reported) = topology.get(node) else { continue };
            // If one source reports that the node leaves or is not ready, no connector dials it.
            is_kept |= !observed.current(reported).is_available();
            if topology.spec.connector == Some(connector) {
                is_wanted = true;
                is_silent &= reported.absence() == Some(Absence::Silent);
                for address in reported.node.addresses() {
                    if !addresses.iter().any(|known| known == address) {
                        addresses.push(address.to_owned());
                    }
                }
            }
        }
        let wanted = match (is_wanted, is_kept || is_silent) {
            (false, _) => Wanted::No,
            (true, true) => Wanted::Keep,
            (true, false) => Wanted::Yes,
        };
        Demand { wanted, addresses: addresses.into(), recovery }
    }

    /// Ends each input: derives the members of changed connections, removes nodes that are due, starts
    /// operations, and updates the statuses. Removals precede operations, so that no removed node is dialled.
    fn finish(&mut self, now: Now) {
        let is_draining = self.local.as_ref().is_some_and(Node::is_leaving)
            || self.topologies.values().any(|topology| topology.is_local_leaving);
        let connectors: Vec<_> = self.connectors.keys().copied().collect();
        for id in connectors {
            let Some(connector) = self.connectors.get_mut(&id) else { continue };
            connector.is_draining = is_draining;
            let changes = connector.take_changes();
            if !changes.is_empty() {
                self.connections_changed(id, changes, now);
            }
        }
        let topologies: Vec<_> = self.topologies.keys().cloned().collect();
        for name in &topologies {
            self.handle_topology_timeout(name, now);
        }
        for (id, connector) in &mut self.connectors {
            connector.start_due(now, attempt_filter(&self.topologies, &self.observations, *id, now));
            self.effects.extend(connector.take_effects());
        }
        self.publish_statuses(now);
    }

    /// Schedules the attempts whose nodes have announced themselves.
    fn resume_attempts(&mut self, now: Now) {
        for (id, connector) in &mut self.connectors {
            connector.resume(now, attempt_filter(&self.topologies, &self.observations, *id, now));
        }
    }

    fn handle_topology_timeout(&mut self, name: &TopologyName, now: Now) {
        let Some(topology) = self.topologies.get_mut(name) else { return };
        let connector = topology.spec.connector.and_then(|id| self.connectors.get(&id));
        let reachability = |node: &NodeName| {
            connector.map_or(Reachability::Unknown, |connector| connector.reachability(node))
        };
        let changes = topology.handle_timeout(now, reachability);
        self.apply(name, changes, now);
    }

    fn connections_changed(
        &mut self,
        id: ConnectorId,
        changes: BTreeMap<NodeName, ConnectionChange>,
        now: Now,
    ) {
        for (node, ConnectionChange { reason, has_failed }) in changes {
            let mut topologies =
                self.topologies.iter().filter(|(_, topology)| topology.spec.connector == Some(id));
            let topology = topologies.find(|(_, topology)| topology.get(&node).is_some());
            let topology = topology.map(|(name, _)| name.clone());
            self.refresh(&node, &Cause { topology, reason, has_failed, has_restarted: false }, now);
        }
        for topology in self.topologies.values_mut().filter(|topology| topology.spec.connector == Some(id)) {
            topology.check_removals(now.instant);
        }
    }

    /// Returns when to call [`Membership::handle_timeout`] next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let connectors = self.connectors.values().filter_map(Connector::poll_timeout);
        self.topologies.values().filter_map(Topology::poll_timeout).chain(connectors).min()
    }

    /// Handles all deadlines that have passed. Call it at the time that [`Membership::poll_timeout`] returns.
    pub fn handle_timeout(&mut self, now: Now) {
        self.detect_freeze(now);
        for connector in self.connectors.values_mut() {
            connector.handle_timeout(now);
        }
        self.finish(now);
    }

    /// Postpones the deadlines of nodes if the daemon was frozen. See [`FROZEN_MIN`].
    fn detect_freeze(&mut self, now: Now) {
        let due = self.topologies.values().filter_map(Topology::poll_timeout).min();
        let delay = due.map_or(Duration::ZERO, |due| now.instant.saturating_duration_since(due));
        if delay >= FROZEN_MIN {
            self.topologies.values_mut().for_each(|topology| topology.skip(delay, now.instant));
        }
    }

    /// Returns the new operations for the connectors, in order, and removes them.
    #[must_use]
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Returns the new events, in order and with consecutive revisions, and removes them.
    #[must_use]
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    /// Returns the current members and topologies.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        Snapshot { revision: self.revision, members: self.members.clone(), topologies: self.statuses.clone() }
    }

    /// Returns the numbers of attempts to connect, by their outcome.
    #[must_use]
    pub fn dials(&self) -> Dials {
        self.connectors.values().fold(self.dials, |dials, connector| dials + connector.dials)
    }

    /// Returns up to [`SOLICITED_MAX`] nodes that are connected as soon as they announce themselves. A
    /// strategy can request this announcement, so that a lost connection does not wait for the next regular
    /// heartbeat.
    #[must_use]
    pub fn solicited(&self) -> BTreeSet<String> {
        self.connectors
            .values()
            .flat_map(Connector::solicited)
            .take(SOLICITED_MAX)
            .map(NodeName::to_string)
            .collect()
    }

    /// Returns the name of the local node.
    #[must_use]
    pub fn local_name(&self) -> Option<&NodeName> {
        self.local.as_ref().map(Node::name)
    }
}

/// Returns a function that decides whether a topology of a connector allows an attempt to connect a node. An
/// answer to the failure detector replaces an announcement, because it proves that the node has the secret.
fn attempt_filter(
    topologies: &BTreeMap<TopologyName, Topology>,
    observations: &BTreeMap<NodeName, Observed>,
    connector: ConnectorId,
    now: Now,
) -> impl Fn(&NodeName, Instant) -> bool {
    move |node, due| {
        let mut own = topologies.values().filter(|topology| topology.spec.connector == Some(connector));
        observations.get(node).is_some_and(Observed::is_available)
            || own.any(|topology| topology.allows_attempt(node, due, now.instant))
    }
}

//! Members of the cluster, the status of topologies, and the snapshot of both.

use std::{fmt, sync::Arc, time::SystemTime};

use imbl::OrdMap;

use crate::{
    attributes::Attributes,
    event::Event,
    explanation::MissingNode,
    name::{NodeName, TopologyName},
    reason::Reason,
};

/// A node that the cluster tracks. It never changes: each change creates a new value.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct Member {
    /// Name of the node.
    pub name: NodeName,
    /// Whether this is the local node.
    #[cfg_attr(feature = "serde", serde(rename = "self"))]
    pub is_self: bool,
    /// State of the member.
    pub state: MemberState,
    /// Number that grows with each restart of the node, if a strategy knows it.
    pub incarnation: Option<u64>,
    /// Addresses in the order of preference.
    pub addresses: Arc<[String]>,
    /// Attributes from all topologies, merged in the order of their names.
    pub attributes: Attributes,
    /// Topologies that report the node.
    pub topologies: Arc<[MemberTopology]>,
    /// Time of the last change of the state.
    #[cfg_attr(feature = "serde", serde(with = "crate::Rfc3339"))]
    pub since: SystemTime,
    /// Reason for the state.
    #[cfg_attr(feature = "serde", serde(flatten, with = "crate::json::ReasonFields"))]
    pub reason: Option<Reason>,
}

/// A topology that reports a member, and the connection there.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct MemberTopology {
    /// Name of the topology.
    pub name: TopologyName,
    /// State of the connection that the connector of the topology makes.
    pub connection: ConnectionState,
    /// Time of the last change of the connection. Without a connector, time of the first report.
    #[cfg_attr(feature = "serde", serde(with = "crate::Rfc3339"))]
    pub since: SystemTime,
    /// Why the connection is not up, or why the member is missing.
    #[cfg_attr(feature = "serde", serde(flatten, with = "crate::json::ReasonFields"))]
    pub reason: Option<Reason>,
    /// Time when the topology removes the member, unless its strategy reports it again.
    #[cfg_attr(feature = "serde", serde(with = "crate::Rfc3339Option"))]
    pub removed_at: Option<SystemTime>,
}

/// State of a member.
///
/// # Examples
///
/// ```
/// use cluster_core::MemberState;
///
/// assert_eq!(MemberState::Up.to_string(), "up");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "snake_case"))]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub enum MemberState {
    /// Reported, but never connected.
    Discovered,
    /// Connected. Without a connector: reported as ready, or sending heartbeats.
    Up,
    /// The connection is lost, and is being made again.
    Down,
    /// The node or a strategy announced that it leaves. It is not connected again.
    Leaving,
}

/// State of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "snake_case"))]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub enum ConnectionState {
    /// The topology has no connector.
    None,
    /// Not connected. An attempt is due.
    Down,
    /// An attempt is in progress.
    Connecting,
    /// Connected.
    Up,
    /// The connection was up, and the connector has restarted and not confirmed it yet.
    Unknown,
}

/// Status of a topology.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct TopologyStatus {
    /// Health of the topology.
    pub health: Health,
    /// Why it is not [`Health::Running`].
    #[cfg_attr(feature = "serde", serde(flatten, with = "crate::json::ReasonFields"))]
    pub reason: Option<Reason>,
    /// Time of the last change of the health.
    #[cfg_attr(feature = "serde", serde(with = "crate::Rfc3339"))]
    pub since: SystemTime,
    /// Whether the nodes of the topology are known: its strategy has answered, or the daemon has restored them. A failure is
    /// not an answer. A change of this value causes no event.
    pub answered: bool,
    /// Milliseconds without a heartbeat after which a node is silent, if the strategy uses heartbeats. A change of this
    /// value causes no event.
    pub heartbeat_timeout_ms: Option<u64>,
    /// Members that the strategy does not report any more, at most [`NAMES_SHOWN_MAX`]. A change of this list causes no event.
    pub missing: Vec<MissingNode>,
    /// Nodes that the connector is connected to although no topology reports them, at most [`NAMES_SHOWN_MAX`]. A
    /// change of this list causes no event.
    pub unmanaged: Vec<NodeName>,
}

/// Maximum number of names in each list of a [`TopologyStatus`].
pub const NAMES_SHOWN_MAX: usize = 100;

/// Health of a topology.
///
/// # Examples
///
/// ```
/// use cluster_core::Health;
///
/// assert_eq!(Health::Denied.as_str(), "denied");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(rename_all = "snake_case"))]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub enum Health {
    /// The strategy has not reported yet.
    Starting,
    /// The strategy works.
    Running,
    /// The strategy or the connector has an error. The last members stay.
    Degraded,
    /// The source rejects the credentials or the permissions. The last members stay.
    Denied,
    /// The strategy has exited and does not restart.
    Stopped,
}

/// Members and topologies at one revision. Cloning is cheap, and a clone never changes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Snapshot {
    /// Revision of the last event that the snapshot includes.
    pub revision: u64,
    /// Members by name.
    pub members: OrdMap<NodeName, Arc<Member>>,
    /// Topologies by name.
    pub topologies: OrdMap<TopologyName, Arc<TopologyStatus>>,
}

impl Snapshot {
    /// Returns the members that are up, including the local node, in the order of their names.
    ///
    /// ```
    /// use std::{sync::Arc, time::SystemTime};
    ///
    /// use cluster_core::{Attributes, Member, MemberState, NodeName, Snapshot};
    ///
    /// let member = |name: &str, state| {
    ///     let name = NodeName::try_new(name).unwrap();
    ///     let (addresses, topologies) = (Arc::default(), Arc::default());
    ///     let (attributes, since) = (Attributes::default(), SystemTime::UNIX_EPOCH);
    ///     let (is_self, incarnation, reason) = (false, None, None);
    ///     Member { name, is_self, state, incarnation, addresses, attributes, topologies, since, reason }
    /// };
    /// let mut snapshot = Snapshot::default();
    /// for member in [member("b@h", MemberState::Up), member("a@h", MemberState::Down)] {
    ///     snapshot.members.insert(member.name.clone(), Arc::new(member));
    /// }
    /// assert_eq!(snapshot.up().map(|member| member.name.as_str()).collect::<Vec<_>>(), ["b@h"]);
    /// ```
    pub fn up(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.members.values().filter(|member| member.state == MemberState::Up)
    }

    /// Returns whether the nodes of all topologies are known. After a start without saved state, members are missing until
    /// then.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.topologies.values().all(|status| status.answered)
    }

    /// Applies the next event. To keep a copy of the members up to date, start from a snapshot and apply each later event.
    ///
    /// # Examples
    ///
    /// ```
    /// # use std::time::{Duration, Instant, SystemTime};
    /// # use cluster_core::{Membership, Node, Now, Report, TopologyName, View};
    /// # use cluster_core::membership::{MembershipOptions, PrunePolicy, TopologySpec};
    /// # let now = Now { instant: Instant::now(), wall: SystemTime::UNIX_EPOCH };
    /// # let later = |seconds| Now { instant: now.instant + Duration::from_secs(seconds), ..now };
    /// # let mut membership = Membership::new(MembershipOptions::default(), now);
    /// # let shop = TopologyName::try_new("shop")?;
    /// # let prune = PrunePolicy::default();
    /// # membership.add_topology(TopologySpec { name: shop.clone(), connector: None, prune, members_max: 3 }, now);
    /// # membership.strategy_started(&shop, now);
    /// # let node = |name| Node::try_new(name);
    /// let mut copy = membership.snapshot();
    /// membership.take_events();
    /// membership.handle_report(&shop, Report::Reset(View::complete([node("a@h")?, node("b@h")?])), now)?;
    /// for event in membership.take_events() {
    ///     copy.apply(&event);
    /// }
    /// assert_eq!(copy, membership.snapshot());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn apply(&mut self, event: &Event) {
        match (&event.node, &event.member) {
            (Some(node), Some(member)) => drop(self.members.insert(node.clone(), Arc::clone(member))),
            (Some(node), None) => drop(self.members.remove(node)),
            (None, _) => match (&event.topology, &event.status) {
                (Some(topology), Some(status)) => {
                    drop(self.topologies.insert(topology.clone(), Arc::clone(status)));
                }
                (Some(topology), None) => drop(self.topologies.remove(topology)),
                (None, _) => {}
            },
        }
        self.revision = event.revision;
    }
}

macro_rules! names {
    ($type:ident { $($variant:ident => $name:literal),+ $(,)? }) => {
        impl $type {
            /// Returns the name in JSON, in logs and on the command line.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $name),+ }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }
    };
}
pub(crate) use names;

names!(MemberState { Discovered => "discovered", Up => "up", Down => "down", Leaving => "leaving" });
names!(ConnectionState {
    None => "none", Down => "down", Connecting => "connecting", Up => "up", Unknown => "unknown",
});
names!(Health {
    Starting => "starting", Running => "running", Degraded => "degraded", Denied => "denied", Stopped => "stopped",
});

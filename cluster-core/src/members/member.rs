//! A cluster member, as the API shows it and the daemon saves it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
    sync::Arc,
    time::SystemTime,
};

use cluster_types::{
    Attributes, DAEMON_ATTRIBUTE, MAINTENANCE_ATTRIBUTE, Node, NodeName, Readiness, Reason, ReasonCode,
    SERVICE_ATTRIBUTE, TopologyName, host_and_port, is_loopback_host, names,
};
use serde::{Deserialize, Serialize};
use typed_builder::TypedBuilder;

use crate::membership::observation::Liveness;

/// A node that the cluster tracks. It never changes: each change creates a new value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Member {
    /// Name of the node.
    pub name: NodeName,
    /// Whether this is the local node.
    #[serde(rename = "self")]
    pub is_self: bool,
    /// State of the member.
    pub state: MemberState,
    /// Number that grows with each restart of the node, if a strategy or the failure detector reports it.
    /// Unlike in SWIM, it is constant while the node runs.
    pub incarnation: Option<u64>,
    /// Addresses in the order of preference: `ip:port`, `host:port`, or a host without a port.
    pub addresses: Arc<[String]>,
    /// Attributes from the node itself and from all topologies. For a key that several have, the node takes precedence,
    /// and then the first topology by name.
    pub attributes: Attributes,
    /// Topologies that report the node.
    pub topologies: Arc<[MemberTopology]>,
    /// Time of the last change of the state.
    #[serde(with = "crate::Rfc3339")]
    pub since: SystemTime,
    /// Why the member is not up.
    #[serde(flatten, with = "crate::members::json::ReasonFields")]
    pub reason: Option<Reason>,
    /// Whether the member is up, or its daemon answers although its application isn't up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemars", schemars(with = "bool"))]
    #[builder(default, setter(skip))]
    pub(crate) answers: Option<bool>,
    /// What the daemon needs to carry on after a restart. This is not part of the API, and may change in any release.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "crate::members::json::is_default")]
    #[cfg_attr(feature = "schemars", schemars(skip))]
    #[builder(default)]
    pub evidence: SavedEvidence,
}

/// Evidence about a member that its other fields do not show. The daemon saves it with the member, and
/// continues with it after a restart. A key with its default is absent.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct SavedEvidence {
    /// Whether this incarnation of the node has answered the failure detector.
    #[serde(skip_serializing_if = "crate::members::json::is_default")]
    pub answered: bool,
    /// Result of the failure detector, while it keeps the member from being up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub liveness: Option<Liveness>,
    /// Readiness in the newest description of the node by itself.
    #[serde(skip_serializing_if = "crate::members::json::is_default")]
    pub readiness: Readiness,
    /// Why the node fails its check, in that description.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Arc<str>>,
    /// Whether a member that is `leaving` has never been up.
    #[serde(skip_serializing_if = "crate::members::json::is_default")]
    pub never_up: bool,
    /// Whether only earlier incarnations have been up. It's only set for a member of a topology with an Erlang connector.
    #[serde(skip_serializing_if = "crate::members::json::is_default")]
    pub restarted_since_up: bool,
    /// Whether the sources of the local node don't list it as ready.
    #[serde(skip_serializing_if = "crate::members::json::is_default")]
    pub unlisted: bool,
    /// The name by which an operator selects the node, if it's one of the daemon's own services.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance: Option<Arc<str>>,
    /// How a strategy has reported that service, if one has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub found: Option<Arc<Found>>,
    /// Keys of the attributes of the local node that were set or removed at run time.
    #[serde(skip_serializing_if = "crate::members::json::is_default")]
    pub runtime_attributes: Arc<[String]>,
    /// What the daemon needs to notice a restart of the draining local application.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain: Option<Arc<SavedDrain>>,
    /// Whether the local node has a hold of its own. If not, its `maintenance` attribute is about the machine's.
    #[serde(skip_serializing_if = "crate::members::json::is_default")]
    pub held: bool,
    /// That hold's name, so that it can follow the node to another port. Releases before 0.4 didn't save it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold_name: Option<Arc<str>>,
    /// Whether the daemon stores that hold elsewhere. If not, this is its only record.
    #[serde(skip_serializing_if = "crate::members::json::is_default")]
    pub hold_is_stored: bool,
    /// IP addresses of the member that the daemon cannot reach, while another path to its machine works.
    #[serde(skip_serializing_if = "crate::members::json::is_default")]
    pub unreachable_hosts: Arc<[IpAddr]>,
    /// The first of the member's IP addresses that the failure detector has heard it at, unless that's its first one anyway.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preferred_host: Option<IpAddr>,
    /// Whether every report of the member is a heartbeat, rather than an entry in a list.
    #[serde(skip_serializing_if = "crate::members::json::is_default")]
    pub heartbeats_only: bool,
    /// Whether the daemon's Erlang connector leaves the node out, because it takes no Erlang connections. Unlike the
    /// other keys, this one is stable on `run --stdio`, where the Elixir package reads it.
    #[serde(rename = "foreign", skip_serializing_if = "crate::members::json::is_default")]
    pub takes_no_erlang: bool,
    /// Present if the addresses and attributes have several origins, or a list reports a failing check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origins: Option<Arc<Origins>>,
}

/// One of the daemon's services, as a strategy has reported it. Together, these are the list that outlasts a restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    /// The name of the table with that strategy.
    pub finder: Arc<str>,
    /// The part of its source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<Arc<str>>,
    /// The reported node.
    pub node: Node,
}

/// Identifies the start of the application that a drain belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SavedDrain {
    /// Inode numbers of the sockets that listen at the application's port.
    pub sockets: BTreeSet<u64>,
    /// Whether the application has ended since, so that its next start ends the drain.
    pub has_ended: bool,
}

/// The parts of a member that come from the lists of its topologies, and those that come from the node itself.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Origins {
    /// Addresses in each list that does not have all addresses of the member.
    pub listed_addresses: BTreeMap<TopologyName, Vec<String>>,
    /// Why the node fails its check, according to each list that says so.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub listed_failures: BTreeMap<TopologyName, String>,
    /// Addresses in the heartbeats of each topology that has heartbeats in place of a list.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub heartbeat_addresses: BTreeMap<TopologyName, Vec<String>>,
    /// Addresses that the node announces.
    pub own_addresses: Vec<String>,
    /// Keys of the attributes that the node announces.
    pub own_attributes: Vec<String>,
}

/// A topology that reports a member, and the connection there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct MemberTopology {
    /// Name of the topology.
    pub name: TopologyName,
    /// State of the connection that the connector of the topology makes.
    pub connection: ConnectionState,
    /// Time of the last change of the connection. Without a connector, time of the first report.
    #[serde(with = "crate::Rfc3339")]
    pub since: SystemTime,
    /// Why the connection is not up, or why the member is missing.
    #[serde(flatten, with = "crate::members::json::ReasonFields")]
    pub reason: Option<Reason>,
    /// Time when the topology removes the member, unless its strategy reports it again.
    #[serde(with = "crate::Rfc3339Option")]
    pub removed_at: Option<SystemTime>,
    /// Readiness according to the source, as far as it affects the state. It is absent if it is `ready`.
    #[serde(default, skip_serializing_if = "crate::members::json::is_default")]
    pub readiness: Readiness,
    /// Whether heartbeats are missing, and neither an answer nor a connection replaces them. It is absent if
    /// it is false.
    #[serde(default, skip_serializing_if = "crate::members::json::is_default")]
    pub silent: bool,
}

/// State of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum MemberState {
    /// The node is reported, and has never been up.
    Discovered,
    /// The node is connected, and passes its check. Without a connector, it answers the failure detector or
    /// sends heartbeats. Without a failure detector, a source that lists it as ready is enough.
    Up,
    /// The node was up before. The reason shows whether its connection, its check or the failure detector
    /// failed.
    Down,
    /// The node or a strategy announced that it leaves. It is not connected again.
    Leaving,
}

/// State of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema), schemars(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum ConnectionState {
    /// The topology has no connector.
    None,
    /// There is no connection, or it follows a short one and has not lasted 10 s yet. Retries keep this
    /// state.
    Down,
    /// The first attempt is due or in flight.
    Connecting,
    /// Connected.
    Up,
    /// The connection was up, and the connector has restarted and not confirmed it yet.
    Unknown,
}

impl Origins {
    /// Whether the node announces an attribute itself.
    pub(crate) fn is_own(&self, key: &str) -> bool {
        self.own_attributes.iter().any(|own| own == key)
    }
}

impl MemberState {
    pub(crate) const ALL: [Self; 4] = [Self::Discovered, Self::Up, Self::Down, Self::Leaving];
}

impl ConnectionState {
    /// Whether the connection leaves no doubt about the member: it is up, or the topology has no connector.
    #[must_use]
    pub fn is_certain(self) -> bool {
        matches!(self, Self::Up | Self::None)
    }
}

impl Member {
    /// Whether the member is up.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.state == MemberState::Up
    }

    /// Whether the daemon runs this node, as its own or as one of its services. Only the daemon itself can tell the latter,
    /// so the API's members don't show it.
    #[doc(hidden)]
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.is_self || self.evidence.instance.is_some()
    }

    /// Returns a local member's name, incarnation, addresses and attributes, without what lists have added to them.
    #[doc(hidden)]
    #[must_use]
    pub fn own_description(&self) -> Node {
        match &self.evidence.origins {
            Some(origins) => self.to_node(&origins.own_addresses, |key| origins.is_own(key)),
            None => self.to_node(&self.addresses, |_| true),
        }
    }

    /// Returns the member as a node with these addresses, and with some of its attributes.
    pub(crate) fn to_node(&self, addresses: &[String], has_attribute: impl Fn(&str) -> bool) -> Node {
        let node = addresses.iter().fold(Node::new(self.name.clone()), |node, at| node.address(at));
        let node = node.with_attributes(self.attributes.iter().filter(|(key, _)| has_attribute(key)));
        match self.incarnation {
            Some(incarnation) => node.with_incarnation(incarnation),
            None => node,
        }
    }

    /// Whether the member is up, and is the local node or has a [certain](ConnectionState::is_certain) connection.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.is_up()
            && (self.is_local() || self.topologies.iter().any(|report| report.connection.is_certain()))
    }

    /// Whether this is another node that is up, and whose connection in a topology is
    /// [certain](ConnectionState::is_certain).
    #[must_use]
    pub fn is_connected_in(&self, topology: &TopologyName) -> bool {
        let is_certain = |report: &MemberTopology| report.name == *topology && report.connection.is_certain();
        self.is_up() && !self.is_self && self.topologies.iter().any(is_certain)
    }

    /// Whether the member is up, or its daemon answers although its application isn't up. Such a member is a *peer*.
    #[must_use]
    pub fn answers(&self) -> bool {
        if let Some(answers) = self.answers {
            return answers;
        }

        if self.is_self || self.is_up() {
            return true;
        }
        if self.evidence.liveness.is_some() {
            return false;
        }

        match self.reason_code() {
            // A member only has these reasons while it shows signs of life, which may be heartbeats.
            Some(ReasonCode::CheckFailed | ReasonCode::Draining) => true,
            Some(ReasonCode::Left | ReasonCode::Unanswered | ReasonCode::Silent) => false,
            // The other reasons come from a source or a connector, and say nothing about the daemon.
            _ => self.evidence.answered,
        }
    }

    /// Returns the member as the HTTP API and hooks show it: with the key `answers`, and without the daemon's private
    /// records.
    #[must_use]
    pub fn published(&self) -> Self {
        Self { answers: Some(self.answers()), evidence: SavedEvidence::default(), ..self.clone() }
    }

    /// Replaces the reason of a local member's failing check with the announced one. The full reason may quote a command's
    /// output, and so a secret.
    #[doc(hidden)]
    #[must_use]
    pub fn without_check_output(&self, reason: Reason) -> Reason {
        match &self.evidence.failure {
            Some(announced) if self.is_local() && reason.code() == Some(ReasonCode::CheckFailed) => {
                reason.map_message(|_| announced.to_string())
            }
            _ => reason,
        }
    }

    /// Returns the stable code of the reason for the state, if there is one.
    #[must_use]
    pub fn reason_code(&self) -> Option<ReasonCode> {
        self.reason.as_ref()?.code()
    }

    /// Returns the addresses. A member without any has the host in its name.
    pub fn addresses_or_host(&self) -> impl Iterator<Item = &str> {
        self.addresses.iter().map(String::as_str).chain(self.addresses.is_empty().then(|| self.name.host()))
    }

    /// Whether a host is in the member's name or in one of its addresses. With a port, that has to match too.
    #[must_use]
    pub fn is_at(&self, address: &str) -> bool {
        let (host, port) = host_and_port(address);
        let mut own = self.addresses.iter().map(|it| host_and_port(it)).chain([(self.name.host(), None)]);
        own.any(|(own_host, own_port)| own_host == host && (port.is_none() || port == own_port))
    }

    /// Whether the member runs on the local machine, which has these host names and addresses apart from loopback.
    ///
    /// Only its name and its first address count.
    #[must_use]
    pub fn is_nearby(&self, local_hosts: &BTreeSet<String>) -> bool {
        let host = self.name.host();
        let address = self.addresses.first().map(|address| host_and_port(address).0);
        // A node on another machine may announce a loopback address by mistake, so only the name counts for that.
        is_loopback_host(host)
            || local_hosts.contains(host)
            || address.is_some_and(|address| local_hosts.contains(address))
    }

    /// Whether the daemon can't reach one of the member's addresses, although another path to its machine works.
    pub(crate) fn is_unreachable_at(&self, address: &str) -> bool {
        let hosts = &self.evidence.unreachable_hosts;
        !hosts.is_empty() && host_and_port(address).0.parse().is_ok_and(|ip| hosts.contains(&ip))
    }

    /// Returns the [DNS labels](dns_label) of the member's name, and of its part before the `@`.
    #[must_use]
    pub fn labels(&self) -> [String; 2] {
        [self.name.as_str(), self.name.basename()].map(dns_label)
    }

    /// Returns the services that the member is an instance of: its attribute `service`, or else each of its topologies.
    pub fn services(&self) -> impl Iterator<Item = &str> {
        let service = self.attributes.get(SERVICE_ATTRIBUTE);
        let topologies = if service.is_some() { &[] } else { &*self.topologies };
        service.into_iter().chain(topologies.iter().map(|topology| topology.name.as_str()))
    }

    /// Returns the node of the daemon that runs this member as one of its services, if one does.
    #[must_use]
    pub fn daemon_node(&self) -> Option<NodeName> {
        self.attributes.get(DAEMON_ATTRIBUTE)?.parse().ok().filter(|daemon| *daemon != self.name)
    }

    /// Whether both members have the same attribute `service`, or both have none.
    #[must_use]
    pub fn has_same_service(&self, other: &Self) -> bool {
        let service = |member: &Self| member.attributes.get(SERVICE_ATTRIBUTE).map(str::to_ascii_lowercase);
        service(self) == service(other)
    }

    /// Whether any of the member's topologies has a connector.
    pub(crate) fn has_connector(&self) -> bool {
        self.topologies.iter().any(|report| report.connection != ConnectionState::None)
    }

    /// Returns the reason for the member's hold, if it's held for maintenance.
    #[must_use]
    pub fn hold(&self) -> Option<&str> {
        self.attributes.get(MAINTENANCE_ATTRIBUTE)
    }

    /// Whether the member is up, or has been.
    #[must_use]
    pub fn has_been_up(&self) -> bool {
        self.state != MemberState::Discovered && !self.evidence.never_up
    }

    /// Whether the daemon has ever reached the member, even if it fails its check.
    ///
    /// With a connector, only a connection counts: a firewall may let the probes pass, but block the application.
    #[must_use]
    pub fn has_been_reached(&self) -> bool {
        let is_connected = self.topologies.iter().any(|report| report.connection == ConnectionState::Up);
        self.has_been_up() || is_connected || (self.evidence.answered && !self.has_connector())
    }

    /// Returns the JSON keys in which this member differs from an older version of it.
    pub(crate) fn changed_since(&self, old: &Self) -> Vec<String> {
        let fields = [
            ("state", self.state != old.state),
            ("reason", self.reason != old.reason),
            ("incarnation", self.incarnation != old.incarnation),
            ("addresses", self.addresses != old.addresses),
            ("topologies", self.topologies != old.topologies),
            ("answers", self.answers() != old.answers()),
        ];
        let mut changed = Vec::new();
        for (key, differs) in fields {
            if differs {
                changed.push(key.to_owned());
            }
        }

        // The old keys matter too, because an attribute may have been removed.
        let keys =
            BTreeSet::from_iter(self.attributes.iter().chain(old.attributes.iter()).map(|(key, _)| key));
        for key in keys {
            if self.attributes.get(key) != old.attributes.get(key) {
                changed.push(format!("attributes.{key}"));
            }
        }
        changed
    }

    /// Returns a copy in the `down` state, with its connections down too.
    pub(crate) fn down(&self, reason: Option<Reason>, wall: SystemTime) -> Self {
        let topologies = self.topologies.iter().map(|report| match report.connection {
            ConnectionState::None | ConnectionState::Down => report.clone(),
            ConnectionState::Connecting | ConnectionState::Up | ConnectionState::Unknown => {
                MemberTopology { connection: ConnectionState::Down, since: wall, ..report.clone() }
            }
        });
        Self {
            state: MemberState::Down,
            since: wall,
            reason,
            topologies: topologies.collect(),
            ..self.clone()
        }
    }

    /// Reuses an older version's allocations for the parts that haven't changed. The event log holds many versions of a
    /// member, and most differ only in their state.
    pub fn share(&mut self, old: &Self) {
        if self.addresses == old.addresses {
            self.addresses = Arc::clone(&old.addresses);
        }
        if self.attributes == old.attributes {
            self.attributes = old.attributes.clone();
        }
        if self.evidence.origins == old.evidence.origins {
            self.evidence.origins.clone_from(&old.evidence.origins);
        }
        if self.topologies == old.topologies {
            self.topologies = Arc::clone(&old.topologies);
        }
    }
}

/// Turns a name into a DNS label: lower case, with a hyphen for any character other than a letter or digit.
#[must_use]
pub fn dns_label(name: &str) -> String {
    name.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' }).collect()
}

names!(MemberState { Discovered => "discovered", Up => "up", Down => "down", Leaving => "leaving" } else Down);
names!(ConnectionState {
    None => "none", Down => "down", Connecting => "connecting", Up => "up", Unknown => "unknown",
} else Down);

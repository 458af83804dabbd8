//! Local node: its state for strategies and connectors, and reports about it.

use std::collections::BTreeMap;

use cluster_core::{Node, NodeName, Reason};
use serde::{Deserialize, Serialize};

use crate::builders::builders;

/// The local node: the node that the daemon runs next to.
///
/// # Examples
///
/// ```
/// use cluster_sdk::LocalNode;
///
/// let local = LocalNode::default().with_name(Some("app@10.0.0.7".parse()?));
/// assert!(local.present, "until a connector reports that it is down");
/// assert!(local.attributes.is_empty());
/// # Ok::<(), cluster_sdk::NameError>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct LocalNode {
    /// Name of the cluster.
    pub cluster: String,
    /// Name of the node, if it is known.
    #[serde(with = "name", skip_serializing_if = "Option::is_none")]
    pub name: Option<NodeName>,
    /// Number that grows with each restart of the node.
    pub incarnation: u64,
    /// Addresses of the node.
    pub addresses: Vec<String>,
    /// Attributes of the node.
    pub attributes: BTreeMap<String, String>,
    /// Whether the node is part of the cluster now. If not, do not announce it. Announce that it leaves
    /// only for [`StopReason::Leave`](crate::StopReason::Leave), because it may return at any time.
    pub present: bool,
    /// Whether the node is draining. Announce it [as leaving](Node::with_leaving), until this is `false`
    /// again.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub leaving: bool,
    /// Why the check of the application fails. Announce the node [with this failure](Node::with_failure).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Whether the failure detector watches all members. Then heartbeats only have to discover nodes, and can
    /// be rare.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub monitored: bool,
    /// Port at which other daemons reach the failure detector, if the daemon runs one. Heartbeats can carry it: see
    /// [`Node::with_daemon`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detector_port: Option<u16>,
}

/// Identity of the local node, reported by a connector with
/// [`TRACKS_LOCAL_NODE`](crate::Connector::TRACKS_LOCAL_NODE).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LocalIdentity {
    /// Name of the node.
    pub name: NodeName,
    /// Number that changes with each restart of the node, such as the creation of a BEAM node. 0 if it is
    /// unknown.
    pub incarnation: u64,
    /// Whether the node continues to run after the daemon stops. If so, strategies do not announce that it
    /// leaves.
    pub outlives_host: bool,
    /// Whether the node has not answered for some seconds, but may continue. With the failure detector, the other
    /// nodes show it as `down`, and keep their connections.
    pub is_frozen: bool,
}

/// State of the local node, reported by a connector.
///
/// # Examples
///
/// ```
/// use cluster_sdk::{
///     Connector, ConnectorContext, LocalIdentity, LocalReport, Node, NodeName, Outcome, Result, testing::TestHost,
/// };
///
/// # use cluster_sdk::{schemars, serde};
/// # #[derive(serde::Deserialize, schemars::JsonSchema)]
/// # #[serde(crate = "cluster_sdk::serde")]
/// # #[schemars(crate = "cluster_sdk::schemars")]
/// # struct Config {}
/// /// Connector that finds out the name of the local node.
/// struct Sidecar;
///
/// impl Connector for Sidecar {
///     const NAME: &'static str = "sidecar";
///     type Config = Config;
///     const TRACKS_LOCAL_NODE: bool = true;
///
///     async fn start(_: Config, ctx: ConnectorContext) -> Result<Self> {
///         ctx.local_up(&LocalIdentity::new("app@10.0.0.7".parse()?, 17).outliving_host());
///         ctx.local_down("it restarts");
///         Ok(Self)
///     }
/// #   async fn connect(&self, _: &Node) -> Outcome { Outcome::Done }
/// #   async fn disconnect(&self, _: &NodeName) -> Outcome { Outcome::Done }
/// }
///
/// let host = TestHost::connector::<Sidecar>(serde_json::json!({}))?;
/// assert!(matches!(host.next_local()?, LocalReport::Up(node) if node.name.as_str() == "app@10.0.0.7"));
/// assert_eq!(host.next_local()?, LocalReport::Down("it restarts".into()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum LocalReport {
    /// The node is part of the cluster.
    Up(LocalIdentity),
    /// The node is not part of the cluster, for this reason.
    Down(Reason),
}

/// JSON form of a [`LocalReport`].
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct LocalReportJson {
    up: bool,
    #[serde(with = "name", skip_serializing_if = "Option::is_none")]
    name: Option<NodeName>,
    incarnation: u64,
    outlives_host: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    frozen: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    reason: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    help: Option<String>,
}

impl Default for LocalNode {
    /// Returns a present node without further information.
    fn default() -> Self {
        Self {
            cluster: String::new(),
            name: None,
            incarnation: 0,
            addresses: Vec::new(),
            attributes: BTreeMap::new(),
            present: true,
            leaving: false,
            failure: None,
            monitored: false,
            detector_port: None,
        }
    }
}

impl LocalNode {
    builders! {
        with_cluster(cluster: String),
        with_name(name: Option<NodeName>),
        with_incarnation(incarnation: u64),
        with_addresses(addresses: Vec<String>),
        with_attributes(attributes: BTreeMap<String, String>),
        with_present(present: bool),
        with_leaving(leaving: bool),
        with_failure(failure: Option<String>),
        with_monitored(monitored: bool),
        with_detector_port(detector_port: Option<u16>),
    }

    /// Returns the node that a strategy must announce now, with its incarnation. Returns `None` while it must
    /// announce nothing, because the node has no name or is not [present](Self::present).
    #[must_use]
    pub fn announcement(&self) -> Option<Node> {
        if !self.present {
            return None;
        }
        Some(self.description()?.with_incarnation(self.incarnation))
    }

    /// Returns the node as other nodes must receive it, without its incarnation. Returns `None` if it has no
    /// name.
    #[must_use]
    pub fn description(&self) -> Option<Node> {
        let node =
            self.addresses.iter().fold(Node::new(self.name.clone()?), |node, address| node.address(address));
        let node =
            node.with_attributes(self.attributes.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        let node = match &self.failure {
            Some(failure) => node.with_failure(failure),
            None => node,
        };
        Some(if self.leaving { node.with_leaving() } else { node })
    }
}

impl LocalIdentity {
    /// Creates the identity of a node that ends with the daemon.
    #[must_use]
    pub fn new(name: NodeName, incarnation: u64) -> Self {
        Self { name, incarnation, outlives_host: false, is_frozen: false }
    }

    /// Sets [`outlives_host`](Self::outlives_host).
    #[must_use]
    pub fn outliving_host(mut self) -> Self {
        self.outlives_host = true;
        self
    }
}

impl LocalReport {
    pub(crate) fn encode(self) -> Vec<u8> {
        let message = match self {
            Self::Up(LocalIdentity { name, incarnation, outlives_host, is_frozen }) => LocalReportJson {
                frozen: is_frozen,
                up: true,
                name: Some(name),
                incarnation,
                outlives_host,
                ..LocalReportJson::default()
            },
            Self::Down(reason) => LocalReportJson {
                reason: reason.message().to_owned(),
                help: reason.help().map(str::to_owned),
                ..LocalReportJson::default()
            },
        };
        serde_json::to_vec(&message).unwrap_or_default()
    }

    /// Returns `None` for invalid JSON, and for a node without a valid name.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let LocalReportJson { up, name, incarnation, outlives_host, frozen, reason, help } =
            serde_json::from_slice(bytes).ok()?;
        if up {
            Some(Self::Up(LocalIdentity { name: name?, incarnation, outlives_host, is_frozen: frozen }))
        } else {
            let reason = Reason::from(reason);
            Some(Self::Down(match help {
                Some(help) => reason.with_help(help),
                None => reason,
            }))
        }
    }
}

mod name {
    //! `cluster_core` does not depend on serde.

    use cluster_core::NodeName;
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

    pub(super) fn serialize<S: Serializer>(
        name: &Option<NodeName>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        name.as_ref().map(NodeName::as_str).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<NodeName>, D::Error> {
        let name = Option::<String>::deserialize(deserializer)?;
        name.map(|name| NodeName::try_new(&name).map_err(D::Error::custom)).transpose()
    }
}

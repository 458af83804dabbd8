//! The local node's state as strategies and connectors see it, and their reports about it.

use std::{collections::BTreeMap, net::IpAddr};

use serde::{Deserialize, Serialize};

use crate::{Node, NodeName, Reason};

/// The local node, which is the one that the daemon runs alongside.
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
    /// The cluster's name.
    pub cluster: String,
    /// The node's name, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<NodeName>,
    /// A number that grows each time the node restarts.
    pub incarnation: u64,
    /// The node's addresses.
    pub addresses: Vec<String>,
    /// The node's attributes.
    pub attributes: BTreeMap<String, String>,
    /// Whether the node is currently part of the cluster. If it isn't, don't announce it.
    ///
    /// It may come back at any time, so only announce that it is leaving on
    /// [`StopReason::Leave`](crate::StopReason::Leave).
    pub present: bool,
    /// Whether the node is draining. While it is, announce it [as leaving](Node::with_leaving).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub leaving: bool,
    /// Why the application's health check is failing. Announce the node [with this failure](Node::with_failure).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Whether the failure detector is watching all members. If so, heartbeats are only needed for
    /// discovery, and can be infrequent. Having a detector isn't enough for that, because the members' secrets may differ.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub monitored: bool,
    /// The port on which other daemons can reach the failure detector, if this daemon runs one. Heartbeats can carry
    /// it; see [`Node::with_daemon`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detector_port: Option<u16>,
    /// The address that `interface` in `[node]` selects, if that is set. Multicast should use its network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interface: Option<IpAddr>,
}

/// The local node's identity, as reported by a connector that sets
/// `TRACKS_LOCAL_NODE`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LocalIdentity {
    /// The node's name.
    pub name: NodeName,
    /// A number that changes each time the node restarts, such as a BEAM node's `creation`, or 0 if unknown.
    pub incarnation: u64,
    /// Whether the node keeps running after the daemon stops. If so, strategies don't announce that it is leaving.
    pub outlives_host: bool,
    /// Whether the node has been unresponsive for a few seconds but may resume. With the failure detector enabled,
    /// other nodes show it as `down` but keep their connections to it.
    pub is_frozen: bool,
}

/// The local node's state, as reported by a connector.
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

impl Default for LocalNode {
    /// Returns a node that is present, but about which nothing else is known.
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
            interface: None,
        }
    }
}

impl LocalNode {
    crate::builders! {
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
        with_interface(interface: Option<IpAddr>),
    }

    /// Returns the node that a strategy should announce right now, including its incarnation.
    ///
    /// Returns `None` if the node has no name or isn't [present](Self::present), in which case nothing
    /// should be announced.
    #[must_use]
    pub fn announcement(&self) -> Option<Node> {
        if !self.present {
            return None;
        }
        Some(self.description()?.with_incarnation(self.incarnation))
    }

    /// Returns the node as other nodes should see it, without its incarnation. Returns `None` if it has no name.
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
    /// Creates the identity of a node that exits along with the daemon.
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

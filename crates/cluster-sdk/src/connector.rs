//! Trait for connectors, and their context.

use std::{
    fmt,
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use anyhow::Result;
use cluster_core::{Node, NodeList, NodeName, Reason};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use crate::{
    abi::{host_client::HostClient, table::OperationCode},
    config::ConfigError,
    context::{Context, StopReason},
    diagnosis::Check,
    local::{LocalIdentity, LocalNode, LocalReport},
};

/// Plugin that connects and disconnects nodes. The methods are those of libcluster: `connect`, `disconnect`
/// and `list_nodes`.
///
/// Operations run concurrently on one thread, so `Cell` and `RefCell` are sufficient for shared state. If an
/// operation exceeds its deadline (`opts.deadline`, by default 5 s) or panics, its future is dropped, and it
/// fails. Report connections that open or close without a
/// request through the [`ConnectorContext`].
///
/// ```
/// use cluster_sdk::{Connector, ConnectorContext, Node, NodeName, Outcome, Result, schemars, serde};
///
/// #[derive(serde::Deserialize, schemars::JsonSchema)]
/// #[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
/// #[schemars(crate = "cluster_sdk::schemars")]
/// struct Config {}
///
/// struct LogConnector;
///
/// impl Connector for LogConnector {
///     const NAME: &'static str = "log";
///     type Config = Config;
///
///     async fn start(_config: Config, _ctx: ConnectorContext) -> Result<Self> {
///         Ok(Self)
///     }
///     async fn connect(&self, node: &Node) -> Outcome {
///         tracing::info!(node = %node.name(), "connect");
///         Outcome::Done
///     }
///     async fn disconnect(&self, node: &NodeName) -> Outcome {
///         tracing::info!(%node, "disconnect");
///         Outcome::Done
///     }
/// }
/// cluster_sdk::plugin!(connectors: [LogConnector]);
/// ```
pub trait Connector: Sized + 'static {
    /// Name in the configuration: `connect = { NAME = { … } }`. Allowed are lower case letters, digits, `-`
    /// and `_`.
    const NAME: &'static str;
    /// Options of the connector. Users see the doc comments of the type and its fields.
    type Config: DeserializeOwned + JsonSchema;
    /// Whether connections stay open after the connector ends, such as connections between BEAM nodes.
    /// The daemon trusts such connections: a member is up immediately, even if its last connection was short.
    const CONNECTIONS_PERSIST: bool = false;
    /// Whether the connector connects by address. If so, a change of a node's addresses causes a new
    /// connection.
    const USES_ADDRESSES: bool = false;
    /// Whether the connector reports the state of the local node with [`ConnectorContext::local_up`]. Until
    /// then, the local node is not announced.
    const TRACKS_LOCAL_NODE: bool = false;

    /// Returns errors of a config that its types cannot express.
    #[must_use]
    fn validate(config: &Self::Config, local: &LocalNode) -> Vec<ConfigError> {
        let _: (&Self::Config, &LocalNode) = (config, local);
        Vec::new()
    }

    /// Starts the connector.
    ///
    /// # Errors
    /// An error ends this instance. The daemon restarts it with exponential backoff.
    fn start(config: Self::Config, ctx: ConnectorContext) -> impl Future<Output = Result<Self>>;

    /// Connects to a node. If the connection exists, the result is [`Outcome::Done`].
    fn connect(&self, node: &Node) -> impl Future<Output = Outcome>;

    /// Disconnects from a node. If there is no connection, the result is [`Outcome::Done`]. Return
    /// [`Outcome::Retained`] if the connection must stay: the daemon then does not repeat the request.
    fn disconnect(&self, node: &NodeName) -> impl Future<Output = Outcome>;

    /// Returns the names of all connected nodes, or `None` if the connector cannot list them.
    ///
    /// # Errors
    /// The connections cannot be read completely. Do not return a part of them: the daemon would treat the
    /// others as closed.
    fn list(&self) -> impl Future<Output = Result<Option<Vec<NodeName>>>> {
        std::future::ready(Ok(None))
    }

    /// Returns checks for `cluster-host doctor` that explain why a node is not connected. Without a node, the
    /// checks are about the requirements of all connections. Return the basic checks first.
    ///
    /// This function runs instead of [`Connector::start`], for a few seconds. Another instance may be
    /// running: do not use its port or its node name, and close all connections.
    ///
    /// ```
    /// # use cluster_sdk::{Node, Check};
    /// async fn dial(node: &Node) -> Vec<Check> {
    ///     let Some(address) = node.addresses().next() else {
    ///         return vec![Check::fail("address", "the node has no address", "set [node].addresses")];
    ///     };
    ///     vec![match tokio::net::TcpStream::connect(address).await {
    ///         Ok(_) => Check::pass("tcp", format!("{address} accepts connections")),
    ///         Err(err) => Check::fail("tcp", format!("{address}: {err}"), "start the service"),
    ///     }]
    /// }
    /// ```
    fn diagnose(
        config: &Self::Config,
        node: Option<&Node>,
        local: &LocalNode,
    ) -> impl Future<Output = Vec<Check>> {
        let _: (&Self::Config, Option<&Node>, &LocalNode) = (config, node, local);
        std::future::ready(Vec::new())
    }

    /// Stops the connector. Before this call, all operations have ended. Return before the deadline of the
    /// stop.
    fn stop(&self) -> impl Future<Output = ()> {
        std::future::ready(())
    }
}

/// Result of an operation. The reasons are shown to users.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The operation succeeded.
    Done,
    /// The operation failed. The daemon retries it with exponential backoff.
    Unreachable(Reason),
    /// The local node cannot make connections at the moment, as when `Node.connect/1` of Elixir returns
    /// `:ignored`.
    NotPartOfNetwork(Reason),
    /// Only for a disconnect: the connector does not close the connection. It stays until it ends on its own.
    Retained(Reason),
}

/// Operation of a connector.
///
/// # Examples
///
/// ```
/// use cluster_sdk::{Node, Operation};
///
/// let operation = Operation::Connect(Node::try_new("a@10.0.0.7")?.address("10.0.0.7:9000"));
/// let (kind, record) = operation.encode();
/// assert_eq!(Operation::decode(kind, &record), Some(operation));
/// assert_eq!(Operation::decode(kind, b"nonsense"), None);
/// # Ok::<(), cluster_sdk::NodeError>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Connect to a node.
    Connect(Node),
    /// Disconnect from a node.
    Disconnect(NodeName),
    /// List all connections.
    List,
}

/// Handle to the daemon for a [`Connector`]. Clones are cheap.
///
/// ```
/// use cluster_sdk::{Connector, ConnectorContext, Node, NodeName, Outcome, Result, testing::TestHost};
///
/// # use cluster_sdk::{schemars, serde};
/// # #[derive(serde::Deserialize, schemars::JsonSchema)]
/// # #[serde(crate = "cluster_sdk::serde")]
/// # #[schemars(crate = "cluster_sdk::schemars")]
/// # struct Config {}
/// /// Closes each connection immediately.
/// struct Fragile(ConnectorContext);
///
/// impl Connector for Fragile {
///     const NAME: &'static str = "fragile";
///     type Config = Config;
///
///     async fn start(_: Config, ctx: ConnectorContext) -> Result<Self> {
///         ctx.available();
///         Ok(Self(ctx))
///     }
///
///     async fn connect(&self, node: &Node) -> Outcome {
///         self.0.count("made", 1);
///         self.0.connection_up(node.name());
///         self.0.connection_down(node.name(), "the other node closed the connection");
///         Outcome::Done
///     }
///
///     async fn disconnect(&self, _: &NodeName) -> Outcome {
///         Outcome::Done
///     }
/// }
///
/// let host = TestHost::connector::<Fragile>(serde_json::json!({}))?;
/// let connect = cluster_sdk::Operation::Connect(Node::try_new("a@h")?);
/// assert_eq!(host.perform(&connect)?, cluster_sdk::host::OperationOutcome::Done);
/// host.stop()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct ConnectorContext {
    context: Context,
    /// Generation of the connections that this context reports.
    generation: u64,
    newest: Arc<AtomicU64>,
}

impl Operation {
    /// Returns the arguments of `submit` in the ABI: the code, and the node as [`Node::encode`] writes it.
    #[must_use]
    pub fn encode(&self) -> (OperationCode, Vec<u8>) {
        let mut record = Vec::new();
        match self {
            Self::Connect(node) => {
                node.encode(&mut record);
                (OperationCode::CONNECT, record)
            }
            Self::Disconnect(name) => {
                Node::new(name.clone()).encode(&mut record);
                (OperationCode::DISCONNECT, record)
            }
            Self::List => (OperationCode::LIST, record),
        }
    }

    /// Returns the operation for a code and a record of the ABI, if they are valid.
    #[must_use]
    pub fn decode(kind: OperationCode, record: &[u8]) -> Option<Self> {
        if kind == OperationCode::LIST {
            return Some(Self::List);
        }
        let list = NodeList::parse(record.to_vec()).ok()?;
        let node = list.iter().next()?.to_node().ok()?;
        match kind {
            OperationCode::CONNECT => Some(Self::Connect(node)),
            OperationCode::DISCONNECT => Some(Self::Disconnect(node.name().clone())),
            _ => None,
        }
    }
}

impl ConnectorContext {
    pub(crate) fn new(context: Context) -> Self {
        Self { context, generation: 0, newest: Arc::default() }
    }

    pub(crate) fn host(&self) -> &HostClient {
        &self.context.shared().host
    }

    pub(crate) fn newest_generation(&self) -> u64 {
        self.newest.load(Ordering::SeqCst)
    }

    /// Returns the name of the topology. If several topologies share the connector, it is the first one.
    #[must_use]
    pub fn topology(&self) -> &str {
        self.context.topology()
    }

    /// Same as [`Context::local`].
    #[must_use]
    pub fn local(&self) -> LocalNode {
        self.context.local()
    }

    /// Same as [`Context::local_changed`].
    pub async fn local_changed(&self) {
        self.context.local_changed().await;
    }

    /// Reports that a connection was opened without a request.
    pub fn connection_up(&self, node: &NodeName) {
        self.host().connection(self.generation, node, Ok(()));
    }

    /// Reports that a connection was closed.
    pub fn connection_down(&self, node: &NodeName, reason: impl Into<Reason>) {
        self.host().connection(self.generation, node, Err(&reason.into()));
    }

    /// Reports the complete list of connections. All other nodes are disconnected.
    pub fn set_connections(&self, nodes: &[NodeName]) {
        self.host().connections(self.generation, nodes);
    }

    /// Discards all connections, for example after a restart of the node that owned them. Returns the context
    /// for new connections. Reports through older contexts are ignored from now on, so a late report about an
    /// old connection has no effect.
    ///
    /// # Examples
    ///
    /// ```
    /// use cluster_sdk::{Connector, ConnectorContext, Node, NodeName, Outcome, Result, testing::TestHost};
    ///
    /// # use cluster_sdk::{schemars, serde};
    /// # #[derive(serde::Deserialize, schemars::JsonSchema)]
    /// # #[serde(crate = "cluster_sdk::serde")]
    /// # #[schemars(crate = "cluster_sdk::schemars")]
    /// # struct Config {}
    /// struct Restarted;
    ///
    /// impl Connector for Restarted {
    ///     const NAME: &'static str = "restarted";
    ///     type Config = Config;
    ///
    ///     async fn start(_: Config, old: ConnectorContext) -> Result<Self> {
    ///         let new = old.new_generation();
    ///         new.connection_up(&"a@h".parse()?);
    ///         // Ignored: the connection belongs to the old generation.
    ///         old.connection_down(&"a@h".parse()?, "closed");
    ///         new.connection_up(&"b@h".parse()?);
    ///         Ok(Self)
    ///     }
    /// #   async fn connect(&self, _: &Node) -> Outcome { Outcome::Done }
    /// #   async fn disconnect(&self, _: &NodeName) -> Outcome { Outcome::Done }
    /// }
    ///
    /// let host = TestHost::connector::<Restarted>(serde_json::json!({}))?;
    /// host.wait_for_connections(|up| up.iter().map(NodeName::as_str).eq(["a@h", "b@h"]))?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use = "only the returned context reports the new connections"]
    pub fn new_generation(&self) -> Self {
        let generation = self.newest.fetch_add(1, Ordering::SeqCst).wrapping_add(1);
        let new = Self { context: self.context.clone(), generation, newest: Arc::clone(&self.newest) };
        new.set_connections(&[]);
        new
    }

    /// Reports that the connector cannot connect to any node. The daemon waits for
    /// [`ConnectorContext::available`].
    pub fn unavailable(&self, reason: impl Into<Reason>) {
        self.host().availability(Err(&reason.into()));
    }

    /// Reports that the connector can connect to nodes again.
    pub fn available(&self) {
        self.host().availability(Ok(()));
    }

    /// Reports that the local node is part of the cluster, and its identity. For connectors with
    /// [`Connector::TRACKS_LOCAL_NODE`].
    pub fn local_up(&self, node: &LocalIdentity) {
        self.host().local(LocalReport::Up(node.clone()));
    }

    /// Reports that the local node is down. It is not announced as leaving, because it may return at any
    /// time.
    pub fn local_down(&self, reason: impl Into<Reason>) {
        self.host().local(LocalReport::Down(reason.into()));
    }

    /// Same as [`Context::healthy`].
    pub fn healthy(&self) {
        self.context.healthy();
    }

    /// Same as [`Context::degraded`].
    pub fn degraded(&self, reason: impl Into<Reason>) {
        self.context.degraded(reason);
    }

    /// Same as [`Context::denied`].
    pub fn denied(&self, reason: impl Into<Reason>) {
        self.context.denied(reason);
    }

    /// Same as [`Context::count`].
    pub fn count(&self, counter: &'static str, add: u64) {
        self.context.count(counter, add);
    }

    /// Returns the reason for the stop, for [`Connector::stop`]. Before the stop, returns `None`.
    #[must_use]
    pub fn stop_reason(&self) -> Option<StopReason> {
        self.context.shared().stop.borrow().map(|stop| stop.reason)
    }
}

impl fmt::Debug for ConnectorContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectorContext")
            .field("topology", &self.topology())
            .field("generation", &self.generation)
            .finish_non_exhaustive()
    }
}

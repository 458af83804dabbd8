//! The connector trait and its context.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use anyhow::Result;
use cluster_types::{LocalIdentity, LocalNode, LocalReport, StopReason};
use cluster_types::{Node, NodeName, Reason};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use super::{context::Context, diagnosis::Check, host_client::HostClient};
use crate::options::config::ConfigError;

/// Connects and disconnects nodes. The methods mirror libcluster's `connect`, `disconnect` and `list_nodes`.
///
/// Operations run concurrently on a single thread, so `Cell` and `RefCell` are enough for shared state. If an operation
/// panics or misses its deadline (`opts.deadline`, 5 s by default), its future is dropped and the operation fails. When
/// a connection opens or closes without the daemon asking, report it through the [`ConnectorContext`].
///
/// Never hold a `RefCell` borrow across an `await`, because another operation may run in the meantime.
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
#[expect(unused_variables, reason = "the default methods name their arguments for implementors")]
pub trait Connector: Sized + 'static {
    /// The name that selects this connector in the configuration: `connect = { NAME = { … } }`. It may contain
    /// lowercase letters, digits, `-` and `_`.
    const NAME: &'static str;
    /// The connector's options. The doc comments on this type and its fields are shown to users.
    type Config: DeserializeOwned + JsonSchema;
    /// Whether connections stay open after the connector exits, as those between BEAM nodes do.
    ///
    /// The daemon trusts such connections: a member counts as up immediately, even if its last connection
    /// was short-lived.
    const CONNECTIONS_PERSIST: bool = false;
    /// Whether the connector connects by address. If so, a node is reconnected when it loses an address that it was
    /// dialed with. That doesn't cover inbound connections, or those from before the daemon started.
    const USES_ADDRESSES: bool = false;
    /// The attributes that the connector connects by, such as a public key. If one of them changes, the node is
    /// disconnected and connected again. A change of any other attribute doesn't affect its connection.
    const USES_ATTRIBUTES: &'static [&'static str] = &[];
    /// Whether the connector reports the local node's state with [`ConnectorContext::local_up`]. If so, the local node
    /// isn't announced until that call.
    const TRACKS_LOCAL_NODE: bool = false;
    /// Whether the connector implements [`Connector::disconnect_if_dead`].
    const DISCONNECTS_DEAD_NODES: bool = false;
    /// Whether a connection stays open when the failure detector loses contact with its machine.
    ///
    /// By default, the daemon calls [`Connector::disconnect`] as soon as that happens, and reconnects the node later. Set
    /// this if closing a connection costs more than waiting for it to time out, as between BEAM nodes. To leave the choice to
    /// users, give your config the boolean option `keep_unreachable` instead.
    ///
    /// If you keep such connections, you have to close the dead ones yourself, with a timeout or in
    /// [`Connector::disconnect_if_dead`].
    const KEEPS_UNREACHABLE: bool = false;
    /// Whether the connections are those of Erlang distribution. If so, members that say they take none aren't dialed.
    const IS_ERLANG: bool = false;

    /// Checks the config for errors that its types can't rule out.
    #[must_use]
    fn validate(config: &Self::Config, local: &LocalNode) -> Vec<ConfigError> {
        Vec::new()
    }

    /// Starts the connector.
    ///
    /// # Errors
    /// Returning an error ends this instance, and the daemon restarts it with exponential backoff.
    fn start(config: Self::Config, ctx: ConnectorContext) -> impl Future<Output = Result<Self>>;

    /// Connects to a node. Return [`Outcome::Done`] if it is already connected.
    ///
    /// The node has the member's addresses, attributes and incarnation. The other methods only use names, so if your
    /// connections [persist](Connector::CONNECTIONS_PERSIST), save whatever else you need to find them after a restart.
    fn connect(&self, node: &Node) -> impl Future<Output = Outcome>;

    /// Disconnects from a node. Return [`Outcome::Done`] if it isn't connected.
    ///
    /// The daemon also calls this for machines that are unreachable, so don't wait for a reply from the other end.
    ///
    /// If the connection has to stay open, return [`Outcome::Retained`] and the daemon won't ask again.
    fn disconnect(&self, node: &NodeName) -> impl Future<Output = Outcome>;

    /// Checks whether a node's machine is dead. If so, closes the connection and reports that with
    /// [`ConnectorContext::connection_down`]. For connectors that set [`Connector::DISCONNECTS_DEAD_NODES`].
    ///
    /// The daemon calls this as soon as its sources drop a connected node, which is well before
    /// [`Connector::disconnect`]. It calls again half a second after each check, until the node is listed again or the
    /// connection ends, and also after [`Outcome::Retained`]. The calls pause while the local node is leaving.
    fn disconnect_if_dead(&self, node: &NodeName) -> impl Future<Output = ()> {
        std::future::ready(())
    }

    /// Returns the names of all connected nodes, or `None` if the connector cannot list them.
    ///
    /// List only live connections, because the daemon takes each one as proof that its node is running.
    ///
    /// # Errors
    /// Return an error if you can't read the whole list. Don't return part of it, or the daemon will treat the missing
    /// connections as closed.
    fn list(&self) -> impl Future<Output = Result<Option<Vec<NodeName>>>> {
        std::future::ready(Ok(None))
    }

    /// Returns checks that help `cluster-host doctor` explain why a node isn't connected.
    ///
    /// If `node` is `None`, check what every connection needs. Put the most basic checks first.
    ///
    /// This runs instead of [`Connector::start`], and has a few seconds to finish. Another instance may be running at
    /// the same time, so don't use its port or node name, and close any connections that you open.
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
        std::future::ready(Vec::new())
    }

    /// Stops the connector. By this point, every operation has finished or been cancelled. Return before the grace
    /// period runs out.
    fn stop(&self) -> impl Future<Output = ()> {
        std::future::ready(())
    }
}

/// The result of a connector operation. Any reason is shown to users.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The operation succeeded.
    Done,
    /// The operation failed. The daemon retries it with exponential backoff.
    Unreachable(Reason),
    /// The local node can't make connections right now, like when Elixir's `Node.connect/1` returns `:ignored`.
    NotPartOfNetwork(Reason),
    /// The connector is keeping the connection open until it closes on its own. Only valid for a disconnect.
    Retained(Reason),
}

/// A [`Connector`]'s handle to the daemon. It is cheap to clone.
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
    /// The generation of connections that this context reports on.
    generation: u64,
    newest: Arc<AtomicU64>,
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

    /// Returns the name under which the daemon logs this instance, such as `connector tcp`. It doesn't identify a
    /// topology, because several can share a connector.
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

    /// Reports a connection that opened without the daemon asking for it.
    pub fn connection_up(&self, node: &NodeName) {
        self.host().connection(self.generation, node, Ok(()));
    }

    /// Reports that a connection was closed.
    pub fn connection_down(&self, node: &NodeName, reason: impl Into<Reason>) {
        self.host().connection(self.generation, node, Err(&reason.into()));
    }

    /// Reports the complete list of connections. Any node that isn't listed counts as disconnected.
    pub fn set_connections(&self, nodes: &[NodeName]) {
        self.host().connections(self.generation, nodes);
    }

    /// Discards all connections and returns the context for reporting new ones.
    ///
    /// Call this when the node that owned the connections restarts, for example. From then on, what older contexts
    /// report about connections is ignored, so late news does no harm. Their reports about the local node still count.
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

    /// Reports that the connector can't connect to any node. The daemon stops asking it to connect or disconnect
    /// until you call [`ConnectorContext::available`].
    pub fn unavailable(&self, reason: impl Into<Reason>) {
        self.host().availability(Err(&reason.into()));
    }

    /// Reports that the connector can connect to nodes again.
    pub fn available(&self) {
        self.host().availability(Ok(()));
    }

    /// Reports that the local node is part of the cluster, along with its identity. For connectors that set
    /// [`Connector::TRACKS_LOCAL_NODE`].
    pub fn local_up(&self, node: &LocalIdentity) {
        self.host().local(LocalReport::Up(node.clone()));
    }

    /// Reports that the local node is down. It isn't announced as leaving, since it may come back at any time.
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

    /// Returns why the connector is stopping, or `None` if it isn't. Useful in [`Connector::stop`].
    ///
    /// For a connector, `Restart` means that the daemon keeps running, and replaces or removes it. A connector
    /// that stops because the daemon exits gets `Leave`, even if the local node stays.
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

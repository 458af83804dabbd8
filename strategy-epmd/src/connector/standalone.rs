//! Mode `standalone`: `cluster-host` is itself a hidden Erlang node, and has the connections.

mod acceptor;
mod connections;
mod registration;

use std::{
    cell::RefCell,
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    rc::Rc,
    time::Duration,
};

use cluster_sdk::{ConnectorContext, NodeName, Outcome, Reason, Result, anyhow::Context as _};
use tokio::{
    net::TcpListener,
    sync::watch,
    task::{AbortHandle, spawn_local},
    time::timeout,
};

use self::connections::{ConnectionAttempt, Connections};
use super::{config::ErlangConfig, probe};
use crate::dist::{
    connection::{self, ConnectionEvent, Events, Stream, TickTime},
    dial::{DialError, DialedNode, Dialer},
    handshake::{HandshakeError, Hello, Name},
    responder,
};

/// Time limit of a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// Time limit for the connection of a node that prefers its own attempt.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(4);

/// Connector in this mode.
pub(super) struct Standalone {
    shared: Rc<StandaloneState>,
    tasks: Vec<AbortHandle>,
}

/// State that operations, the listener and the connections share.
struct StandaloneState {
    config: ErlangConfig,
    name: NodeName,
    dialer: Dialer,
    ctx: ConnectorContext,
    tick_time: TickTime,
    connections: RefCell<Connections>,
    node_state: watch::Sender<NodeState>,
}

/// State of `cluster-host` as an Erlang node.
#[derive(Debug, Clone, PartialEq, Eq)]
enum NodeState {
    /// The registration is in progress. Operations wait for its result.
    Starting,
    /// The node is registered, with this creation. It stays in this state if epmd restarts.
    Registered { creation: u32 },
    /// The node cannot be registered, for this reason.
    Failed(Reason),
}

impl Standalone {
    pub(super) fn start(config: ErlangConfig, ctx: ConnectorContext) -> Result<Self> {
        let name = ctx.local().name.context("mode = \"standalone\" requires [node].name")?;
        let listener = listen(&config, &name)?;
        let port = listener.local_addr().context("reading the port of the listener")?.port();
        let shared = Rc::new(StandaloneState {
            dialer: config.dialer(),
            tick_time: TickTime::new(config.net_ticktime.get()),
            connections: RefCell::new(Connections::new(name.clone())),
            node_state: watch::Sender::new(NodeState::Starting),
            config,
            name,
            ctx,
        });
        // Connections of an earlier instance no longer exist.
        shared.ctx.set_connections(&[]);
        let registration = spawn_local(registration::run(Rc::clone(&shared), port)).abort_handle();
        let acceptor = spawn_local(acceptor::accept(Rc::clone(&shared), listener)).abort_handle();
        Ok(Self { shared, tasks: vec![registration, acceptor] })
    }

    pub(super) async fn connect(&self, node: &NodeName) -> Outcome {
        let shared = &self.shared;
        if let Some(reason) = probe::mismatch(&shared.name, node) {
            return Outcome::Unreachable(reason.into());
        }
        if shared.connections.borrow().is_connected(node) {
            return Outcome::Done;
        }
        let creation = match shared.registered().await {
            Ok(creation) => creation,
            Err(reason) => return Outcome::NotPartOfNetwork(reason),
        };
        // If the other node connects at the same time, the attempt of the node with the greater name is used.
        let mut attempt = ConnectionAttempt::begin(&shared.connections, node);
        let result = tokio::select! {
            biased;
            () = attempt.replaced() => Ok(()),
            outcome = shared.dial(node, creation) => outcome,
        };
        match result {
            Ok(()) if timeout(ARRIVAL_TIMEOUT, attempt.connected()).await.is_ok() => Outcome::Done,
            Ok(()) => Outcome::Unreachable(
                "the node announced its own connection attempt, which did not arrive; or it has the name of this node".into(),
            ),
            Err(reason) => Outcome::Unreachable(reason),
        }
    }

    pub(super) fn disconnect(&self, node: &NodeName) -> Outcome {
        self.shared.connections.borrow_mut().remove(node, None);
        Outcome::Done
    }

    pub(super) fn list(&self) -> Vec<NodeName> {
        self.shared.connections.borrow().names()
    }

    pub(super) fn stop(&self) {
        self.tasks.iter().for_each(AbortHandle::abort);
        self.shared.connections.borrow_mut().clear();
    }
}

impl StandaloneState {
    /// Waits for the result of the registration. Returns the creation of this node.
    async fn registered(&self) -> Result<u32, Reason> {
        let mut node_state = self.node_state.subscribe();
        let result = node_state.wait_for(|node_state| *node_state != NodeState::Starting).await;
        match result.map(|node_state| node_state.clone()) {
            Ok(NodeState::Registered { creation }) => Ok(creation),
            Ok(NodeState::Failed(reason)) => Err(reason),
            Ok(NodeState::Starting) | Err(_) => Err("the connector is stopping".into()),
        }
    }

    /// Returns the creation of this node if it is registered.
    fn creation(&self) -> Option<u32> {
        match *self.node_state.borrow() {
            NodeState::Registered { creation } => Some(creation),
            NodeState::Starting | NodeState::Failed(_) => None,
        }
    }

    /// Connects to a node. On success, the connection exists, or the other node uses its own attempt.
    async fn dial(self: &Rc<Self>, node: &NodeName, creation: u32) -> Result<(), Reason> {
        let cookie = self.config.cookie().read().map_err(|error| error.reason())?.cookie;
        let name = Name::Static { name: self.name.as_str(), creation };
        let hello = Hello { name, cookie: cookie.reveal() };
        match self.dialer.dial(node, hello, CONNECT_TIMEOUT).await {
            Ok(DialedNode { stream, .. }) => {
                self.add_connection(node, stream);
                Ok(())
            }
            Err(DialError::Handshake { source: HandshakeError::Nok, .. }) => Ok(()),
            Err(error) => Err(probe::reason_with_names(&error, &self.dialer, node, |_| false).await.into()),
        }
    }

    /// Adds an established connection.
    fn add_connection(self: &Rc<Self>, node: &NodeName, stream: impl Stream + 'static) {
        let (writer, events) = connection::start(stream, self.tick_time.clone());
        let serial = self.connections.borrow_mut().insert(node, writer);
        self.ctx.connection_up(node);
        spawn_local(handle_events(Rc::clone(self), node.clone(), serial, events));
    }
}

/// Answers the requests of a node until the connection ends.
async fn handle_events(shared: Rc<StandaloneState>, node: NodeName, serial: u64, mut events: Events) {
    while let Some(word) = events.recv().await {
        match word {
            ConnectionEvent::Message(control, payload) => {
                if let Some((control, payload)) = responder::respond(&control, payload.as_ref()) {
                    // A closed connection reports its end itself.
                    let _result = shared.connections.borrow().send(&node, serial, &control, payload.as_ref());
                }
            }
            ConnectionEvent::Closed(reason) => {
                if shared.connections.borrow_mut().remove(&node, Some(serial)) {
                    shared.ctx.connection_down(&node, reason);
                }
            }
        }
    }
}

/// Opens the port for other nodes.
fn listen(config: &ErlangConfig, name: &NodeName) -> Result<TcpListener> {
    let address = config.listen.or_else(|| name.host().parse().ok());
    let address =
        SocketAddr::new(address.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)), config.port.unwrap_or(0));
    let listener = std::net::TcpListener::bind(address);
    let listener = listener.with_context(|| format!("listening on {address} for Erlang nodes"))?;
    listener.set_nonblocking(true).context("setting up the listener")?;
    TcpListener::from_std(listener).context("setting up the listener")
}

impl fmt::Debug for Standalone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Standalone").field("name", &self.shared.name).finish_non_exhaustive()
    }
}

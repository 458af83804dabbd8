//! Connects to the local BEAM node, reads its settings, and starts to watch its connections.

use std::{
    net::SocketAddr,
    path::PathBuf,
    rc::{Rc, Weak},
    time::Duration,
};

use cluster_sdk::{LocalNode, NodeName, Reason};
use tokio::{sync::mpsc, task::spawn_local, time::timeout};

use super::{
    node_settings::NodeSettings,
    node_watcher::{self, NodeEvent},
    session::{BeamSession, SessionEvent, SessionInfo},
};
use crate::{
    connector::{
        config::{ErlangConfig, NodeChoice},
        cookie::{CookieError, CookieWithSource},
        probe,
    },
    dist::{
        connection::{self, ConnectionEvent, Events, NET_TICKTIME, TickTime},
        control::Control,
        dial::{DialError, DialedNode, Dialer, LOOPBACK, alive},
        handshake::{HandshakeError, Hello, Name, UNREGISTERED_CREATION},
        responder,
        rpc::{Rpc, RpcError},
    },
    epmd::{EpmdClient, EpmdError},
    strategies::node_lister,
};

/// Time limit of a connection attempt to the local node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit of a request to the local node.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of node names in a message.
const NAMES_SHOWN_MAX: usize = 8;
/// Maximum number of queued events.
const EVENTS_MAX: usize = 4_096;

/// Established session with its events.
pub(super) struct Attached {
    pub(super) session: BeamSession,
    pub(super) events: mpsc::Receiver<SessionEvent>,
}

/// Reason why `cluster-host` cannot connect to the local BEAM node.
#[derive(Debug, thiserror::Error)]
pub(super) enum AttachError {
    #[error("{0}")]
    Cookie(#[from] CookieError),
    #[error("{0}")]
    Epmd(#[from] EpmdError),
    #[error("{}", probe::reason(.0))]
    Dial(#[from] DialError),
    #[error("the node does not answer like a BEAM node: {0}")]
    Rpc(#[from] RpcError),
    /// With `node = "auto"`, there is more than one candidate.
    #[error("{count} nodes are registered at the local epmd ({names})")]
    Ambiguous { count: usize, names: String },
    #[error("no node is registered at the local epmd")]
    NoNode,
    #[error("the node has the invalid name {0:?}")]
    Name(String),
    #[error("neither node nor [node].name is set")]
    Unnamed,
}

/// Class of a failure. Further failures of the same class are not reported, because only their details
/// differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FailureClass {
    /// The node does not run.
    Absent,
    /// The node refuses `cluster-host`.
    Refused,
    /// Any other problem.
    Other,
}

impl AttachError {
    pub(super) const fn class(&self) -> FailureClass {
        match self {
            Self::Epmd(error) | Self::Dial(DialError::Epmd(error)) => match error {
                EpmdError::Unreachable { .. }
                | EpmdError::NotRegistered { .. }
                | EpmdError::Closed { .. } => FailureClass::Absent,
                _ => FailureClass::Other,
            },
            Self::Dial(DialError::Refused { .. }) | Self::NoNode | Self::Rpc(_) => FailureClass::Absent,
            Self::Dial(DialError::Handshake { source, .. }) => match source {
                HandshakeError::Closed | HandshakeError::Io(_) => FailureClass::Absent,
                HandshakeError::CookieRejected
                | HandshakeError::PeerCookieMismatch
                | HandshakeError::NotAllowed => FailureClass::Refused,
                _ => FailureClass::Other,
            },
            _ => FailureClass::Other,
        }
    }

    /// Whether the node writes the failed attempt to its log.
    pub(super) const fn is_logged_by_node(&self) -> bool {
        matches!(self, Self::Dial(DialError::Handshake { .. } | DialError::Tls { .. }))
    }

    /// Returns the error with a suggested fix.
    pub(super) fn reason(&self, config: &ErlangConfig, local: &LocalNode) -> Reason {
        let name = configured_name(config, local).map(|name| format!(" {name}")).unwrap_or_default();
        match self.class() {
            FailureClass::Absent => {
                let name = if name.is_empty() { name } else { format!(" as{name}") };
                Reason::new(format!("no BEAM node answers{name}: {self}"))
                    .with_help("start the BEAM node; without a BEAM node, set connect = \"none\"")
            }
            FailureClass::Refused => {
                let cookie = config.cookie();
                Reason::new(format!("the BEAM node{name} refuses cluster-host: {self}"))
                    .with_help(format!("write the cookie of the BEAM node to {cookie}"))
            }
            FailureClass::Other => {
                let reason = Reason::from(format!("cannot connect to the BEAM node{name}: {self}"));
                match self {
                    Self::Cookie(error) => reason.with_help(error.help()),
                    Self::Ambiguous { .. } => reason.with_help("set node = \"name@host\""),
                    _ => reason,
                }
            }
        }
    }
}

/// Returns the configured name of the node, or `None` if it must be found.
fn configured_name(config: &ErlangConfig, local: &LocalNode) -> Option<NodeName> {
    match &config.node {
        Some(NodeChoice::Auto) => None,
        Some(NodeChoice::Name(name)) => Some(name.clone()),
        None => local.name.clone(),
    }
}

/// Options of an attempt.
#[derive(Debug, Clone, Copy)]
pub(super) struct AttachOptions {
    /// Number that distinguishes this daemon from others at the same node.
    pub(super) instance: u32,
    /// Whether the node logged the last failed attempt.
    pub(super) was_logged: bool,
}

/// Connects to the local BEAM node.
///
/// This node chooses its own name if it can: to assign one, the BEAM node loads `crypto` first, which takes
/// ten times as long as everything else. A name is assigned only if the host part of the BEAM node's name is
/// unknown. After a failure that the node logged, a fixed name is tried first, because each assigned name
/// uses memory of the BEAM node indefinitely.
pub(super) async fn attach(
    config: &ErlangConfig,
    local: &LocalNode,
    AttachOptions { instance, was_logged }: AttachOptions,
) -> Result<Attached, AttachError> {
    let CookieWithSource { cookie, exposed } = config.cookie().read()?;
    let dialer = config.dialer();
    let target = find_node(config, local, &dialer).await?;
    let (host, creation) = (target.host(), UNREGISTERED_CREATION);
    let own = format!("host-{instance:08x}@{host}");
    if was_logged && matches!(target, LocalNodeAddress::At(_)) {
        let name = Name::Static { name: &format!("probing@{host}"), creation };
        dial(&dialer, &target, Hello { name, cookie: cookie.reveal() }).await?;
    }
    let name = match &target {
        LocalNodeAddress::Named(_) => Name::Static { name: &own, creation },
        LocalNodeAddress::At(_) => Name::Dynamic { host: &host },
    };
    let DialedNode { peer, stream } = dial(&dialer, &target, Hello { name, cookie: cookie.reveal() }).await?;
    let name = NodeName::try_new(&peer.name).map_err(|_error| AttachError::Name(peer.name.clone()))?;
    let tick_time = TickTime::new(NET_TICKTIME);
    let (writer, connection_events) = connection::start(stream, tick_time.clone());
    let rpc = Rc::new(Rpc::new(writer, &peer));
    let (sender, events) = mpsc::channel(EVENTS_MAX);
    spawn_local(handle_messages(connection_events, Rc::downgrade(&rpc), sender));
    let settings = NodeSettings::read(&rpc, RESPONSE_TIMEOUT).await?;
    if let Some(net_ticktime) = settings.net_ticktime {
        tick_time.set(net_ticktime);
    }
    node_watcher::start(&rpc, RESPONSE_TIMEOUT).await?;
    let warnings = [
        exposed.map(|path: PathBuf| {
            Reason::new(format!("all users of this machine can read the cookie file {path:?}"))
                .with_help("run chmod 0400, or chmod 0440 for a group")
        }),
        config.tls.as_ref().and_then(crate::dist::tls::TlsConfig::keyfile_exposed),
    ];
    let warning = Reason::join(warnings.into_iter().flatten());
    let info =
        SessionInfo { name, creation: peer.creation, settings, cookie, dialer, warning, silence: tick_time };
    let mut events = events;
    let first = timeout(RESPONSE_TIMEOUT, events.recv()).await;
    let Ok(Some(SessionEvent::Node(NodeEvent::Nodes { watcher, visible, hidden }))) = first else {
        return Err(RpcError::Timeout(RESPONSE_TIMEOUT).into());
    };
    let session = BeamSession::new(info, rpc, watcher);
    session.set_nodes(&visible, &hidden);
    Ok(Attached { session, events })
}

/// Node to connect to.
enum LocalNodeAddress {
    Named(NodeName),
    /// Any node at this address.
    At(SocketAddr),
}

impl LocalNodeAddress {
    fn host(&self) -> String {
        match self {
            Self::Named(name) => name.host().to_owned(),
            Self::At(address) => address.ip().to_string(),
        }
    }
}

async fn dial(dialer: &Dialer, target: &LocalNodeAddress, hello: Hello<'_>) -> Result<DialedNode, DialError> {
    match target {
        LocalNodeAddress::Named(name) => dialer.dial(name, hello, CONNECT_TIMEOUT).await,
        LocalNodeAddress::At(address) => dialer.dial_at(*address, hello, CONNECT_TIMEOUT).await,
    }
}

/// Returns the configured node, or the only visible node of this machine.
async fn find_node(
    config: &ErlangConfig,
    local: &LocalNode,
    dialer: &Dialer,
) -> Result<LocalNodeAddress, AttachError> {
    if let Some(name) = configured_name(config, local) {
        return Ok(LocalNodeAddress::Named(name));
    }
    if config.node.is_none() {
        return Err(AttachError::Unnamed);
    }
    if let Some(port) = dialer.port {
        return Ok(LocalNodeAddress::At(SocketAddr::new(LOOPBACK, port)));
    }
    let epmd = EpmdClient::local(dialer.epmd_port);
    let nodes = node_lister::members(&epmd, &epmd.host, CONNECT_TIMEOUT).await?;
    match nodes.as_slice() {
        [] => Err(AttachError::NoNode),
        [only] => {
            let port = epmd.lookup(alive(only.name()), CONNECT_TIMEOUT).await?.port;
            Ok(LocalNodeAddress::At(SocketAddr::new(LOOPBACK, port)))
        }
        several => {
            let names: Vec<_> = several.iter().take(NAMES_SHOWN_MAX).map(|node| alive(node.name())).collect();
            Err(AttachError::Ambiguous { count: several.len(), names: names.join(", ") })
        }
    }
}

/// Handles the messages of the BEAM node: responses and requests are answered here, events are passed to the
/// session. The caller owns the connection.
async fn handle_messages(mut events: Events, rpc: Weak<Rpc>, sender: mpsc::Sender<SessionEvent>) {
    while let Some(word) = events.recv().await {
        let Some(rpc) = rpc.upgrade() else {
            return;
        };
        let event = match word {
            ConnectionEvent::Message(Control::Send { .. }, Some(payload)) => rpc
                .handle_message(&payload)
                .and_then(|message| NodeEvent::from_term(&message))
                .map(SessionEvent::Node),
            ConnectionEvent::Message(control, payload) => {
                if let Some((control, payload)) = responder::respond(&control, payload.as_ref()) {
                    // A closed connection reports its end itself.
                    rpc.control(&control, payload.as_ref()).unwrap_or_default();
                }
                None
            }
            ConnectionEvent::Closed(reason) => {
                rpc.end();
                Some(SessionEvent::Closed(reason))
            }
        };
        if let Some(event) = event {
            // The session is dropped when the connector stops. Until then, calls are still answered.
            sender.send(event).await.unwrap_or_default();
        }
    }
}

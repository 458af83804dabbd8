//! Connects to the local BEAM node, reads its settings, and starts watching its connections.

use std::{
    rc::{Rc, Weak},
    time::Duration,
};

use cluster_sdk::{LocalNode, Reason};
use tokio::{sync::mpsc, task::spawn_local, time::timeout};

use super::{
    node_settings::NodeSettings,
    node_watcher::{self, NodeEvent},
    session::{BeamSession, SessionEvent, SessionInfo},
};
use crate::{
    connector::{config::ErlangConfig, probe},
    distribution::{
        connection::{self, ConnectionEvent, Events, NET_TICKTIME, TickTime},
        dial::{DialError, DialedNode},
        handshake::{HandshakeError, Hello},
        rpc::{Rpc, RpcError},
        tls::TlsConfig,
    },
    epmd::EpmdError,
};

/// Timeout for connecting to the local node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a request to the local node.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of queued events.
const EVENTS_MAX: usize = 4_096;

/// A new session and its events.
pub(super) struct Attached {
    pub(super) session: BeamSession,
    pub(super) events: mpsc::Receiver<SessionEvent>,
}

/// Why we couldn't attach to the local BEAM node.
#[derive(Debug, thiserror::Error)]
pub(super) enum AttachError {
    #[error("{0}")]
    Cookie(#[from] Reason),
    #[error("{}", probe::reason(.0))]
    Dial(#[from] DialError),
    #[error("the node does not answer like a BEAM node: {0}")]
    Rpc(#[from] RpcError),
    #[error("[node].name is not set")]
    Unnamed,
}

/// What a failure means to an operator. Failures of one class differ only in detail, so just the first is
/// reported.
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
            Self::Dial(
                DialError::Epmd(
                    EpmdError::Unreachable { .. }
                    | EpmdError::NotRegistered { .. }
                    | EpmdError::Closed { .. },
                )
                | DialError::Refused { .. },
            )
            | Self::Rpc(_) => FailureClass::Absent,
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
        let name = local.name.as_ref().map(|name| format!(" {name}")).unwrap_or_default();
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
                let cause = match self {
                    Self::Cookie(reason) => reason.clone(),
                    _ => Reason::new(self.to_string()),
                };
                cause.context(format!("cannot connect to the BEAM node{name}"))
            }
        }
    }
}

/// Connects to the local BEAM node. `instance` tells this daemon apart from others on the same node.
///
/// We choose our own name instead of asking the node for a dynamic one. To make one up, the node would first
/// load `crypto`, which takes ten times as long as everything else, and it would never free the name's atom.
pub(super) async fn attach(
    config: &ErlangConfig,
    local: &LocalNode,
    instance: u32,
) -> Result<Attached, AttachError> {
    let cookie = config.cookie().read()?;
    let name = local.name.clone().ok_or(AttachError::Unnamed)?;
    let own_name = format!("host-{instance:08x}@{}", name.host());
    let dialer = config.dialer();
    let hello = Hello { name: &own_name, cookie: cookie.reveal() };
    let DialedNode { creation, stream } = dialer.dial(&name, hello, CONNECT_TIMEOUT).await?;

    // The handshake doesn't carry `net_ticktime`, so assume the default until we have asked for it.
    let tick_time = TickTime::new(NET_TICKTIME);
    let (writer, connection_events) = connection::start(stream, tick_time.clone());
    let rpc = Rc::new(Rpc::new(writer, own_name));
    let (sender, mut events) = mpsc::channel(EVENTS_MAX);
    spawn_local(handle_messages(connection_events, Rc::downgrade(&rpc), sender));

    let settings = NodeSettings::read(&rpc, RESPONSE_TIMEOUT).await?;
    if let Some(net_ticktime) = settings.net_ticktime {
        tick_time.set(net_ticktime);
    }

    // The watcher's first message lists the existing connections, and tells us its pid.
    node_watcher::start(&rpc, RESPONSE_TIMEOUT).await?;
    let first = timeout(RESPONSE_TIMEOUT, events.recv()).await;
    let Ok(Some(SessionEvent::Node(NodeEvent::Nodes { watcher, connected }))) = first else {
        return Err(RpcError::Timeout(RESPONSE_TIMEOUT).into());
    };

    let exposed_cookie = cookie.is_exposed.then(|| {
        Reason::new(format!("all users of this machine can read the cookie in {}", config.cookie()))
            .with_help("run chmod 0400, or chmod 0440 for a group")
    });
    let exposed_key = config.tls.as_ref().and_then(TlsConfig::keyfile_exposed);
    let warning = Reason::join(exposed_cookie.into_iter().chain(exposed_key));

    let info = SessionInfo { name, creation, settings, cookie, dialer, warning, silence: tick_time };
    let session = BeamSession::new(info, rpc, watcher);
    session.nodes.borrow_mut().set(connected);
    Ok(Attached { session, events })
}

/// Handles everything the BEAM node sends: completes calls, answers requests, and forwards events to the
/// session. The reference to `rpc` is weak so that this task doesn't keep the connection open.
async fn handle_messages(mut events: Events, rpc: Weak<Rpc>, sender: mpsc::Sender<SessionEvent>) {
    while let Some(received) = events.recv().await {
        let Some(rpc) = rpc.upgrade() else {
            return;
        };
        let event = match received {
            ConnectionEvent::Message(control, payload) => {
                let message = rpc.handle_message(&control, payload.as_ref());
                message.as_ref().and_then(NodeEvent::from_term).map(SessionEvent::Node)
            }
            ConnectionEvent::Closed(reason) => {
                rpc.end();
                Some(SessionEvent::Closed(reason))
            }
        };
        if let Some(event) = event {
            // The session is gone once the connector stops, but calls in flight still need their answers.
            sender.send(event).await.unwrap_or_default();
        }
    }
}

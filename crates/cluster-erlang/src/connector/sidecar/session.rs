//! A session with the local BEAM node, which lasts as long as our connection to it.

use std::{
    cell::{Cell, RefCell},
    convert::Infallible,
    pin::pin,
    rc::Rc,
    time::Duration,
};

use cluster_sdk::{ConnectorContext, NodeName, Outcome, Reason};
use tokio::{
    sync::{Notify, mpsc},
    time::{Instant, interval_at, sleep, timeout},
};

use super::{
    connected_nodes::ConnectedNodes,
    node_settings::NodeSettings,
    node_watcher::{self, NodeEvent},
    pauses::Pauses,
    sent_names::{NAMES_MAX, SentNames},
};
use crate::{
    connector::{
        cookie::Cookie,
        probe::{diagnose, mismatch, reason_with_names},
    },
    distribution::{
        connection::TickTime,
        dial::{DialError, Dialer, is_long},
        rpc::{Rpc, RpcError},
        term::Term,
    },
    epmd::EpmdError,
};

/// How often to ask for the full list of connections. Changes in between arrive as events.
const LIST_INTERVAL: Duration = Duration::from_secs(5);
/// Time from the BEAM node's answer to the next ping.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// How many intervals a ping may go unanswered before the node counts as frozen, 5 s after its last answer.
/// Counting intervals instead of time means that pausing the whole machine doesn't look like a freeze.
const FROZEN_AFTER_INTERVALS: u32 = 4;
/// Timeout for checking that a node is running.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for `connect_node`. The BEAM node gives up on an unreachable node after 7 s (`net_setuptime`).
const CONNECT_TIMEOUT: Duration = Duration::from_secs(9);
/// How long `connect_node` may take before we try the connection ourselves, to find out what's wrong.
const DIAGNOSIS_AFTER: Duration = Duration::from_secs(1);
/// Timeout for all other requests.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// What the connection's task tells the session.
#[derive(Debug)]
pub(super) enum SessionEvent {
    Node(NodeEvent),
    /// The connection has ended, for this reason. This is the last event.
    Closed(String),
}

/// What we learned about the BEAM node while attaching.
#[derive(Debug)]
pub(super) struct SessionInfo {
    pub(super) name: NodeName,
    pub(super) creation: u32,
    pub(super) settings: NodeSettings,
    pub(super) cookie: Cookie,
    pub(super) dialer: Dialer,
    /// Something that works but that an operator should fix. `doctor` reports it too.
    pub(super) warning: Option<Reason>,
    pub(super) silence: TickTime,
}

/// Session with the local BEAM node.
#[derive(Debug)]
pub(super) struct BeamSession {
    pub(super) info: SessionInfo,
    pub(super) rpc: Rc<Rpc>,
    /// The pid of the process that reports the node's connections.
    watcher: Term,
    pub(super) nodes: RefCell<ConnectedNodes>,
    pauses: RefCell<Pauses>,
    /// Notified after each complete list of the nodes.
    list_received: Notify,
    /// When we sent the oldest request for a list that is still unanswered.
    requested_at: Cell<Option<Instant>>,
}

impl BeamSession {
    pub(super) fn new(info: SessionInfo, rpc: Rc<Rpc>, watcher: Term) -> Self {
        Self {
            info,
            rpc,
            watcher,
            nodes: RefCell::default(),
            pauses: RefCell::default(),
            list_received: Notify::new(),
            requested_at: Cell::new(None),
        }
    }

    pub(super) const fn name(&self) -> &NodeName {
        &self.info.name
    }

    /// Records that the BEAM node may have just resumed after a pause.
    pub(super) fn handle_local_pause(&self) {
        self.pauses.borrow_mut().local_resumed_at = Some(Instant::now());
    }

    /// Reports the BEAM node's events to `ctx` until the connection ends, and returns why it ended.
    pub(super) async fn run(
        &self,
        mut events: mpsc::Receiver<SessionEvent>,
        ctx: &ConnectorContext,
    ) -> String {
        let mut list_interval = interval_at(Instant::now() + LIST_INTERVAL, LIST_INTERVAL);
        loop {
            tokio::select! {
                event = events.recv() => match event {
                    Some(SessionEvent::Node(event)) => self.handle_event(event, ctx),
                    Some(SessionEvent::Closed(reason)) => return reason,
                    None => return "the connection has ended".to_owned(),
                },
                now = list_interval.tick() => {
                    let silence_max = self.info.silence.silence_max();
                    // Ticks can keep the connection alive even though the watcher process is stuck or gone.
                    let waited = self.requested_at.get().map(|at| now.saturating_duration_since(at));
                    if waited > Some(silence_max) {
                        return format!("the BEAM node has not answered for {silence_max:?}");
                    }
                    if self.request_list().is_err() {
                        return "the BEAM node accepts no messages".to_owned();
                    }
                }
            }
        }
    }

    /// Pings the BEAM node, and calls `report` when it freezes (`true`) and when it resumes (`false`).
    pub(super) async fn detect_freezes(&self, report: impl Fn(bool)) -> Infallible {
        let mut missed = 0;
        loop {
            sleep(PING_INTERVAL).await;
            // One ping is enough, because a frozen node answers it when it resumes.
            let mut ping = pin!(self.rpc.call("erlang", "node", vec![], self.info.silence.silence_max()));
            let answer = loop {
                if let Ok(answer) = timeout(PING_INTERVAL, &mut ping).await {
                    break answer;
                }
                missed += 1;
                if missed == FROZEN_AFTER_INTERVALS {
                    tracing::debug!(node = %self.name(), "the BEAM node is frozen");
                    report(true);
                }
            };

            // A failed ping is no sign of life, so the count carries over to the next one.
            if answer.is_ok() {
                if missed >= FROZEN_AFTER_INTERVALS {
                    tracing::debug!(node = %self.name(), "the BEAM node has resumed");
                    report(false);
                }
                missed = 0;
            }
        }
    }

    /// Reports all connections as lost, because the BEAM node has ended or does not answer.
    pub(super) fn end(&self, ctx: &ConnectorContext) {
        let down = self.nodes.borrow().reported();
        let reason = format!("the local BEAM node {} has ended, or does not answer", self.name());
        self.report_down(&down, &reason, ctx);
    }

    fn handle_event(&self, event: NodeEvent, ctx: &ConnectorContext) {
        match event {
            NodeEvent::Nodes { connected, .. } => {
                self.requested_at.set(None);
                let change = self.nodes.borrow_mut().set(connected);
                self.report_down(&change.down, "the BEAM node no longer lists this connection", ctx);
                self.report_up(&change.up, ctx);
                self.list_received.notify_waiters();
            }
            NodeEvent::Up { node, is_hidden } => {
                let is_reported = self.nodes.borrow_mut().up(&node, is_hidden);
                if is_reported {
                    self.report_up(&[node], ctx);
                }
            }
            NodeEvent::Down { node, reason } => {
                let was_reported = self.nodes.borrow_mut().down(&node);
                if was_reported {
                    self.report_down(&[node], &explain(&reason), ctx);
                }
            }
        }
    }

    fn report_down(&self, nodes: &[NodeName], reason: &str, ctx: &ConnectorContext) {
        for node in nodes {
            // A pause is one way to lose a connection, so reconnect to such a node with care.
            self.pauses.borrow_mut().set_suspect(node, true);
            ctx.connection_down(node, reason);
        }
    }

    fn report_up(&self, nodes: &[NodeName], ctx: &ConnectorContext) {
        for node in nodes {
            self.pauses.borrow_mut().set_suspect(node, false);
            ctx.connection_up(node);
        }
    }

    fn request_list(&self) -> Result<(), RpcError> {
        node_watcher::request_list(&self.rpc, &self.watcher)?;
        if self.requested_at.get().is_none() {
            self.requested_at.set(Some(Instant::now()));
        }
        Ok(())
    }

    /// Asks the BEAM node for its connections, and returns them, except for hidden nodes that we didn't ask
    /// it to connect to.
    pub(super) async fn list(&self) -> Result<Vec<NodeName>, RpcError> {
        let list_received = self.list_received.notified();
        self.request_list()?;
        timeout(RESPONSE_TIMEOUT, list_received)
            .await
            .map_err(|_elapsed| RpcError::Timeout(RESPONSE_TIMEOUT))?;
        Ok(self.nodes.borrow().reported())
    }

    /// Asks the BEAM node to connect to another node.
    pub(super) async fn connect(&self, node: &NodeName, names: &SentNames) -> Outcome {
        if node == self.name() {
            return Outcome::Unreachable("this is the local BEAM node itself".into());
        }
        let own_is_long = self.info.settings.long_names.unwrap_or_else(|| is_long(self.name().host()));
        if own_is_long != is_long(node.host())
            && let Some(reason) = mismatch(self.name(), node)
        {
            return Outcome::Unreachable(reason.into());
        }

        // Record the request even if the node is already connected: a hidden node is only reported from now
        // on.
        self.nodes.borrow_mut().request(node);
        if self.nodes.borrow().is_connected(node) {
            return Outcome::Done;
        }
        if let Err(reason) = self.wait_until_safe(node).await {
            return Outcome::Unreachable(reason.into());
        }

        if !names.add(node) {
            let reason =
                format!("{} has received {NAMES_MAX} node names, and stores each of them", self.name());
            let help = "find out which strategy reports so many names, and restart the BEAM node";
            return Outcome::Unreachable(Reason::new(reason).with_help(help));
        }

        let name = vec![Term::atom(node.as_str())];
        let mut connecting = pin!(self.rpc.call("net_kernel", "connect_node", name, CONNECT_TIMEOUT));
        let mut diagnosis = pin!(diagnose(&self.info.dialer, node, self.name(), &self.info.cookie));

        // The BEAM node takes seconds to give up, and then only says `false`. If it's slow, race it with our own
        // attempt, which says why it fails.
        let answer = match timeout(DIAGNOSIS_AFTER, &mut connecting).await {
            Ok(answer) => answer,
            Err(_elapsed) => tokio::select! {
                biased;
                answer = &mut connecting => answer,
                found = &mut diagnosis => match found {
                    Some(reason) => return Outcome::Unreachable(reason.into()),
                    // We can connect, so the BEAM node may yet succeed.
                    None => return self.connect_outcome(node, connecting.await, async { None }).await,
                },
            },
        };
        self.connect_outcome(node, answer, diagnosis).await
    }

    /// Checks that both nodes are running, and waits if either may have just resumed. See [`Pauses`].
    async fn wait_until_safe(&self, node: &NodeName) -> Result<(), String> {
        let probed = Instant::now();
        if let Err(error) = self.info.dialer.probe(node, PROBE_TIMEOUT).await {
            // A paused node times out, whereas one that is down refuses the connection.
            let is_silent =
                matches!(error, DialError::Timeout { .. } | DialError::Epmd(EpmdError::Timeout { .. }));
            self.pauses.borrow_mut().set_suspect(node, is_silent);
            let is_known = |other: &NodeName| other == self.name() || self.nodes.borrow().is_known(other);
            return Err(reason_with_names(&error, &self.info.dialer, node, is_known).await);
        }

        // Unless `global` reacts to lost connections, a resumed node's reports do no harm, so don't wait.
        if self.info.settings.disconnect_risk().is_some() {
            // A paused local node would queue our request, and connect the moment it resumes.
            let local = self.rpc.call("erlang", "node", vec![], PROBE_TIMEOUT).await;
            local.map_err(|error| error.to_string())?;
            let wait = self.pauses.borrow().wait(node, probed, Instant::now());
            if !wait.is_zero() {
                sleep(wait).await;
            }
        }
        Ok(())
    }

    /// Interprets the result of `connect_node`. `diagnosis` is only awaited if the result is `false`.
    async fn connect_outcome(
        &self,
        node: &NodeName,
        answer: Result<Term, RpcError>,
        diagnosis: impl Future<Output = Option<String>>,
    ) -> Outcome {
        match answer {
            Ok(answer) if answer.is_atom("true") => Outcome::Done,
            Ok(answer) if answer.is_atom("ignored") => Outcome::NotPartOfNetwork(
                format!("the distribution of {} has been stopped", self.name()).into(),
            ),
            Ok(_false) => Outcome::Unreachable(match diagnosis.await {
                Some(reason) => reason.into(),
                None => {
                    let help = if node.host().contains(':') {
                        "start all nodes with -proto_dist inet6_tcp, and read the logs of both nodes"
                    } else {
                        "read the logs of both nodes"
                    };
                    Reason::new(format!("cluster-host can connect to the node, but {} cannot", self.name()))
                        .with_help(help)
                }
            }),
            Err(RpcError::Ended) => Outcome::NotPartOfNetwork(RpcError::Ended.to_string().into()),
            Err(error) => Outcome::Unreachable(error.to_string().into()),
        }
    }

    pub(super) async fn disconnect(&self, node: &NodeName, names: &SentNames) -> Outcome {
        self.nodes.borrow_mut().cancel_request(node);
        // Don't create an atom for a name that the BEAM node has never heard of.
        if !names.contains(node) && !self.nodes.borrow().is_connected(node) {
            return Outcome::Done;
        }
        let answer = self
            .rpc
            .call("erlang", "disconnect_node", vec![Term::atom(node.as_str())], RESPONSE_TIMEOUT)
            .await;
        match answer {
            Ok(answer) if answer.is_atom("ignored") => Outcome::NotPartOfNetwork(
                format!("the distribution of {} has been stopped", self.name()).into(),
            ),
            // The response is false if there was no connection.
            Ok(_true_or_false) => Outcome::Done,
            Err(error) => Outcome::Unreachable(error.to_string().into()),
        }
    }

    /// Declines to disconnect a node. Returns `Retained` with the given reason, or `Done` if it isn't
    /// connected anyway.
    pub(super) fn decline_disconnect(&self, node: &NodeName, reason: &str) -> Outcome {
        let mut nodes = self.nodes.borrow_mut();
        nodes.cancel_request(node);
        if nodes.is_connected(node) {
            Outcome::Retained(format!("{} stays connected to the node: {reason}", self.name()).into())
        } else {
            Outcome::Done
        }
    }
}

/// Puts Erlang's `nodedown_reason` into words.
fn explain(reason: &str) -> String {
    let meaning = match reason {
        "connection_closed" => "the other node closed the connection, or ended",
        "disconnect" => "one of the nodes was asked to disconnect",
        "net_tick_timeout" => "nothing was received for net_ticktime",
        "net_kernel_terminated" => "the distribution of the BEAM node was stopped",
        "no_network" => "there is no network",
        _ => return format!("the BEAM node lost the connection: {reason}"),
    };
    format!("{meaning} ({reason})")
}

//! Stays attached to the local BEAM node, and passes the daemon's requests on to it.
//!
//! Only that node can open and close its own connections. So we *attach* to it: we connect as a hidden node,
//! and call functions on it. A [`session`] lasts as long as that connection, and a background task starts a
//! new one whenever it ends.
//!
//! The node can also start while its daemon is down. If a source such as DNS lists it, the other nodes connect to it
//! anyway. With gossip or `postgres`, it's the daemon that announces the node, so it stays alone until that's back.

mod attach;
mod connected_nodes;
mod machine;
mod node_settings;
mod node_watcher;
mod pauses;
mod sent_names;
mod session;

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::Duration,
};

use cluster_sdk::{
    Backoff, Check, ConfigError, Connector, ConnectorContext, LocalIdentity, LocalNode, Node, NodeName,
    Outcome, Reason, Result,
};
use tokio::{
    sync::watch,
    task::{AbortHandle, spawn_local},
    time::sleep,
};

use self::{
    attach::{AttachError, Attached},
    sent_names::SentNames,
    session::BeamSession,
};
use super::{
    config::{DisconnectLive, ErlangConfig},
    doctor,
};

/// Backoff while the local node isn't running.
const ATTACH_BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), cap: Duration::from_secs(2) };
/// Backoff after failures that the node logs. It's slower, so that we don't flood that log.
const LOGGED_BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), cap: Duration::from_secs(30) };

/// The connector `erlang`.
#[derive(Debug)]
pub struct Erlang {
    shared: Rc<SidecarState>,
    task: AbortHandle,
}

/// State shared by the daemon's requests and the background task.
#[derive(Debug)]
struct SidecarState {
    config: ErlangConfig,
    /// Replaced when the BEAM node restarts, so that late reports about its old connections are ignored. See
    /// [`ConnectorContext::new_generation`].
    ctx: RefCell<ConnectorContext>,
    attachment: watch::Sender<Attachment>,
    /// The creation of the node we were last attached to. It changes when the node restarts.
    creation: Cell<Option<u32>>,
    /// The names we have sent to the BEAM node since it started.
    names: SentNames,
    /// The last warning we logged, so that reattaching doesn't repeat it.
    logged: RefCell<Option<Reason>>,
}

/// State of the connection to the local BEAM node.
#[derive(Debug, Clone)]
enum Attachment {
    /// An attempt is in progress. Operations wait for its result.
    Attaching,
    /// The connection exists.
    Attached(Rc<BeamSession>),
    /// The last attempt failed. The background task keeps retrying.
    Failed(Reason),
}

impl Connector for Erlang {
    const NAME: &'static str = "erlang";
    type Config = ErlangConfig;
    const CONNECTIONS_PERSIST: bool = true;
    const TRACKS_LOCAL_NODE: bool = true;
    const DISCONNECTS_DEAD_NODES: bool = true;
    // Otherwise, every short outage would become a netsplit, and `global` would disconnect healthy nodes too.
    const KEEPS_UNREACHABLE: bool = true;
    const IS_ERLANG: bool = true;

    fn validate(config: &ErlangConfig, local: &LocalNode) -> Vec<ConfigError> {
        config.errors(local)
    }

    async fn start(config: ErlangConfig, ctx: ConnectorContext) -> Result<Self> {
        let shared = Rc::new(SidecarState {
            config,
            ctx: RefCell::new(ctx),
            attachment: watch::Sender::new(Attachment::Attaching),
            creation: Cell::new(None),
            names: SentNames::default(),
            logged: RefCell::default(),
        });
        let task = spawn_local(run(Rc::clone(&shared))).abort_handle();
        Ok(Self { shared, task })
    }

    async fn connect(&self, node: &Node) -> Outcome {
        match self.shared.session().await {
            Ok(session) => session.connect(node.name(), &self.shared.names).await,
            Err(reason) => Outcome::NotPartOfNetwork(reason),
        }
    }

    async fn disconnect(&self, node: &NodeName) -> Outcome {
        let session = match self.shared.session().await {
            Ok(session) => session,
            Err(reason) => return Outcome::NotPartOfNetwork(reason),
        };
        let reason_to_keep = match self.shared.config.disconnect_live {
            DisconnectLive::Always => None,
            DisconnectLive::Never => Some("disconnect_live = \"never\""),
            DisconnectLive::Auto => session.info.settings.disconnect_risk(),
        };
        match reason_to_keep {
            Some(reason) => session.decline_disconnect(node, reason),
            None => session.disconnect(node, &self.shared.names).await,
        }
    }

    async fn disconnect_if_dead(&self, node: &NodeName) {
        if self.shared.config.disconnect_live != DisconnectLive::Never
            && let Ok(session) = self.shared.session().await
        {
            machine::disconnect_if_dead(&session.rpc, &session.info.dialer, node).await;
        }
    }

    async fn list(&self) -> Result<Option<Vec<NodeName>>> {
        let session = self.shared.session().await?;
        Ok(Some(session.list().await?))
    }

    async fn diagnose(config: &ErlangConfig, node: Option<&Node>, local: &LocalNode) -> Vec<Check> {
        match node {
            Some(node) => doctor::check_node(config, node.name(), local).await,
            None => doctor::check_common(config, local).await,
        }
    }

    /// Detaches from the BEAM node, which keeps all its other connections.
    async fn stop(&self) {
        self.task.abort();
    }
}

impl SidecarState {
    /// Waits for the result of the current attempt, and returns the session.
    async fn session(&self) -> Result<Rc<BeamSession>, Reason> {
        let mut attachment = self.attachment.subscribe();
        let result = attachment.wait_for(|attachment| !matches!(attachment, Attachment::Attaching)).await;
        match result.map(|attachment| attachment.clone()) {
            Ok(Attachment::Attached(session)) => Ok(session),
            Ok(Attachment::Failed(reason)) => Err(reason),
            Ok(Attachment::Attaching) | Err(_) => Err("the connector is stopping".into()),
        }
    }

    fn ctx(&self) -> ConnectorContext {
        self.ctx.borrow().clone()
    }

    /// Makes a new session the one that requests go to and reports come from.
    fn handle_session(&self, session: &Rc<BeamSession>) {
        let creation = session.info.creation;
        match self.creation.replace(Some(creation)) {
            // The node hasn't restarted, so a pause may be what ended the last session. If so, it mustn't
            // reconnect to the others right away: see `pauses.rs`.
            Some(before) if before == creation => session.handle_local_pause(),
            // The node has restarted, with new connections and an empty atom table.
            Some(_) => {
                tracing::debug!(node = %session.name(), creation, "the BEAM node has restarted");
                let fresh = self.ctx().new_generation();
                self.ctx.replace(fresh);
                self.names.clear();
            }
            None => {}
        }

        tracing::debug!(node = %session.name(), creation, "attached to the BEAM node");
        self.ctx().set_connections(&session.nodes.borrow().reported());
        self.attachment.send_replace(Attachment::Attached(Rc::clone(session)));

        let warning = session.info.warning.clone();
        if warning != *self.logged.borrow()
            && let Some(warning) = &warning
        {
            let help = warning.help();
            tracing::warn!(node = %session.name(), reason = %warning, help, "a secret is readable by other users");
        }
        self.logged.replace(warning);

        self.ctx().available();
        self.report_identity(session, false);
    }

    fn report_identity(&self, session: &BeamSession, is_frozen: bool) {
        // The BEAM node keeps running, and stays connected, when the daemon stops.
        let mut identity =
            LocalIdentity::new(session.name().clone(), session.info.creation.into()).outliving_host();
        identity.is_frozen = is_frozen;
        self.ctx().local_up(&identity);
    }

    /// Reports that the BEAM node is unavailable, and that all its connections are gone.
    fn handle_failure(&self, error: &AttachError, last: Option<Rc<BeamSession>>) {
        let ctx = self.ctx();
        let reason = error.reason(&self.config, &ctx.local());
        tracing::debug!(%reason, "cannot attach to the BEAM node");

        if let Some(last) = last {
            last.end(&ctx);
        }
        // This also clears connections that an earlier instance of the connector reported.
        ctx.set_connections(&[]);
        ctx.unavailable(reason.clone());
        ctx.local_down(reason.clone());
        self.attachment.send_replace(Attachment::Failed(reason));
    }
}

/// Stays attached to the local BEAM node, and reattaches whenever the connection ends.
async fn run(shared: Rc<SidecarState>) {
    let instance = fastrand::u32(..);
    let mut failures: u32 = 0;
    // Only the first failure of each class is reported.
    let mut reported = None;
    // Whether the last attempt failed in a way that the node logs.
    let mut was_logged = false;
    let mut last: Option<Rc<BeamSession>> = None;
    loop {
        match attach::attach(&shared.config, &shared.ctx().local(), instance).await {
            Ok(Attached { session, events }) => {
                failures = 0;
                reported = None;
                was_logged = false;

                // Dropping the old session ends its remaining tasks.
                drop(last.take());
                let session = Rc::new(session);
                shared.handle_session(&session);

                let ctx = shared.ctx();
                let report = |is_frozen| shared.report_identity(&session, is_frozen);
                let reason = tokio::select! {
                    reason = session.run(events, &ctx) => reason,
                    never = session.detect_freezes(report) => match never {},
                };

                last = Some(Rc::clone(&session));
                // Losing our connection doesn't affect the node's other connections. So retry at once, and
                // only report them as lost if that fails.
                shared.attachment.send_replace(Attachment::Attaching);
                tracing::info!(node = %session.name(), reason, "the connection to the BEAM node has ended");
            }
            Err(error) => {
                if reported != Some(error.class()) {
                    reported = Some(error.class());
                    shared.handle_failure(&error, last.take());
                }

                // Start over when switching between the two backoffs. A node that resumes after a pause
                // refuses one attempt while it works through the earlier ones, and that shouldn't cost a long
                // wait.
                failures =
                    if was_logged == error.is_logged_by_node() { failures.saturating_add(1) } else { 1 };
                was_logged = error.is_logged_by_node();
                let backoff = if was_logged { LOGGED_BACKOFF } else { ATTACH_BACKOFF };
                sleep(backoff.wait(failures, fastrand::f64())).await;
            }
        }
    }
}

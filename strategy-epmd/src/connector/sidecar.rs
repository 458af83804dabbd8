//! Stays attached to the local BEAM node, and passes the daemon's requests on to it.

mod attach;
mod connected_nodes;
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

use cluster_sdk::{Backoff, ConnectorContext, NodeName, Outcome, Reason, Result};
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
use super::config::{DisconnectLive, ErlangConfig};

/// Wait between two attempts to connect to a local node that does not run.
const ATTACH_BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), cap: Duration::from_secs(2) };
/// Wait between two attempts that the node writes to its log.
const LOGGED_BACKOFF: Backoff = Backoff { first: Duration::from_secs(1), cap: Duration::from_secs(30) };

/// The running connector.
#[derive(Debug)]
pub(super) struct Sidecar {
    shared: Rc<SidecarState>,
    task: AbortHandle,
}

/// State that operations and the background task share.
#[derive(Debug)]
struct SidecarState {
    config: ErlangConfig,
    /// Replaced if the BEAM node restarts, because its connections are new ones.
    ctx: RefCell<ConnectorContext>,
    attachment: watch::Sender<Attachment>,
    /// Creation of the node whose connections were reported last.
    creation: Cell<Option<u32>>,
    /// Names that this node received.
    names: SentNames,
    /// Warning that was logged last.
    logged: RefCell<Option<Reason>>,
}

/// State of the connection to the local BEAM node.
#[derive(Debug, Clone)]
enum Attachment {
    /// An attempt is in progress. Operations wait for its result.
    Attaching,
    /// The connection exists.
    Attached(Rc<BeamSession>),
    /// The last attempt failed, for this reason. Further attempts follow.
    Failed(Reason),
}

impl Sidecar {
    pub(super) fn start(config: ErlangConfig, ctx: ConnectorContext) -> Self {
        let shared = Rc::new(SidecarState {
            config,
            ctx: RefCell::new(ctx),
            attachment: watch::Sender::new(Attachment::Attaching),
            creation: Cell::new(None),
            names: SentNames::default(),
            logged: RefCell::default(),
        });
        let task = spawn_local(run(Rc::clone(&shared))).abort_handle();
        Self { shared, task }
    }

    pub(super) async fn connect(&self, node: &NodeName) -> Outcome {
        match self.shared.session().await {
            Ok(session) => session.connect(node, &self.shared.names).await,
            Err(reason) => Outcome::NotPartOfNetwork(reason),
        }
    }

    pub(super) async fn disconnect(&self, node: &NodeName) -> Outcome {
        let session = match self.shared.session().await {
            Ok(session) => session,
            Err(reason) => return Outcome::NotPartOfNetwork(reason),
        };
        match self.shared.config.disconnect_live {
            DisconnectLive::Always => session.disconnect(node, &self.shared.names).await,
            DisconnectLive::Never => session.keep(node, "disconnect_live = \"never\""),
            DisconnectLive::Auto => match session.disconnect_risk() {
                Some(risk) => session.keep(node, risk),
                None => session.disconnect(node, &self.shared.names).await,
            },
        }
    }

    pub(super) async fn list(&self) -> Result<Vec<NodeName>> {
        match self.shared.session().await {
            Ok(session) => Ok(session.list().await?),
            Err(reason) => Err(reason.into()),
        }
    }

    /// Detaches from the BEAM node, which keeps all its other connections.
    pub(super) fn stop(&self) {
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

    /// Handles a new session. All further reports are about this node.
    fn handle_session(&self, session: &Rc<BeamSession>) {
        let creation = session.creation();
        match self.creation.replace(Some(creation)) {
            Some(before) if before == creation => session.handle_local_pause(),
            Some(_) => {
                let fresh = self.ctx().new_generation();
                self.ctx.replace(fresh);
                self.names.clear();
            }
            None => {}
        }
        session.begin(self.ctx());
        self.attachment.send_replace(Attachment::Attached(Rc::clone(session)));
        let (ctx, warning) = (self.ctx(), session.warning());
        if let Some(warning) = warning.as_ref().filter(|new| self.logged.borrow().as_ref() != Some(*new)) {
            let help = warning.help();
            tracing::warn!(node = %session.name(), reason = %warning, help, "a secret is readable by other users");
        }
        self.logged.replace(warning);
        ctx.available();
        self.report_identity(session, false);
    }

    fn report_identity(&self, session: &BeamSession, is_frozen: bool) {
        let mut identity = session.identity();
        identity.is_frozen = is_frozen;
        self.ctx().local_up(&identity);
    }

    /// Handles a failed attempt: there are no connections, and none can be opened.
    fn handle_failure(&self, error: &AttachError, last: Option<Rc<BeamSession>>) {
        let ctx = self.ctx();
        let reason = error.reason(&self.config, &ctx.local());
        if let Some(last) = last {
            last.end();
        }
        // This includes connections that an earlier instance of the connector reported.
        ctx.set_connections(&[]);
        ctx.unavailable(reason.clone());
        ctx.local_down(reason.clone());
        self.attachment.send_replace(Attachment::Failed(reason));
    }
}

/// Keeps the connection to the local BEAM node open.
async fn run(shared: Rc<SidecarState>) {
    let instance = fastrand::u32(..);
    let mut failures: u32 = 0;
    // Class of the last reported failure. Further failures of the same class are not reported.
    let mut reported = None;
    // Whether the last attempt failed in a way that the node logs.
    let mut was_logged = false;
    let mut last: Option<Rc<BeamSession>> = None;
    loop {
        match attach::attach(&shared.config, &shared.ctx().local(), instance).await {
            Ok(Attached { session, events }) => {
                (failures, reported, was_logged) = (0, None, false);
                // Dropping the old session ends its remaining tasks.
                drop(last.take());
                let session = Rc::new(session);
                shared.handle_session(&session);
                let report = |is_frozen| shared.report_identity(&session, is_frozen);
                let reason = tokio::select! {
                    reason = session.run(events) => reason,
                    never = session.watch(report) => match never {},
                };
                last = Some(Rc::clone(&session));
                // The connections of the BEAM node are not affected while it runs, so the next attempt
                // follows immediately.
                shared.attachment.send_replace(Attachment::Attaching);
                tracing::info!(node = %session.name(), reason, "the connection to the BEAM node has ended");
            }
            Err(error) => {
                if reported != Some(error.class()) {
                    reported = Some(error.class());
                    shared.handle_failure(&error, last.take());
                }
                // A node that continues after a pause refuses one attempt, because it still handles the
                // earlier ones.
                failures =
                    if was_logged == error.is_logged_by_node() { failures.saturating_add(1) } else { 1 };
                was_logged = error.is_logged_by_node();
                let backoff = if was_logged { LOGGED_BACKOFF } else { ATTACH_BACKOFF };
                sleep(backoff.wait(failures, fastrand::f64())).await;
            }
        }
    }
}

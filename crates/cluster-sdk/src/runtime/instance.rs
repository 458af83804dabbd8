//! The thread that runs a strategy or connector. Its methods never block, and can be called from any thread.

use std::{
    io,
    sync::Arc,
    thread::{Builder, JoinHandle},
    time::Duration,
};

use cluster_types::{DiagnosisContext, LocalNode, Operation, StopReason};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::mpsc;

use super::{
    clock::Clock,
    connector::{ConnectorRequest, Submitted},
    execution::{self, Settings},
    export::ExportDef,
};
use crate::{
    authoring::{
        context::{SharedState, Stop},
        host_client::HostClient,
        list_limit::ListLimit,
    },
    interface::{handshake::ExportKind, table::Code},
};

/// The context for starting an instance, which crosses the ABI as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StartContext {
    /// The keep-alive interval, which the daemon sets for plugin processes. The C header expects it to be
    /// the first key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) heartbeat_ms: Option<u64>,
    pub(crate) topology: String,
    pub(crate) local: LocalNode,
    #[serde(default = "info")]
    pub(crate) log_level: String,
    /// If set, only run a diagnosis of this subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) diagnose: Option<DiagnosisContext>,
    /// See [`Context::list_limit`](crate::Context::list_limit).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) members_max: Option<usize>,
}

/// A handle to an instance's thread.
#[derive(Debug)]
pub(crate) struct Thread {
    kind: ExportKind,
    shared: Arc<SharedState>,
    requests: mpsc::UnboundedSender<ConnectorRequest>,
    clock: Clock,
    handle: JoinHandle<()>,
}

impl Thread {
    pub(crate) fn start(
        export: &'static ExportDef,
        config: Value,
        context: StartContext,
        host: HostClient,
    ) -> io::Result<Self> {
        let clock = Clock::of_this_start();
        let keep_alive = context.heartbeat_ms.map(|ms| Duration::from_millis(ms.max(1)));
        let settings = Settings {
            log_level: context.log_level,
            keep_alive,
            diagnose: context.diagnose,
            clock: clock.clone(),
        };
        let limit = ListLimit::new(context.members_max);
        let shared = Arc::new(SharedState::new(context.topology, context.local, limit, host));
        let (requests, received) = mpsc::unbounded_channel();
        let thread = Builder::new().name(shared.topology.clone());
        let handle = thread.spawn({
            let shared = Arc::clone(&shared);
            move || execution::run(export, config, &shared, received, &settings)
        })?;
        Ok(Self { kind: export.kind, shared, requests, clock, handle })
    }

    pub(crate) fn update(&self, local: LocalNode) {
        self.shared.update(local);
    }

    /// Asks the instance to stop. Only the first request has any effect.
    pub(crate) fn stop(&self, reason: StopReason, within: Duration) {
        let deadline = self.clock.deadline(within);
        self.shared.stop.send_if_modified(|stop| {
            let first = stop.is_none();
            stop.get_or_insert(Stop { reason, deadline });
            first
        });
    }

    pub(crate) fn submit(&self, op: u64, operation: Operation, allowed: Duration) -> Code {
        if self.kind != ExportKind::Connector {
            return Code::UNKNOWN;
        }
        let deadline = self.clock.deadline(allowed);
        match self.requests.send(ConnectorRequest::Submit(Submitted { op, operation, allowed, deadline })) {
            Ok(()) => Code::OK,
            Err(_ended) => Code::STOPPING,
        }
    }

    pub(crate) fn cancel(&self, op: u64) {
        // If the connector has exited, there is nothing to cancel.
        self.requests.send(ConnectorRequest::Cancel { op }).unwrap_or_default();
    }

    /// Whether the thread has exited and no call to the host is in flight.
    pub(crate) fn has_ended(&self) -> bool {
        self.handle.is_finished() && self.shared.host.is_idle()
    }
}

fn info() -> String {
    "info".to_owned()
}

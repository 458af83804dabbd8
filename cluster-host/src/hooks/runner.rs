//! Runs the hooks on a thread of their own, because encoding all members for one of them can take a while.

use std::sync::Arc;

use cluster_core::EventLog;
use libcluster_engine::RuntimeThread;
use parking_lot::Mutex;
use tracing::warn;

use super::Hooks;
use crate::{config::Config, status::HookStatuses};

/// The daemon's hooks, which a reload can change from any thread.
#[derive(Debug)]
pub(crate) struct HookRunner {
    pub(crate) statuses: Arc<HookStatuses>,
    /// `None` once they have been stopped.
    running: Mutex<Option<Running>>,
}

#[derive(Debug)]
struct Running {
    hooks: Hooks,
    /// The first hook starts the thread.
    thread: Option<RuntimeThread>,
}

impl HookRunner {
    pub(crate) fn new(hooks: Hooks) -> Self {
        Self { statuses: Arc::default(), running: Mutex::new(Some(Running { hooks, thread: None })) }
    }

    /// Starts, updates and removes hooks to match the configuration.
    pub(crate) fn apply(&self, config: &Config, log: &EventLog) {
        let mut running = self.running.lock();
        let Some(Running { hooks, thread }) = &mut *running else { return };

        if thread.is_none() && !config.on_event.is_empty() {
            match RuntimeThread::start("hooks") {
                Ok(started) => *thread = Some(started),
                Err(error) => warn!(err = %error, "cannot start a thread; hooks share another one"),
            }
        }

        let _on_thread = thread.as_ref().map(RuntimeThread::enter);
        hooks.apply(config, log, &self.statuses);
    }

    /// Delivers the remaining events. The event log must already be closed.
    pub(crate) async fn stop(&self) {
        let running = self.running.lock().take();
        if let Some(mut running) = running {
            running.hooks.stop().await;
        }
    }
}

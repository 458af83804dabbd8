//! Hooks run a command or send a POST request for each event: in order, and at least once.
//!
//! ```text
//! event log ──► Worker: Filter ──► CloudEvent ──► Action, repeated until it succeeds ──► Checkpoint (NAME.cursor)
//!               (one task per hook)                     └──► HookStatuses ──► /v1/hooks
//! ```
//!
//! Each hook has its own subscription to the event log, so a slow or failing hook doesn't delay the others. It handles
//! one event at a time, and only moves on once it has delivered the event or given up on it. Its position is saved in the
//! background, so a crash can repeat events. If the log no longer has the next event, the hook receives one `resync`
//! event with all members. So it does after a crash, once it has had the events that were saved.
//!
//! A new hook only sees future events. A hook with `debounce` receives only resyncs: one when it starts, and one after
//! each burst of events.
//!
//! A hook keeps a position in the log rather than a queue of events, because it can fail for a whole day.

mod checkpoint;
mod cloud_event;
mod delivery;
mod filter;
mod resyncs;
mod runner;
mod worker;

#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use cluster_client::Address;
use cluster_core::{Cursor, EventLog};
use tokio::{
    sync::watch,
    task::{JoinHandle, spawn_blocking},
};
use tracing::warn;

pub(crate) use self::runner::HookRunner;
use self::{
    resyncs::Resyncs,
    worker::{HookContext, HookControl, HookSpec, StopRequest, Worker},
};
use crate::{
    clock,
    config::{Config, HookConfig},
    state::Crashes,
    status::HookStatuses,
};

/// The grace period for a hook that is stopped or removed. Any remaining events are delivered after a restart.
pub(crate) const STOP_MAX: Duration = Duration::from_secs(2);
/// How long a hook then has to save its position.
const SAVE_MAX: Duration = Duration::from_secs(1);

/// A host's hooks.
#[derive(Debug, Default)]
pub(crate) struct Hooks {
    /// The state directory. Without one, positions aren't saved.
    state: Option<PathBuf>,
    crashes: Crashes,
    /// The API address to pass to commands.
    api: Option<Address>,
    /// Where the log was before the engine's first events. The first configuration's new hooks begin there.
    first_cursor: Option<Cursor>,
    resyncs: Arc<Resyncs>,
    running: BTreeMap<String, RunningHook>,
    /// Removed hooks that may still be delivering an event.
    stopping: BTreeMap<String, JoinHandle<()>>,
    /// Whether the first configuration has been applied, after which the caller must not wait for the disk.
    has_started: bool,
}

#[derive(Debug)]
struct RunningHook {
    config: HookConfig,
    control: watch::Sender<HookControl>,
    task: JoinHandle<()>,
}

impl Hooks {
    pub(crate) fn new(state: Option<&Path>, crashes: Crashes, api: Option<Address>) -> Self {
        Self { state: state.map(Path::to_owned), crashes, api, ..Self::default() }
    }

    pub(crate) fn with_first_cursor(self, cursor: Cursor) -> Self {
        Self { first_cursor: Some(cursor), ..self }
    }

    /// Starts, updates and removes hooks to match the configuration. Unchanged hooks keep running.
    pub(crate) fn apply(&mut self, config: &Config, log: &EventLog, status: &Arc<HookStatuses>) {
        self.stopping.retain(|_, task| !task.is_finished());
        let is_removed =
            |name: &String, _: &mut RunningHook| !config.on_event.iter().any(|hook| hook.name == *name);
        for (name, hook) in self.running.extract_if(.., is_removed) {
            hook.request_stop(StopRequest::Abort(clock::now().instant + STOP_MAX));
            status.remove(&name);
            self.stopping.insert(name, hook.task);
        }
        let cluster: Arc<str> = config.cluster.as_str().into();
        for hook in &config.on_event {
            if let Some(running) = self.running.get_mut(&hook.name) {
                running.update(hook);
                continue;
            }
            let ctx = HookContext {
                log: log.clone(),
                crashes: self.crashes.clone(),
                status: Arc::clone(status),
                cluster: Arc::clone(&cluster),
                api: self.api.clone(),
                resyncs: Arc::clone(&self.resyncs),
            };
            let running = self.start(hook, ctx);
            self.running.insert(hook.name.clone(), running);
        }
        self.has_started = true;
        self.first_cursor = None;
    }

    fn start(&mut self, hook: &HookConfig, ctx: HookContext) -> RunningHook {
        let spec = Arc::new(HookSpec::new(hook));
        let start = self.first_cursor.unwrap_or_else(|| ctx.log.cursor());
        ctx.status.add(&hook.name, spec.action.to_string(), start);

        let (control, controlled) = watch::channel(HookControl { spec, stop: None });
        let (name, state) = (hook.name.clone(), self.state.clone());
        let open = move || Worker::new(&name, state.as_deref(), start, ctx, controlled);
        let previous = self.stopping.remove(&hook.name);
        let task = if self.has_started {
            tokio::spawn(async move {
                // The previous task may still be saving its position, so wait for it.
                if let Some(previous) = previous {
                    let _ended = previous.await;
                }
                if let Ok(worker) = spawn_blocking(open).await {
                    worker.run().await;
                }
            })
        } else {
            tokio::spawn(open().run())
        };
        RunningHook { config: hook.clone(), control, task }
    }

    /// Delivers the remaining events, for at most [`STOP_MAX`]. The event log must already be closed.
    pub(crate) async fn stop(&mut self) {
        let until = clock::now().instant + STOP_MAX;
        let running = std::mem::take(&mut self.running).into_iter().map(|(name, hook)| {
            hook.request_stop(StopRequest::Drain(until));
            (name, hook.task)
        });
        let tasks: Vec<_> = running.chain(std::mem::take(&mut self.stopping)).collect();
        for (name, mut task) in tasks {
            let ended = tokio::time::timeout_at((until + SAVE_MAX).into(), &mut task).await;
            if ended.is_err() {
                warn!(hook = name, "hook did not end in time; it may repeat events after a restart");
                task.abort();
            }
        }
    }
}

impl RunningHook {
    fn update(&mut self, config: &HookConfig) {
        if self.config != *config {
            self.config = config.clone();
            let spec = Arc::new(HookSpec::new(config));
            self.control.send_modify(|control| control.spec = spec);
        }
    }

    fn request_stop(&self, stop: StopRequest) {
        self.control.send_modify(|control| control.stop = Some(stop));
    }
}

//! Runs an instance on its thread, and reports how it exited.

use std::{sync::Arc, time::Duration};

use anyhow::Error;
use cluster_types::{DiagnosisContext, Reason};
use serde_json::Value;
use tokio::{
    sync::mpsc,
    task::{LocalSet, spawn_local},
    time::{Instant, sleep, sleep_until},
};

use super::{clock::Clock, connector::ConnectorRequest, diagnosis, export::ExportDef, lifecycle::Ended, log};
use crate::{
    authoring::{
        context::{Context, SharedState},
        error_reason::error_reason,
    },
    interface::{
        panics::{Panicked, catch_panic},
        table::{ExitCode, HealthCode},
    },
};

/// The minimum time between counter updates.
const COUNTERS_INTERVAL: Duration = Duration::from_secs(1);

/// The settings for an instance's thread.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) log_level: String,
    pub(crate) keep_alive: Option<Duration>,
    pub(crate) diagnose: Option<DiagnosisContext>,
    pub(crate) clock: Clock,
}

/// Runs an instance. Its last call to the host is always `exited`.
pub(crate) fn run(
    export: &'static ExportDef,
    config: Value,
    shared: &Arc<SharedState>,
    commands: mpsc::UnboundedReceiver<ConnectorRequest>,
    settings: &Settings,
) {
    let own_thread = shared.host.own_thread();
    let forwarding = log::forward(Arc::clone(shared), &settings.log_level);
    let ended = catch_panic(|| work(export, config, shared, commands, settings)).flatten();
    let (kind, reason) = match ended {
        Ok(Ended::Returned(Ok(()))) => (ExitCode::FINISHED, None),
        Ok(Ended::Diagnosed(json)) => (ExitCode::FINISHED, Some(json.into())),
        Ok(Ended::Returned(Err(err))) => (ExitCode::FAILED, Some(error_reason(&err))),
        Ok(Ended::Stopped(reason)) => (ExitCode::STOPPED, reason),
        Err(Panicked(message)) => (ExitCode::PANICKED, Some(message.into())),
    };
    // No exit code means that the source has denied access, so report that as the health first.
    if reason.as_ref().is_some_and(Reason::is_denied) {
        shared.set_health(HealthCode::DENIED, reason.clone());
    }
    shared.send_counters();
    shared.host.exited(kind, reason.as_ref());
    drop(forwarding);
    // From here on, this thread's calls are counted again.
    drop(own_thread);
    shared.host.close();
}

fn work(
    export: &'static ExportDef,
    config: Value,
    shared: &Arc<SharedState>,
    commands: mpsc::UnboundedReceiver<ConnectorRequest>,
    settings: &Settings,
) -> Result<Ended, Panicked> {
    let runtime = match settings.clock.runtime() {
        Ok(runtime) => runtime,
        Err(err) => {
            return Ok(Ended::Returned(Err(Error::new(err).context("runtime could not be built"))));
        }
    };
    let tasks = LocalSet::new();
    let context = Context::new(Arc::clone(shared));
    if let Some(interval) = settings.keep_alive {
        // Send the first keep-alive before any plugin code runs.
        shared.host.keep_alive();
        tasks.spawn_local(send_keep_alives(Arc::clone(shared), interval));
    }
    let ended = catch_panic(|| {
        let ended = settings.clock.run(&runtime, &tasks, async {
            spawn_local(send_counters(Arc::clone(shared)));
            match &settings.diagnose {
                Some(subject) => {
                    let checks = (export.diagnose)(config, context.local(), subject.clone());
                    diagnosis::run(shared, checks).await
                }
                None => (export.run)(config, context, commands).await,
            }
        });
        ended.unwrap_or(Ended::Stopped(None))
    });
    // A panic in a destructor must not hide the result.
    let dropped = catch_panic(|| drop(tasks));
    // Don't wait for blocking calls, such as DNS lookups.
    runtime.shutdown_background();
    ended.and_then(|ended| dropped.map(|()| ended))
}

/// Sends keep-alives, unless the thread is blocked.
async fn send_keep_alives(shared: Arc<SharedState>, interval: Duration) {
    loop {
        sleep(interval).await;
        shared.host.keep_alive();
    }
}

async fn send_counters(shared: Arc<SharedState>) {
    let mut allowed_at = Instant::now();
    loop {
        shared.counted.notified().await;
        // Waiting here rather than after sending means that a single count sets no timer.
        if Instant::now() < allowed_at {
            sleep_until(allowed_at).await;
        }
        shared.send_counters();
        allowed_at = Instant::now() + COUNTERS_INTERVAL;
    }
}

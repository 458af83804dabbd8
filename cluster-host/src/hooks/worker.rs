//! A hook's task, which takes the next event, delivers it and saves its position.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use cluster_client::{Address, Hook, HookFailure};
use cluster_core::{
    Backoff, Cursor, Delivery, Epoch, Event, EventLog, NodeName, Snapshot, Start, Subscription,
};
use tokio::{
    sync::watch,
    time::{sleep, timeout_at},
};
use tracing::{error, info, warn};

use super::{
    checkpoint::{Checkpoint, Progress, ResumeFrom},
    cloud_event::{CloudEvent, EventOrigin},
    delivery::Action,
    filter::Filter,
    resyncs::Resyncs,
};
use crate::{
    clock,
    config::HookConfig,
    state::{Crashes, is_resync_due, wait_resync_due},
    status::HookStatuses,
};

/// How many `debounce` periods may pass before the hook runs even though events keep arriving.
const DEBOUNCES_MAX: u32 = 10;
/// How long a hook's first run waits for every topology to answer.
const FIRST_LIST_MAX: Duration = Duration::from_secs(10);

pub(super) struct Worker {
    name: String,
    ctx: HookContext,
    control: watch::Receiver<HookControl>,
    spec: Arc<HookSpec>,
    subscription: Subscription<Event, Snapshot>,
    progress: watch::Sender<Progress>,
    checkpoint: Checkpoint,
    /// The reason to give in the next resync, if the saved position was unreadable.
    resync_reason: Option<String>,
    /// Since when the resync after a crash has been waiting for the topologies.
    created_at: Instant,
    /// When the hook started or its settings changed. `None` once it has run since then.
    started: Option<Instant>,
}

/// The parts of the host that a hook uses.
#[derive(Debug, Clone)]
pub(super) struct HookContext {
    pub(super) log: EventLog,
    pub(super) crashes: Crashes,
    pub(super) status: Arc<HookStatuses>,
    pub(super) cluster: Arc<str>,
    pub(super) api: Option<Address>,
    pub(super) resyncs: Arc<Resyncs>,
}

/// A hook's settings, and whether it has to stop.
#[derive(Debug, Clone)]
pub(super) struct HookControl {
    pub(super) spec: Arc<HookSpec>,
    pub(super) stop: Option<StopRequest>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum StopRequest {
    /// Deliver the remaining events by this deadline, without retries.
    Drain(Instant),
    /// Finish only the current event, by this deadline.
    Abort(Instant),
}

/// A hook's settings, ready for use.
#[derive(Debug)]
pub(super) struct HookSpec {
    filter: Filter,
    pub(super) action: Action,
    debounce: Option<Duration>,
    backoff: Backoff,
    give_up_after: Option<Duration>,
}

/// Why the hook runs.
enum Trigger {
    /// An event matches the filters.
    Event(Arc<CloudEvent>),
    /// The hook has this `debounce`, and has not run with its settings yet.
    Start(Duration),
}

/// Outcome of delivering one event.
#[derive(Debug, PartialEq, Eq)]
enum DeliveryOutcome {
    /// The event was delivered or given up on.
    Done,
    /// The settings changed first, or the hook has to stop.
    Interrupted,
}

impl Worker {
    /// Creates a hook's task, which resumes at the saved position. A new hook starts after `start`.
    ///
    /// This waits for the disk.
    pub(super) fn new(
        name: &str,
        state: Option<&Path>,
        start: Cursor,
        ctx: HookContext,
        control: watch::Receiver<HookControl>,
    ) -> Self {
        let mut checkpoint = Checkpoint::new(state, name);
        let spec = Arc::clone(&control.borrow().spec);
        let mut resync_reason = None;
        let mut saved = Ok(());
        let cursor = match checkpoint.load() {
            ResumeFrom::Cursor(cursor) => cursor,
            ResumeFrom::Now => {
                saved = checkpoint.create(start);
                start
            }
            ResumeFrom::Unknown(reason) => {
                warn!(
                    hook = name,
                    err = reason,
                    "cannot read the hook's saved position; sending a full resync"
                );
                resync_reason = Some(reason);
                // No log knows this position, so the subscription starts with a resync.
                Cursor { epoch: Epoch(0), revision: 0 }
            }
        };

        let subscription = ctx.log.subscribe(Start::After(cursor));
        let position = subscription.cursor();
        let name = name.to_owned();
        let worker = Self {
            name,
            ctx,
            control,
            spec,
            subscription,
            progress: watch::Sender::new(Progress { position, deliveries: 0 }),
            created_at: clock::now().instant,
            checkpoint,
            resync_reason,
            started: Some(clock::now().instant),
        };
        worker.update_info(|info| info.cursor = position);
        worker.update_info(|info| note_saved(info, &worker.checkpoint, saved));
        worker
    }

    /// Delivers events until the hook is stopped or the event log ends.
    pub(super) async fn run(mut self) {
        let name = self.name.clone();
        let status = Arc::clone(&self.ctx.status);
        let report = move |checkpoint: &Checkpoint, result| {
            status.with(&name, |info| note_saved(info, checkpoint, result));
        };

        // The two run side by side, so that no delivery waits for the disk.
        let saving = std::mem::take(&mut self.checkpoint).follow(self.progress.subscribe(), report);
        tokio::join!(self.deliver_all(), saving);
    }

    async fn deliver_all(mut self) {
        while let Some(event) = self.next_document().await {
            match self.deliver(&event).await {
                DeliveryOutcome::Done => {
                    self.progress.send_modify(|progress| progress.deliveries += 1);
                    (self.resync_reason, self.started) = (None, None);
                    self.advance(event.cursor);
                }
                DeliveryOutcome::Interrupted if self.stop_request().is_some() => break,
                // The new filters may exclude the event.
                DeliveryOutcome::Interrupted => self.reload(),
            }
        }
    }

    /// Waits for the next document to deliver. Returns `None` when the hook should stop.
    async fn next_document(&mut self) -> Option<Arc<CloudEvent>> {
        loop {
            let debounce = match (self.next_trigger().await?, self.spec.debounce) {
                (Trigger::Event(event), None) => return Some(event),
                (Trigger::Event(_), Some(debounce)) | (Trigger::Start(debounce), _) => debounce,
            };
            let (control, spec) = (self.control.clone(), Arc::clone(&self.spec));
            tokio::select! {
                biased;
                // If the hook stops now, its run at the next start makes up for this one.
                () = changed(&control, &spec, |_| true) => {
                    if self.stop_request().is_some() {
                        return None;
                    }
                    self.reload();
                }
                resync = self.after_burst(debounce) => return resync,
            }
        }
    }

    /// Waits until matching events have stopped arriving and the members are known, then returns a resync.
    async fn after_burst(&mut self, debounce: Duration) -> Option<Arc<CloudEvent>> {
        let mut is_logged = false;
        loop {
            let latest = clock::now().instant + debounce * DEBOUNCES_MAX;
            let mut due = clock::now().instant + debounce;
            while let Ok(delivery) = timeout_at(due.min(latest).into(), self.subscription.next()).await {
                if let Delivery::Events(batch) = delivery?
                    && batch.iter().any(|(_, event)| self.spec.filter.matches(event))
                {
                    due = clock::now().instant + debounce;
                }
            }
            if self.awaits_recovery() {
                self.wait_recovery().await;
            }

            let ((cursor, snapshot), now) = (self.ctx.log.latest(), clock::now());
            let is_starting = self.started.is_some_and(|started| now.instant < started + FIRST_LIST_MAX);
            let Some(unknown) = self.spec.filter.unknown(&snapshot, is_starting, now.instant) else {
                self.subscription = self.ctx.log.subscribe(Start::After(cursor));
                let reason =
                    if self.started.is_some() { "the hook has started" } else { "the members have changed" };
                let node = self.local_node();
                let origin = EventOrigin { cluster: &self.ctx.cluster, node: node.as_ref() };
                let resync = self.ctx.resyncs.share(cursor, &snapshot, reason, origin, now.wall);
                return resync.inspect_err(|error| error!(hook = self.name, err = %error, "bug: cannot write the members as JSON")).ok();
            };
            if !std::mem::replace(&mut is_logged, true) {
                info!(hook = self.name, reason = %unknown, "hook waits until the members are known");
            }
        }
    }

    /// Waits for the next reason to run. Returns `None` when the hook should stop.
    async fn next_trigger(&mut self) -> Option<Trigger> {
        loop {
            if self.stop_request().is_some_and(StopRequest::is_abort) {
                return None;
            }
            if let (Some(_), Some(debounce)) = (self.started, self.spec.debounce) {
                return Some(Trigger::Start(debounce));
            }
            if let Some(event) = self.next_saved_event() {
                return Some(Trigger::Event(event));
            }
            if self.awaits_recovery() {
                // The hook keeps its position, so the next start sends the resync.
                if self.stop_request().is_some() {
                    return None;
                }
                tokio::select! {
                    () = self.wait_recovery() => {}
                    () = changed(&self.control, &self.spec, |_| true) => self.reload(),
                }
                continue;
            }

            tokio::select! {
                biased;
                () = stop_deadline(&self.control) => return None,
                () = changed(&self.control, &self.spec, StopRequest::is_abort) => self.reload(),
                delivery = self.subscription.next() => {
                    if let Some(event) = self.take_first(delivery?) {
                        return Some(Trigger::Event(event));
                    }
                }
            }
        }
    }

    /// After a crash, returns the next matching event that was saved before it. The event keeps its original ID.
    fn next_saved_event(&self) -> Option<Arc<CloudEvent>> {
        let HookContext { log, crashes, cluster, .. } = &self.ctx;
        let revision = crashes.resume_after(self.position())?;
        let mut saved = log.subscribe(Start::After(Cursor { epoch: log.epoch(), revision }));

        while let Some(Delivery::Events(batch)) = saved.try_next() {
            for (revision, event) in batch.iter() {
                let cursor = Cursor { epoch: crashes.epoch_of(revision)?, revision };
                if self.spec.filter.matches(event) {
                    let node = self.local_node();
                    // If the event can't be encoded, the resync replaces it.
                    let origin = EventOrigin { cluster, node: node.as_ref() };
                    return CloudEvent::new(cursor, event, origin).ok().map(Arc::new);
                }
            }
        }
        None
    }

    /// Whether the resync after a crash has to wait, because it could lack a member that the hook knows.
    fn awaits_recovery(&self) -> bool {
        let HookContext { log, crashes, .. } = &self.ctx;
        let uptime = clock::now().instant.saturating_duration_since(self.created_at);
        crashes.resume_after(self.position()).is_some()
            && uptime < FIRST_LIST_MAX
            && crashes.last_saved().is_some_and(|revision| !is_resync_due(log, revision, uptime))
    }

    /// Waits until the hook no longer [awaits recovery](Self::awaits_recovery).
    async fn wait_recovery(&self) {
        if let Some(revision) = self.ctx.crashes.last_saved() {
            let due = wait_resync_due(&self.ctx.log, revision, self.created_at);
            let _elapsed = timeout_at((self.created_at + FIRST_LIST_MAX).into(), due).await;
        }
    }

    /// Returns a batch's first matching event. The rest are read from the log again later, so that the worker doesn't
    /// keep the batch in memory.
    fn take_first(&mut self, delivery: Delivery<Event, Snapshot>) -> Option<Arc<CloudEvent>> {
        let end = self.subscription.cursor();
        let node = self.local_node();
        let cluster = Arc::clone(&self.ctx.cluster);
        let origin = EventOrigin { cluster: &cluster, node: node.as_ref() };
        let (cursor, event) = match delivery {
            Delivery::Events(batch) => {
                let mut matching = batch.iter().filter(|(_, event)| self.spec.filter.matches(event));
                let Some((revision, event)) = matching.next() else {
                    self.advance(end);
                    return None;
                };
                // The events before this one do not concern the hook.
                self.advance(Cursor { epoch: end.epoch, revision: revision.saturating_sub(1) });
                let cursor = Cursor { epoch: end.epoch, revision };
                (cursor, CloudEvent::new(cursor, event, origin).map(Arc::new))
            }
            Delivery::Resync { snapshot, reason, .. } => {
                let reason = reason.map(|reason| reason.to_string());
                let reason = self.resync_reason.clone().or(reason).unwrap_or_default();
                let time = clock::now().wall;
                (end, self.ctx.resyncs.share(end, &snapshot, &reason, origin, time))
            }
        };
        if cursor != end {
            self.subscription = self.ctx.log.subscribe(Start::After(cursor));
        }
        event
            .inspect_err(|error| {
                error!(hook = self.name, id = %cursor, err = %error, "bug: cannot write an event as JSON");
                self.advance(cursor);
            })
            .ok()
    }

    /// Retries the action until it succeeds, `give_up_after` passes, or the hook is stopped or reconfigured.
    async fn deliver(&self, event: &CloudEvent) -> DeliveryOutcome {
        let spec = Arc::clone(&self.spec);
        let mut failures: u32 = 0;
        let mut first_failure = None;
        let mut logged = String::new();
        loop {
            let delivered = tokio::select! {
                delivered = spec.action.deliver(event, self.ctx.api.as_ref()) => delivered,
                () = stop_deadline(&self.control) => return DeliveryOutcome::Interrupted,
            };
            let now = clock::now();
            let Err(failure) = delivered else {
                self.update_info(|info| {
                    info.delivered = info.delivered.saturating_add(1);
                    info.last_success = Some(now.wall);
                });
                if failures > 0 {
                    info!(hook = self.name, event = event.kind, id = %event.cursor, failures, "event delivered after failures");
                }
                return DeliveryOutcome::Done;
            };
            failures = failures.saturating_add(1);
            let reason = failure.to_string();
            if reason != logged {
                warn!(hook = self.name, event = event.kind, id = %event.cursor, err = reason, "event not delivered; trying again");
                logged.clone_from(&reason);
            }
            let wait = spec.backoff.wait(failures, fastrand::f64()).max(failure.retry_after());
            self.update_info(|info| {
                info.failed = info.failed.saturating_add(1);
                info.last_failure = Some(HookFailure::builder().at(now.wall).reason(reason).build());
                info.next_attempt = Some(now.wall + wait);
            });
            let since = *first_failure.get_or_insert(now.instant);
            if spec.give_up_after.is_some_and(|after| now.instant.saturating_duration_since(since) >= after) {
                error!(hook = self.name, event = event.kind, id = %event.cursor, failures, "event given up");
                self.update_info(|info| info.given_up = info.given_up.saturating_add(1));
                return DeliveryOutcome::Done;
            }
            tokio::select! {
                () = sleep(wait) => {}
                () = changed(&self.control, &spec, |_| true) => return DeliveryOutcome::Interrupted,
            }
            self.update_info(|info| info.next_attempt = None);
        }
    }

    /// Switches to the latest settings, keeping the position.
    fn reload(&mut self) {
        let spec = Arc::clone(&self.control.borrow().spec);
        if !Arc::ptr_eq(&spec, &self.spec) {
            self.update_info(|info| {
                info.action = spec.action.to_string();
                info.next_attempt = None;
            });
            (self.spec, self.started) = (spec, Some(clock::now().instant));
        }
        self.subscription = self.ctx.log.subscribe(Start::After(self.position()));
    }

    fn position(&self) -> Cursor {
        self.progress.borrow().position
    }

    fn advance(&self, cursor: Cursor) {
        self.progress.send_modify(|progress| progress.position = cursor);
        self.update_info(|info| {
            info.cursor = cursor;
            info.next_attempt = None;
        });
    }

    fn local_node(&self) -> Option<NodeName> {
        let (_, snapshot) = self.ctx.log.snapshot();
        Some(snapshot.local()?.name.clone())
    }

    fn update_info(&self, change: impl FnOnce(&mut Hook)) {
        self.ctx.status.with(&self.name, change);
    }

    fn stop_request(&self) -> Option<StopRequest> {
        self.control.borrow().stop
    }
}

impl HookSpec {
    pub(super) fn new(config: &HookConfig) -> Self {
        Self {
            filter: Filter::new(config),
            action: Action::new(config),
            debounce: config.debounce.map(Into::into),
            backoff: config.retry.into(),
            give_up_after: config.give_up_after.map(Into::into),
        }
    }
}

impl StopRequest {
    const fn is_abort(self) -> bool {
        matches!(self, Self::Abort(_))
    }
}

/// Shows the result of saving a hook's position in its status.
fn note_saved(info: &mut Hook, checkpoint: &Checkpoint, result: Result<(), String>) {
    if let Err(reason) = &result
        && info.save_error.is_none()
    {
        warn!(hook = info.name, err = reason, "cannot save the hook's position; a crash would repeat events");
    }
    info.saved_cursor = checkpoint.saved();
    info.save_error = result.err();
}

/// Waits until the settings differ from `spec`, or until a matching stop is requested.
async fn changed(
    control: &watch::Receiver<HookControl>,
    spec: &Arc<HookSpec>,
    is_relevant: impl Fn(StopRequest) -> bool,
) {
    let is_changed =
        |control: &HookControl| control.stop.is_some_and(&is_relevant) || !Arc::ptr_eq(&control.spec, spec);
    if control.clone().wait_for(is_changed).await.is_err() {
        // The sender is gone, so nothing can change any more.
        std::future::pending::<()>().await;
    }
}

/// Waits for the hook's stop deadline. Returns immediately if the host is gone.
async fn stop_deadline(control: &watch::Receiver<HookControl>) {
    let mut control = control.clone();
    let stop = control.wait_for(|control| control.stop.is_some()).await.map(|control| control.stop);
    if let Ok(Some(StopRequest::Drain(deadline) | StopRequest::Abort(deadline))) = stop {
        clock::sleep_until(Some(deadline)).await;
    }
}

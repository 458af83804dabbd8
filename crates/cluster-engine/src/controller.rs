//! The controller owns the membership. It handles plugin events, timeouts and commands one at a time, and
//! carries out the results: operations for the connectors, and events for the log.
//!
//! ```text
//! plugins ──► callbacks ──► mailbox ──► Controller ──► Membership ──► operations ──► connectors
//! EngineHandle ─► Command ─────────────────┤               └──────► events ──► EventWriter
//! failure detector, check ─────────────────┘
//! ```

mod active;
mod apply;
mod callbacks;
mod commands;
mod context;
mod event_log;
mod failure_detector;
mod instance;
mod local_node;
mod mailbox;
mod operations;
mod spec;

use std::{
    collections::BTreeMap,
    pin::{Pin, pin},
    time::{Duration, Instant},
};

use cluster_core::{
    Health, Membership, Now, Report, TopologyName, View,
    membership::{ConnectorId, ConnectorInput},
};
use cluster_types::{ExportKind, LocalNode, LocalReport, StopReason, plugin::InstanceStatus};
use futures_util::future::Either;
use tokio::sync::{mpsc, watch};
use tracing::{debug, info, warn};

use self::{
    active::ActiveState,
    instance::{STOP_MAX, SupervisedInstance, health_for_exit},
    mailbox::InstanceEvent,
    spec::InstanceId,
};
pub(crate) use self::{
    commands::Command,
    context::Context,
    failure_detector::FailureDetector,
    local_node::{LocalNodeTracker, incarnation_at},
};
pub use self::{
    failure_detector::{
        NAME_CONFLICT_HELP, ONLY_TCP_HELP, SECRET_CHANGE_HELP, UNSUPPORTED_HELP, UNWATCHED_HELP,
        seed_addresses,
    },
    local_node::UpdateError,
};
use crate::{
    check::{CheckEvent, Checker},
    clock,
    desired::{DesiredState, Sources},
    fitness::Sign,
    net::local_hosts,
    restart::{ExitReason, RestartDecision},
    roles::{RoleChecker, RoleEvent, RoleResult},
    writer::{EventWriter, PeerStore},
};

/// Advice for a daemon that can't reach any other member.
pub const ISOLATED_HELP: &str =
    "no other member answers, so this machine may be cut off, or is the last survivor; check its network";

/// The shortest time between two reads of this machine's addresses.
const LOCAL_HOSTS_INTERVAL: Duration = Duration::from_secs(5);

/// What the other nodes are told when the engine stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// The node leaves if it exits with the engine, is about to exit, or fails a final check.
    Automatic,
    /// The node leaves no matter what.
    Leave,
    /// Nothing is announced.
    Restart,
}

/// The task that owns the membership and runs the plugins.
#[derive(Debug)]
pub(crate) struct Controller {
    membership: Membership,
    events: EventWriter,
    instances: BTreeMap<InstanceId, SupervisedInstance>,
    /// Topologies that have only seeds, and have yet to be started.
    due_without_strategy: Vec<TopologyName>,
    ctx: Context,
    random: fastrand::Rng,
    active: ActiveState,
    /// Whether the application says that it's ready. Unlike a command, this can be set without waiting.
    ready: watch::Receiver<bool>,
    detector: Option<FailureDetector>,
    checker: Option<Checker>,
    role_checker: Option<RoleChecker>,
    /// When to read this machine's addresses again.
    local_hosts_due: Option<Instant>,
    /// Instances that are stopping for good, each with the time when we stop waiting for it.
    stopping: Vec<(SupervisedInstance, Instant)>,
    /// The local node as it was last sent to the plugins.
    published_local: LocalNode,
    /// Whether the daemon was isolated when the events were last published.
    is_isolated: bool,
    /// Whether the instances are being stopped, so that one that exits must not be restarted.
    is_shutting_down: bool,
    /// The total number of instance starts, which gives each start its serial number.
    starts: u64,
}

impl Controller {
    /// Creates a controller without topologies.
    pub(crate) fn new(
        membership: Membership,
        events: EventWriter,
        mut ctx: Context,
        detector: Option<FailureDetector>,
        desired: &DesiredState,
        ready: watch::Receiver<bool>,
    ) -> Self {
        ctx.local_node.local.detector_port = detector.as_ref().map(|detector| detector.public_port);
        Self {
            membership,
            events,
            instances: BTreeMap::new(),
            due_without_strategy: Vec::new(),
            ctx,
            random: fastrand::Rng::new(),
            active: ActiveState::before(desired),
            ready,
            detector,
            checker: None,
            role_checker: None,
            local_hosts_due: None,
            stopping: Vec::new(),
            published_local: LocalNode::default(),
            is_isolated: false,
            is_shutting_down: false,
            starts: 0,
        }
    }

    /// Runs until `stop` is ready, then stops all instances.
    pub(crate) async fn run(
        mut self,
        mut commands: mpsc::Receiver<Command>,
        stop: impl Future<Output = Stop> + Send,
    ) {
        let stop = self.run_until(&mut commands, pin!(stop)).await;
        let reason = match stop {
            Stop::Restart => StopReason::Restart,
            Stop::Leave => StopReason::Leave,
            Stop::Automatic => self.stop_reason(&mut commands).await,
        };

        // The detector doesn't run from here on. Close its port, so that we don't look frozen to the others.
        let mut detector = self.detector.take();
        let saving_peers = detector.as_mut().and_then(FailureDetector::save_peers);

        if reason == StopReason::Leave {
            // Strategies that only list nodes have no leave message, so the detector sends one.
            if let Some(detector) = detector {
                detector.leave().await;
            }
            self.ctx.local_node.leave();
            self.publish_local_node();
            self.flush_outputs();
        } else {
            drop(detector);
        }

        self.is_shutting_down = true;
        self.stop_instances(ExportKind::Strategy, reason).await;
        // Connectors are always told `Leave`, because `Restart` would promise them a successor in this daemon.
        self.stop_instances(ExportKind::Connector, StopReason::Leave).await;
        self.events.close().await;
        if let Some(saving) = saving_peers {
            let _ended = saving.await;
        }
    }

    /// Handles all inputs until `end` is ready.
    async fn run_until(
        &mut self,
        commands: &mut mpsc::Receiver<Command>,
        mut end: Pin<&mut (dyn Future<Output = Stop> + Send)>,
    ) -> Stop {
        loop {
            self.start_due();
            self.flush_outputs();

            let due = self.next_due();
            tokio::select! {
                stop = &mut end => return stop,
                () = self.ctx.mailbox.notified() => self.drain_mailbox(),
                Some(command) = commands.recv() => self.on_command(command),
                () = clock::sleep_until(due) => self.on_timeout(),
                // `flush_outputs` reads the new value.
                Ok(()) = self.ready.changed() => {}
                Some(input) = operations::roles_or_detector(&mut self.role_checker, &mut self.detector) => match input {
                    Either::Left(event) => self.on_role_event(event),
                    Either::Right(results) => self.on_detector_results(results),
                },
                Some(event) = async { self.checker.as_mut()?.next().await } => self.on_check_event(event),
            }
        }
    }

    fn on_check_event(&mut self, event: CheckEvent) {
        let is_configured = self.checker.as_ref().is_some_and(|it| it.check.decides_health());
        self.ctx.local_node.handle_check(event, is_configured);
        self.publish_local_node();
    }

    /// Decides whether the node leaves with the daemon. If nothing else settles that, a final check does.
    async fn stop_reason(&mut self, commands: &mut mpsc::Receiver<Command>) -> StopReason {
        if self.is_node_leaving() {
            return StopReason::Leave;
        }
        // Dropping the checker stops the periodic checks.
        let Some(check) = self.checker.take().map(|checker| checker.check) else {
            return StopReason::Restart;
        };

        // Keep serving while the check runs, so that the daemon still answers pings and commands.
        let verdict = async { if check.passes_last_check().await { Stop::Restart } else { Stop::Leave } };
        let has_failed = self.run_until(commands, pin!(verdict)).await == Stop::Leave;

        // The node may also have started to leave in the meantime.
        if has_failed || self.is_node_leaving() { StopReason::Leave } else { StopReason::Restart }
    }

    fn is_node_leaving(&self) -> bool {
        self.membership.is_terminating() || self.ctx.local_node.stop_reason() == StopReason::Leave
    }

    /// Restores the members from before the restart. Call this after applying the configuration, and before
    /// the first instance starts.
    pub(crate) fn restore(&mut self, restored: &Sources, peers: Option<Box<dyn PeerStore>>) {
        let now = clock::now();
        let sources = self.active.desired.sources();
        self.update_local_hosts(now);
        self.membership.restore(restored.keys(), self.ctx.local_node.is_expected(), now);

        // A topology's source may have been changed while the daemon was down.
        for (topology, source) in restored {
            if sources.get(topology).is_some_and(|current| current != source) {
                self.membership.replace_source(topology, now);
            }
        }

        if let (Some(detector), Some(peers)) = (&mut self.detector, peers) {
            detector.restore_peers(peers);
        }

        self.events.publish_restored(self.membership.snapshot());
    }

    fn update_local_hosts(&mut self, now: Now) {
        if self.local_hosts_due.is_none_or(|due| due <= now.instant) {
            self.local_hosts_due = Some(now.instant + LOCAL_HOSTS_INTERVAL);
            self.membership.set_local_hosts(local_hosts(), now);
        }
    }

    fn next_due(&self) -> Option<Instant> {
        let starts = self.instances.values().filter_map(SupervisedInstance::due);
        let stopping = self.stopping.iter().map(|(_, until)| *until);
        let own = starts.chain(stopping).chain(self.active.next_due());
        own.chain(self.membership.poll_timeout()).min()
    }

    fn on_timeout(&mut self) {
        let now = clock::now();
        self.membership.handle_timeout(now);
        self.remove_due();

        let late = self.stopping.extract_if(.., |(_, until)| *until <= now.instant);
        for (instance, _) in late {
            warn!(
                instance = instance.spec.label(),
                "instance did not stop in time; no longer waiting for it"
            );
        }
    }

    /// Starts the instances that are due.
    fn start_due(&mut self) {
        let now = clock::now();
        let mut failed = Vec::new();

        // Connectors sort last but start first, because they're needed as soon as a node is known.
        for instance in self.instances.values_mut().rev() {
            if instance.due().is_none_or(|due| due > now.instant) {
                continue;
            }

            self.starts += 1;
            let started = instance.start(&self.ctx, self.starts, now.instant);
            match (&instance.spec.id, started) {
                (InstanceId::Strategy(topology), Ok(())) => {
                    self.membership.strategy_started(topology, now);
                    self.membership.set_health(topology, Health::Starting, None, now);
                    debug!(%topology, strategy = instance.spec.plugin.name, "strategy started");
                }
                (InstanceId::Connector(id), Ok(())) => {
                    self.membership.handle_connector(*id, ConnectorInput::Started, now);
                    debug!(connector = instance.spec.plugin.name, "connector started");
                }
                (id, Err(exit)) => failed.push((id.clone(), exit)),
            }
        }

        for (id, exit) in failed {
            self.on_exit(&id, &exit);
        }

        // To the membership, such a topology looks like one with `seeds = true`, whose reports have no nodes.
        for topology in std::mem::take(&mut self.due_without_strategy) {
            self.membership.strategy_started(&topology, now);
            self.membership.set_health(&topology, Health::Running, None, now);
            self.on_report(&topology, Report::Reset(View::partial([])));
        }
    }

    /// Handles everything that was waiting in the mailbox.
    fn drain_mailbox(&mut self) {
        let drained = self.ctx.mailbox.drain();
        for (topology, pending) in drained.reports {
            let id = InstanceId::Strategy(topology.clone());
            if self.instances.get(&id).is_some_and(|instance| instance.is_current(pending.start)) {
                self.on_sign(&id, pending.sign());
                for report in pending.reports {
                    self.on_report(&topology, report);
                }
            }
        }

        for (start, event) in drained.events {
            let has_exited = matches!(event, InstanceEvent::Exited(_));
            match self.instances.values_mut().find(|instance| instance.is_live(start)) {
                Some(instance) if has_exited && self.is_shutting_down => instance.detach(),
                Some(instance) if instance.is_current(start) => {
                    let id = instance.spec.id.clone();
                    self.on_instance_event(&id, event);
                }
                // An instance that is being replaced has exited, so its successor can start early.
                Some(instance) if has_exited => instance.on_replaced_exit(clock::now().instant),
                // An instance that a reload removed.
                None if has_exited => self.stopping.retain(|(instance, _)| !instance.is_live(start)),
                // A late event from an earlier start.
                _ => {}
            }
        }

        // One of these reports may be what a pending removal was waiting for.
        self.remove_due();
        if drained.dropped > 0 {
            warn!(
                dropped = drained.dropped,
                "connectors report too many connection changes; some were dropped"
            );
        }
    }

    fn on_report(&mut self, topology: &TopologyName, mut report: Report) {
        if let Some(detector) = &mut self.detector {
            detector.handle_report(topology, &mut report);
        }
        // The topology's status explains why any nodes were refused.
        let refused = self.membership.handle_report(topology, report, clock::now());
        let has_accepted_all = refused == Ok(0);
        self.ctx.status.record_view(topology, has_accepted_all);
    }

    fn on_instance_event(&mut self, id: &InstanceId, event: InstanceEvent) {
        if let Some(sign) = event.sign(id) {
            self.on_sign(id, sign);
        }

        let now = clock::now();
        match (id, event) {
            // Counters travel with the health, so `Starting` only means that a strategy has counted something before
            // it had a health to report. The other two events only make sense for connectors.
            (
                InstanceId::Strategy(_),
                InstanceEvent::Status(InstanceStatus { health: Health::Starting, .. })
                | InstanceEvent::Connector(_)
                | InstanceEvent::Local(_),
            ) => {}
            (InstanceId::Strategy(topology), InstanceEvent::Status(status)) => {
                let InstanceStatus { health, reason, is_failing, .. } = status;
                self.membership.set_failing(topology, is_failing, now);
                self.ctx.status.record_health(topology, health, reason.as_ref());
                // The reason still shows, as a note.
                let is_harmless = health == Health::Degraded && self.active.is_strategy_optional(topology);
                self.membership.set_health(
                    topology,
                    if is_harmless { Health::Running } else { health },
                    reason,
                    now,
                );
            }
            (
                InstanceId::Connector(connector),
                InstanceEvent::Status(InstanceStatus { health, reason, .. }),
            ) => {
                let problem = if matches!(health, Health::Degraded | Health::Denied) {
                    Some((health, reason.unwrap_or_else(|| "the connector gave no reason".into())))
                } else {
                    None
                };
                self.membership.handle_connector(*connector, ConnectorInput::Health(problem), now);
            }
            (InstanceId::Connector(connector), InstanceEvent::Local(report)) => {
                self.on_local_report(*connector, report);
            }
            (InstanceId::Connector(connector), InstanceEvent::Connector(input)) => {
                if let (Some(detector), ConnectorInput::Changed { node, state: Ok(()), .. }) =
                    (&mut self.detector, &input)
                {
                    // The node has connected, so cancel any dial that `disconnect_after` is holding back.
                    detector.protocol.end_wait(node);
                }
                self.membership.handle_connector(*connector, input, now);
            }
            (id, InstanceEvent::Exited(exit)) => self.on_exit(id, &exit),
        }
    }

    fn on_sign(&mut self, id: &InstanceId, sign: Sign) {
        let Some(instance) = self.instances.get_mut(id) else { return };
        let before = instance.fitness;
        instance.fitness = before.after(sign, clock::now().instant);

        if instance.fitness != before {
            self.publish_fitness();
        }
    }

    /// Tells other threads how fit each topology's strategy and connector are.
    fn publish_fitness(&self) {
        let mut fitness = Vec::new();
        for instance in self.instances.values() {
            fitness
                .extend(instance.spec.topologies.iter().map(|topology| (topology.clone(), instance.fitness)));
        }
        self.ctx.status.set_fitness(fitness);
    }

    fn on_role_event(&mut self, event: RoleEvent) {
        let tracker = &mut self.ctx.local_node;
        match event {
            RoleEvent::Result(RoleResult { role, is_held }) => tracker.handle_role(role, is_held),
            // New checks replace those that began before the pause, and their first results bring the roles back.
            RoleEvent::Paused => {
                warn!("daemon was paused; its roles are withdrawn until they are checked again");
                let checks = self.role_checker.take().map(|checker| checker.checks).unwrap_or_default();
                self.role_checker = Some(RoleChecker::start(checks.clone(), |role| tracker.has_held(role)));
                for role in checks.into_keys() {
                    tracker.handle_role(role, false);
                }
            }
        }
        self.publish_local_node();
    }

    /// Handles a connector's report about the local node.
    fn on_local_report(&mut self, connector: ConnectorId, report: LocalReport) {
        self.ctx.local_node.on_report(connector, report);
        self.publish_local_node();
    }

    /// Passes any change of the local node on to the membership, the plugins and the failure detector.
    fn publish_local_node(&mut self) {
        let now = clock::now();
        let tracker = &self.ctx.local_node;
        self.membership.set_local_state(tracker.state());
        if let Some(checker) = &self.checker {
            checker.set_draining(tracker.application());
        }

        let absence = tracker.absence();
        // A node goes down before its description changes, and comes up only afterwards. That way, the
        // description always matches the state that is shown.
        if let Some(reason) = &absence {
            self.membership.set_absent(reason.clone(), tracker.local().failure.as_deref(), now);
        }
        if self.published_local != *tracker.local() {
            let local = tracker.local();
            self.published_local.clone_from(local);
            self.ctx.status.set_node(local.name.clone());
            for (plugin, _) in self.instances.values().filter_map(SupervisedInstance::running) {
                plugin.update(local);
            }
            if let Some(node) = tracker.node() {
                self.membership.set_local(node, now);
            }
        }
        if absence.is_none() {
            self.membership.set_present(now);
        }

        match (&mut self.detector, tracker.description()) {
            (Some(detector), Some(local)) => detector.set_local(local),
            (Some(detector), None) if tracker.is_watcher() => detector.set_watcher(),
            _ => {}
        }
    }

    /// Handles an instance's exit, or a failed start.
    fn on_exit(&mut self, id: &InstanceId, exit: &ExitReason) {
        let now = clock::now();
        let random = self.random.f64();
        let Some(instance) = self.instances.get_mut(id) else {
            return;
        };

        let decision = instance.on_exit(exit, now.instant, random);
        let (health, reason) = health_for_exit(exit, &decision, now.instant);
        debug!(instance = instance.spec.label(), %reason, "instance exited");

        match id {
            InstanceId::Strategy(topology) => {
                if matches!(decision, RestartDecision::RestartAt(_)) {
                    self.ctx.status.record_restarts(topology, instance.restarts.count);
                }
                if *exit != ExitReason::Finished {
                    self.ctx.status.record_failure(topology);
                }
                self.membership.strategy_stopped(topology, now);
                self.membership.set_health(topology, health, Some(reason), now);
            }
            InstanceId::Connector(connector) => {
                self.ctx.meters.connector_restarted(&instance.spec.plugin.name);

                // If this connector was our view of the local node, we can't vouch for the node any more.
                let down = LocalReport::Down(reason.clone().context("the node's connector is not running"));
                self.membership.handle_connector(*connector, ConnectorInput::Stopped { reason }, now);
                self.on_local_report(*connector, down);
            }
        }
    }

    /// Stops an instance for good. The node itself keeps running, so nothing is announced.
    fn stop_instance(&mut self, id: &InstanceId, now: Now) {
        if let Some(mut instance) = self.instances.remove(id) {
            instance.stop(StopReason::Restart);
            if instance.is_running() {
                self.stopping.push((instance, now.instant + STOP_MAX));
            }
            self.publish_fitness();
        }
    }

    /// Carries out the membership's effects until there are none left, and then publishes its events.
    pub(crate) fn flush_outputs(&mut self) {
        self.update_local_hosts(clock::now());
        self.ctx.local_node.set_ready(*self.ready.borrow_and_update());
        self.ctx.local_node.local.monitored = self.membership.is_monitored();
        if self.published_local != *self.ctx.local_node.local() {
            self.publish_local_node();
        }

        // An operation that fails on the spot can lead to further effects.
        loop {
            let effects = self.membership.take_effects();
            if effects.is_empty() {
                break;
            }
            for effect in effects {
                self.execute(effect);
            }
        }

        self.ctx.meters.dialled(self.membership.dials());
        let events = self.membership.take_events();
        self.ctx.meters.published(&events);
        let snapshot = self.membership.snapshot();
        for event in &events {
            event_log::log_event(event, &snapshot);
        }

        let confirmations = self.membership.take_confirmations();
        if let Some(detector) = &mut self.detector {
            detector.follow(&events, &snapshot, &self.membership);
            for name in &confirmations {
                detector.protocol.confirm(name, clock::now().instant);
            }
        }

        if self.is_isolated != snapshot.is_isolated {
            self.is_isolated = snapshot.is_isolated;
            if self.is_isolated {
                info!(help = ISOLATED_HELP, "daemon isolated");
            } else {
                info!("daemon no longer isolated");
            }
        }
        self.events.publish(events, snapshot);
    }

    /// Stops the strategies or the connectors, and waits up to [`STOP_MAX`] for them to exit.
    async fn stop_instances(&mut self, kind: ExportKind, reason: StopReason) {
        let deadline = clock::now().instant + STOP_MAX;
        for instance in self.instances.values_mut().filter(|it| it.spec.plugin.kind == kind) {
            instance.stop(reason);
        }

        let is_awaited = |it: &SupervisedInstance| it.spec.plugin.kind == kind && it.is_running();
        while self.instances.values().any(is_awaited) {
            tokio::select! {
                () = self.ctx.mailbox.notified() => self.drain_mailbox(),
                () = clock::sleep_until(Some(deadline)) => break,
            }
            self.flush_outputs();
        }

        for instance in self.instances.values_mut().filter(|it| is_awaited(it)) {
            warn!(instance = instance.spec.label(), "instance did not stop in time; exiting without it");
            instance.detach();
        }
    }
}

//! The controller makes all of a node's decisions, and does no I/O. It owns the membership, the failure detector, the
//! local nodes and the plugins' instances.
//!
//! ```text
//! driver, or simulation ── Input ──► Controller ── Output ──► event log, checks, datagrams, lookups
//!                                      │      ▲
//!                     Plugin, Instance ▼      │ callbacks, mailbox
//!                             strategies and connectors
//! ```

mod active;
mod announcement;
mod apply;
mod backlog;
mod callbacks;
mod checks;
mod commands;
mod context;
mod event_log;
mod failure_detector;
mod finder;
mod finding;
mod holders;
mod holds;
mod input;
mod local_node;
mod local_nodes;
mod mailbox;
mod operations;
mod output;
mod pacer;
mod plugins;
mod publishing;
mod reconcile;
mod shutdown;
mod spec;
mod stage;
mod start;
mod supervised_plugin;

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Instant,
};

use cluster_core::{Membership, Now, TopologyName, membership::MembershipOptions};
use cluster_detector::{Finding, Protocol};
use cluster_types::LocalNode;
use tracing::{info, warn};

use self::{
    active::ActiveState, announcement::Announcement, context::Context, failure_detector::FailureDetector,
    finder::Finders, mailbox::Mailbox, spec::PluginId, stage::Stage, supervised_plugin::SupervisedPlugin,
};
pub use self::{
    failure_detector::{ONLY_TCP, UNSUPPORTED_HELP, UNWATCHED, seed_addresses},
    input::{AddressOutcome, Command, DetectorInput, Input, Stop},
    local_node::{UpdateError, room_problem},
    output::{AddressTest, DetectorOutput, HostLookup, Output, Peers},
    start::{Earlier, NodeStart, OpenPort, SavedNode, Start},
};
use crate::{counters::Counters, holds::Holds, status::SharedStatus};

/// Advice for a daemon that can't reach any other member.
pub const ISOLATED_HELP: &str =
    "no other member answers, so this machine may be cut off, or is the last survivor; check its network";

/// One node, as a state machine. The engine's driver and the simulation both run it.
///
/// 1. Pass in whatever happens with [`Controller::handle`]. The plugins start with the first [`Input::Timeout`].
/// 2. After any number of inputs, drain [`Controller::poll_output`].
/// 3. At the time of [`Controller::poll_timeout`], pass in [`Input::Timeout`].
#[derive(Debug)]
pub struct Controller {
    membership: Membership,
    plugins: BTreeMap<PluginId, SupervisedPlugin>,
    /// Topologies that have only seeds, and have yet to be started.
    due_without_strategy: Vec<TopologyName>,
    ctx: Context,
    random: fastrand::Rng,
    active: ActiveState,
    /// `None` if there is none, and once the node has begun to stop.
    detector: Option<FailureDetector>,
    finders: Finders,
    holds: Holds,
    announcement: Announcement,
    /// Instances that are stopping for good, each with the time when we stop waiting for it.
    stopping: Vec<(SupervisedPlugin, Instant)>,
    /// The local node as it was last sent to the plugins.
    published_local: LocalNode,
    /// Whether the daemon was isolated when the events were last published.
    is_isolated: bool,
    stage: Stage,
    /// The total number of instance starts, which gives each start its serial number.
    starts: u64,
    outputs: VecDeque<Output>,
    /// Whether the membership may have something to publish. Most datagrams change nothing, and mustn't pay for that.
    has_changed: bool,
    /// The earliest deadline apart from the failure detector's, as of the last publication.
    due: Option<Instant>,
}

impl Controller {
    /// Creates a controller that has applied its first state, and has restored its members.
    pub fn new(mut start: Start, now: Now) -> Self {
        let finders = start.restore_found(now.instant);
        let mut locals = start.locals(now.wall);
        let holders = start.holders();
        let Start { desired, saved, earlier, node, port, interfaces, seed, waker } = start;
        let mut random = fastrand::Rng::with_seed(seed);
        let counters = Arc::<Counters>::default();

        let mut detector = None;
        if let Some((options, port)) = desired.detector.as_ref().zip(port) {
            let counters = Arc::clone(&counters);
            detector = Some(FailureDetector::new(
                options,
                port,
                &desired.cluster,
                &mut random,
                counters,
                now.instant,
            ));
        }
        locals.anchor_mut().local.detector_port = detector.as_ref().map(|detector| detector.public_port);

        let options = MembershipOptions {
            revision: saved.revision,
            members: saved.members,
            is_isolated: saved.is_isolated,
            seed: random.u64(..),
            local: None,
        };
        let mut controller = Self {
            membership: Membership::new(options, now),
            plugins: BTreeMap::new(),
            due_without_strategy: Vec::new(),
            ctx: Context { mailbox: Arc::new(Mailbox::new(waker)), status: Arc::default(), locals, counters },
            random,
            active: ActiveState::before(&desired),
            detector,
            finders,
            holds: node.holds,
            announcement: Announcement::new(now.instant),
            stopping: Vec::new(),
            published_local: LocalNode::default(),
            is_isolated: false,
            stage: Stage::Running,
            starts: 0,
            outputs: VecDeque::new(),
            has_changed: true,
            due: None,
        };

        if let Some(detector) = &mut controller.detector {
            detector.set_interfaces(&interfaces, now.instant);
        }
        controller.apply(&desired, &holders, now);
        controller.membership.set_local_hosts(interfaces.hosts, now);
        if let Some(earlier) = earlier {
            controller.restore(earlier, now);
        }
        controller.announce(now);
        controller
    }

    /// Handles an input.
    pub fn handle(&mut self, input: Input<'_>, now: Now) {
        if let Some(detector) = self.detector_mut() {
            detector.wake();
        }
        if self.is_stopping() {
            return self.handle_while_stopping(input, now);
        }

        match input {
            Input::Detector(input) => return self.on_detector_input(input, now),
            Input::Timeout => {
                if let Some(detector) = &mut self.detector {
                    detector.handle_timeout(now.instant);
                }
                return self.handle_deadlines(now);
            }
            Input::Plugins => self.drain_mailbox(now),
            Input::Command(command) => self.on_command(command, now),
            Input::Ready(is_ready) => self.ctx.locals.anchor_mut().set_ready(is_ready),
            Input::Check(key, event) => self.on_check_event(&key, event),
            Input::LastCheck(key, has_passed) => self.on_last_check(key, has_passed, now),
            Input::Role(key, result) => self.on_role_result(&key, result),
            Input::Paused => self.on_pause(),
            Input::Interfaces(interfaces) => {
                if let Some(detector) = &mut self.detector {
                    detector.set_interfaces(&interfaces, now.instant);
                }
                self.membership.set_local_hosts(interfaces.hosts, now);
            }
            Input::Stop(how) => self.on_stop(how, now),
        }

        self.has_changed = true;
        if !self.is_stopping() {
            self.publish_locals(now);
            self.start_due(now);
        }
    }

    /// Returns the next piece of work, or `None` until there is another input.
    pub fn poll_output(&mut self, now: Now) -> Option<Output> {
        self.poll_observed(now, |_| {})
    }

    /// Like [`Self::poll_output`], but shows each of the failure detector's findings before the membership gets it.
    pub fn poll_observed(&mut self, now: Now, mut observe: impl FnMut(&Finding)) -> Option<Output> {
        loop {
            if let Some(output) = self.outputs.pop_front() {
                return Some(output);
            }
            // Datagrams go out first, since other daemons are timing them.
            if let Some(output) = self.detector_mut().and_then(|detector| detector.poll_output(now.instant)) {
                return Some(Output::Detector(output));
            }

            self.apply_findings(now, &mut observe);
            if std::mem::take(&mut self.has_changed) {
                self.publish(now);
                continue;
            }
            if !self.continue_stopping(now) {
                return None;
            }
        }
    }

    /// Returns when [`Input::Timeout`] is due. Drain [`Self::poll_output`] first.
    pub fn poll_timeout(&self) -> Option<Instant> {
        if self.is_stopping() {
            return self.stage.deadline();
        }
        let of_detector = self.detector.as_ref().map(|detector| detector.protocol.poll_timeout());
        self.due.into_iter().chain(of_detector).min()
    }

    /// Whether the node has begun to stop, after its last check. Commands and checks no longer count then.
    pub fn is_stopping(&self) -> bool {
        !matches!(self.stage, Stage::Running | Stage::LastChecks { .. })
    }

    /// Returns the failure detector's protocol, until its port is closed.
    pub fn protocol(&self) -> Option<&Protocol> {
        let detector = self.stage.detector().or(self.detector.as_ref())?;
        Some(&detector.protocol)
    }

    pub(crate) fn status(&self) -> &Arc<SharedStatus> {
        &self.ctx.status
    }

    pub(crate) fn counters(&self) -> &Arc<Counters> {
        &self.ctx.counters
    }

    fn detector_mut(&mut self) -> Option<&mut FailureDetector> {
        self.stage.detector_mut().or(self.detector.as_mut())
    }

    /// Takes over the members from before the restart. The first state has been applied, but no instance has started.
    fn restore(&mut self, earlier: Earlier, now: Now) {
        let sources = self.active.desired.sources();
        self.membership.restore(earlier.sources.keys(), now);

        // A topology's source may have been changed while the daemon was down.
        for (topology, source) in &earlier.sources {
            if sources.get(topology).is_some_and(|current| current != source) {
                self.membership.replace_source(topology, now);
            }
        }

        if let (Some(detector), Some(peers)) = (&mut self.detector, earlier.peers) {
            detector.restore_peers(peers, now.instant);
        }
        self.outputs.push_back(Output::PublishRestored(self.membership.snapshot()));
    }

    fn on_detector_input(&mut self, input: DetectorInput<'_>, now: Now) {
        let is_backlog = matches!(input, DetectorInput::Backlog(_));
        let Some(detector) = &mut self.detector else { return };
        if let Some((node, tested)) = detector.handle(input, now.instant) {
            self.on_tested_hosts(&node, &tested, now);
        }
        // A flood only holds up the detector's own deadlines.
        if is_backlog {
            self.handle_deadlines(now);
        }
    }

    fn handle_deadlines(&mut self, now: Now) {
        if self.due.is_none_or(|due| due > now.instant) && self.due_without_strategy.is_empty() {
            return;
        }

        self.handle_paced(now);
        self.membership.handle_timeout(now);
        self.remove_due(now);
        if self.finders.handle_timeout(now.instant) {
            self.publish_finders();
        }
        for (instance, _) in self.stopping.extract_if(.., |(_, until)| *until <= now.instant) {
            warn!(
                instance = instance.spec.label(),
                "instance did not stop in time; no longer waiting for it"
            );
        }
        self.start_due(now);
        self.has_changed = true;
    }

    fn next_due(&self) -> Option<Instant> {
        let starts = self.plugins.values().filter_map(SupervisedPlugin::due);
        let stopping = self.stopping.iter().map(|(_, until)| *until);
        let paced = self.plugins.values().filter_map(|instance| instance.pacer.due());
        let own = starts
            .chain(stopping)
            .chain(paced)
            .chain(self.active.next_due())
            .chain(self.finders.poll_timeout());
        own.chain(self.announcement.waits_until).chain(self.membership.poll_timeout()).min()
    }

    /// Carries out the membership's effects until there are none left, and then publishes its events.
    fn publish(&mut self, now: Now) {
        // Any input can bring the answer that a removed topology is waiting for, as a datagram does for seeds.
        if !self.active.removals.is_empty() && !self.is_stopping() {
            self.remove_due(now);
        }

        let is_monitored = self.membership.is_monitored();
        if self.ctx.locals.anchor().local().monitored != is_monitored {
            self.ctx.locals.anchor_mut().local.monitored = is_monitored;
        }
        self.publish_locals(now);
        self.announce(now);

        // An operation that fails on the spot can lead to further effects.
        loop {
            let effects = self.membership.take_effects();
            if effects.is_empty() {
                break;
            }
            for effect in effects {
                self.execute(effect, now);
            }
        }

        self.ctx.counters.dialed(self.membership.dials());
        let events = self.membership.take_events();
        self.ctx.counters.published(&events);
        let snapshot = self.membership.snapshot();
        for event in &events {
            event_log::log_event(event, &snapshot);
        }

        let confirmations = self.membership.take_confirmations();
        if let Some(detector) = &mut self.detector {
            detector.wake();
            detector.follow(&events, &snapshot, &self.membership, now.instant);
            for name in &confirmations {
                detector.protocol.confirm(name, now.instant);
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
        self.outputs.push_back(Output::Publish(events, snapshot));
        self.due = self.next_due();
    }
}

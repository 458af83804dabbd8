//! Starts an engine.

use std::sync::Arc;

use cluster_core::{MemberState, Membership, NodeUpdate, Snapshot, membership::MembershipOptions};
use tokio::sync::{mpsc, watch};
use tracing::{Instrument as _, warn};

use super::{Engine, EngineHandle};
use crate::{
    clock,
    controller::{Context, Controller, FailureDetector, LocalNodeTracker, Stop, incarnation_at},
    counters::Counters,
    desired::{DesiredNode, DesiredState, Sources},
    driver::socket::Sockets,
    error::StartError,
    runtime_thread::RuntimeThread,
    writer::{EventWriter, PeerStore},
};

/// How many commands can queue up for the controller.
const COMMANDS_MAX: usize = 64;

/// An engine that has its thread and its sockets, so that starting it can no longer fail.
#[derive(Debug)]
pub struct EngineBuilder {
    desired: DesiredState,
    detector: Option<FailureDetector>,
    thread: RuntimeThread,
    counters: Arc<Counters>,
    restored: Option<Restored>,
    incarnation: Option<u64>,
    update: NodeUpdate,
    hold: Option<String>,
    machine_hold: Option<String>,
    is_sidecar: bool,
    is_ready: bool,
}

/// What an earlier engine has left behind, besides the members in its log.
#[derive(Debug)]
pub struct Restored {
    /// The sources that those members came from.
    pub sources: Sources,
    /// Whether the machine has been up ever since. A reboot ends the node's incarnation and its drain.
    pub is_same_boot: bool,
    /// Its recent peers.
    pub peers: Option<Box<dyn PeerStore>>,
}

impl EngineBuilder {
    /// Checks a state, reads its secrets, and opens the failure detector's port. Nothing is sent yet.
    ///
    /// # Errors
    /// Returns a [`StartError`] if any of that fails.
    pub fn bind(desired: DesiredState) -> Result<Self, StartError> {
        let thread = Self::start_thread()?;
        let mut sockets = None;
        if let Some(options) = &desired.detector {
            let _on_thread = thread.enter();
            let port = options.port.get();
            sockets =
                Some(Sockets::bind(options.bind, port).map_err(|error| StartError::Bind { port, error })?);
        }
        Self::with_sockets(desired, thread, sockets)
    }

    /// Starts the thread that the controller will run on.
    pub fn start_thread() -> Result<RuntimeThread, StartError> {
        RuntimeThread::start("controller").map_err(StartError::Thread)
    }

    /// Like [`Self::bind`], for a state that depends on the port. The sockets must belong to the thread.
    pub fn with_sockets(
        desired: DesiredState,
        thread: RuntimeThread,
        sockets: Option<Sockets>,
    ) -> Result<Self, StartError> {
        desired.validate()?;

        let counters = Arc::<Counters>::default();
        let detector = match desired.detector.as_ref().zip(sockets) {
            Some((options, sockets)) => {
                Some(FailureDetector::start(options, sockets, &desired.cluster, Arc::clone(&counters))?)
            }
            None => None,
        };
        Ok(Self {
            desired,
            detector,
            thread,
            counters,
            restored: None,
            incarnation: None,
            update: NodeUpdate::default(),
            hold: None,
            machine_hold: None,
            is_sidecar: false,
            is_ready: true,
        })
    }

    /// Takes over the members of an earlier engine, so that the restart causes no events.
    #[must_use]
    pub fn with_restored(self, restored: Option<Restored>) -> Self {
        Self { restored, ..self }
    }

    /// Sets the incarnation of a node that is already running. By default, it's derived from the clock.
    #[must_use]
    pub fn with_incarnation(self, incarnation: Option<u64>) -> Self {
        Self { incarnation, ..self }
    }

    /// Repeats changes that were made to the node before a restart. They apply before the node is announced.
    #[must_use]
    pub fn with_update(self, update: NodeUpdate) -> Self {
        Self { update, ..self }
    }

    /// Sets whether the application is independent of this process. If it is, and it passes its health check, it stays a
    /// member when the engine stops.
    #[must_use]
    pub fn with_sidecar(self, is_sidecar: bool) -> Self {
        Self { is_sidecar, ..self }
    }

    /// Sets the node's own hold, which the caller keeps across restarts because it outlasts the node's name and its log.
    #[must_use]
    pub fn with_hold(self, hold: Option<String>) -> Self {
        Self { hold, ..self }
    }

    /// Sets the [machine's hold](EngineHandle::set_machine_hold) that the node starts with.
    #[must_use]
    pub fn with_machine_hold(self, machine_hold: Option<String>) -> Self {
        Self { machine_hold, ..self }
    }

    /// Sets whether the application starts out [ready](EngineHandle::set_ready), as it does by default.
    #[must_use]
    pub fn with_ready(self, is_ready: bool) -> Self {
        Self { is_ready, ..self }
    }

    /// Starts the engine on its own thread, with the members that are in the log of `events`.
    pub fn start(self, events: EventWriter) -> Engine {
        let (_, saved) = events.log().snapshot();
        let ctx = Context {
            mailbox: Arc::default(),
            status: Arc::default(),
            local_node: self.local_node(&saved),
            meters: self.counters,
        };
        let options = MembershipOptions {
            revision: saved.revision,
            members: saved.members,
            is_isolated: saved.is_isolated,
            seed: fastrand::u64(..),
            local: None,
        };
        let membership = Membership::new(options, clock::now());

        let (commands, requests) = mpsc::channel(COMMANDS_MAX);
        let handle = EngineHandle {
            cluster: self.desired.cluster.as_str().into(),
            log: events.log().clone(),
            followers: Arc::clone(&events.followers),
            status: Arc::clone(&ctx.status),
            counters: Arc::clone(&ctx.meters),
            commands,
            ready: watch::Sender::new(self.is_ready),
            change_turn: Arc::default(),
        };

        let on_thread = self.thread.enter();
        let mut controller =
            Controller::new(membership, events, ctx, self.detector, &self.desired, handle.ready.subscribe());
        controller.apply(&self.desired);
        if let Some(Restored { sources, peers, .. }) = self.restored {
            controller.restore(&sources, peers);
        }
        controller.flush_outputs();
        drop(on_thread);

        let (stop, stopping) = watch::channel(None);
        // Otherwise, each wrapper would double the size of a large future.
        let run = Box::pin(controller.run(requests, stop_request(stopping.clone())));
        self.thread.run(
            async move {
                run.await;
                drop(stopping);
            }
            .in_current_span(),
        );
        Engine { handle, stop }
    }

    /// Returns the local node's initial state. An application that has outlived its sidecar keeps its incarnation, so
    /// that other nodes don't report a restart.
    fn local_node(&self, snapshot: &Snapshot) -> LocalNodeTracker {
        let node = self.desired.node.as_ref();
        let is_checked = node.is_some_and(DesiredNode::is_checked);
        let is_same_boot = self.restored.as_ref().is_none_or(|restored| restored.is_same_boot);

        // A machine that was cloned or has a new address counts as a different node.
        let saved = snapshot.local().filter(|member| node.is_none_or(|node| node.name == member.name));
        let continued = if is_same_boot { saved } else { None };
        let running = continued.filter(|it| matches!(it.state, MemberState::Up | MemberState::Leaving));
        let outlasting = if !self.is_sidecar {
            None
        } else if self.desired.attaches() {
            // The connector will report the incarnation, and the node has restarted only if that differs.
            continued
        } else if is_checked || node.is_some_and(|node| !node.roles.is_empty()) {
            running
        } else {
            None
        };
        let known_incarnation = self.incarnation.or_else(|| outlasting?.incarnation);
        let incarnation = known_incarnation.unwrap_or_else(|| incarnation_at(clock::now().wall));

        let mut tracker = LocalNodeTracker::new(self.desired.local_node().with_incarnation(incarnation));
        tracker.set_ready(self.is_ready);
        if self.is_sidecar {
            tracker.set_sidecar();
            if let Some(saved) = continued {
                tracker.restore(saved);
            }
        }
        if is_checked {
            tracker.await_check(running.is_some());
        }
        if self.update != NodeUpdate::default()
            && let Err(error) = tracker.update(self.update.clone())
        {
            warn!(err = %error, "earlier changes of the local node are ignored");
        }
        tracker.set_hold(self.hold.clone());
        tracker.set_machine_hold(self.machine_hold.clone());
        tracker
    }
}

/// Waits until the engine is stopped or dropped.
async fn stop_request(mut stopping: watch::Receiver<Option<Stop>>) -> Stop {
    stopping.wait_for(Option::is_some).await.ok().and_then(|how| *how).unwrap_or(Stop::Automatic)
}

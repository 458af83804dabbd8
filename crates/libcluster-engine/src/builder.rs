//! Starts an engine.

use std::sync::Arc;

use cluster_core::NodeUpdate;
use tokio::sync::{mpsc, watch};
use tracing::{Instrument as _, info};

use super::{Engine, EngineHandle};
use crate::{
    clock,
    controller::{Controller, Earlier, NodeStart, OpenPort, SavedNode, Start, Stop},
    desired::{DesiredState, Sources},
    driver::{DetectorIo, Doorbell, Driver, Signals, Sockets, StoredHolds},
    error::StartError,
    holds::HoldStore,
    machine_hold::MachineHold,
    net::Interfaces,
    platform::Alarm,
    runtime_thread::RuntimeThread,
    writer::{EventWriter, PeerStore},
};

/// How many commands can queue up for the controller.
const COMMANDS_MAX: usize = 64;

/// An engine that has its thread and its sockets, so that starting it can no longer fail.
#[derive(Debug)]
pub struct EngineBuilder {
    desired: DesiredState,
    /// `None` without a failure detector.
    port: Option<(Sockets, OpenPort)>,
    thread: RuntimeThread,
    alarm: Alarm,
    restored: Option<Restored>,
    node: NodeStart,
    machine_hold: Option<MachineHold>,
    hold_store: Option<Box<dyn HoldStore>>,
}

/// What an earlier engine has left behind, besides the members in its log.
#[derive(Debug)]
pub struct Restored {
    /// The sources that those members came from.
    pub sources: Sources,
    /// The nodes that have run on this machine, the latest first.
    pub nodes: Vec<SavedNode>,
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

        let mut port = None;
        if let Some((options, sockets)) = desired.detector.as_ref().zip(sockets) {
            let open = OpenPort { address: sockets.address, secrets: options.read_secrets()? };
            info!(address = %sockets.address, "failure detector started");
            port = Some((sockets, open));
        }

        let on_thread = thread.enter();
        let alarm = Alarm::new().map_err(StartError::Thread)?;
        drop(on_thread);
        Ok(Self {
            desired,
            port,
            thread,
            alarm,
            restored: None,
            node: NodeStart::default(),
            machine_hold: None,
            hold_store: None,
        })
    }

    /// Takes over the members of an earlier engine, so that the restart causes no events.
    #[must_use]
    pub fn with_restored(self, restored: Option<Restored>) -> Self {
        Self { restored, ..self }
    }

    /// Sets the incarnation of a node that is already running. By default, it's derived from the clock.
    #[must_use]
    pub fn with_incarnation(mut self, incarnation: Option<u64>) -> Self {
        self.node.incarnation = incarnation;
        self
    }

    /// Repeats changes that were made to the node before a restart. They apply before the node is announced.
    #[must_use]
    pub fn with_update(mut self, update: NodeUpdate) -> Self {
        self.node.update = update;
        self
    }

    /// Sets whether the application is independent of this process. If it is, and it passes its health check, it stays a
    /// member when the engine stops.
    #[must_use]
    pub fn with_sidecar(mut self, is_sidecar: bool) -> Self {
        self.node.is_sidecar = is_sidecar;
        self
    }

    /// Has the nodes follow the holds in a store, and saves their own holds there.
    #[must_use]
    pub fn with_hold_store(self, hold_store: Option<Box<dyn HoldStore>>) -> Self {
        Self { hold_store, ..self }
    }

    /// Makes the node follow the machine's hold from its start. That's for a caller that doesn't keep any holds itself.
    #[must_use]
    pub fn with_machine_hold(self, machine_hold: Option<MachineHold>) -> Self {
        Self { machine_hold, ..self }
    }

    /// Sets whether the application starts out [ready](EngineHandle::set_ready), as it does by default.
    #[must_use]
    pub fn with_ready(mut self, is_ready: bool) -> Self {
        self.node.is_ready = is_ready;
        self
    }

    /// Starts the engine on its own thread, with the members that are in the log of `events`.
    pub fn start(self, events: EventWriter) -> Engine {
        let Self { desired, port, thread, alarm, mut restored, mut node, machine_hold, hold_store } = self;
        let mut stored_holds = hold_store.map(StoredHolds::new);
        node.holds = stored_holds.as_mut().map(StoredHolds::read).unwrap_or_default();
        node.holds.extend(machine_hold.iter().flat_map(MachineHold::holds));
        let (sockets, port) = port.unzip();
        let peer_store = restored.as_mut().and_then(|restored| restored.peers.take());
        let peers = peer_store.as_ref().map(|store| store.saved());
        let earlier = restored.map(|it| Earlier { sources: it.sources, nodes: it.nodes, peers });

        let on_thread = thread.enter();
        let mut detector = None;
        if let Some((options, sockets)) = desired.detector.as_ref().zip(sockets) {
            detector = Some(DetectorIo::new(options, sockets, peer_store));
        }
        let cluster = desired.cluster.as_str().into();
        let ready = watch::Sender::new(node.is_ready);
        let doorbell = Arc::<Doorbell>::default();
        let start = Start {
            desired,
            saved: events.log().snapshot().1,
            earlier,
            node,
            port,
            interfaces: Interfaces::read(),
            seed: fastrand::u64(..),
            waker: doorbell.waker(),
        };
        let controller = Controller::new(start, clock::now());

        let (commands, requests) = mpsc::channel(COMMANDS_MAX);
        let handle = EngineHandle {
            cluster,
            log: events.log().clone(),
            followers: Arc::clone(&events.followers),
            status: Arc::clone(controller.status()),
            counters: Arc::clone(controller.counters()),
            commands,
            ready,
            change_turn: Arc::default(),
        };
        let signals = Signals { doorbell, alarm, ready: handle.ready.subscribe() };
        let driver = Driver::new(controller, events, signals, detector, stored_holds);
        if let Some(hold) = machine_hold {
            tokio::spawn(hold.follow(handle.clone()).in_current_span());
        }
        drop(on_thread);

        let (stop, stopping) = watch::channel(None);
        // Otherwise, each wrapper would double the size of a large future.
        let run = Box::pin(driver.run(requests, stop_request(stopping.clone())));
        thread.run(
            async move {
                run.await;
                drop(stopping);
            }
            .in_current_span(),
        );
        Engine { handle, stop }
    }
}

/// Waits until the engine is stopped or dropped.
async fn stop_request(mut stopping: watch::Receiver<Option<Stop>>) -> Stop {
    stopping.wait_for(Option::is_some).await.ok().and_then(|how| *how).unwrap_or(Stop::Automatic)
}

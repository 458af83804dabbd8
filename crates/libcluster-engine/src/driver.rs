//! Runs the [`Controller`] on tokio. The driver owns the clock, the sockets, the checks and the event log, and decides
//! nothing.

mod address_test;
mod checks;
mod detector;
mod holds;
mod lookups;
mod network;
mod paths;
mod role_leases;
mod socket;
mod streams;

use std::{
    pin::pin,
    sync::Arc,
    task::{Wake, Waker},
    time::{Duration, Instant},
};

use cluster_core::LocalKey;
use futures_util::future::Either;
use tokio::{
    sync::{Notify, mpsc, watch},
    task::JoinSet,
    time::timeout,
};

use self::checks::{Checkers, RoleCheckers};
pub(crate) use self::{detector::DetectorIo, holds::StoredHolds};
pub use self::{
    paths::test_paths,
    socket::{SocketWatch, Sockets},
};
use crate::{
    clock,
    controller::{Command, Controller, DetectorInput, Input, Output, Stop},
    net::Interfaces,
    platform::Alarm,
    writer::EventWriter,
};

/// The shortest time between two reads of this machine's addresses.
const INTERFACES_INTERVAL: Duration = Duration::from_secs(5);
/// How long a stopping daemon waits for the saved peers to reach the disk.
const SAVE_TIME_MAX: Duration = Duration::from_millis(500);

/// The task that runs a controller.
#[derive(Debug)]
pub(crate) struct Driver {
    controller: Controller,
    events: EventWriter,
    doorbell: Arc<Doorbell>,
    alarm: Alarm,
    /// Whether the application says that it's ready. Unlike a command, this can be set without waiting.
    ready: watch::Receiver<bool>,
    /// `None` without a failure detector, and once its port is closed.
    detector: Option<DetectorIo>,
    /// `None` if the nodes have no holds of their own.
    holds: Option<StoredHolds>,
    checkers: Checkers,
    role_checkers: RoleCheckers,
    last_checks: JoinSet<(LocalKey, bool)>,
    /// The last write of the peers. It's a task, so that the goodbye doesn't wait for the disk.
    last_save: JoinSet<()>,
    /// When to read this machine's addresses again. That isn't worth waking up for.
    interfaces_due: Instant,
    has_stopped: bool,
}

/// What wakes every driver, apart from commands.
pub(crate) struct Signals {
    pub(crate) doorbell: Arc<Doorbell>,
    pub(crate) alarm: Alarm,
    pub(crate) ready: watch::Receiver<bool>,
}

/// Lets plugins wake the driver from their own threads.
#[derive(Debug, Default)]
pub(crate) struct Doorbell(Notify);

impl Doorbell {
    pub(crate) fn waker(self: &Arc<Self>) -> Waker {
        Arc::clone(self).into()
    }
}

impl Wake for Doorbell {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl Driver {
    /// Takes over a new controller, and publishes its first events. Call it within the runtime that will run it.
    pub(crate) fn new(
        controller: Controller,
        events: EventWriter,
        Signals { doorbell, alarm, ready }: Signals,
        detector: Option<DetectorIo>,
        holds: Option<StoredHolds>,
    ) -> Self {
        let mut driver = Self {
            controller,
            events,
            doorbell,
            alarm,
            ready,
            detector,
            holds,
            checkers: Checkers::default(),
            role_checkers: RoleCheckers::default(),
            last_checks: JoinSet::new(),
            last_save: JoinSet::new(),
            interfaces_due: clock::now().instant + INTERFACES_INTERVAL,
            has_stopped: false,
        };
        driver.flush();
        driver
    }

    /// Runs until `stop` is ready, and the controller has stopped.
    pub(crate) async fn run(
        mut self,
        mut commands: mpsc::Receiver<Command>,
        stop: impl Future<Output = Stop>,
    ) {
        let mut stop = pin!(stop);
        let mut is_asked_to_stop = false;
        self.handle(Input::Timeout);
        self.flush();

        while !self.has_stopped {
            // A stopping controller answers no command, so those wait until the end.
            let is_running = !self.controller.is_stopping();
            let deadline = self.alarm.sleep_until(self.controller.poll_timeout());
            let mut should_yield = false;

            tokio::select! {
                how = &mut stop, if !is_asked_to_stop => {
                    is_asked_to_stop = true;
                    self.handle(Input::Stop(how));
                }
                () = self.doorbell.0.notified() => self.handle(Input::Plugins),
                Some(command) = commands.recv(), if is_running => self.handle_command(command),
                Some(holds) = async { self.holds.as_mut()?.changed().await } => {
                    self.handle(Input::Command(Command::SetHolds(holds)));
                }
                // `flush` reads the new value.
                Ok(()) = self.ready.changed() => self.ready.mark_changed(),
                Some(input) = self.checkers.next() => self.handle(input),
                Some(Ok((key, passed))) = self.last_checks.join_next() => self.handle(Input::LastCheck(key, passed)),
                turn = roles_or_network(&mut self.role_checkers, &mut self.detector, deadline) => match turn {
                    Either::Left(input) => self.handle(input),
                    Either::Right(result) => should_yield = self.receive(result),
                },
            }
            self.flush();

            // The runtime only learns of the ports' answers while we yield.
            if should_yield {
                tokio::task::yield_now().await;
            }
        }

        self.events.close().await;
        self.last_save.join_next().await;
    }

    fn handle(&mut self, input: Input<'_>) {
        self.controller.handle(input, clock::now());
    }

    /// Passes in a command, which has to see the holds that its sender has just stored.
    fn handle_command(&mut self, command: Command) {
        if let Some(holds) = self.holds.as_mut().and_then(StoredHolds::take_change) {
            self.handle(Input::Command(Command::SetHolds(holds)));
            self.flush();
        }
        self.handle(Input::Command(command));
    }

    /// Passes in whatever the network has brought, and then the time. Returns whether more is on its way.
    fn receive(&mut self, result: Option<DetectorInput<'static>>) -> bool {
        // The Erlang node's answer is judged by what the detector knows, so it waits for the datagrams.
        let mut connection_test = None;
        match result {
            Some(test @ DetectorInput::ConnectionTest(_)) => connection_test = Some(test),
            Some(result) => self.handle(Input::Detector(result)),
            None => {}
        }

        let is_flooded =
            self.detector.as_mut().is_some_and(|detector| detector.receive(&mut self.controller));
        if !is_flooded {
            self.handle(Input::Timeout);
        }
        if let Some(test) = connection_test {
            self.handle(Input::Detector(test));
        }
        is_flooded || self.detector.as_ref().is_some_and(DetectorIo::is_testing_ports)
    }

    /// Passes in what has changed without waking us, and carries out the controller's outputs.
    fn flush(&mut self) {
        let ready = self.ready.borrow_and_update();
        let new_readiness = ready.has_changed().then_some(*ready);
        drop(ready);
        if let Some(is_ready) = new_readiness {
            self.handle(Input::Ready(is_ready));
        }

        let mut now = clock::now();
        if now.instant >= self.interfaces_due {
            self.interfaces_due = now.instant + INTERFACES_INTERVAL;
            self.handle(Input::Interfaces(Interfaces::read()));
            now = clock::now();
        }
        while let Some(output) = self.controller.poll_output(now) {
            self.execute(output);
            now = clock::now();
        }
    }

    fn execute(&mut self, output: Output) {
        match output {
            Output::Publish(events, snapshot) => self.events.publish(events, snapshot),
            Output::PublishRestored(snapshot) => self.events.publish_restored(snapshot),
            Output::SaveSources(sources) => self.events.set_sources(&sources),
            Output::SaveHold(name, reason) => {
                if let Some(holds) = &self.holds {
                    holds.store.save(name, reason);
                }
            }
            Output::RetireHold(name) => {
                if let Some(holds) = &self.holds {
                    holds.store.retire(name);
                }
            }
            Output::RunCheck(key, check, application) => self.checkers.start(key, &*check, application),
            Output::UpdateCheck(key, application) => self.checkers.set_application(&key, application),
            Output::StopCheck(key) => self.checkers.stop(&key),
            Output::RunLastCheck(key, check) => {
                // The controller waits for every result, so even a check that panics needs one.
                let passes = tokio::spawn(async move { check.passes_last_check().await });
                self.last_checks.spawn(async move { (key, passes.await.unwrap_or(false)) });
            }
            Output::RunRoleChecks(key, checks, active) => self.role_checkers.start(key, &checks, &active),
            Output::Detector(output) => {
                if let Some(detector) = &mut self.detector {
                    detector.execute(output, &self.controller);
                }
            }
            Output::SaveLastPeers(peers) => {
                if let Some(store) = self.detector.as_mut().and_then(|detector| detector.peer_store.take()) {
                    self.last_save.spawn(async move {
                        let _elapsed = timeout(SAVE_TIME_MAX, store.save_last(peers)).await;
                    });
                }
            }
            Output::ClosePort => self.detector = None,
            Output::Stopped => self.has_stopped = true,
        }
    }
}

/// Waits for a role's result, or else for the network or the deadline, after which datagrams are read.
///
/// The roles have priority. After the daemon was paused, it must withdraw them first, or the detector would answer the
/// queued pings with roles that may have moved.
async fn roles_or_network(
    roles: &mut RoleCheckers,
    detector: &mut Option<DetectorIo>,
    deadline: impl Future<Output = ()>,
) -> Either<Input<'static>, Option<DetectorInput<'static>>> {
    let network_or_deadline = async {
        tokio::select! {
            Some(result) = async { Some(detector.as_mut()?.next().await) } => result,
            () = deadline => None,
        }
    };
    tokio::select! {
        biased;
        Some(input) = roles.next() => Either::Left(input),
        result = network_or_deadline => Either::Right(result),
    }
}

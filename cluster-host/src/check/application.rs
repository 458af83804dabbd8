//! A node's health check, as the engine runs it.

use std::collections::BTreeSet;

use futures_util::{FutureExt as _, future::BoxFuture};
use libcluster_engine::{Application, CheckEvent, HealthCheck, Identity};
use tokio::{
    sync::{mpsc, watch},
    time::sleep_until,
};

use super::{
    checker::Checker,
    health::{Health, Occasion},
    last,
    probe::{Probe, Target},
    sockets::{ApplicationPort, Listeners},
    streak::Streak,
    time_limit::Question,
};
use crate::{clock, config::NodeConfig};

/// `[node.check]`, or the same table of a service.
#[derive(Debug, Clone)]
pub(crate) struct ApplicationCheck {
    checker: Checker,
    /// An empty check always passes. It still notices when a draining application restarts.
    target: Target,
    /// While the node drains, the check also watches the sockets that listen on this port.
    port: Option<ApplicationPort>,
    /// The running check's failures, from which the final check continues.
    streak: watch::Sender<Streak>,
}

impl ApplicationCheck {
    /// Returns a node's check, unless there is nothing to watch.
    pub(crate) fn of(node: &NodeConfig, checker: &Checker) -> Option<Self> {
        let target = Target::of_health(node);
        let port = ApplicationPort::of(node, target.address.as_ref());
        if node.check.is_none() && port.is_none() {
            return None;
        }
        let streak = watch::Sender::new(Streak::new(&target.config, true));
        Some(Self { checker: checker.clone(), target, port, streak })
    }

    /// Checks until the receiver of `events` is dropped.
    async fn repeat(
        self,
        first: Application,
        mut application: watch::Receiver<Application>,
        events: mpsc::Sender<CheckEvent>,
    ) -> Option<()> {
        let config = &self.target.config;
        let schedule = self.checker.schedule(config, clock::now().instant);
        let mut health = Health::new(config, application.borrow_and_update().clone(), schedule);
        let mut probe = Probe::new(&self.target, Question::Health, &self.checker);
        if health.streak().is_refusal_final {
            probe.watch_for_crash();
        }
        if let Some(listening) = probe.listening() {
            listening.begin(&first);
        }
        let mut scans = self.checker.socket_scans();
        let mut occasion = Occasion::Regular;

        loop {
            if health.handle_application(&application.borrow_and_update()) {
                // An older scan could show the sockets of an earlier run, which would look like a restart.
                scans.expire();
            }
            if let (true, Some(port)) = (health.is_draining(), &self.port) {
                health.handle_sockets(port.scan(&mut scans).await);
            }

            if let Some(listening) = probe.listening() {
                listening.follow(&application.borrow());
            }
            let attempt = probe.attempt().await;
            if let (true, Some(port)) = (health.needs_sockets_for(&attempt), &self.port) {
                health.handle_sockets(port.scan(&mut scans).await);
            }
            let is_refused = attempt.is_refused();
            health.handle_attempt(attempt, occasion);

            self.streak.send_replace(health.streak());
            while let Some(event) = health.poll_event() {
                events.send(event).await.ok()?;
            }
            probe.prepare_next(is_refused).await;

            // Losing the idle connection triggers an extra check, but at most one between two regular ones.
            occasion = tokio::select! {
                Ok(()) = application.changed() => Occasion::Regular,
                () = sleep_until(health.poll_timeout().into()) => Occasion::Regular,
                Some(()) = probe.closed(), if occasion == Occasion::Regular => Occasion::Extra,
            };
        }
    }
}

impl HealthCheck for ApplicationCheck {
    fn identity(&self) -> Identity {
        Identity::new((self.target.clone(), self.port.clone()))
    }

    fn decides_health(&self) -> bool {
        self.target.address.is_some() || self.target.config.exec.is_some()
    }

    fn run(
        &self,
        application: watch::Receiver<Application>,
        events: mpsc::Sender<CheckEvent>,
    ) -> BoxFuture<'static, ()> {
        // The daemon may stop, or the source fail, before the checker's thread gets to this check.
        let first = application.borrow().clone();
        self.streak.send_replace(Streak::new(&self.target.config, first.has_passed));
        self.checker.run(self.clone().repeat(first, application, events)).map(drop).boxed()
    }

    fn passes_last_check(&self) -> BoxFuture<'_, bool> {
        let probe = Probe::new(&self.target, Question::Health, &self.checker);
        let passes = self.checker.run(last::passes(probe, *self.streak.borrow()));
        passes.map(Option::unwrap_or_default).boxed()
    }

    fn listening_sockets(&self) -> Option<BTreeSet<u64>> {
        self.port.as_ref().map(|port| port.sockets(&Listeners::read()))
    }
}

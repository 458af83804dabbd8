//! Runs the operations of a store.

use std::{future::Future, pin::Pin, time::Duration};

use anyhow::{Result, anyhow};
use cluster_core::{Node, Report};
use tokio::time::{Instant, sleep_until, timeout};

use super::{
    Registry,
    protocol::{Protocol, StoreOperation},
};
use crate::{
    context::{Context, StopReason},
    diagnosis::Check,
    error_reason::error_reason,
    local::LocalNode,
};

/// Longest duration of an operation.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// The same after the topology was stopped.
const LAST_STEP_TIMEOUT: Duration = Duration::from_secs(1);

struct Session {
    ctx: Context,
    /// Name of the cluster.
    cluster: String,
    protocol: Protocol,
    stopping: Pin<Box<dyn Future<Output = StopReason>>>,
    stopped: Option<StopReason>,
}

/// Runs until the topology stops. Errors of the store are reported, and do not end the instance.
pub(crate) async fn run<R: Registry>(config: R::Config, ctx: Context) -> Result<()> {
    let protocol = Protocol::new(R::interval(&config), Instant::now().into_std());
    let mut session =
        Session { stopping: Box::pin(ctx.stopping()), stopped: None, cluster: String::new(), protocol, ctx };
    session.handle_local();
    let mut store = None::<R>;
    while session.stopped.is_none() {
        session.report();
        match session.protocol.poll_operation(Instant::now().into_std()) {
            Some(operation) => session.perform(operation, &config, &mut store).await,
            None => session.wait(&mut store).await,
        }
    }
    if session.stopped == Some(StopReason::Leave)
        && let Some(operation) = session.protocol.leave()
    {
        session.perform(operation, &config, &mut store).await;
    }
    Ok(())
}

/// Connects to the store and reads the list once.
pub(crate) async fn diagnose<R: Registry>(config: R::Config, local: LocalNode) -> Vec<Check> {
    let listed = async { R::connect(&config, &local.cluster).await?.list().await };
    match timeout(STEP_TIMEOUT, listed).await.unwrap_or_else(|_| Err(no_answer(STEP_TIMEOUT))) {
        Ok(nodes) => vec![Check::pass("store", format!("it has {} nodes", nodes.len()))],
        Err(err) => {
            let reason = error_reason(&err);
            let help = reason.help().unwrap_or("check the config of the topology, and the store");
            vec![Check::fail("store", reason.message(), help)]
        }
    }
}

impl Session {
    async fn perform<R: Registry>(
        &mut self,
        operation: StoreOperation,
        config: &R::Config,
        store: &mut Option<R>,
    ) {
        let result = match (store.as_mut(), operation) {
            (Some(store), StoreOperation::List) => self.list(store).await,
            (Some(store), StoreOperation::Announce(node, ttl)) => {
                let announced = self.attempt(store.announce(&node, ttl)).await;
                self.ctx.count("heartbeats", 1);
                announced.map(|()| self.protocol.handle_announced(node, now(), fastrand::f64()))
            }
            (Some(store), StoreOperation::Withdraw(node, ttl)) => {
                let withdrawn = self.attempt(store.withdraw(&node, ttl)).await;
                withdrawn.map(|()| self.protocol.handle_withdrawn())
            }
            (_, StoreOperation::Connect) | (None, _) => {
                let cluster = self.cluster.clone();
                self.ctx.count("connections", 1);
                let connected = self.attempt(R::connect(config, &cluster)).await;
                connected.map(|connected| {
                    *store = Some(connected);
                    self.protocol.handle_connected(now());
                })
            }
        };
        match result {
            Ok(()) if self.protocol.works() => self.ctx.healthy(),
            Ok(()) => {}
            Err(err) => {
                *store = None;
                self.handle_failure(&err);
            }
        }
    }

    async fn list<R: Registry>(&mut self, store: &mut R) -> Result<()> {
        let nodes = self.attempt(store.list()).await?;
        self.ctx.count("lists", 1);
        self.protocol.handle_list(nodes, now(), fastrand::f64());
        Ok(())
    }

    /// Waits for the result of an operation. The nodes are reported meanwhile.
    async fn attempt<T>(&mut self, operation: impl Future<Output = Result<T>>) -> Result<T> {
        let mut operation = Box::pin(operation);
        let began = Instant::now();
        loop {
            let allowed = if self.stopped.is_some() { LAST_STEP_TIMEOUT } else { STEP_TIMEOUT };
            let report_at = self.protocol.report_at().map(Instant::from_std);
            let deadline = began + allowed;
            tokio::select! {
                biased;
                result = &mut operation => return result,
                reason = &mut self.stopping, if self.stopped.is_none() => self.stopped = Some(reason),
                () = sleep_until(report_at.map_or(deadline, |at| at.min(deadline))) => {
                    if Instant::now() >= deadline {
                        return Err(no_answer(allowed));
                    }
                    self.report();
                }
            }
        }
    }

    /// Waits until something is to be done.
    async fn wait<R: Registry>(&mut self, store: &mut Option<R>) {
        let until = Instant::from_std(self.protocol.poll_timeout());
        let is_changed = self.protocol.is_changed();
        let changed = async {
            match store {
                Some(store) if !is_changed => store.changed().await,
                _ => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            reason = &mut self.stopping => self.stopped = Some(reason),
            () = self.ctx.local_changed() => self.handle_local(),
            () = sleep_until(until) => {}
            result = changed => match result {
                Ok(()) => self.protocol.handle_change(now()),
                Err(err) => {
                    *store = None;
                    self.handle_failure(&err);
                }
            }
        }
    }

    fn handle_local(&mut self) {
        let LocalNode { cluster, name, incarnation, addresses, attributes, present, .. } = self.ctx.local();
        self.cluster = cluster;
        let node = name.filter(|_| present).map(|name| {
            let node = Node::new(name).with_incarnation(incarnation);
            let node = addresses.iter().fold(node, |node, address| node.address(address));
            node.with_attributes(attributes.iter().map(|(key, value)| (key.as_str(), value.as_str())))
        });
        self.protocol.handle_local(node, now());
    }

    fn handle_failure(&mut self, err: &anyhow::Error) {
        self.ctx.count("failures", 1);
        self.ctx.degraded(error_reason(err));
        self.protocol.handle_failure(now(), fastrand::f64());
    }

    fn report(&mut self) {
        while let Some(report) = self.protocol.poll_report(now()) {
            let sent = match report {
                Report::Reset(view) => self.ctx.report(view),
                Report::Apply(changes) => self.ctx.apply(changes),
            };
            if let Err(refused) = sent {
                // The daemon shows the reason. Each node is reported again within a second.
                tracing::debug!(%refused, "report was refused");
            }
        }
    }
}

fn now() -> std::time::Instant {
    Instant::now().into_std()
}

fn no_answer(within: Duration) -> anyhow::Error {
    anyhow!("the store did not answer within {} s", within.as_secs())
}

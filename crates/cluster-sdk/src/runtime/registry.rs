//! Runs a registry's store operations.

use std::{future::Future, pin::Pin, time::Duration};

use anyhow::Result;
use cluster_types::{LocalNode, StopReason};
use cluster_types::{Node, Reason, Report};
use tokio::time::{Instant, sleep_until, timeout_at};

use self::{
    protocol::{Protocol, StoreOperation},
    watch::WatchFailures,
};
use crate::authoring::{
    context::Context,
    diagnosis::{Check, CheckResult},
    error_reason::{error_reason, throttling},
    registry::Registry,
};

pub(crate) mod protocol;
mod watch;

/// The timeout for an operation once the topology has been stopped.
const LAST_OPERATION_TIMEOUT: Duration = Duration::from_secs(1);
const SKIPPED_HELP: &str = "correct or delete the entry in the store";

#[derive(Debug, thiserror::Error)]
#[error("`{method}` timed out: the store did not answer within {} s", limit.as_secs_f64())]
struct NoAnswer {
    /// The [`Registry`] method that hung.
    method: &'static str,
    limit: Duration,
}

struct RunningRegistry {
    ctx: Context,
    /// The cluster's name.
    cluster: String,
    protocol: Protocol,
    /// See [`Registry::TIMEOUT`].
    timeout: Duration,
    /// Why entries in the last list were skipped.
    skipped: Option<Reason>,
    watch_failures: WatchFailures,
    stopping: Pin<Box<dyn Future<Output = StopReason>>>,
    stopped: Option<StopReason>,
}

/// Runs until the topology stops. Store errors are reported, but don't end the instance.
pub(crate) async fn run<R: Registry>(config: R::Config, ctx: Context) -> Result<()> {
    let protocol = Protocol::new(R::interval(&config), R::TIMEOUT, Instant::now().into_std());
    let mut session = RunningRegistry {
        stopping: Box::pin(ctx.stopping()),
        stopped: None,
        skipped: None,
        watch_failures: WatchFailures::new(R::interval(&config)),
        cluster: String::new(),
        protocol,
        timeout: R::TIMEOUT,
        ctx,
    };
    session.handle_local();
    let mut store = None::<R>;
    while session.stopped.is_none() {
        session.report();
        match session.protocol.poll_operation(Instant::now().into_std()) {
            Some(operation) => session.perform(operation, &config, &mut store).await,
            None => session.wait(&mut store).await,
        }
    }
    while session.stopped == Some(StopReason::Leave)
        && let Some(operation) = session.protocol.leave()
    {
        let is_last = operation != StoreOperation::Connect;
        session.perform(operation, &config, &mut store).await;
        if is_last && store.is_some() {
            break;
        }
    }
    Ok(())
}

/// Connects to the store and reads the list once.
pub(crate) async fn diagnose<R: Registry>(config: R::Config, local: LocalNode) -> Vec<Check> {
    // Both calls share one time limit, because `doctor` waits only a few seconds.
    let deadline = Instant::now() + R::TIMEOUT;
    let no_answer = |method| NoAnswer { method, limit: R::TIMEOUT };
    let listed = async {
        let connected = timeout_at(deadline, R::connect(&config, &local.cluster)).await;
        let mut store = connected.map_err(|_elapsed| no_answer("connect"))??;
        let entries = timeout_at(deadline, store.list()).await.map_err(|_elapsed| no_answer("list"))??;
        anyhow::Ok((valid_nodes(entries), store.checks()))
    };
    let (first, others) = match listed.await {
        Ok(((nodes, None), checks)) => {
            (Check::pass("store", format!("it has {} nodes", nodes.len())), checks)
        }
        Ok(((_, Some(skipped)), checks)) => (Check::warn("store", skipped.message(), SKIPPED_HELP), checks),
        Err(err) => {
            let reason = error_reason(&err);
            let help = reason.help().unwrap_or("check the config of the topology, and the store");
            (Check::fail("store", reason.message(), help), Vec::new())
        }
    };
    [first].into_iter().chain(others).collect()
}

impl RunningRegistry {
    /// Performs an operation. After a failure, `store` is `None`.
    async fn perform<R: Registry>(
        &mut self,
        operation: StoreOperation,
        config: &R::Config,
        store: &mut Option<R>,
    ) {
        let result = match (store.as_mut(), operation) {
            (Some(store), StoreOperation::List) => self.list(store).await,
            (Some(store), StoreOperation::Announce(node, ttl)) => {
                let announced = self.attempt("announce", store.announce(&node, ttl)).await;
                self.ctx.count("heartbeats", 1);
                announced.map(|()| self.protocol.handle_announced(node, now(), fastrand::f64()))
            }
            (Some(store), StoreOperation::Withdraw(node, ttl)) => {
                let withdrawn = self.attempt("withdraw", store.withdraw(&node, ttl)).await;
                withdrawn.map(|()| self.protocol.handle_withdrawn())
            }
            (_, StoreOperation::Connect) | (None, _) => {
                let cluster = self.cluster.clone();
                self.ctx.count("connections", 1);
                let connected = self.attempt("connect", R::connect(config, &cluster)).await;
                connected.map(|connected| {
                    *store = Some(connected);
                    self.protocol.handle_connected(now());
                })
            }
        };
        match result {
            Ok(()) if self.protocol.works() => self.report_health(store.iter().flat_map(R::checks)),
            Ok(()) => {}
            Err(err) => {
                *store = None;
                self.handle_failure(&err);
            }
        }
    }

    async fn list<R: Registry>(&mut self, store: &mut R) -> Result<()> {
        let (nodes, skipped) = valid_nodes(self.attempt("list", store.list()).await?);
        self.skipped = skipped;
        self.ctx.count("lists", 1);
        self.protocol.handle_list(nodes, now(), fastrand::f64());
        Ok(())
    }

    /// Waits for an operation's result, reporting an outage in the meantime if it takes too long.
    async fn attempt<T>(
        &mut self,
        method: &'static str,
        operation: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let mut operation = Box::pin(operation);
        let began = Instant::now();
        loop {
            let allowed =
                if self.stopped.is_some() { LAST_OPERATION_TIMEOUT.min(self.timeout) } else { self.timeout };
            let report_at = self.protocol.report_at().map(Instant::from_std);
            let deadline = began + allowed;
            tokio::select! {
                biased;
                result = &mut operation => return result,
                reason = &mut self.stopping, if self.stopped.is_none() => self.stopped = Some(reason),
                () = sleep_until(report_at.map_or(deadline, |at| at.min(deadline))) => {
                    if Instant::now() >= deadline {
                        return Err(NoAnswer { method, limit: allowed }.into());
                    }
                    self.report();
                }
            }
        }
    }

    /// Waits until there is something to do.
    async fn wait<R: Registry>(&mut self, store: &mut Option<R>) {
        let until = Instant::from_std(self.protocol.poll_timeout());
        let is_changed = self.protocol.is_changed();
        let retry_at = self.watch_failures.retry_at().filter(|at| *at > Instant::now());
        let changed = async {
            if let Some(at) = retry_at {
                sleep_until(at).await;
            }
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
                    self.watch_failures.record(error_reason(&err), Instant::now());
                    self.handle_failure(&err);
                }
            }
        }
    }

    fn handle_local(&mut self) {
        let local = self.ctx.local();
        let node = local.announcement();
        self.cluster = local.cluster;
        self.protocol.handle_local(node, now());
    }

    fn handle_failure(&mut self, err: &anyhow::Error) {
        self.ctx.count("failures", 1);
        if let Some(retry_after) = throttling(err) {
            self.protocol.handle_throttling(retry_after, now(), fastrand::f64());
            self.ctx.degraded(error_reason(err));
        } else if self.protocol.handle_failure(err.is::<NoAnswer>(), now(), fastrand::f64()) {
            self.ctx.degraded(error_reason(err));
        } else {
            tracing::debug!(reason = %error_reason(err), "connection to the store ended");
        }
    }

    fn report_health(&self, checks: impl Iterator<Item = Check>) {
        let rival = self.protocol.rival().map(|(name, incarnation)| {
            Reason::new(format!(
                "this node is not announced: another process uses the name {name}, with the later incarnation {incarnation}"
            ))
            .with_help("give each node its own name; the entry of a process that has ended expires soon")
        });
        let (mut problems, mut notes) = (Vec::from_iter(rival), Vec::from_iter(self.skipped.clone()));
        problems.extend(self.watch_failures.problem(Instant::now()).cloned());
        for Check { result, message, help, .. } in checks {
            let mut reason = Reason::new(message);
            if let Some(help) = help {
                reason = reason.with_help(help);
            }
            match result {
                CheckResult::Fail => problems.push(reason),
                CheckResult::Warn => notes.push(reason),
                CheckResult::Pass | CheckResult::Skipped => {}
            }
        }
        let is_degraded = !problems.is_empty();
        match Reason::join(problems.into_iter().chain(notes)) {
            Some(reason) if is_degraded => self.ctx.degraded(reason),
            Some(note) => self.ctx.healthy_with_note(note),
            None => self.ctx.healthy(),
        }
    }

    fn report(&mut self) {
        while let Some(report) = self.protocol.poll_report(now()) {
            let sent = match report {
                Report::Reset(view) => self.ctx.report(view),
                Report::Apply(changes) => self.ctx.apply(changes),
            };
            if let Err(refused) = sent {
                // The daemon shows the reason. Each node is reported again with the next list.
                tracing::debug!(%refused, "report was refused");
            }
        }
    }
}

fn now() -> std::time::Instant {
    Instant::now().into_std()
}

/// Returns the valid nodes in a list, and why the other entries were skipped.
fn valid_nodes(entries: Vec<Result<Node>>) -> (Vec<Node>, Option<Reason>) {
    let (mut nodes, mut errors) = (Vec::new(), Vec::new());
    for entry in entries {
        match entry {
            Ok(node) => nodes.push(node),
            Err(err) => errors.push(err),
        }
    }
    let skipped = errors.iter().map(|err| format!("{err:#}")).min().map(|first| {
        let total = nodes.len() + errors.len();
        Reason::new(format!("{} of {total} entries skipped: {first}", errors.len())).with_help(SKIPPED_HELP)
    });
    (nodes, skipped)
}

//! Runs the check of the local application.

mod http;
mod keep_alive;

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, ErrorKind},
    time::Duration,
};

use anyhow::anyhow;
use cluster_core::{Reason, ReasonCode};
use cluster_sdk::{Environment, process::Command};
use tokio::{
    net::TcpStream,
    sync::{mpsc, watch},
    task::{JoinSet, spawn_blocking},
    time::{Instant, MissedTickBehavior, interval, sleep, timeout},
};

use self::{
    http::{HttpCheck, StatusError},
    keep_alive::KeepAlive,
};
use crate::{config::CheckConfig, platform};

/// Number of consecutive failures that count by default.
const THRESHOLD_DEFAULT: u32 = 2;
/// Shortest time between two changes of the reason. Each causes an event at all nodes, and the output of a
/// command may differ each time.
const REASON_INTERVAL: Duration = Duration::from_secs(10);
/// Wait before the last check. An application that receives its signal together with the daemon needs a moment
/// to close its port.
const LAST_CHECK_DELAY: Duration = Duration::from_millis(200);
/// Longest time for the last check, so that a long `timeout` does not delay the stop.
const LAST_CHECK_MAX: Duration = Duration::from_secs(2);

/// Whether the application passes its check, or why it does not.
pub(super) type CheckResult = Result<(), Reason>;

/// Finding of a running check.
#[derive(Debug)]
pub(super) enum CheckEvent {
    /// The first result, or a change of it.
    Result(CheckResult),
    /// The application has ended. Only a refused connection makes the time of that `is_certain`. The failure of
    /// a command may have other causes, and a new socket is found only when the next start already runs.
    Ended { is_certain: bool },
    /// The check passes for the first time, or after the end of the application. `ends` is the draining that
    /// began before this start.
    Started { ends: Draining },
}

/// Number of the last request to drain, while the node drains.
pub(super) type Draining = Option<u64>;

/// A running check. It ends when this is dropped.
#[derive(Debug)]
pub(super) struct Checker {
    pub(super) config: CheckConfig,
    events: mpsc::Receiver<CheckEvent>,
    draining: watch::Sender<Draining>,
    _task: JoinSet<Option<()>>,
}

/// Why one check has failed.
struct Failure {
    cause: String,
    is_refused: bool,
    help: &'static str,
}

impl Checker {
    /// Starts the check. Unless the application `has_passed` before, the first failure counts.
    pub(super) fn start(config: CheckConfig, has_passed: bool, draining: Draining) -> Self {
        let (sender, events) = mpsc::channel(1);
        let mut task = JoinSet::new();
        let (draining, receiver) = watch::channel(draining);
        task.spawn(repeat(config.clone(), has_passed, receiver, sender));
        Self { config, events, draining, _task: task }
    }

    /// Follows the draining of the node. Each request causes a check, which shows the start that it is about.
    pub(super) fn set_draining(&self, draining: Draining) {
        self.draining.send_if_modified(|old| std::mem::replace(old, draining) != draining);
    }

    /// Waits for the next event. It is cancel safe.
    pub(super) async fn next(&mut self) -> Option<CheckEvent> {
        self.events.recv().await
    }
}

/// Checks once more, because the daemon stops. Returns whether the application passes.
pub(super) async fn passes_last_check(config: &CheckConfig) -> bool {
    sleep(LAST_CHECK_DELAY).await;
    let mut http = HttpCheck::new(config);
    let check = async {
        match &mut http {
            Some(http) => http.get(false).await.map(drop),
            None => check_without_http(config).await,
        }
    };
    matches!(timeout(config.timeout.get().min(LAST_CHECK_MAX), check).await, Ok(Ok(())))
}

async fn repeat(
    config: CheckConfig,
    has_passed: bool,
    mut draining: watch::Receiver<Draining>,
    events: mpsc::Sender<CheckEvent>,
) -> Option<()> {
    let mut ticks = interval(config.interval.get());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let threshold = config.failure_threshold.map_or(THRESHOLD_DEFAULT, Into::into);
    let is_refusal_final = config.failure_threshold.is_none() || threshold == 1;
    let mut keep_alive =
        HttpCheck::new(&config).map(|http| KeepAlive::new(http, config.timeout.get(), is_refusal_final));
    let mut failures = if has_passed { 0 } else { threshold };
    let mut reported: Option<(CheckResult, Instant)> = None;
    let mut is_running = None;
    let (mut current, mut sockets) = (*draining.borrow(), BTreeSet::new());
    let mut is_extra = false;
    loop {
        // An extra check follows the end of the open connection, at most once between two other checks.
        is_extra = tokio::select! {
            Ok(()) = draining.changed() => false,
            _ = ticks.tick() => false,
            Some(()) = async { keep_alive.as_mut()?.closed().await }, if !is_extra => true,
        };
        let now = Instant::now();
        let previous = std::mem::replace(&mut current, *draining.borrow_and_update());
        // A draining application often restarts between two checks, which only its sockets show.
        let found = if current.is_some() { listening_sockets(&config).await } else { BTreeSet::new() };
        if !found.is_empty() && !sockets.is_empty() && found.is_disjoint(&sockets) {
            events.send(CheckEvent::Ended { is_certain: false }).await.ok()?;
            is_running = Some(false);
        }
        if !found.is_empty() || current.is_none() {
            sockets = found;
        }
        let result = attempt(&config, keep_alive.as_mut()).await;
        let is_refused = result.as_ref().is_err_and(|failure| failure.is_refused);
        failures = match &result {
            Ok(()) => 0,
            Err(_) if is_refused && is_refusal_final => threshold,
            // A server that replaces its workers may fail for a moment.
            Err(_) => failures.saturating_add((!is_extra).into()),
        };
        let has_ended = is_refused || (config.exec.is_some() && failures >= threshold);
        if (has_ended || result.is_ok()) && is_running.replace(result.is_ok()) != Some(result.is_ok()) {
            let event = if has_ended {
                CheckEvent::Ended { is_certain: is_refused }
            } else {
                CheckEvent::Started { ends: previous }
            };
            events.send(event).await.ok()?;
        }
        let result = result.map_err(|failure| {
            ReasonCode::CheckFailed
                .because(format!("its check fails: {}", failure.cause))
                .with_help(failure.help)
        });
        let is_change = reported.as_ref().is_none_or(|(last, at)| {
            last.is_ok() != result.is_ok() || (*last != result && now >= *at + REASON_INTERVAL)
        });
        if is_change && (result.is_ok() || failures >= threshold) {
            events.send(CheckEvent::Result(result.clone())).await.ok()?;
            reported = Some((result, now));
        }
        match &mut keep_alive {
            Some(keep_alive) if is_refused => keep_alive.reset(),
            Some(keep_alive) => keep_alive.verify().await,
            None => {}
        }
    }
}

/// Returns the identities of the sockets that listen at the port of the check on this machine.
async fn listening_sockets(config: &CheckConfig) -> BTreeSet<u64> {
    let of_address = |address: &String| address.rsplit_once(':')?.1.parse().ok();
    match config
        .url()
        .and_then(|url| url.port_or_known_default())
        .or_else(|| config.tcp.as_ref().and_then(of_address))
    {
        Some(port) => spawn_blocking(move || platform::listening_sockets(port)).await.unwrap_or_default(),
        None => BTreeSet::new(),
    }
}

async fn attempt(config: &CheckConfig, keep_alive: Option<&mut KeepAlive>) -> Result<(), Failure> {
    let result = match keep_alive {
        Some(keep_alive) => keep_alive.check().await,
        None => timeout(config.timeout.get(), check_without_http(config)).await,
    };
    let result = result.unwrap_or_else(|_elapsed| Err(anyhow!("no answer within {}", config.timeout)));
    result.map_err(|error| {
        let is_refused =
            error.downcast_ref::<io::Error>().is_some_and(|it| it.kind() == ErrorKind::ConnectionRefused);
        let help = match error.downcast_ref::<StatusError>().map(|it| it.0.as_u16()) {
            Some(404 | 405 | 410) => "set `check.http` to a path that the application serves",
            Some(400..500) => {
                "set the `check.headers` that the application requires, such as host or authorization"
            }
            None if is_refused => {
                "start the application; it must listen at the address of the check, not only on loopback"
            }
            _ => "see the log of the application, or correct [node.check]",
        };
        Failure { cause: error.to_string(), is_refused, help }
    })
}

async fn check_without_http(config: &CheckConfig) -> anyhow::Result<()> {
    if let Some(address) = &config.tcp {
        TcpStream::connect(address).await?;
    } else if let Some(words) = &config.exec {
        let environment = Environment { env: &BTreeMap::new(), pass_env: &config.pass_env };
        Command::new(words, environment).timeout(config.timeout.get().saturating_mul(2)).run().await?;
    }
    Ok(())
}

//! Runs the check of the local application.

use std::{collections::BTreeMap, error::Error, time::Duration};

use cluster_core::Reason;
use cluster_sdk::{Environment, process::Command};
use hyper::{Request, Uri, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use tokio::{
    net::TcpStream,
    sync::watch,
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval, timeout},
};

use crate::config::CheckConfig;

/// Shortest time between two changes of the reason. Each causes an event at all nodes, and the output of a
/// command may differ each time.
const REASON_INTERVAL: Duration = Duration::from_secs(10);

/// Part of a response that is read. Kubernetes has the same limit.
const BODY_BYTES_MAX: usize = 10 * 1024;

/// Whether the application passes its check, or why it does not.
pub(super) type CheckResult = Result<(), Reason>;

/// A running check. It ends when this is dropped.
#[derive(Debug)]
pub(super) struct Checker {
    pub(super) config: CheckConfig,
    results: watch::Receiver<CheckResult>,
    _task: JoinSet<()>,
}

impl Checker {
    /// Starts the check. Unless the application `has_passed` before, the first failure counts.
    pub(super) fn start(config: CheckConfig, has_passed: bool) -> Self {
        let (sender, results) = watch::channel(Ok(()));
        let mut task = JoinSet::new();
        task.spawn(repeat(config.clone(), has_passed, sender));
        Self { config, results, _task: task }
    }

    /// Waits for the first result, and then for each change. It is cancel safe.
    pub(super) async fn next(&mut self) -> Option<CheckResult> {
        self.results.changed().await.ok()?;
        Some(self.results.borrow_and_update().clone())
    }
}

async fn repeat(config: CheckConfig, has_passed: bool, results: watch::Sender<CheckResult>) {
    let mut ticks = interval(config.interval.get());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let threshold = config.failure_threshold.get();
    let mut failures = if has_passed { 0 } else { threshold };
    let mut reported: Option<(CheckResult, Instant)> = None;
    loop {
        let now = ticks.tick().await;
        let result = match timeout(config.timeout.get(), check(&config)).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_elapsed) => Err(format!("no answer within {}", config.timeout)),
        };
        let result = result.map_err(|cause| Reason::new(format!("its check fails: {cause}")));
        failures = if result.is_ok() { 0 } else { failures.saturating_add(1) };
        let is_change = reported.as_ref().is_none_or(|(last, at)| {
            last.is_ok() != result.is_ok() || (*last != result && now >= *at + REASON_INTERVAL)
        });
        if is_change && (result.is_ok() || failures >= threshold) {
            results.send_replace(result.clone()).unwrap_or_default();
            reported = Some((result, now));
        }
    }
}

async fn check(config: &CheckConfig) -> Result<(), Box<dyn Error + Send + Sync>> {
    if let Some(url) = &config.http {
        get(&url.parse()?).await?;
    } else if let Some(address) = &config.tcp {
        TcpStream::connect(address).await?;
    } else if let Some(words) = &config.exec {
        let environment = Environment { env: &BTreeMap::new(), pass_env: &config.pass_env };
        Command::new(words, environment).timeout(config.timeout.get().saturating_mul(2)).run().await?;
    }
    Ok(())
}

/// Sends a request on a new connection. The client of the SDK would use proxies, and follow redirects to
/// other machines.
async fn get(url: &Uri) -> Result<(), Box<dyn Error + Send + Sync>> {
    let address = format!("{}:{}", url.host().unwrap_or_default(), url.port_u16().unwrap_or(80));
    let (mut sender, connection) = http1::handshake(TokioIo::new(TcpStream::connect(address).await?)).await?;
    let request = Request::get(url.path_and_query().map_or("/", |path| path.as_str()))
        .header(header::HOST, url.authority().map_or("", |authority| authority.as_str()))
        .header(header::USER_AGENT, "cluster-host")
        .header(header::CONNECTION, "close")
        .body(String::new())?;
    let exchange = async move {
        let response = sender.send_request(request).await?;
        let status = response.status();
        // Servers log an error if a client closes the connection before the end of a short body.
        drop(axum::body::to_bytes(axum::body::Body::new(response.into_body()), BODY_BYTES_MAX).await);
        Ok::<_, hyper::Error>(status)
    };
    let (status, _closed) = tokio::join!(exchange, connection);
    match status? {
        status if status.is_success() || status.is_redirection() => Ok(()),
        status => Err(format!("HTTP status {status}").into()),
    }
}

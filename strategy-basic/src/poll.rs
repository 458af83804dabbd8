//! Polling loop of the strategies `exec` and `http`.

use std::{future::Future, time::Duration};

use cluster_sdk::{Backoff, Context, Reason, Result};
use tokio::time::sleep;

use crate::parser::ParsedNodes;

/// Source that is polled.
pub(crate) trait Source {
    /// Fetches the nodes once.
    fn fetch(&mut self, ctx: &Context) -> impl Future<Output = FetchResult>;

    /// Returns the time to wait after a successful fetch, if that time is not the interval.
    fn pause(&self) -> Option<Duration> {
        None
    }
}

/// Result of one fetch. After a partial failure, it has nodes and an error.
#[derive(Debug, Default)]
pub(crate) struct FetchResult {
    /// Nodes that were found, if any are known.
    pub(crate) nodes: Option<ParsedNodes>,
    /// Error of the fetch.
    pub(crate) error: Option<FetchError>,
}

/// Reason why nodes are missing from the result.
#[derive(Debug)]
pub(crate) struct FetchError {
    pub(crate) reason: Reason,
    /// Whether the source refuses access.
    pub(crate) is_denied: bool,
    /// Time to wait at least before the next fetch.
    pub(crate) retry_after: Option<Duration>,
}

impl FetchResult {
    /// Creates the result of a fetch that failed completely.
    pub(crate) fn failed(reason: impl Into<Reason>) -> Self {
        let error = FetchError { reason: reason.into(), is_denied: false, retry_after: None };
        Self { nodes: None, error: Some(error) }
    }
}

/// Fetches indefinitely, with `interval` plus or minus 10 % in between, and with growing waits after failures.
pub(crate) async fn poll(mut source: impl Source, interval: Duration, ctx: &Context) -> Result<()> {
    let default = Backoff::default();
    let backoff = Backoff { first: default.first.min(interval), cap: default.cap.max(interval) };
    let mut failures: u32 = 0;
    let mut previous = ParsedNodes::default();
    loop {
        let FetchResult { mut nodes, error } = source.fetch(ctx).await;
        if let Some(nodes) = &mut nodes {
            nodes.keep_invalid(&previous);
            if error.is_some() {
                nodes.add_failed_pages(&previous);
            }
            if !nodes.is_partial {
                previous.clone_from(nodes);
            }
        }
        failures = if error.is_some() { failures.saturating_add(1) } else { 0 };
        ctx.count("rounds", 1);
        ctx.count("failed_rounds", u64::from(error.is_some()));
        let wait = match &error {
            None => source.pause().unwrap_or_else(|| interval.mul_f64(0.9 + 0.2 * fastrand::f64())),
            Some(error) => backoff.wait(failures, fastrand::f64()).max(error.retry_after.unwrap_or_default()),
        };
        report(ctx, nodes, error);
        sleep(wait).await;
    }
}

/// Reports the nodes and the health of the topology.
pub(crate) fn report(ctx: &Context, nodes: Option<ParsedNodes>, error: Option<FetchError>) {
    let item_errors = nodes.as_ref().and_then(ParsedNodes::item_errors);
    let note = nodes.as_ref().and_then(ParsedNodes::note);
    let nodes = nodes.filter(|nodes| !nodes.is_unknown());
    let refused =
        nodes.and_then(|nodes| ctx.report(nodes.into_view()).err()).map(|refused| refused.to_string().into());
    let is_denied = error.as_ref().is_some_and(|error| error.is_denied);
    let reasons = [refused, error.map(|error| error.reason), item_errors];
    match (Reason::join(reasons.into_iter().flatten()), note) {
        (None, Some(note)) => ctx.healthy_with_note(note),
        (None, None) => ctx.healthy(),
        (Some(reason), _) if is_denied => ctx.denied(reason),
        (Some(reason), _) => ctx.degraded(reason),
    }
}

//! Turns the result of a fetch into a report and a health status.

use std::time::Duration;

use cluster_sdk::{Context, Reason, Result, View, anyhow::bail, http::HttpError};

use crate::parser::ParsedNodes;

/// The nodes from the last complete list. An invalid item falls back on these.
#[derive(Debug, Default)]
pub(crate) struct KnownNodes(ParsedNodes);

/// Why nodes are missing from the result.
#[derive(Debug)]
pub(crate) struct FetchError {
    pub(crate) reason: Reason,
    /// The minimum delay before the next fetch, if the source has throttled us or asked for one.
    pub(crate) retry_after: Option<Duration>,
}

impl From<Reason> for FetchError {
    fn from(reason: Reason) -> Self {
        Self { reason, retry_after: None }
    }
}

impl From<HttpError> for FetchError {
    fn from(error: HttpError) -> Self {
        let retry_after = error.retry_after().or_else(|| error.is_throttled().then_some(Duration::ZERO));
        Self { reason: error.reason(), retry_after }
    }
}

impl KnownNodes {
    /// Returns the result of a lookup. Having both nodes and an error means that a later page failed, in which case the
    /// nodes are reported but the lookup still fails.
    pub(crate) fn handle_fetch(
        &mut self,
        ctx: &Context,
        mut nodes: Option<ParsedNodes>,
        error: Option<FetchError>,
    ) -> Result<View> {
        if let Some(retry_after) = error.as_ref().and_then(|error| error.retry_after) {
            ctx.throttled(retry_after);
        }
        if let Some(nodes) = &mut nodes {
            nodes.keep_invalid(&self.0);
            nodes.is_partial |= error.is_some();
            if !nodes.is_partial {
                self.0.clone_from(nodes);
            }
        }
        match nodes {
            Some(nodes) if error.is_none() && !nodes.is_unknown() => {
                report_health(ctx, nodes.item_errors(), nodes.note());
                Ok(nodes.into_view())
            }
            nodes => {
                report(ctx, nodes, error);
                bail!("the nodes are unknown")
            }
        }
    }
}

/// Reports the nodes and the topology's health.
pub(crate) fn report(ctx: &Context, nodes: Option<ParsedNodes>, error: Option<FetchError>) {
    let item_errors = nodes.as_ref().and_then(ParsedNodes::item_errors);
    let note = nodes.as_ref().and_then(ParsedNodes::note);
    let nodes = nodes.filter(|nodes| !nodes.is_unknown());
    let refused =
        nodes.and_then(|nodes| ctx.report(nodes.into_view()).err()).map(|refused| refused.to_string().into());
    let reasons = [refused, error.map(|error| error.reason), item_errors];
    report_health(ctx, Reason::join(reasons.into_iter().flatten()), note);
}

fn report_health(ctx: &Context, problem: Option<Reason>, note: Option<Reason>) {
    match (problem, note) {
        (None, Some(note)) => ctx.healthy_with_note(note),
        (None, None) => ctx.healthy(),
        (Some(reason), _) => ctx.degraded(reason),
    }
}

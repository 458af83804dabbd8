//! Reads plugin errors: what to tell users, and whether the source has denied or throttled us.

use std::time::Duration;

use anyhow::Error;
use cluster_types::Reason;

use crate::interface::table::HealthCode;
#[cfg(feature = "http-no-provider")]
use crate::tools::http::HttpError;

/// Returns the reason for an error. It has the first suggested fix among the causes, and is a denial if any of them is.
pub(crate) fn error_reason(error: &Error) -> Reason {
    let mut reason = Reason::from_error(&**error);

    // `from_error` sees neither a reason that was passed to anyhow's `context`, nor the one inside an HTTP error.
    for hidden in error.downcast_ref::<Reason>().cloned().into_iter().chain(http_reason(error)) {
        if let (None, Some(help)) = (reason.help(), hidden.help()) {
            reason = reason.with_help(help);
        }
        if hidden.is_denied() {
            reason = reason.with_denied(true);
        }
    }
    reason
}

/// Returns the health that a problem leads to. That's how a denial crosses the ABI, whose reasons are only text.
pub(crate) fn problem_health(problem: &Reason) -> HealthCode {
    if problem.is_denied() { HealthCode::DENIED } else { HealthCode::DEGRADED }
}

#[cfg(feature = "http-no-provider")]
fn http_reason(error: &Error) -> Option<Reason> {
    http_cause(error).map(HttpError::reason)
}

#[cfg(not(feature = "http-no-provider"))]
fn http_reason(_: &Error) -> Option<Reason> {
    None
}

/// Returns the wait that the source has asked for, which may be zero, if the error is a throttled request.
#[cfg(feature = "http-no-provider")]
pub(crate) fn throttling(error: &Error) -> Option<Duration> {
    let http = http_cause(error).filter(|http| http.is_throttled())?;
    Some(http.retry_after().unwrap_or_default())
}

#[cfg(not(feature = "http-no-provider"))]
pub(crate) fn throttling(_: &Error) -> Option<Duration> {
    None
}

#[cfg(feature = "http-no-provider")]
fn http_cause(error: &Error) -> Option<&HttpError> {
    error.chain().find_map(|cause| cause.downcast_ref())
}

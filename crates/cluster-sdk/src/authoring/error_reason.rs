//! Reads plugin errors: what to tell users, and whether the source has throttled us.

use std::time::Duration;

use anyhow::Error;
use cluster_types::Reason;

#[cfg(feature = "http-no-provider")]
use crate::tools::http::HttpError;

/// Returns the reason for an error, taking the suggested fix from the first cause that has one.
pub(crate) fn error_reason(error: &Error) -> Reason {
    let reason = Reason::from_error(&**error);
    #[cfg(feature = "http-no-provider")]
    if reason.help().is_none()
        && let Some(http) = http_cause(error)
        && let Some(help) = http.reason().help()
    {
        return reason.with_help(help);
    }
    reason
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

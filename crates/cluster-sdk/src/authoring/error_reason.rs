//! Converts plugin errors to user-facing reasons.

use anyhow::Error;
use cluster_core::Reason;

/// Returns the reason for an error, taking the suggested fix from the first cause that has one.
pub(crate) fn error_reason(error: &Error) -> Reason {
    let reason = Reason::from_error(&**error);
    #[cfg(feature = "http-no-provider")]
    if reason.help().is_none()
        && let Some(http) =
            error.chain().find_map(|cause| cause.downcast_ref::<crate::tools::http::HttpError>())
        && let Some(help) = http.reason().help()
    {
        return reason.with_help(help);
    }
    reason
}

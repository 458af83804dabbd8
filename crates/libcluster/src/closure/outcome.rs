//! Turns a closure's errors and panics into reasons.

use std::{error::Error, panic::AssertUnwindSafe};

use cluster_core::Reason;
use futures_util::FutureExt as _;

pub(super) fn reason_for(error: impl Into<Box<dyn Error>>) -> Reason {
    Reason::from_error(&*error.into())
}

/// Runs the application's future, and treats a panic as its error. The application's panic hook still sees it.
pub(super) async fn catch_panic<T>(future: impl Future<Output = Result<T, Reason>>) -> Result<T, Reason> {
    AssertUnwindSafe(future).catch_unwind().await.unwrap_or_else(|payload| {
        let literal = payload.downcast_ref::<&str>().copied();
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        Err(format!("the closure panicked: {}", literal.or(formatted).unwrap_or("no message")).into())
    })
}

//! Classifies Kubernetes API errors by what we, or the operator, should do about them.

use std::{error::Error, iter::successors};

use hyper_util::client::legacy::Error as HttpError;
use kube::{core::Status, runtime::watcher};

/// Maximum length of a message from the API server.
const MESSAGE_CHARS_MAX: usize = 300;

/// A failed request. The known nodes are kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ApiError {
    pub(crate) kind: ErrorKind,
    /// Failed operation.
    pub(crate) verb: Verb,
    /// Message of the API server or of the system.
    pub(crate) message: String,
}

/// Kind of an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    /// HTTP 401: the token is not valid.
    Unauthenticated,
    /// HTTP 403: a permission is missing.
    Forbidden,
    /// HTTP 404: the API server does not have this kind of object.
    NotFound,
    /// HTTP 410: the watch cannot continue, so all objects must be listed again. This is normal after a
    /// restart of the API server.
    Expired,
    /// The watch sent an unreadable event or an unexpected error. A change may be lost, so we have to list again.
    InvalidEvent,
    /// There is no connection to the API server.
    Unreachable,
    /// Any other error. The request is repeated.
    Failed,
}

/// Operation on a kind of object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verb {
    List,
    Watch,
}

impl ApiError {
    pub(crate) fn failed(verb: Verb, message: impl Into<String>) -> Self {
        Self { kind: ErrorKind::Failed, verb, message: message.into() }
    }

    pub(crate) fn of_watcher(err: &watcher::Error) -> Self {
        match err {
            watcher::Error::InitialListFailed(err) => Self::of_client(Verb::List, err),
            // Continuing would silently skip the event that we couldn't parse.
            watcher::Error::WatchFailed(err @ kube::Error::SerdeError(_)) => {
                Self { kind: ErrorKind::InvalidEvent, ..Self::of_client(Verb::Watch, err) }
            }
            watcher::Error::WatchStartFailed(err) | watcher::Error::WatchFailed(err) => {
                Self::of_client(Verb::Watch, err)
            }
            watcher::Error::WatchError(status) => match Self::of_status(Verb::Watch, status) {
                // Resuming from the same version could run into the same error forever.
                error if error.kind == ErrorKind::Failed => Self { kind: ErrorKind::InvalidEvent, ..error },
                error => error,
            },
            watcher::Error::NoResourceVersion => Self::failed(
                Verb::Watch,
                "the response has no resourceVersion; the server is not a Kubernetes API server",
            ),
        }
    }

    pub(crate) fn of_client(verb: Verb, err: &kube::Error) -> Self {
        match err {
            kube::Error::Api(status) => Self::of_status(verb, status),
            kube::Error::SerdeError(err) => Self::failed(verb, format!("invalid response: {err}")),
            // The outer error only says that the service failed.
            kube::Error::Service(err) => {
                let kind = if is_connect(err.as_ref()) { ErrorKind::Unreachable } else { ErrorKind::Failed };
                Self { kind, verb, message: chain(err.as_ref()) }
            }
            err => Self::failed(verb, chain(err)),
        }
    }

    fn of_status(verb: Verb, status: &Status) -> Self {
        let kind = match status.code {
            401 => ErrorKind::Unauthenticated,
            403 => ErrorKind::Forbidden,
            404 => ErrorKind::NotFound,
            410 => ErrorKind::Expired,
            _ => ErrorKind::Failed,
        };
        // The body may be a proxy's whole HTML page, so keep just the start.
        Self { kind, verb, message: format!("{} ({})", one_line(&status.message).trim(), status.code) }
    }
}

/// Whether the connection could not be established.
fn is_connect(err: &(dyn Error + 'static)) -> bool {
    let mut causes = successors(Some(err), |&err| err.source());
    causes.any(|err| err.downcast_ref::<HttpError>().is_some_and(HttpError::is_connect))
}

/// Joins an error and its causes in one line, because the outermost error often contains no details.
pub(crate) fn chain(err: &(dyn Error + 'static)) -> String {
    let mut texts: Vec<String> = Vec::new();
    for cause in successors(Some(err), |&err| err.source()) {
        let text = cause.to_string();
        // Some errors repeat their cause.
        if !texts.iter().any(|known| known.contains(&text)) {
            texts.push(text);
        }
    }
    one_line(&texts.join(": "))
}

/// Makes a text from elsewhere fit for a message: it has no control characters, and a limited length.
fn one_line(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MESSAGE_CHARS_MAX).collect()
}

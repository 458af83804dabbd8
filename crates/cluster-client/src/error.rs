//! Request errors.

use std::{error::Error as StdError, fmt, sync::Arc};

/// An error from a request to the daemon.
///
/// The message, the cause and the suggested fix are separate fields, so you can present them as you like. `Display`
/// joins them into one line. `source` returns the underlying error of the transport or the JSON parser.
///
/// # Examples
///
/// ```
/// use cluster_client::{Client, ErrorKind};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::new("unix:/nonexistent.sock".parse()?);
/// let error = client.members().await.unwrap_err();
/// assert_eq!(error.kind, ErrorKind::NotRunning);
/// assert_eq!(error.message, "cannot reach cluster-host at unix:/nonexistent.sock");
/// assert_eq!(error.cause.as_deref(), Some("the socket does not exist"));
/// assert!(error.help.is_some());
/// assert!(error.is_transient(), "the daemon may start later");
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Error {
    /// The kind of error, for programs to match on.
    pub kind: ErrorKind,
    /// What failed.
    pub message: String,
    /// Why it failed, unless the message already says so.
    pub cause: Option<String>,
    /// Suggested fix.
    pub help: Option<String>,
    pub(crate) source: Option<Arc<dyn StdError + Send + Sync>>,
}

/// The kinds of [`Error`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// Nothing is listening at the address.
    NotRunning,
    /// The socket belongs to another user, and only that user may connect to it.
    PermissionDenied,
    /// The socket at the default address belongs to another user, so it may not be the daemon's.
    UntrustedSocket,
    /// The daemon did not respond in time.
    TimedOut,
    /// The connection closed in the middle of a response.
    Disconnected,
    /// The connection or TLS failed for another reason.
    ConnectionFailed,
    /// The daemon rejected the request.
    #[non_exhaustive]
    Rejected {
        /// HTTP status.
        status: u16,
        /// The problem type without its prefix, such as `unknown-node`.
        problem: String,
    },
    /// The response does not match this version of the API.
    UnexpectedResponse,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), cause: None, help: None, source: None }
    }

    pub(crate) fn because(mut self, cause: impl fmt::Display) -> Self {
        self.cause = Some(cause.to_string());
        self
    }

    pub(crate) fn with_help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    pub(crate) fn with_source(mut self, source: impl StdError + Send + Sync + 'static) -> Self {
        self.source = Some(Arc::new(source));
        self
    }

    pub(crate) fn unexpected_response(cause: serde_json::Error) -> Self {
        Self::new(ErrorKind::UnexpectedResponse, "unexpected response")
            .because(&cause)
            .with_source(cause)
            .with_help("check that the server is cluster-host, of the same or a neighbouring release")
    }

    /// Whether retrying the request may succeed without an operator stepping in.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        match &self.kind {
            ErrorKind::NotRunning
            | ErrorKind::TimedOut
            | ErrorKind::Disconnected
            | ErrorKind::ConnectionFailed => true,
            ErrorKind::Rejected { status, .. } => *status >= 500,
            ErrorKind::PermissionDenied | ErrorKind::UntrustedSocket | ErrorKind::UnexpectedResponse => false,
        }
    }

    /// Returns the HTTP status, if the daemon rejected the request.
    #[must_use]
    pub fn status(&self) -> Option<u16> {
        match self.kind {
            ErrorKind::Rejected { status, .. } => Some(status),
            _ => None,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        if let Some(cause) = &self.cause {
            write!(f, ": {cause}")?;
        }
        match &self.help {
            Some(help) => write!(f, "; {help}"),
            None => Ok(()),
        }
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        Some(self.source.as_deref()?)
    }
}

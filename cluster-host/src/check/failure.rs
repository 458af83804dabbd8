//! What came of an attempt to ask the application, and how to fix a failure.

use std::{
    fmt,
    io::{self, ErrorKind},
    time::Instant,
};

use cluster_core::ReasonCode;
use cluster_loader::connectors::is_shortage;
use libcluster_engine::CheckFailure;

/// One run of a check.
#[derive(Debug)]
pub(super) struct Attempt {
    /// When it began, which for a command is once its turn had come.
    pub(super) began: Instant,
    pub(super) result: Result<(), AttemptFailure>,
}

/// Why an attempt failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AttemptFailure {
    pub(super) kind: FailureKind,
    message: String,
    /// What the other nodes are told instead of the message, if that may have secrets.
    announced: Option<String>,
    help: &'static str,
}

/// What a failure says about the application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FailureKind {
    /// Nothing listens at its address, so it isn't running.
    Refused,
    /// It may just be busy.
    Timeout,
    /// Nothing, because the daemon lacked the resources to ask.
    Shortage,
    /// It has given a wrong answer, or can't be reached for another reason.
    Other,
}

impl Attempt {
    pub(super) fn is_refused(&self) -> bool {
        self.failure_kind() == Some(FailureKind::Refused)
    }

    pub(super) fn failure_kind(&self) -> Option<FailureKind> {
        self.result.as_ref().err().map(|failure| failure.kind)
    }
}

impl AttemptFailure {
    pub(super) fn new(kind: FailureKind, message: impl fmt::Display) -> Self {
        let help = match kind {
            FailureKind::Refused => {
                "start the application; it must listen at the address of the check, or on all interfaces"
            }
            _ => "check the application's log, or fix its `check`",
        };
        Self { kind, message: message.to_string(), announced: None, help }
    }

    #[must_use]
    pub(super) fn with_help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    #[must_use]
    pub(super) fn with_announced(self, announced: String) -> Self {
        Self { announced: Some(announced), ..self }
    }

    /// Returns the reason with a suggested fix, and what the other nodes are told.
    pub(super) fn explain(&self) -> CheckFailure {
        CheckFailure {
            reason: ReasonCode::CheckFailed.because(format!("its check fails: {self}")).with_help(self.help),
            announced: format!("its check fails: {}", self.announced.as_ref().unwrap_or(&self.message)),
        }
    }
}

impl From<anyhow::Error> for AttemptFailure {
    /// Keeps the whole chain of errors, because a library's outermost one rarely names the cause.
    fn from(error: anyhow::Error) -> Self {
        let kind = match error.chain().find_map(|cause| cause.downcast_ref::<io::Error>()) {
            Some(cause) if cause.kind() == ErrorKind::ConnectionRefused => FailureKind::Refused,
            Some(cause) if is_shortage(cause) => FailureKind::Shortage,
            _ => FailureKind::Other,
        };
        Self::new(kind, format_args!("{error:#}"))
    }
}

impl From<io::Error> for AttemptFailure {
    fn from(error: io::Error) -> Self {
        anyhow::Error::from(error).into()
    }
}

impl fmt::Display for AttemptFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

//! Tells what a failed attempt of the health check means, and how to fix it.

use std::io::{self, ErrorKind};

use cluster_core::ReasonCode;
use cluster_loader::connectors::is_shortage;
use cluster_sdk::{
    ConfigDuration,
    process::{CommandError, CommandFailure},
};
use libcluster_engine::CheckFailure;

use super::http::StatusError;
use crate::{config::CheckConfig, platform};

/// Why a single attempt failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum AttemptFailure {
    #[error("no answer within {0}")]
    Timeout(ConfigDuration),
    #[error("{0}")]
    Error(anyhow::Error),
}

impl AttemptFailure {
    pub(super) fn is_refused(&self) -> bool {
        self.cause::<io::Error>().is_some_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    }

    /// Whether the daemon lacked the resources to run the check, so that the application isn't to blame.
    pub(super) fn is_shortage(&self) -> bool {
        let Self::Error(error) = self else { return false };
        match self.cause() {
            Some(CommandError {
                cause: CommandFailure::Start(cause) | CommandFailure::Io(cause), ..
            }) => is_shortage(cause),
            _ => error.chain().find_map(|cause| cause.downcast_ref()).is_some_and(is_shortage),
        }
    }

    /// Returns the reason with a suggested fix, and what the other nodes are told.
    pub(super) fn explain(&self, config: &CheckConfig) -> CheckFailure {
        let message = format!("its check fails: {self}");
        // A script may print anything, such as the password in a command that `set -x` shows. Its path may have a variable's value.
        let announced = match self.cause::<CommandError>().map(|error| &error.cause) {
            Some(CommandFailure::Failed { status, .. }) => {
                format!("its check fails: the command failed with {status}")
            }
            Some(cause) => format!("its check fails: the command {cause}"),
            None => message.clone(),
        };
        CheckFailure {
            reason: ReasonCode::CheckFailed.because(message).with_help(self.help(config)),
            announced,
        }
    }

    fn help(&self, config: &CheckConfig) -> &'static str {
        match self.cause::<StatusError>().map(|it| it.0.as_u16()) {
            Some(404 | 405 | 410) => "set `check.http` to a path that the application serves",
            Some(400..500) => {
                "set the `check.headers` that the application requires, such as host or authorization"
            }
            None if self.is_refused() => {
                "start the application; it must listen at the address of the check, or on all interfaces"
            }
            // systemd sets this variable for its services.
            None if config.exec.is_some() && platform::variable("STATE_DIRECTORY").is_some() => {
                "if the command works by hand, the unit's sandbox hides other processes, /tmp or ping from it; \
                 `systemctl is-active UNIT` works there"
            }
            _ => "check the application's log, or fix its `check`",
        }
    }

    fn cause<E: std::error::Error + Send + Sync + 'static>(&self) -> Option<&E> {
        match self {
            Self::Timeout(_) => None,
            Self::Error(error) => error.downcast_ref(),
        }
    }
}

//! Chooses the exit code of a daemon that can't start. systemd starts it again, unless the code is 2.

use crate::{
    cli::{Exit, output::config_error},
    config::{Diagnostic, NamedFile, Severity},
    net::ListenError,
};

/// Why the daemon has ended. Unless it's known to be a mistake, another try may succeed.
pub(super) struct RunFailure {
    pub(super) error: anyhow::Error,
    pub(super) exit: Exit,
}

impl RunFailure {
    /// Creates a failure that lasts until somebody changes the configuration or the command.
    pub(super) fn mistake(error: anyhow::Error) -> Self {
        Self { error, exit: Exit::Usage }
    }

    /// Judges a configuration's errors. A missing file, such as a secret, may still be on its way.
    pub(super) fn of_config(errors: &[Diagnostic]) -> Self {
        let mut fatal = errors.iter().filter(|error| error.severity == Severity::Error);
        let is_waiting = fatal.all(|error| error.files.iter().any(NamedFile::is_missing));
        Self { error: config_error(errors), exit: if is_waiting { Exit::Negative } else { Exit::Usage } }
    }
}

impl<E: Into<anyhow::Error>> From<E> for RunFailure {
    fn from(error: E) -> Self {
        let error = error.into();
        match error.downcast_ref() {
            Some(ListenError::Unprotected(..) | ListenError::NotSocket(_)) => Self::mistake(error),
            _ => Self { error, exit: Exit::Negative },
        }
    }
}

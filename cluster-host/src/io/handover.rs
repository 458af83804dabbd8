//! What root passes to a command that it starts again as the daemon's user.
#![cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only commands hand anything over"))]

use std::{
    env,
    ffi::OsString,
    io::{self, IsTerminal as _},
    path::Path,
    sync::LazyLock,
};

use serde::{Deserialize, Serialize};

/// What that user can't find out alone. It arrives as JSON on standard input.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Handover {
    /// The config files that root has read, each with its text or the reason why it can't be used.
    files: Vec<(OsString, Result<String, String>)>,
    /// Whether root copies this process's standard output to a terminal.
    pub(crate) is_for_terminal: bool,
}

impl Handover {
    /// The environment variable that announces a handover.
    pub(crate) const VARIABLE: &str = "CLUSTER_HOST_HANDOVER";

    /// Creates a handover from this process, with no files yet.
    pub(crate) fn new() -> Self {
        Self { files: Vec::new(), is_for_terminal: io::stdout().is_terminal() }
    }

    /// Returns what this process has received, if root has started it that way.
    pub(crate) fn received() -> Option<&'static Self> {
        static RECEIVED: LazyLock<Option<Handover>> = LazyLock::new(|| {
            env::var_os(Handover::VARIABLE)?;
            serde_json::from_str(&io::read_to_string(io::stdin()).ok()?).ok()
        });
        RECEIVED.as_ref()
    }

    pub(crate) fn add_file(&mut self, path: &Path, text: Result<String, String>) {
        self.files.push((path.into(), text));
    }

    /// Returns the result of reading a file, if root has tried.
    pub(crate) fn file(&self, path: &Path) -> Option<&Result<String, String>> {
        self.files.iter().find(|(known, _)| known == path).map(|(_, text)| text)
    }
}

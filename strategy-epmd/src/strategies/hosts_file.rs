//! Finds and parses `.hosts.erlang`.
//!
//! ```text
//! 'db1.example'.     % a quoted atom, which is necessary for characters other than letters, digits, _ and @
//! db2.               % an atom that ends with a dot and white space
//! ```
//!
//! As in `net_adm:host_file/0`, the first of three directories that has the file wins. Unlike OTP, we reject
//! terms other than atoms, escape sequences, and a dot on a later line than its atom.

use std::{
    env,
    ffi::OsString,
    fs, io,
    path::{Path, PathBuf},
};

use cluster_sdk::Reason;

use super::local_epmd::host_error;
use crate::small_file;

/// Name of the file.
const NAME: &str = ".hosts.erlang";
/// Maximum number of hosts.
const HOSTS_MAX: usize = 1_024;

/// Possible paths of the file. The first one that exists is used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HostsFilePaths {
    files: Vec<PathBuf>,
}

/// The parts of the environment that decide where to look for the file.
#[derive(Debug, Clone, Default)]
pub(super) struct ErlangEnvironment {
    pub(super) directory: Option<PathBuf>,
    pub(super) home: Option<OsString>,
    pub(super) root: Option<OsString>,
    pub(super) path: Option<OsString>,
}

/// Why the file is unusable. The known nodes are kept.
#[derive(Debug, thiserror::Error)]
pub(super) enum HostsFileError {
    /// None of the files exists.
    #[error("no {NAME} found: tried {tried}")]
    Missing {
        /// Paths that were tried.
        tried: String,
    },
    /// The file cannot be read.
    #[error("cannot read {}: {err}", file.display())]
    Unreadable {
        /// Path of the file.
        file: PathBuf,
        /// Error of the system.
        err: io::Error,
    },
    /// The file is invalid.
    #[error("{}:{line}: {reason}", file.display())]
    Syntax {
        /// Path of the file.
        file: PathBuf,
        /// Number of the line, starting at 1.
        line: usize,
        /// What is wrong with the line.
        reason: String,
    },
    /// The file lists no hosts, perhaps because it is still being written.
    #[error("{} contains no hosts", file.display())]
    Empty {
        /// Path of the file.
        file: PathBuf,
    },
}

impl HostsFileError {
    /// Returns the error with a suggested fix.
    pub(super) fn reason(&self) -> Reason {
        let reason = Reason::from(self.to_string());
        match self {
            Self::Missing { .. } => {
                reason.with_help("create the file, with a line 'host.name'. for each host")
            }
            Self::Syntax { .. } => {
                reason.with_help("write each host in single quotes and end it with a dot: 'host.name'.")
            }
            Self::Unreadable { .. } | Self::Empty { .. } => reason,
        }
    }
}

/// Syntax error in a line.
#[derive(Debug, PartialEq, Eq)]
struct SyntaxError {
    line: usize,
    reason: String,
}

impl ErlangEnvironment {
    pub(super) fn read() -> Self {
        Self {
            directory: env::current_dir().ok(),
            home: env::var_os("HOME"),
            root: env::var_os("ROOTDIR"),
            path: env::var_os("PATH"),
        }
    }

    /// Returns OTP's root directory: `ROOTDIR`, which releases set, or else the installation that `erl`
    /// belongs to.
    fn otp_root(&self) -> Option<PathBuf> {
        if let Some(root) = self.root.as_ref().filter(|root| !root.is_empty()) {
            return Some(root.into());
        }
        let mut programs = env::split_paths(self.path.as_ref()?).map(|directory| directory.join("erl"));
        let program = programs.find(|program| program.is_file())?;
        // The program is ROOT/bin/erl, or ROOT/erts-13.1/bin/erl in a release.
        let root = fs::canonicalize(program).ok()?.parent()?.parent()?.to_owned();
        let is_erts = root.file_name().is_some_and(|name| name.to_string_lossy().starts_with("erts-"));
        if is_erts { Some(root.parent()?.to_owned()) } else { Some(root) }
    }
}

impl HostsFilePaths {
    /// Uses only this file.
    pub(super) fn only(file: &Path) -> Self {
        Self { files: vec![file.to_owned()] }
    }

    /// Uses the search path of OTP: the current directory, the home directory, and the directory of OTP.
    pub(super) fn of_otp(environment: &ErlangEnvironment) -> Self {
        let home = environment.home.as_ref().filter(|home| !home.is_empty());
        let directories = [environment.directory.clone(), home.map(PathBuf::from), environment.otp_root()];
        Self { files: directories.into_iter().flatten().map(|directory| directory.join(NAME)).collect() }
    }

    /// Reads the first file that exists, and returns its hosts in order, without duplicates. This blocks.
    pub(super) fn read(&self) -> Result<Vec<String>, HostsFileError> {
        for file in &self.files {
            let text = match small_file::read(file).and_then(|bytes| io::read_to_string(bytes.as_slice())) {
                Ok(text) => text,
                Err(err) if matches!(err.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                    continue;
                }
                Err(err) => return Err(HostsFileError::Unreadable { file: file.clone(), err }),
            };
            let invalid =
                |SyntaxError { line, reason }| HostsFileError::Syntax { file: file.clone(), line, reason };
            let hosts = parse(&text).map_err(invalid)?;
            return if hosts.is_empty() {
                Err(HostsFileError::Empty { file: file.clone() })
            } else {
                Ok(hosts)
            };
        }
        let tried: Vec<_> = self.files.iter().map(|file| file.display().to_string()).collect();
        Err(HostsFileError::Missing { tried: tried.join(", ") })
    }
}

fn parse(text: &str) -> Result<Vec<String>, SyntaxError> {
    let mut hosts = Vec::new();
    for (line, content) in (1..).zip(text.lines()) {
        let mut rest = content.trim();
        // A line can hold several hosts, and a comment after them.
        while !rest.is_empty() && !rest.starts_with('%') {
            let Some((host, after)) = split_host(rest) else {
                let shown: String = rest.chars().take(80).collect();
                return Err(SyntaxError {
                    line,
                    reason: format!("expected a host followed by a dot, found {shown:?}"),
                });
            };
            if let Some(reason) = host_error(host) {
                return Err(SyntaxError { line, reason });
            }

            if !hosts.iter().any(|known| known == host) {
                hosts.push(host.to_owned());
            }
            if hosts.len() > HOSTS_MAX {
                return Err(SyntaxError { line, reason: format!("more than {HOSTS_MAX} hosts") });
            }
            rest = after.trim_start();
        }
    }
    Ok(hosts)
}

/// Splits off the atom at the start of the text, and drops its final dot.
fn split_host(text: &str) -> Option<(&str, &str)> {
    let (host, rest) = match text.strip_prefix('\'') {
        Some(quoted) => quoted.split_once('\'')?,
        None if text.starts_with(|c: char| c.is_ascii_lowercase()) => {
            text.split_at_checked(text.find(|c: char| !c.is_alphanumeric() && c != '_')?)?
        }
        None => return None,
    };

    // A dot only ends a term if white space or a comment follows, so `db1.example.` is not the host `db1`.
    let rest = rest.trim_start().strip_prefix('.')?;
    let has_ended = rest.chars().next().is_none_or(|c| c.is_whitespace() || c == '%');
    // No host name needs an escape sequence, so reject them rather than misread them.
    (has_ended && !host.contains('\\')).then_some((host, rest))
}

#[cfg(test)]
mod tests;

//! Finds and parses `.hosts.erlang`.
//!
//! ```text
//! 'db1.example'.     % a quoted atom, which is necessary for characters other than letters, digits, _ and @
//! db2.               % an atom that ends with a dot and white space
//! ```
//!
//! As in `net_adm:host_file/0`, the first of three directories that has the file wins. Unlike OTP, we reject
//! terms other than atoms, escape sequences, and a dot on a later line than its atom.

use std::{env, ffi::OsString, fs, io, path::PathBuf};

use cluster_erlang::read_small_file;
use cluster_sdk::{Reason, decode_text, split_lines};

/// Name of the file.
const NAME: &str = ".hosts.erlang";
/// Maximum number of hosts.
const HOSTS_MAX: usize = 1_024;

/// The parts of the environment that decide where to look for the file.
#[derive(Debug, Clone, Default)]
pub(super) struct ErlangEnvironment {
    pub(super) directory: Option<PathBuf>,
    pub(super) home: Option<OsString>,
    pub(super) root: Option<OsString>,
    pub(super) path: Option<OsString>,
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

    /// Returns where OTP looks for the file: in the current directory, the home directory, and its own.
    pub(super) fn search_path(&self) -> Vec<PathBuf> {
        let home = self.home.as_ref().filter(|home| !home.is_empty());
        let directories = [self.directory.clone(), home.map(PathBuf::from), self.otp_root()];
        directories.into_iter().flatten().map(|directory| directory.join(NAME)).collect()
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

/// Reads the first of the files that exists, and returns its hosts in order, without duplicates. This blocks.
pub(super) fn read(files: &[PathBuf]) -> Result<Vec<String>, Reason> {
    let mut tried = Vec::new();
    for file in files {
        let path = file.display().to_string();
        let bytes = match read_small_file(file) {
            Ok(bytes) => bytes,
            Err(err) if matches!(err.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                tried.push(path);
                continue;
            }
            Err(err) => return Err(Reason::new(format!("cannot read {path}: {err}"))),
        };
        let text = decode_text(&bytes).map_err(|err| format!("cannot read {path}: {err}"))?;

        return match parse(&text) {
            // The file may still be being written, so this is no reason to remove the nodes.
            Ok(hosts) if hosts.is_empty() => Err(Reason::new(format!("{path} contains no hosts"))),
            Ok(hosts) => Ok(hosts),
            Err(err) => Err(Reason::new(format!("{path}:{err}"))
                .with_help("write each host in single quotes and end it with a dot: 'host.name'.")),
        };
    }

    Err(Reason::new(format!("no {NAME} found: tried {}", tried.join(", ")))
        .with_help("create the file, with a line 'host.name'. for each host"))
}

/// Returns the hosts in a file's text. An error begins with the number of its line.
fn parse(text: &str) -> Result<Vec<String>, String> {
    let mut hosts = Vec::new();
    for (line, content) in (1..).zip(split_lines(text)) {
        let mut rest = content.trim();
        // A line can hold several hosts, and a comment after them.
        while !rest.is_empty() && !rest.starts_with('%') {
            let Some((host, after)) = split_host(rest) else {
                let shown: String = rest.chars().take(80).collect();
                return Err(format!("{line}: expected a host followed by a dot, found {shown:?}"));
            };

            if !hosts.iter().any(|known| known == host) {
                hosts.push(host.to_owned());
            }
            if hosts.len() > HOSTS_MAX {
                return Err(format!("{line}: more than {HOSTS_MAX} hosts"));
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

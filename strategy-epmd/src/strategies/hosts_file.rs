//! File `.hosts.erlang`: its search path and its parser.
//!
//! ```text
//! 'db1.example'.     % a quoted atom, which is necessary for characters other than letters, digits, _ and @
//! db2.               % an atom that ends with a dot and white space
//! ```
//!
//! The file is read like in `net_adm:host_file/0`: the first of three directories that contains it is used.
//! But a term other than an atom is an error here, while OTP ignores it.

use std::{
    env,
    ffi::OsString,
    fs::{self, File},
    io::{self, Read as _},
    iter::Peekable,
    path::{Path, PathBuf},
    str::Chars,
};

use cluster_sdk::Reason;

use super::local_epmd::host_error;

/// Name of the file.
const NAME: &str = ".hosts.erlang";
/// Maximum size of the file in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// Maximum number of hosts.
const HOSTS_MAX: usize = 1_024;

/// Possible paths of the file. The first one that exists is used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HostsFilePaths {
    files: Vec<PathBuf>,
    /// Whether the directory of OTP is missing, because it was not found.
    lacks_otp_root: bool,
}

/// Environment of this process, for the search of the file.
#[derive(Debug, Clone, Default)]
pub(super) struct ErlangEnvironment {
    pub(super) directory: Option<PathBuf>,
    pub(super) home: Option<OsString>,
    pub(super) root: Option<OsString>,
    pub(super) path: Option<OsString>,
}

/// Error of the file. The known nodes stay.
#[derive(Debug, thiserror::Error)]
pub(super) enum HostsFileError {
    /// None of the files exists.
    #[error("no {NAME} found: tried {tried}")]
    Missing {
        /// Paths that were tried.
        tried: String,
        /// Whether the directory of OTP was not found.
        lacks_otp_root: bool,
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
        /// Error in this line, with a suggested fix.
        reason: Reason,
    },
    /// The file contains no hosts. It may be incomplete.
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
            Self::Missing { lacks_otp_root: false, .. } => {
                reason.with_help("create the file, with a line 'host.name'. for each host")
            }
            Self::Missing { lacks_otp_root: true, .. } => reason.with_help(
                "create the file, with a line 'host.name'. for each host, or set otp_root to the directory of OTP",
            ),
            Self::Syntax { reason: cause, .. } => match cause.help() {
                Some(help) => reason.with_help(help),
                None => reason,
            },
            Self::Unreadable { .. } | Self::Empty { .. } => reason,
        }
    }
}

/// Syntax error in a line.
#[derive(Debug, PartialEq, Eq)]
struct SyntaxError {
    line: usize,
    reason: Reason,
}

/// Scanner for atoms.
struct Scanner<'a> {
    rest: Peekable<Chars<'a>>,
    line: usize,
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

    /// Returns the directory of OTP: the value of `ROOTDIR`, which releases set, or the directory of the
    /// `erl` program.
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
        Self { files: vec![file.to_owned()], lacks_otp_root: false }
    }

    /// Uses the search path of OTP: the current directory, the home directory, and the directory of OTP.
    pub(super) fn of_otp(otp_root: Option<&Path>, environment: &ErlangEnvironment) -> Self {
        let home = environment.home.as_ref().filter(|home| !home.is_empty());
        let root = otp_root.map(Path::to_owned).or_else(|| environment.otp_root());
        let lacks_otp_root = root.is_none();
        let directorys = [environment.directory.clone(), home.map(PathBuf::from), root];
        Self {
            files: directorys.into_iter().flatten().map(|directory| directory.join(NAME)).collect(),
            lacks_otp_root,
        }
    }

    /// Reads the first file that exists. Returns its hosts in order and without duplicates. Blocks.
    pub(super) fn read(&self) -> Result<Vec<String>, HostsFileError> {
        for file in &self.files {
            let text = match read(file) {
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
        Err(HostsFileError::Missing { tried: tried.join(", "), lacks_otp_root: self.lacks_otp_root })
    }
}

fn read(file: &Path) -> io::Result<String> {
    // Reading a device or a pipe could take indefinitely.
    if !fs::metadata(file)?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    let mut text = String::new();
    File::open(file)?.take(FILE_BYTES_MAX + 1).read_to_string(&mut text)?;
    if u64::try_from(text.len()).is_ok_and(|length| length > FILE_BYTES_MAX) {
        return Err(io::Error::other(format!("the file has more than {FILE_BYTES_MAX} bytes")));
    }
    Ok(text)
}

fn parse(text: &str) -> Result<Vec<String>, SyntaxError> {
    let mut scanner = Scanner { rest: text.chars().peekable(), line: 1 };
    let mut hosts = Vec::new();
    while let Some((line, host)) = scanner.host()? {
        if let Some(what) = host_error(&host) {
            return Err(SyntaxError { line, reason: what.into() });
        }
        if !hosts.contains(&host) {
            if hosts.len() == HOSTS_MAX {
                return Err(SyntaxError { line, reason: format!("more than {HOSTS_MAX} hosts").into() });
            }
            hosts.push(host);
        }
    }
    Ok(hosts)
}

impl Scanner<'_> {
    /// Returns the next host with its line, or `None` at the end.
    fn host(&mut self) -> Result<Option<(usize, String)>, SyntaxError> {
        self.skip_blank();
        let line = self.line;
        let Some(first) = self.rest.peek().copied() else { return Ok(None) };
        let host = match first {
            '\'' => {
                self.next();
                self.quoted('\'', line)?
            }
            '"' => {
                self.next();
                let text = self.quoted('"', line)?;
                return Err(SyntaxError {
                    line,
                    reason: Reason::new(format!("\"{text}\" is a string"))
                        .with_help(format!("write '{text}'.")),
                });
            }
            'a'..='z' => self.unquoted(),
            _ => {
                let word = self.word();
                return Err(SyntaxError {
                    line,
                    reason: Reason::new(format!("{word:?} is not an atom")).with_help("write 'HOST'."),
                });
            }
        };
        self.final_dot(&host)?;
        Ok(Some((line, host)))
    }

    fn next(&mut self) -> Option<char> {
        let next = self.rest.next();
        self.line += usize::from(next == Some('\n'));
        next
    }

    fn next_if(&mut self, is_match: impl Fn(char) -> bool) -> Option<char> {
        let is_next = self.rest.peek().is_some_and(|c| is_match(*c));
        if is_next { self.next() } else { None }
    }

    /// Skips white space and comments.
    fn skip_blank(&mut self) {
        while let Some(c) = self.next_if(|c| c.is_whitespace() || c == '%') {
            while c == '%' && self.next_if(|c| c != '\n').is_some() {}
        }
    }

    fn unquoted(&mut self) -> String {
        let mut atom = String::new();
        while let Some(c) = self.next_if(|c| c.is_alphanumeric() || matches!(c, '_' | '@')) {
            atom.push(c);
        }
        atom
    }

    /// Returns the text up to the next white space, for messages.
    fn word(&mut self) -> String {
        let mut word = String::new();
        while let Some(c) = self.next_if(|c| !c.is_whitespace() && c != '%') {
            word.push(c);
        }
        word.chars().take(80).collect()
    }

    /// Returns the text up to the closing quote.
    fn quoted(&mut self, quote: char, line: usize) -> Result<String, SyntaxError> {
        let mut text = String::new();
        loop {
            match self.next() {
                Some('\\') => match self.next_if(|c| matches!(c, '\\' | '\'' | '"')) {
                    Some(c) => text.push(c),
                    None => return Err(SyntaxError { line, reason: "invalid escape sequence".into() }),
                },
                Some(c) if c == quote => return Ok(text),
                None | Some('\n') => {
                    return Err(SyntaxError {
                        line,
                        reason: format!("the closing {quote} is missing").into(),
                    });
                }
                Some(c) => text.push(c),
            }
        }
    }

    /// Consumes the dot and the white space at the end of a term.
    fn final_dot(&mut self, host: &str) -> Result<(), SyntaxError> {
        self.skip_blank();
        let line = self.line;
        if self.next_if(|c| c == '.').is_some() {
            if self.rest.peek().is_none_or(|c| c.is_whitespace() || *c == '%') {
                return Ok(());
            }
            let whole = format!("{host}.{}", self.word().trim_end_matches('.'));
            return Err(SyntaxError {
                line,
                reason: Reason::new("a host with a dot needs quotes").with_help(format!("write '{whole}'.")),
            });
        }
        let reason = match self.word().as_str() {
            "" => format!("the dot after {host} is missing").into(),
            more => Reason::new(format!("expected a dot after {host}, found {more:?}"))
                .with_help("if the host has special characters, write 'HOST'."),
        };
        Err(SyntaxError { line, reason })
    }
}

#[cfg(test)]
mod tests;

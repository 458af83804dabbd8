//! The Erlang cluster's cookie. Whoever has it can run code on every node, so it is read only when needed and
//! never printed.

#[cfg(test)]
mod tests;

use std::{
    env, fmt,
    path::{Path, PathBuf},
};

use cluster_sdk::Reason;

use crate::small_file;

/// A cookie is an atom: up to 255 characters of four bytes each.
const COOKIE_BYTES_MAX: usize = 255 * 4;
/// Where the BEAM looks for its cookie, relative to the home directory.
const HOME_FILE: &str = ".erlang.cookie";
/// The fix if no option names a cookie, and the home directory has none either.
const HOME_HELP: &str = "set the cookie of the cluster: connect = { erlang = { cookie_file = \"…\" } }, or cookie_env; \
                         without Erlang, set connect = \"none\"";

/// Where the cookie comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CookieSource {
    File(PathBuf),
    Variable(String),
    /// `$HOME/.erlang.cookie`.
    Home,
}

/// The cookie itself. `Debug` hides it.
pub(crate) struct Cookie {
    bytes: Vec<u8>,
    /// The path of its file, if that is world-readable.
    pub(crate) exposed: Option<PathBuf>,
}

impl CookieSource {
    /// Reads the cookie. Follows symbolic links, which Kubernetes uses for secrets.
    ///
    /// # Errors
    /// Why it couldn't be read, and how to fix that. The next attempt reads it again.
    pub(crate) fn read(&self) -> Result<Cookie, Reason> {
        match self {
            Self::File(path) => {
                let bytes = small_file::read(path).map_err(|error| {
                    Reason::new(format!("cannot read the cookie file {path:?}: {error}")).with_help(format!(
                        "write the cookie of the cluster (erlang:get_cookie() on a node) to {self}, readable by the \
                         user of cluster-host; without Erlang, set connect = \"none\""
                    ))
                })?;
                Cookie::from_file(&bytes, path)
            }
            Self::Variable(variable) => {
                let value = env::var_os(variable).ok_or_else(|| {
                    Reason::new(format!("the environment variable {variable} with the cookie is not set"))
                        .with_help(format!("set {variable} in the environment of cluster-host"))
                })?;
                Cookie::parse(value.as_encoded_bytes(), self)
            }
            Self::Home => {
                let home = env::var_os("HOME").ok_or_else(|| {
                    Reason::new("neither $HOME nor cookie_file nor cookie_env is set").with_help(HOME_HELP)
                })?;
                let path = Path::new(&home).join(HOME_FILE);
                let bytes = small_file::read(&path).map_err(|error| {
                    Reason::new(format!("cannot read the cookie in {path:?}: {error}")).with_help(HOME_HELP)
                })?;
                Cookie::from_file(&bytes, &path)
            }
        }
    }
}

impl fmt::Display for CookieSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Variable(variable) => write!(f, "${variable}"),
            Self::Home => write!(f, "$HOME/{HOME_FILE}"),
        }
    }
}

impl Cookie {
    fn from_file(content: &[u8], path: &Path) -> Result<Self, Reason> {
        let mut cookie = Self::parse(content, path.display())?;
        if small_file::mode(path).is_some_and(|mode| mode & 0o004 != 0) {
            cookie.exposed = Some(path.to_owned());
        }
        Ok(cookie)
    }

    fn parse(bytes: &[u8], place: impl fmt::Display) -> Result<Self, Reason> {
        // Editors and `echo` add a line ending that isn't part of the cookie.
        let bytes = bytes.strip_suffix(b"\n").unwrap_or(bytes);
        let bytes = bytes.strip_suffix(b"\r").unwrap_or(bytes);

        let message = if bytes.is_empty() {
            format!("the cookie in {place} is empty")
        } else if bytes.len() > COOKIE_BYTES_MAX {
            format!("the cookie in {place} has more than {COOKIE_BYTES_MAX} bytes")
        } else if bytes.contains(&b'\n') {
            format!("the cookie in {place} has several lines")
        } else {
            return Ok(Self { bytes: bytes.to_vec(), exposed: None });
        };
        Err(Reason::new(message).with_help("write the cookie as one line"))
    }

    pub(crate) fn reveal(&self) -> &[u8] {
        &self.bytes
    }
}

impl fmt::Debug for Cookie {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

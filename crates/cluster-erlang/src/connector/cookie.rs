//! The Erlang cluster's cookie. Whoever has it can run code on every node, so it is read only when needed and
//! never printed.

#[cfg(test)]
mod tests;

use std::{
    env, fmt,
    path::{Path, PathBuf},
};

use cluster_sdk::{Reason, Secret};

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
    text: String,
    /// Whether it's in a world-readable file.
    pub(crate) is_exposed: bool,
}

impl CookieSource {
    /// Reads the cookie. Follows symbolic links, which Kubernetes uses for secrets.
    ///
    /// # Errors
    /// Why it couldn't be read, and how to fix that. The next attempt reads it again.
    pub(crate) fn read(&self) -> Result<Cookie, Reason> {
        let secret = match self {
            Self::File(path) => Secret::file(path),
            Self::Variable(variable) => Secret::env(variable),
            Self::Home => {
                let home = env::var_os("HOME").ok_or_else(|| {
                    Reason::new("neither $HOME nor cookie_file nor cookie_env is set").with_help(HOME_HELP)
                })?;
                Secret::file(Path::new(&home).join(HOME_FILE))
            }
        };
        // The group may read it, so that a Kubernetes Secret works with `defaultMode: 0440` and the pod's `fsGroup`.
        let is_exposed = secret.path().and_then(small_file::mode).is_some_and(|mode| mode & 0o004 != 0);

        let text = secret.exact().reveal().map_err(|error| {
            Reason::from_error(&error).context(format_args!("no cookie in {self}")).with_help(self.help())
        })?;
        // A variable that was filled from a file has that file's line ending.
        let text = text.trim_end_matches(['\r', '\n']);

        let problem = if text.is_empty() {
            "is empty".to_owned()
        } else if text.len() > COOKIE_BYTES_MAX {
            format!("has more than {COOKIE_BYTES_MAX} bytes")
        } else if text.contains('\n') {
            "has several lines".to_owned()
        } else if text.starts_with('\u{feff}') {
            "begins with a byte order mark, which Erlang refuses".to_owned()
        } else {
            return Ok(Cookie { text: text.to_owned(), is_exposed });
        };
        Err(Reason::new(format!("the cookie in {self} {problem}"))
            .with_help("write the cookie as one line of ASCII"))
    }

    /// Returns the fix for a cookie that can't be read.
    fn help(&self) -> &'static str {
        match self {
            Self::File(_) => {
                "write the cookie of the cluster (erlang:get_cookie() on a node) to that file, readable by the user of \
                 cluster-host; without Erlang, set connect = \"none\""
            }
            Self::Variable(_) => "set that variable to the cookie, in the environment of cluster-host",
            Self::Home => HOME_HELP,
        }
    }
}

/// Names the option. With a slip such as `cookie_env = "${COOKIE}"`, its value is the cookie itself.
impl fmt::Display for CookieSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(_) => f.write_str("cookie_file"),
            Self::Variable(_) => f.write_str("cookie_env"),
            Self::Home => write!(f, "$HOME/{HOME_FILE}"),
        }
    }
}

impl Cookie {
    pub(crate) fn reveal(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl fmt::Debug for Cookie {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

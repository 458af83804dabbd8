//! The Erlang cluster's cookie. Whoever has it can run code on every node, so it is read only when needed and
//! never printed.

#[cfg(test)]
mod tests;

use std::{
    fmt,
    fs::File,
    io::{self, Read as _},
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
};

/// A cookie is an atom: up to 255 characters of four bytes each.
const COOKIE_BYTES_MAX: usize = 255 * 4;
/// Where the BEAM looks for its cookie, relative to the home directory.
const HOME_FILE: &str = ".erlang.cookie";

/// Where the cookie comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CookieSource {
    File(PathBuf),
    Variable(String),
    /// `$HOME/.erlang.cookie`.
    Home,
}

/// The cookie itself. `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Cookie(Vec<u8>);

/// A cookie, and whether its file is exposed.
#[derive(Debug)]
pub(crate) struct CookieWithSource {
    pub(crate) cookie: Cookie,
    /// The file's path, if it is world-readable.
    pub(crate) exposed: Option<PathBuf>,
}

/// Why the cookie couldn't be read. The next attempt reads it again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CookieError {
    #[error("cannot read the cookie file {path:?}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error("cannot read the cookie in {path:?}: {source}")]
    Home { path: PathBuf, source: io::Error },
    #[error("cookie file {0:?} is not a regular file")]
    NotRegular(PathBuf),
    #[error("the environment variable {0} with the cookie is not set")]
    Unset(String),
    #[error("neither $HOME nor cookie_file nor cookie_env is set")]
    NoHome,
    #[error("the cookie in {0} is empty")]
    Empty(String),
    #[error("the cookie in {0} has more than {COOKIE_BYTES_MAX} bytes")]
    TooLong(String),
    #[error("the cookie in {0} has several lines")]
    Lines(String),
}

impl CookieError {
    /// Returns a suggested fix.
    pub(super) fn help(&self) -> String {
        match self {
            Self::File { path, .. } | Self::NotRegular(path) => format!(
                "write the cookie of the cluster (erlang:get_cookie() on a node) to {}, readable by the user of cluster-host; \
                 without Erlang, set connect = \"none\"",
                path.display()
            ),
            Self::Unset(variable) => format!("set {variable} in the environment of cluster-host"),
            Self::Home { .. } | Self::NoHome => {
                "set the cookie of the cluster: connect = { erlang = { cookie_file = \"…\" } }, or cookie_env; \
                 without Erlang, set connect = \"none\""
                    .to_owned()
            }
            Self::Empty(_) | Self::TooLong(_) | Self::Lines(_) => "write the cookie as one line".to_owned(),
        }
    }
}

impl CookieSource {
    /// Reads the cookie. Follows symbolic links, which Kubernetes uses for secrets.
    ///
    /// # Errors
    /// [`CookieError`].
    pub(crate) fn read(&self) -> Result<CookieWithSource, CookieError> {
        match self {
            Self::File(path) => from_file(path.clone()),
            Self::Variable(variable) => {
                let value = std::env::var_os(variable).ok_or_else(|| CookieError::Unset(variable.clone()))?;
                let cookie = Cookie::parse(value.as_encoded_bytes(), &format!("${variable}"))?;
                Ok(CookieWithSource { cookie, exposed: None })
            }
            Self::Home => {
                let home = std::env::var_os("HOME").ok_or(CookieError::NoHome)?;
                from_file(PathBuf::from(home).join(HOME_FILE)).map_err(|error| match error {
                    CookieError::File { path, source } => CookieError::Home { path, source },
                    other => other,
                })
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

fn from_file(path: PathBuf) -> Result<CookieWithSource, CookieError> {
    let failed = |source| CookieError::File { path: path.clone(), source };

    // The type is checked first, because opening a named pipe would block.
    let metadata = path.metadata().map_err(failed)?;
    if !metadata.is_file() {
        return Err(CookieError::NotRegular(path));
    }

    let file = File::open(&path).map_err(failed)?;
    let mut bytes = Vec::new();
    // Leave room for a CRLF, and for one more byte that gives away a cookie that is too long.
    let most = u64::try_from(COOKIE_BYTES_MAX).unwrap_or(u64::MAX).saturating_add(3);
    file.take(most).read_to_end(&mut bytes).map_err(failed)?;

    let cookie = Cookie::parse(&bytes, &path.display().to_string())?;
    let exposed = metadata.permissions().mode() & 0o004 != 0;
    Ok(CookieWithSource { cookie, exposed: exposed.then_some(path) })
}

impl Cookie {
    fn parse(bytes: &[u8], place: &str) -> Result<Self, CookieError> {
        // Editors and `echo` add a line ending that isn't part of the cookie.
        let bytes = bytes.strip_suffix(b"\n").unwrap_or(bytes);
        let bytes = bytes.strip_suffix(b"\r").unwrap_or(bytes);

        if bytes.is_empty() {
            return Err(CookieError::Empty(place.to_owned()));
        }
        if bytes.len() > COOKIE_BYTES_MAX {
            return Err(CookieError::TooLong(place.to_owned()));
        }
        if bytes.contains(&b'\n') {
            return Err(CookieError::Lines(place.to_owned()));
        }
        Ok(Self(bytes.to_vec()))
    }

    pub(crate) fn reveal(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Cookie {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

//! Address of the API.

use std::{
    fmt,
    path::{Path, PathBuf},
    str::FromStr,
};

use crate::platform::RUN_DIRECTORY;

/// Runtime directory of the systemd service. Only root can create a directory in `/run`.
pub const SERVICE_DIRECTORY: &str = "/run/cluster-host";

/// Address of the API: `unix:PATH`, `http://HOST:PORT` or `https://HOST:PORT`.
///
/// # Examples
///
/// ```
/// use cluster_client::Address;
///
/// let address: Address = "https://app.example".parse()?;
/// assert_eq!(address.to_string(), "https://app.example:443");
/// assert!("/run/cluster-host.sock".parse::<Address>().is_err(), "a path begins with unix:");
/// # Ok::<(), cluster_client::AddressError>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// Path of a Unix socket.
    Unix(PathBuf),
    /// `HOST:PORT`, without TLS.
    Http(String),
    /// `HOST:PORT`, with TLS.
    Https(String),
}

/// Error: a string is not a valid address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressError(String);

/// Returns the socket of the daemon on this machine, if it runs with the default address.
///
/// The daemon and its clients use the same rule:
///
/// - If systemd sets `$RUNTIME_DIRECTORY`, the socket is in that directory.
/// - For root, it is in `/run/cluster-host` if that directory exists, otherwise in `/run`. Other variables
///   are ignored, because services and login shells have different values. On macOS, it is in `/var/run`.
/// - For other users, it is in `$XDG_RUNTIME_DIR` or `/run/user/UID`.
/// - If neither exists, as in containers, it is `/tmp/cluster-host-UID.sock`.
#[must_use]
pub fn default_socket() -> PathBuf {
    let user = rustix::process::geteuid();
    let directory = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let (service, session) = (directory("RUNTIME_DIRECTORY"), directory("XDG_RUNTIME_DIR"));
    let configured = service.or_else(|| session.filter(|_| !user.is_root()));
    socket_path(user.as_raw(), configured.as_deref(), &Path::is_dir)
}

fn socket_path(user: u32, configured: Option<&Path>, is_dir: &dyn Fn(&Path) -> bool) -> PathBuf {
    const FILE: &str = "cluster-host.sock";
    let is_root = user == 0;
    let (service, session) = (Path::new(SERVICE_DIRECTORY), PathBuf::from(format!("/run/user/{user}")));
    match configured {
        Some(directory) => directory.join(FILE),
        None if is_root && is_dir(service) => service.join(FILE),
        None if is_root => Path::new(RUN_DIRECTORY).join(FILE),
        None if is_dir(&session) => session.join(FILE),
        None => PathBuf::from(format!("/tmp/cluster-host-{user}.sock")),
    }
}

impl FromStr for Address {
    type Err = AddressError;

    /// Also accepts `HOST:PORT`, as the option `--listen` of the daemon does.
    fn from_str(text: &str) -> Result<Self, AddressError> {
        let invalid = || AddressError(text.to_owned());
        if let Some(path) = text.strip_prefix("unix:") {
            return if path.is_empty() { Err(invalid()) } else { Ok(Self::Unix(path.into())) };
        }
        let https = text.strip_prefix("https://");
        let http = text.strip_prefix("http://");
        let has_scheme = https.or(http).is_some();
        let authority = https.or(http).unwrap_or(text);
        let authority = authority.strip_suffix('/').unwrap_or(authority);
        // The colons of an IPv6 address are in brackets.
        let after_host =
            authority.strip_prefix('[').map_or(authority, |rest| rest.trim_start_matches(|c| c != ']'));
        let port = after_host.rsplit_once(':').map(|(_, port)| port);
        let is_valid = !authority.is_empty()
            && !authority.contains(|c: char| c.is_whitespace() || "/?#@".contains(c))
            && (port.is_some() || has_scheme)
            && port.is_none_or(|port| port.parse::<u16>().is_ok());
        if !is_valid {
            return Err(invalid());
        }
        let with_port = |default: u16| match port {
            Some(_) => authority.to_owned(),
            None => format!("{authority}:{default}"),
        };
        Ok(if https.is_some() { Self::Https(with_port(443)) } else { Self::Http(with_port(80)) })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
            Self::Http(authority) => write!(f, "http://{authority}"),
            Self::Https(authority) => write!(f, "https://{authority}"),
        }
    }
}

impl fmt::Display for AddressError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} is not a valid API address: use unix:PATH, http://HOST:PORT or https://HOST:PORT",
            self.0
        )
    }
}

impl std::error::Error for AddressError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_addresses() {
        for (text, address) in [
            ("unix:/run/x.sock", "unix:/run/x.sock"),
            ("http://localhost:4444", "http://localhost:4444"),
            ("http://127.0.0.1:4444/", "http://127.0.0.1:4444"),
            ("http://localhost", "http://localhost:80"),
            ("http://[::1]", "http://[::1]:80"),
            ("[::1]:4444", "http://[::1]:4444"),
            ("https://app.example", "https://app.example:443"),
            ("https://[fd00::7]:4444/", "https://[fd00::7]:4444"),
            ("127.0.0.1:4444", "http://127.0.0.1:4444"),
        ] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), address);
        }
        for invalid in [
            "",
            "unix:",
            "http://",
            "/run/x.sock",
            "localhost",
            "http://a/b",
            "http://a:b",
            "ftp://a:1",
            "http://u@a:1",
            "https://",
            "https://a/b",
        ] {
            assert!(invalid.parse::<Address>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn default_socket_depends_on_user_and_session() {
        let path = |user, configured: Option<&str>, exists| {
            socket_path(user, configured.map(Path::new), &|_| exists).display().to_string()
        };
        let of_root =
            if cfg!(target_os = "macos") { "/var/run/cluster-host.sock" } else { "/run/cluster-host.sock" };
        assert_eq!(path(0, None, false), of_root);
        assert_eq!(path(0, None, true), "/run/cluster-host/cluster-host.sock");
        assert_eq!(path(0, Some("/run/other"), true), "/run/other/cluster-host.sock");
        assert_eq!(path(7, Some("/x"), true), "/x/cluster-host.sock");
        assert_eq!(path(7, None, true), "/run/user/7/cluster-host.sock");
        assert_eq!(path(7, None, false), "/tmp/cluster-host-7.sock");
    }
}

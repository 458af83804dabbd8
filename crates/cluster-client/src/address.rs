//! The API's address.

use std::{
    collections::BTreeSet,
    fmt, fs,
    os::unix::fs::{FileTypeExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    str::FromStr,
};

use rustix::fs::{Access, access};

use crate::platform::RUN_DIRECTORY;

/// The systemd service's runtime directory. Only root can create a directory in `/run`.
pub const SERVICE_DIRECTORY: &str = "/run/cluster-host";
const SERVICE_SOCKET: &str = "cluster-host.sock";
/// The last resort for a socket. Any user can create files here.
const SHARED_DIRECTORY: &str = "/tmp";

/// Where the API listens: `unix:PATH`, `http://HOST:PORT` or `https://HOST:PORT`.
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
#[non_exhaustive]
pub enum Address {
    /// Path of a Unix socket.
    Unix(PathBuf),
    /// `HOST:PORT`, without TLS.
    Http(String),
    /// `HOST:PORT`, with TLS.
    Https(String),
}

/// The error returned when a string is not a valid address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid API address: use unix:PATH, http://HOST:PORT or https://HOST:PORT")]
pub struct AddressError(String);

/// Identifies one of a daemon's services, or one of several daemons on a machine, such as `api` for the systemd unit
/// `cluster-host@api`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instance(String);

/// Returns the socket that this user's daemon listens on by default.
///
/// 1. If this user can write to `/run/cluster-host`, the socket is in that directory.
/// 2. For root, it is in `/run`, and on macOS in `/var/run`.
/// 3. For other users, it is in `$XDG_RUNTIME_DIR` or `/run/user/UID`.
/// 4. If neither exists, as in containers, it is `/tmp/cluster-host-UID.sock`.
///
/// For an `instance`, the first `cluster-host` in the path becomes `cluster-host@INSTANCE`. `$RUNTIME_DIRECTORY` has no
/// effect, because it belongs to the calling process's unit.
#[must_use]
pub fn default_socket(instance: Option<&Instance>) -> PathBuf {
    own_socket(instance, true)
}

/// Like [`default_socket`], but only considers the service's directory if `may_be_service`.
fn own_socket(instance: Option<&Instance>, may_be_service: bool) -> PathBuf {
    let session = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|path| path.is_absolute());
    let is_writable = |path: &Path| {
        (may_be_service || path != service_directory(instance)) && access(path, Access::WRITE_OK).is_ok()
    };
    socket_path(rustix::process::geteuid().as_raw(), instance, session.as_deref(), &is_writable)
}

/// Returns the socket of this user's daemon if it exists, and otherwise that of an installed systemd service.
pub(crate) fn find_socket(instance: Option<&Instance>) -> PathBuf {
    let (own, service) = (default_socket(instance), service_directory(instance));
    if is_present(&own) || !service.is_dir() { own } else { service.join(SERVICE_SOCKET) }
}

/// Whether there is a socket at a default address. What other users have put into the shared directory doesn't count.
fn is_present(socket: &Path) -> bool {
    let trusted = [0, rustix::process::geteuid().as_raw()];
    if socket.parent() == Some(SHARED_DIRECTORY.as_ref()) {
        socket.symlink_metadata().is_ok_and(|it| it.file_type().is_socket() && trusted.contains(&it.uid()))
    } else {
        socket.exists()
    }
}

impl Instance {
    /// Returns the daemons on this machine that [`Client::local`](crate::Client::local) finds, sorted by name. `None`
    /// stands for the unnamed daemon. They may be restarting, or have crashed.
    #[must_use]
    pub fn all() -> Vec<Option<Self>> {
        let of_user = format!("-{}.sock", rustix::process::geteuid().as_raw());
        let mut candidates = BTreeSet::from([None]);

        for sibling in [SERVICE_DIRECTORY.into(), own_socket(None, false)] {
            for entry in fs::read_dir(sibling.with_file_name("")).into_iter().flatten().flatten() {
                let file = entry.file_name();
                let Some(name) = file.to_str().and_then(|it| it.strip_prefix("cluster-host@")) else {
                    continue;
                };
                let names = [Some(name), name.strip_suffix(".sock"), name.strip_suffix(&of_user)];
                candidates.extend(names.into_iter().flatten().map(|name| name.parse().ok()));
            }
        }

        candidates
            .retain(|it| is_present(&default_socket(it.as_ref())) || service_directory(it.as_ref()).is_dir());
        candidates.into_iter().collect()
    }
}

fn socket_path(
    user: u32,
    instance: Option<&Instance>,
    session: Option<&Path>,
    is_writable: &dyn Fn(&Path) -> bool,
) -> PathBuf {
    let (service, of_user) = (service_directory(instance), PathBuf::from(format!("/run/user/{user}")));
    let file = format!("cluster-host{}.sock", suffix(instance));
    if is_writable(&service) {
        return service.join(SERVICE_SOCKET);
    }
    if user == 0 {
        return Path::new(RUN_DIRECTORY).join(file);
    }

    match session {
        Some(directory) => directory.join(file),
        None if is_writable(&of_user) => of_user.join(file),
        None => PathBuf::from(format!("{SHARED_DIRECTORY}/cluster-host{}-{user}.sock", suffix(instance))),
    }
}

fn service_directory(instance: Option<&Instance>) -> PathBuf {
    format!("{SERVICE_DIRECTORY}{}", suffix(instance)).into()
}

fn suffix(instance: Option<&Instance>) -> String {
    instance.map(|name| format!("@{name}")).unwrap_or_default()
}

impl FromStr for Instance {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let is_valid =
            !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it));
        is_valid
            .then(|| Self(text.to_owned()))
            .ok_or("the name of an instance has only letters, digits, `-`, `_` and `.`")
    }
}

impl fmt::Display for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for Address {
    type Err = AddressError;

    /// Also accepts `HOST:PORT`, like the daemon's `--listen` option.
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
        // Skip a bracketed IPv6 address, so that its colons aren't mistaken for the port separator.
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
        let path = |user, instance: &str, session: Option<&str>, writable: &str| {
            let is_writable = |path: &Path| path == Path::new(writable);
            socket_path(user, instance.parse().ok().as_ref(), session.map(Path::new), &is_writable)
                .display()
                .to_string()
        };
        let of_root =
            if cfg!(target_os = "macos") { "/var/run/cluster-host.sock" } else { "/run/cluster-host.sock" };
        assert_eq!(path(0, "", Some("/x"), ""), of_root);
        assert_eq!(path(0, "", None, "/run/cluster-host"), "/run/cluster-host/cluster-host.sock");
        assert_eq!(path(7, "api", None, "/run/cluster-host@api"), "/run/cluster-host@api/cluster-host.sock");
        assert_eq!(path(7, "api", Some("/x"), "/run/cluster-host"), "/x/cluster-host@api.sock");
        assert_eq!(path(7, "", None, "/run/user/7"), "/run/user/7/cluster-host.sock");
        assert_eq!(path(7, "", None, ""), "/tmp/cluster-host-7.sock");
    }
}

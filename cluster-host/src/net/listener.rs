//! The API's addresses and listening sockets.

use std::{
    fmt,
    fs::{self, File, TryLockError},
    io::{self, ErrorKind},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener},
    os::unix::{
        fs::{FileTypeExt, MetadataExt, PermissionsExt},
        net::{UnixListener, UnixStream},
    },
    path::{Path, PathBuf},
    str::FromStr,
};

use libcluster_engine::net::{BACKLOG, bind_socket};
use rustix::io::Errno;
use socket2::{Domain, SockAddr, Socket, Type};

use super::{Access, AccessConfig, CredentialFileError};
use crate::io::retry::retry_while_busy;

/// Where the API listens: `unix:PATH` or `ADDR:PORT`. A port that other machines can reach needs an [`AccessConfig`].
///
/// # Examples
///
/// ```
/// use cluster_host::ListenAddress;
///
/// let socket = ListenAddress::parse("unix:/run/cluster-host.sock")?;
/// assert!(!socket.is_open(), "only this machine reaches it");
/// let port: ListenAddress = "localhost:4444".parse()?;
/// assert_eq!(port.to_string(), "127.0.0.1:4444");
/// assert!(ListenAddress::parse("0.0.0.0:4444")?.is_open());
/// assert!(ListenAddress::parse("/run/cluster-host.sock").is_err(), "a path begins with unix:");
/// # Ok::<(), cluster_host::ListenError>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListenAddress {
    /// A Unix socket.
    Unix(PathBuf),
    /// A TCP port. Port 0 picks a free one, and `[::]` covers all IPv6 and IPv4 addresses.
    Tcp(SocketAddr),
}

/// Why the API cannot listen on an address.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ListenError {
    /// The string is not an address.
    #[error(
        "{0:?} is not a valid address; use unix:PATH or ADDR:PORT, such as unix:/run/cluster-host.sock or \
         127.0.0.1:4444"
    )]
    NotAddress(String),
    /// Other machines can reach the port, and the access rules are incomplete.
    #[error("cannot listen on {0}: {1}")]
    Unprotected(SocketAddr, &'static str),
    /// The token file, the certificate or the key cannot be used.
    #[error("cannot listen on {0}: {1}")]
    Access(ListenAddress, CredentialFileError),
    /// Another process is listening on the address.
    #[error("cannot listen on {0}: another process listens there")]
    InUse(ListenAddress),
    /// The path is not a socket.
    #[error("cannot listen on {0}: the file is not a socket; remove it, or choose another path")]
    NotSocket(ListenAddress),
    /// The socket's parent directory does not exist.
    #[error("cannot listen on {0}: the directory does not exist; create it, or choose another path")]
    NoDirectory(ListenAddress),
    /// Any other I/O error.
    #[error("cannot listen on {address}: {source}")]
    Io {
        /// The address.
        address: ListenAddress,
        /// The error.
        #[source]
        source: io::Error,
    },
}

/// A listening socket. Dropping it removes a Unix socket's file.
///
/// # Examples
///
/// ```
/// use cluster_host::{AccessConfig, ListenAddress, ListenError, Listener};
///
/// // Port 0 selects a free port.
/// let listener = Listener::bind(&"127.0.0.1:0".parse()?)?;
/// assert_ne!(listener.address().to_string(), "127.0.0.1:0");
/// assert!(matches!(Listener::bind(listener.address()), Err(ListenError::InUse(_))));
///
/// // A port that other machines can reach needs access rules.
/// let open = ListenAddress::parse("0.0.0.0:4444")?;
/// let refused = Listener::bind_with_access(&open, &AccessConfig::default());
/// assert!(matches!(refused, Err(ListenError::Unprotected(..))));
///
/// // Dropping the listener removes the socket file.
/// let directory = tempfile::tempdir()?;
/// let path = directory.path().join("api.sock");
/// let listener = Listener::bind_probes(&ListenAddress::Unix(path.clone()))?;
/// assert!(path.exists());
/// drop(listener);
/// assert!(!path.exists());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Listener {
    pub(crate) socket: ListeningSocket,
    pub(crate) file: SocketFileGuard,
    pub(crate) access: Access,
}

#[derive(Debug)]
pub(crate) enum ListeningSocket {
    Unix(UnixListener),
    Tcp(TcpListener),
}

/// Removes the socket file on drop, unless another process has replaced it.
#[derive(Debug)]
pub(crate) struct SocketFileGuard {
    pub(crate) address: ListenAddress,
    /// The socket file's device and inode.
    file: Option<(u64, u64)>,
}

impl ListenAddress {
    /// Parses `unix:PATH` or `ADDR:PORT`.
    ///
    /// # Errors
    /// [`ListenError::NotAddress`].
    pub fn parse(text: &str) -> Result<Self, ListenError> {
        let not_address = || ListenError::NotAddress(text.to_owned());
        if let Some(path) = text.strip_prefix("unix:") {
            return if path.is_empty() { Err(not_address()) } else { Ok(Self::Unix(path.into())) };
        }
        let address = match text.strip_prefix("localhost:") {
            Some(port) => SocketAddr::from(([127, 0, 0, 1], port.parse().map_err(|_no_port| not_address())?)),
            None => text.parse().map_err(|_no_address| not_address())?,
        };
        Ok(Self::Tcp(address))
    }

    /// Whether other machines can reach the address.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self, Self::Tcp(address) if !address.ip().is_loopback())
    }
}

impl Default for ListenAddress {
    /// Returns the address where CLI commands look for the daemon: [`cluster_client::default_socket`].
    fn default() -> Self {
        Self::Unix(cluster_client::default_socket(None))
    }
}

impl From<ListenAddress> for cluster_client::Address {
    fn from(address: ListenAddress) -> Self {
        match address {
            ListenAddress::Unix(path) => Self::Unix(path),
            ListenAddress::Tcp(address) => Self::Http(address.to_string()),
        }
    }
}

impl FromStr for ListenAddress {
    type Err = ListenError;
    fn from_str(text: &str) -> Result<Self, ListenError> {
        Self::parse(text)
    }
}

impl fmt::Display for ListenAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
            Self::Tcp(address) => write!(f, "{address}"),
        }
    }
}

impl Listener {
    /// Returns the address at which a command on this machine reaches the listener.
    pub(crate) fn client_address(&self) -> cluster_client::Address {
        let mut address = match self.address() {
            ListenAddress::Unix(path) => {
                return cluster_client::Address::Unix(
                    std::path::absolute(path).unwrap_or_else(|_| path.clone()),
                );
            }
            ListenAddress::Tcp(address) => *address,
        };
        if address.ip().is_unspecified() {
            address.set_ip(if address.is_ipv4() {
                Ipv4Addr::LOCALHOST.into()
            } else {
                Ipv6Addr::LOCALHOST.into()
            });
        }
        match self.access.tls {
            Some(_) => cluster_client::Address::Https(address.to_string()),
            None => cluster_client::Address::Http(address.to_string()),
        }
    }

    /// Listens on an address that only this machine can reach. Replaces a stale socket file left by a dead process.
    ///
    /// # Errors
    /// [`ListenError`].
    pub fn bind(address: &ListenAddress) -> Result<Self, ListenError> {
        Self::bind_with_access(address, &AccessConfig::default())
    }

    /// Listens on an address with access rules. They only apply to ports, since only its owner can use a Unix socket.
    ///
    /// # Errors
    /// [`ListenError`].
    pub fn bind_with_access(address: &ListenAddress, access: &AccessConfig) -> Result<Self, ListenError> {
        let ListenAddress::Tcp(tcp) = address else { return bind_when_free(address) };
        if let Some(why) = access.open_port_error()
            && address.is_open()
        {
            return Err(ListenError::Unprotected(*tcp, why));
        }

        let access = access.load().map_err(|error| ListenError::Access(address.clone(), error))?;
        Ok(Self { access, ..bind_when_free(address)? })
    }

    /// Listens for probes, on an address that other machines may reach.
    ///
    /// # Errors
    /// [`ListenError`].
    pub fn bind_probes(address: &ListenAddress) -> Result<Self, ListenError> {
        bind_when_free(address)
    }

    /// Lets the members of a group use a Unix socket.
    #[cfg(feature = "cli")]
    pub(crate) fn allow_group(&self, id: u32) -> io::Result<()> {
        let ListenAddress::Unix(path) = self.address() else { return Ok(()) };
        // Skip `chown` if possible, because the systemd service isn't allowed to call it.
        if fs::metadata(path)?.gid() != id {
            std::os::unix::fs::chown(path, None, Some(id))?;
        }
        fs::set_permissions(path, fs::Permissions::from_mode(0o660))
    }

    /// Returns the address, including the port that was actually bound.
    #[must_use]
    pub fn address(&self) -> &ListenAddress {
        &self.file.address
    }
}

impl Drop for SocketFileGuard {
    fn drop(&mut self) {
        if let (ListenAddress::Unix(path), Some(file)) = (&self.address, self.file)
            && fs::symlink_metadata(path).is_ok_and(|now| (now.dev(), now.ino()) == file)
            && let Err(error) = fs::remove_file(path)
        {
            tracing::warn!(path = %path.display(), err = %error, "cannot remove the API's socket file");
        }
    }
}

/// Listens without access rules, and waits a moment if the previous daemon still holds the address.
fn bind_when_free(address: &ListenAddress) -> Result<Listener, ListenError> {
    let bind = || match address {
        ListenAddress::Tcp(tcp) => bind_tcp(*tcp),
        ListenAddress::Unix(path) => bind_unix(path),
    };
    let bound = retry_while_busy(bind, |error| error.kind() == ErrorKind::AddrInUse);

    bound.map_err(|source| {
        let address = address.clone();
        match (source.kind(), &address) {
            (ErrorKind::AddrInUse, _) => ListenError::InUse(address),
            (ErrorKind::AlreadyExists, ListenAddress::Unix(_)) => ListenError::NotSocket(address),
            (ErrorKind::NotFound, ListenAddress::Unix(_)) => ListenError::NoDirectory(address),
            _ => ListenError::Io { address, source },
        }
    })
}

/// Listens on a port. `[::]` includes IPv4 regardless of `net.ipv6.bindv6only`, even if the kernel has no IPv6.
fn bind_tcp(address: SocketAddr) -> io::Result<Listener> {
    let socket = match bind_socket(address, Type::STREAM) {
        Err(error)
            if address.ip() == Ipv6Addr::UNSPECIFIED
                && Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT) =>
        {
            bind_socket((Ipv4Addr::UNSPECIFIED, address.port()).into(), Type::STREAM)?
        }
        socket => socket?,
    };
    socket.listen(BACKLOG)?;

    let listener = TcpListener::from(socket);
    let file = SocketFileGuard { address: ListenAddress::Tcp(listener.local_addr()?), file: None };
    Ok(Listener { socket: ListeningSocket::Tcp(listener), file, access: Access::default() })
}

fn bind_unix(path: &Path) -> io::Result<Listener> {
    // Without a lock, two daemons that start at the same time could both replace an earlier one's socket file. If the
    // directory cannot be locked, the daemon starts anyway.
    let directory =
        path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."));
    let directory = File::open(directory).ok();
    if let Some(directory) = &directory {
        let locked =
            retry_while_busy(|| directory.try_lock(), |error| matches!(error, TryLockError::WouldBlock));
        if let Err(error) = locked {
            tracing::debug!(err = %error, "cannot lock the socket's directory");
        }
    }

    let listener = match listen(path) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            remove_dead(path)?;
            listen(path)?
        }
        other => other?,
    };
    let metadata = fs::symlink_metadata(path)?;
    let address = ListenAddress::Unix(path.to_owned());
    let file = SocketFileGuard { address, file: Some((metadata.dev(), metadata.ino())) };
    Ok(Listener { socket: ListeningSocket::Unix(listener), file, access: Access::default() })
}

/// Creates a socket that only its owner can use. The mode is set before `listen`, so no client can connect earlier.
fn listen(path: &Path) -> io::Result<UnixListener> {
    let address = SockAddr::unix(path)?;
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&address)?;
    let listening =
        fs::set_permissions(path, fs::Permissions::from_mode(0o600)).and_then(|()| socket.listen(BACKLOG));
    if let Err(error) = listening {
        fs::remove_file(path)?;
        return Err(error);
    }
    Ok(socket.into())
}

/// Removes a stale socket file left by a dead process. Fails with `AddrInUse` if a process still listens there, and
/// with `AlreadyExists` if the file is not a socket.
fn remove_dead(path: &Path) -> io::Result<()> {
    if !fs::symlink_metadata(path)?.file_type().is_socket() {
        return Err(ErrorKind::AlreadyExists.into());
    }
    match UnixStream::connect(path) {
        Ok(_answered) => Err(ErrorKind::AddrInUse.into()),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => fs::remove_file(path),
        // Another process removed it.
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_and_unprotected_addresses_are_rejected() {
        for good in ["unix:/run/x.sock", "unix:x.sock", "127.0.0.1:4444", "127.0.0.2:0", "[::1]:4444"] {
            assert_eq!(ListenAddress::parse(good).unwrap().to_string(), good);
        }
        assert_eq!(ListenAddress::parse("localhost:80").unwrap().to_string(), "127.0.0.1:80");
        for remote in ["0.0.0.0:4444", "[::]:4444", "10.0.0.1:4444", "[::ffff:127.0.0.1]:4444"] {
            let address = ListenAddress::parse(remote).unwrap();
            assert!(address.is_open());
            assert!(matches!(Listener::bind(&address), Err(ListenError::Unprotected(..))), "{remote}");
        }
        for bad in ["", "unix:", "/run/x.sock", "4444", "127.0.0.1", "example.org:80", "localhost:x"] {
            assert!(matches!(ListenAddress::parse(bad), Err(ListenError::NotAddress(_))), "{bad}");
        }
    }

    /// The file has the mode 0600.
    #[test]
    fn socket_is_private_and_exclusive() {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("api.sock");
        let address = ListenAddress::Unix(path.clone());
        let listener = Listener::bind(&address).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(matches!(Listener::bind(&address), Err(ListenError::InUse(_))));
        assert!(path.exists(), "the socket in use stays");
        drop(listener);
        assert!(!path.exists());
    }

    /// A listener does not remove the file of its successor.
    #[test]
    fn socket_of_an_ended_process_is_replaced() {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("api.sock");
        let address = ListenAddress::Unix(path.clone());
        drop(UnixListener::bind(&path).unwrap());
        assert!(path.exists(), "the standard library's listener leaves its file");
        let first = Listener::bind(&address).unwrap();
        fs::remove_file(&path).unwrap();
        let second = Listener::bind(&address).unwrap();
        drop(first);
        assert!(path.exists());
        drop(second);
        assert!(!path.exists());
    }

    /// A child process of a killed daemon holds the socket until it executes its command.
    #[test]
    fn waits_while_a_child_process_holds_the_socket() {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("api.sock");
        let left = UnixListener::bind(&path).unwrap();
        let child = std::thread::spawn(move || {
            for _try in 0..2 {
                left.accept().unwrap();
            }
        });
        Listener::bind(&ListenAddress::Unix(path)).unwrap();
        child.join().unwrap();
    }

    /// The lock may belong to another daemon that is creating its socket, or to a program that never lets go.
    #[test]
    fn waits_for_the_directory_lock_but_not_forever() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = File::open(scratch.path()).unwrap();
        directory.lock().unwrap();

        let started = crate::clock::now().instant;
        Listener::bind(&ListenAddress::Unix(scratch.path().join("api.sock"))).unwrap();
        assert!(crate::clock::now().instant - started >= std::time::Duration::from_secs(1));
    }

    #[test]
    fn errors_name_the_address_and_the_fix() {
        let scratch = tempfile::tempdir().unwrap();
        let file = scratch.path().join("file");
        fs::write(&file, "precious").unwrap();
        let refusal = |path: &Path| {
            let address = ListenAddress::Unix(path.to_owned());
            Listener::bind(&address).unwrap_err().to_string().replace(scratch.path().to_str().unwrap(), "DIR")
        };
        assert_eq!(
            refusal(&file),
            "cannot listen on unix:DIR/file: the file is not a socket; remove it, or choose another path"
        );
        assert_eq!(fs::read(&file).unwrap(), b"precious");
        assert_eq!(
            refusal(&scratch.path().join("no/api.sock")),
            "cannot listen on unix:DIR/no/api.sock: the directory does not exist; create it, or choose another path"
        );
        let long = refusal(&scratch.path().join("x".repeat(200)));
        assert!(long.contains("path must be shorter than SUN_LEN"), "{long}");
        let tcp = Listener::bind(&ListenAddress::parse("127.0.0.1:0").unwrap()).unwrap();
        let taken = Listener::bind(tcp.address()).unwrap_err().to_string();
        assert_eq!(taken, format!("cannot listen on {}: another process listens there", tcp.address()));
    }
}

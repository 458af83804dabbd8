//! Connects to a node: epmd lookup, TCP, optional TLS, and the handshake.

use std::{
    cell::Cell,
    fmt, io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use cluster_sdk::NodeName;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpStream, lookup_host},
    time::{Instant, timeout_at},
};

use super::{
    connection::Stream,
    handshake::{HandshakeError, Hello, Length, Peer, initiate},
    tls::{self, TlsConfig, TlsError},
};
use crate::epmd::{EpmdClient, EpmdError};

/// Maximum number of addresses that are tried for one node.
const ADDRESSES_MAX: usize = 8;

/// Settings for connections to nodes.
#[derive(Debug, Clone)]
pub(crate) struct Dialer {
    pub(crate) epmd_port: u16,
    /// Port of all nodes if they run without epmd.
    pub(crate) port: Option<u16>,
    pub(crate) tls: Option<TlsConfig>,
}

/// Established connection after the handshake.
pub(crate) struct DialedNode {
    pub(crate) peer: Peer,
    pub(crate) stream: Box<dyn Stream>,
}

/// Reason why a node cannot be connected. The message is the same for each attempt that fails for the same
/// reason.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DialError {
    #[error("{0}")]
    Epmd(#[from] EpmdError),
    #[error("cannot resolve {host}: {source}")]
    Unresolvable { host: String, source: io::Error },
    /// The node is registered, but does not accept connections.
    #[error("cannot connect to {at}: {}", .source.kind())]
    Refused { at: SocketAddr, source: io::Error },
    #[error("{at}: {source}")]
    Tls { at: SocketAddr, source: Box<TlsError> },
    #[error("{source}")]
    Handshake { at: SocketAddr, source: HandshakeError },
    #[error("no response from {at} while {stage}")]
    Timeout { at: String, stage: Stage },
}

/// Stage of a connection attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Lookup,
    Connect,
    Probe,
    Tls,
    Handshake,
}

/// Expected node.
#[derive(Clone, Copy)]
struct Target<'a> {
    /// Host part of the name, which the certificate must contain.
    host: &'a str,
    /// Name of the node. `None` accepts any node.
    name: Option<&'a str>,
}

/// Current stage of a connection attempt, for the error after a timeout.
struct Progress<'a> {
    target: Target<'a>,
    stage: Cell<(Stage, Option<SocketAddr>)>,
}

impl Dialer {
    /// Connects to a node.
    ///
    /// # Errors
    /// [`DialError`].
    pub(crate) async fn dial(
        &self,
        node: &NodeName,
        hello: Hello<'_>,
        within: Duration,
    ) -> Result<DialedNode, DialError> {
        self.try_addresses(node, within, async |at, progress| self.connect(at, hello, progress).await).await
    }

    /// Checks that the node runs: opens its port, closes the sending side, and waits until the node closes
    /// too. The kernel accepts connections for a paused node, but does not close them. The node logs nothing,
    /// with and without TLS.
    ///
    /// # Errors
    /// [`DialError`].
    pub(crate) async fn probe(&self, node: &NodeName, within: Duration) -> Result<(), DialError> {
        self.try_addresses(node, within, async |at, progress| {
            let mut stream = open(at, progress).await?;
            progress.at(Stage::Probe, at);
            // A reset is an answer too.
            drop(stream.shutdown().await);
            drop(stream.read_u8().await);
            Ok(())
        })
        .await
    }

    /// Returns the result of the first address that succeeds, otherwise the first error.
    async fn try_addresses<T>(
        &self,
        node: &NodeName,
        within: Duration,
        attempt: impl AsyncFn(SocketAddr, &Progress<'_>) -> Result<T, DialError>,
    ) -> Result<T, DialError> {
        let progress = Progress {
            target: Target { host: node.host(), name: Some(node.as_str()) },
            stage: Cell::new((Stage::Lookup, None)),
        };
        let work = async {
            let addresses = self.resolve(node, within).await?;
            let mut failure = None;
            for address in addresses {
                match attempt(address, &progress).await {
                    Ok(result) => return Ok(result),
                    Err(error) => failure = failure.or(Some(error)),
                }
            }
            let host = node.host().to_owned();
            Err(failure.unwrap_or(DialError::Unresolvable { host, source: io::ErrorKind::NotFound.into() }))
        };
        let deadline = Instant::now() + within;
        timeout_at(deadline, work).await.unwrap_or_else(|_elapsed| Err(progress.timeout_error()))
    }

    /// Connects to the node at this address. Its name can be anything.
    ///
    /// # Errors
    /// [`DialError`].
    pub(crate) async fn dial_at(
        &self,
        address: SocketAddr,
        hello: Hello<'_>,
        within: Duration,
    ) -> Result<DialedNode, DialError> {
        let host = address.ip().to_string();
        let stage = Cell::new((Stage::Connect, Some(address)));
        let progress = Progress { target: Target { host: &host, name: None }, stage };
        let work = self.connect(address, hello, &progress);
        let deadline = Instant::now() + within;
        timeout_at(deadline, work).await.unwrap_or_else(|_elapsed| Err(progress.timeout_error()))
    }

    /// Returns the addresses of a node.
    async fn resolve(&self, node: &NodeName, within: Duration) -> Result<Vec<SocketAddr>, DialError> {
        let host = node.host();
        let Some(port) = self.port else {
            let epmd = EpmdClient { host: host.to_owned(), port: self.epmd_port };
            let found = epmd.lookup(alive(node), within).await?;
            return Ok(vec![SocketAddr::new(found.address, found.port)]);
        };
        let found = lookup_host((host, port)).await;
        let found = found.map_err(|source| DialError::Unresolvable { host: host.to_owned(), source })?;
        Ok(found.take(ADDRESSES_MAX).collect())
    }

    async fn connect(
        &self,
        at: SocketAddr,
        hello: Hello<'_>,
        progress: &Progress<'_>,
    ) -> Result<DialedNode, DialError> {
        let Target { host, name } = progress.target;
        let stream = open(at, progress).await?;
        let Some(tls) = &self.tls else {
            progress.at(Stage::Handshake, at);
            let mut stream = stream;
            let peer = initiate(&mut stream, Length::Two, hello, name).await;
            let peer = peer.map_err(|source| DialError::Handshake { at, source })?;
            return Ok(DialedNode { peer, stream: Box::new(stream) });
        };
        progress.at(Stage::Tls, at);
        let connected = tls::connect(tls, stream, host).await;
        let mut stream = connected.map_err(|source| DialError::Tls { at, source: Box::new(source) })?;
        progress.at(Stage::Handshake, at);
        match initiate(&mut stream, Length::Four, hello, name).await {
            Ok(peer) => Ok(DialedNode { peer, stream: Box::new(stream) }),
            Err(source) => Err(match &source {
                // With TLS 1.3, a node refuses the certificate only after the TLS handshake.
                HandshakeError::Io(error) => match tls.explain(error) {
                    Some(source) => DialError::Tls { at, source: Box::new(source) },
                    None => DialError::Handshake { at, source },
                },
                _ => DialError::Handshake { at, source },
            }),
        }
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lookup => "looking up the node",
            Self::Connect => "connecting",
            Self::Probe => "checking that the node is not paused",
            Self::Tls => "starting TLS, which a node without -proto_dist inet_tls does not support",
            Self::Handshake => "performing the handshake",
        })
    }
}

impl Progress<'_> {
    fn at(&self, stage: Stage, address: SocketAddr) {
        self.stage.set((stage, Some(address)));
    }

    fn timeout_error(&self) -> DialError {
        let (stage, address) = self.stage.get();
        let at = address.map_or_else(|| self.target.host.to_owned(), |address| address.to_string());
        DialError::Timeout { at, stage }
    }
}

async fn open(at: SocketAddr, progress: &Progress<'_>) -> Result<TcpStream, DialError> {
    progress.at(Stage::Connect, at);
    let stream = TcpStream::connect(at).await.map_err(|source| DialError::Refused { at, source })?;
    stream.set_nodelay(true).map_err(|source| DialError::Refused { at, source })?;
    Ok(stream)
}

/// Returns the part of a name before the `@`, which is the name at epmd.
pub(crate) fn alive(node: &NodeName) -> &str {
    node.as_str().split_once('@').map_or("", |(alive, _)| alive)
}

/// Whether a host makes a long name. The host part of long names contains a dot or colons. Nodes with long
/// and with short names never connect.
pub(crate) fn is_long(host: &str) -> bool {
    host.contains(['.', ':'])
}

/// Address at which nodes of this machine answer, unless they are bound to another one.
pub(crate) const LOOPBACK: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

//! Connects to a node: epmd lookup, TCP, optional TLS, and the handshake.

use std::{cell::Cell, fmt, io, net::SocketAddr, time::Duration};

use cluster_sdk::NodeName;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpStream, lookup_host},
    time::timeout,
};

use super::{
    connection::Stream,
    handshake::{HandshakeError, Hello, Length, initiate},
    tls::{self, TlsConfig, TlsError},
};
use crate::epmd::{EpmdClient, EpmdError};

/// Maximum number of addresses that are tried for one node.
const ADDRESSES_MAX: usize = 8;

/// Opens connections to nodes.
#[derive(Debug, Clone)]
pub(crate) struct Dialer {
    pub(crate) epmd_port: u16,
    /// Port of all nodes if they run without epmd.
    pub(crate) port: Option<u16>,
    pub(crate) tls: Option<TlsConfig>,
}

/// A connection that has completed the handshake.
pub(crate) struct DialedNode {
    /// Number that changes each time the node restarts.
    pub(crate) creation: u32,
    pub(crate) stream: Box<dyn Stream>,
}

/// Why we couldn't connect to a node. The same cause always produces the same message.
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

/// How far an attempt has got, and at which address, so that a timeout can say where it was stuck.
struct Progress(Cell<(Stage, Option<SocketAddr>)>);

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
        self.try_addresses(node, within, async |at, progress| self.connect(node, at, hello, progress).await)
            .await
    }

    /// Returns the epmd on a node's host.
    pub(crate) fn epmd(&self, node: &NodeName) -> EpmdClient {
        EpmdClient { host: node.host().to_owned(), port: self.epmd_port }
    }

    /// Checks that the node is running: connects, shuts down our side, and waits for the node to close its
    /// side. The kernel accepts connections on behalf of a paused node, but only a running one closes them.
    /// The node logs nothing about this, with or without TLS.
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

    /// Returns the first success among the node's addresses, or else the first error.
    async fn try_addresses<T>(
        &self,
        node: &NodeName,
        within: Duration,
        attempt: impl AsyncFn(SocketAddr, &Progress) -> Result<T, DialError>,
    ) -> Result<T, DialError> {
        let progress = Progress(Cell::new((Stage::Lookup, None)));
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
        timeout(within, work).await.unwrap_or_else(|_elapsed| Err(progress.timeout_error(node)))
    }

    /// Returns the addresses of a node.
    async fn resolve(&self, node: &NodeName, within: Duration) -> Result<Vec<SocketAddr>, DialError> {
        let host = node.host();
        let Some(port) = self.port else {
            let found = self.epmd(node).lookup(alive(node), within).await?;
            return Ok(vec![SocketAddr::new(found.address, found.port)]);
        };
        let found = lookup_host((host, port)).await;
        let found = found.map_err(|source| DialError::Unresolvable { host: host.to_owned(), source })?;
        Ok(found.take(ADDRESSES_MAX).collect())
    }

    async fn connect(
        &self,
        node: &NodeName,
        at: SocketAddr,
        hello: Hello<'_>,
        progress: &Progress,
    ) -> Result<DialedNode, DialError> {
        let tcp = open(at, progress).await?;
        let (mut stream, length): (Box<dyn Stream>, _) = match &self.tls {
            None => (Box::new(tcp), Length::Two),
            Some(tls) => {
                progress.at(Stage::Tls, at);
                let connected = tls::connect(tls, tcp, node.host()).await;
                let stream = connected.map_err(|source| DialError::Tls { at, source: Box::new(source) })?;
                (Box::new(stream), Length::Four)
            }
        };

        progress.at(Stage::Handshake, at);
        let source = match initiate(&mut stream, length, hello, node.as_str()).await {
            Ok(creation) => return Ok(DialedNode { creation, stream }),
            Err(source) => source,
        };

        // With TLS 1.3, a rejected client certificate only shows up after the TLS handshake, as a failed read.
        if let (Some(tls), HandshakeError::Io(error)) = (&self.tls, &source)
            && let Some(source) = tls.explain(error)
        {
            return Err(DialError::Tls { at, source: Box::new(source) });
        }
        Err(DialError::Handshake { at, source })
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

impl Progress {
    fn at(&self, stage: Stage, address: SocketAddr) {
        self.0.set((stage, Some(address)));
    }

    fn timeout_error(&self, node: &NodeName) -> DialError {
        let (stage, address) = self.0.get();
        let at = address.map_or_else(|| node.host().to_owned(), |address| address.to_string());
        DialError::Timeout { at, stage }
    }
}

async fn open(at: SocketAddr, progress: &Progress) -> Result<TcpStream, DialError> {
    progress.at(Stage::Connect, at);
    let stream = TcpStream::connect(at).await.map_err(|source| DialError::Refused { at, source })?;
    stream.set_nodelay(true).map_err(|source| DialError::Refused { at, source })?;
    Ok(stream)
}

/// Returns the part of a name before the `@`, which is the name at epmd.
pub(crate) fn alive(node: &NodeName) -> &str {
    node.as_str().split_once('@').map_or("", |(alive, _)| alive)
}

/// Whether a host makes a node name long, as opposed to short. Nodes of the two kinds never connect.
pub(crate) fn is_long(host: &str) -> bool {
    host.contains(['.', ':'])
}

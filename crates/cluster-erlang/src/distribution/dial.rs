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
    handshake::{HandshakeError, Hello, LengthPrefix, initiate},
    tls::{self, TlsConfig},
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
    Tls { at: SocketAddr, source: cluster_sdk::Error },
    #[error("{source}")]
    Handshake { at: SocketAddr, source: HandshakeError },
    #[error("no response from {at} while {stage}")]
    Timeout { at: String, stage: Stage },
}

/// How far a connection attempt has got, so that a timeout can say where it was stuck.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Lookup,
    Connect,
    Probe,
    Tls,
    Handshake,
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
        self.try_addresses(node, within, async |at, stage| self.connect(node, at, hello, stage).await).await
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
        self.try_addresses(node, within, async |at, stage| {
            let mut stream = open(at, stage).await?;
            stage.set(Stage::Probe);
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
        attempt: impl AsyncFn(SocketAddr, &Cell<Stage>) -> Result<T, DialError>,
    ) -> Result<T, DialError> {
        let stage = Cell::new(Stage::Lookup);
        let mut at = node.host().to_owned();
        let work = async {
            let addresses = self.resolve(node, within).await?;
            let mut failure = None;
            for address in addresses {
                at = address.to_string();
                match attempt(address, &stage).await {
                    Ok(result) => return Ok(result),
                    Err(error) => failure = failure.or(Some(error)),
                }
            }
            let host = node.host().to_owned();
            Err(failure.unwrap_or(DialError::Unresolvable { host, source: io::ErrorKind::NotFound.into() }))
        };

        let result = timeout(within, work).await;
        result.unwrap_or_else(|_elapsed| Err(DialError::Timeout { at, stage: stage.get() }))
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
        stage: &Cell<Stage>,
    ) -> Result<DialedNode, DialError> {
        let tcp = open(at, stage).await?;
        let (mut stream, length): (Box<dyn Stream>, _) = match &self.tls {
            None => (Box::new(tcp), LengthPrefix::Two),
            Some(tls) => {
                stage.set(Stage::Tls);
                let connected = tls::connect(tls, tcp, node.host()).await;
                let stream = connected.map_err(|source| DialError::Tls { at, source })?;
                (Box::new(stream), LengthPrefix::Four)
            }
        };

        stage.set(Stage::Handshake);
        let source = match initiate(&mut stream, length, hello, node.as_str()).await {
            Ok(creation) => return Ok(DialedNode { creation, stream }),
            Err(source) => source,
        };

        // With TLS 1.3, a rejected client certificate only shows up after the TLS handshake, as a failed read.
        if let (Some(tls), HandshakeError::Io(error)) = (&self.tls, &source)
            && let Some(source) = tls.explain(error)
        {
            return Err(DialError::Tls { at, source });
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

async fn open(at: SocketAddr, stage: &Cell<Stage>) -> Result<TcpStream, DialError> {
    stage.set(Stage::Connect);
    let stream = TcpStream::connect(at).await.map_err(|source| DialError::Refused { at, source })?;
    stream.set_nodelay(true).map_err(|source| DialError::Refused { at, source })?;
    Ok(stream)
}

/// Returns the part of a name before the `@`, which is the name at epmd.
pub(crate) fn alive(node: &NodeName) -> &str {
    node.as_str().split_once('@').map_or("", |(alive, _)| alive)
}

/// Whether a host makes a node name long, as opposed to short. Nodes of the two kinds never connect.
pub fn is_long(host: &str) -> bool {
    host.contains(['.', ':'])
}

//! Queries the epmd on a host.

use std::{
    env,
    ffi::OsString,
    io,
    net::{IpAddr, SocketAddr},
    sync::LazyLock,
    time::Duration,
};

use cluster_sdk::tracing::warn;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpStream, lookup_host},
    time::{Instant, timeout_at},
};

use super::message::{
    EpmdMessageError, NAMES_BYTES_MAX, NodeEntry, NodeKind, PortResponse, RESPONSE_BYTES_MAX,
    encode_names_request, encode_port_request, parse_names_response, parse_port_response,
};

/// Default port of epmd.
const PORT: u16 = 4369;
/// Environment variable with the port. BEAM nodes use it too.
const PORT_VARIABLE: &str = "ERL_EPMD_PORT";
/// Maximum number of addresses that are tried for one host.
const ADDRESSES_MAX: usize = 16;

/// The epmd on one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpmdClient {
    /// Name, or IPv4 or IPv6 address.
    pub host: String,
    /// Port of epmd.
    pub port: u16,
}

/// Address of a node that is registered at epmd.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeAddress {
    /// The address at which epmd answered. Its nodes run on the same machine.
    pub address: IpAddr,
    /// Port of the node.
    pub port: u16,
    /// Kind of the node.
    pub kind: NodeKind,
}

/// Why a request to epmd failed.
///
/// Each message is complete, so there is no `source`. It must stay the same while the cause does, without
/// local ports, times or changing addresses, because every new reason is published as an event.
#[derive(Debug, thiserror::Error)]
pub enum EpmdError {
    /// The host has no address, or the resolver fails.
    #[error("cannot resolve {host}: {err}")]
    Unresolvable {
        /// Name of the host.
        host: String,
        /// Error of the resolver.
        err: io::Error,
    },
    /// Nothing is listening, or there is no route. epmd normally starts with the first BEAM node.
    #[error("cannot connect to epmd on {at}: {reason}")]
    Unreachable {
        /// Address of epmd.
        at: String,
        /// Error of the system.
        reason: String,
    },
    /// There was no response in time. A firewall may drop the connection.
    #[error("epmd on {at} does not answer")]
    Timeout {
        /// Address of epmd.
        at: String,
    },
    /// There is no node with this name yet.
    #[error("{alive} is not registered at epmd on {at}")]
    NotRegistered {
        /// Name without the host.
        alive: String,
        /// Address of epmd.
        at: String,
    },
    /// epmd hung up, which is how it rejects a request.
    #[error("epmd on {at} closed the connection without an answer")]
    Closed {
        /// Address of epmd.
        at: String,
    },
    /// The response is invalid. Another program may listen at this port.
    #[error("invalid response from {at}, which may not be epmd: {what}")]
    Malformed {
        /// Address of epmd.
        at: String,
        /// Error of the response.
        what: EpmdMessageError,
    },
    /// epmd cannot be queried for this name.
    #[error("cannot look up {alive:?} at epmd on {at}: {what}")]
    BadName {
        /// Name without the host.
        alive: String,
        /// Address of epmd.
        at: String,
        /// Error of the name.
        what: EpmdMessageError,
    },
    /// The connection failed.
    #[error("the connection to epmd on {at} failed: {reason}")]
    Io {
        /// Address of epmd.
        at: String,
        /// Error of the system.
        reason: String,
    },
}

/// Parses all of a response that has arrived so far. The second argument says whether the stream has ended.
type Parser<T> = fn(&[u8], bool) -> Result<Option<T>, EpmdMessageError>;

/// Returns the port in `ERL_EPMD_PORT`, as for BEAM nodes, or 4369.
pub fn default_port() -> u16 {
    /// Cached, so that an invalid value is logged only once.
    static DEFAULT: LazyLock<u16> = LazyLock::new(|| port_of(env::var_os(PORT_VARIABLE)));
    *DEFAULT
}

fn port_of(value: Option<OsString>) -> u16 {
    let Some(value) = value else { return PORT };
    let port = value.to_str().and_then(|text| text.parse().ok()).filter(|port| *port != 0);
    port.unwrap_or_else(|| {
        warn!(value = ?value, default = PORT, "{PORT_VARIABLE} is not a valid port");
        PORT
    })
}

impl EpmdClient {
    /// Returns this machine's epmd, at the address where BEAM nodes register.
    pub fn local(port: u16) -> Self {
        Self { host: "127.0.0.1".to_owned(), port }
    }

    /// Formats the address for messages.
    pub fn at(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }

    /// Looks up the port of a node. `alive` is its name without the host.
    pub async fn lookup(&self, alive: &str, within: Duration) -> Result<NodeAddress, EpmdError> {
        let message = encode_port_request(alive).map_err(|what| EpmdError::BadName {
            alive: alive.to_owned(),
            at: self.at(),
            what,
        })?;
        let parse: Parser<_> = |bytes, _is_end| parse_port_response(bytes);

        let query = async |address: SocketAddr| match self
            .request(address, &message, RESPONSE_BYTES_MAX, parse)
            .await?
        {
            PortResponse::Registered(node) if node.alive == alive.as_bytes() => {
                Ok(NodeAddress { address: address.ip(), port: node.port, kind: node.kind })
            }
            PortResponse::Registered(_) => Err(self.malformed(EpmdMessageError::OtherName)),
            PortResponse::NotRegistered => {
                Err(EpmdError::NotRegistered { alive: alive.to_owned(), at: self.at() })
            }
        };
        self.try_addresses(within, query).await
    }

    /// Lists the names of all registered nodes, without their host.
    pub async fn alive_names(&self, within: Duration) -> Result<Vec<String>, EpmdError> {
        let (entries, _address) = self.names_and_address(within).await?;
        Ok(entries.into_iter().map(|entry| entry.alive).collect())
    }

    /// Lists all registered nodes. Also returns the address that answered, so that further requests can skip
    /// name resolution.
    pub async fn names_and_address(&self, within: Duration) -> Result<(Vec<NodeEntry>, IpAddr), EpmdError> {
        let message = encode_names_request();
        let parse: Parser<_> = |bytes, is_end| is_end.then(|| parse_names_response(bytes)).transpose();

        let query = async |address: SocketAddr| {
            let entries = self.request(address, &message, NAMES_BYTES_MAX, parse).await?;
            Ok((entries, address.ip()))
        };
        self.try_addresses(within, query).await
    }

    /// Tries the host's addresses in turn, until the query succeeds.
    ///
    /// If all of them fail, the most specific error wins, so the result doesn't depend on their order.
    async fn try_addresses<T>(
        &self,
        within: Duration,
        query: impl AsyncFn(SocketAddr) -> Result<T, EpmdError>,
    ) -> Result<T, EpmdError> {
        let deadline = Instant::now() + within;
        let addresses = self.resolve(deadline).await?;

        let mut failure: Option<EpmdError> = None;
        for (index, address) in addresses.iter().enumerate() {
            // Each address gets an equal share of the remaining time, so one that hangs can't use it all.
            let now = Instant::now();
            let left = u32::try_from(addresses.len() - index).unwrap_or(u32::MAX);
            let share = now + deadline.saturating_duration_since(now) / left;

            let err = match timeout_at(share, query(*address)).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(err)) => err,
                Err(_elapsed) => EpmdError::Timeout { at: self.at() },
            };
            if failure.as_ref().is_none_or(|earlier| earlier.specificity() < err.specificity()) {
                failure = Some(err);
            }
        }
        Err(failure.unwrap_or_else(|| self.unresolvable(io::ErrorKind::NotFound.into())))
    }

    async fn resolve(&self, deadline: Instant) -> Result<Vec<SocketAddr>, EpmdError> {
        let found = match timeout_at(deadline, lookup_host((self.host.as_str(), self.port))).await {
            Ok(found) => found.map_err(|err| self.unresolvable(err))?,
            Err(_elapsed) => return Err(self.unresolvable(io::ErrorKind::TimedOut.into())),
        };
        let mut addresses = Vec::new();
        for address in found {
            if addresses.len() < ADDRESSES_MAX && !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        Ok(addresses)
    }

    async fn request<T>(
        &self,
        address: SocketAddr,
        message: &[u8],
        response_bytes_max: usize,
        parse: Parser<T>,
    ) -> Result<T, EpmdError> {
        let down = |err: io::Error| EpmdError::Unreachable { at: self.at(), reason: reason(&err) };
        let mut stream = TcpStream::connect(address).await.map_err(down)?;
        let broken = |err: io::Error| EpmdError::Io { at: self.at(), reason: reason(&err) };
        stream.set_nodelay(true).map_err(broken)?;
        stream.write_all(message).await.map_err(broken)?;

        // Responses have no length prefix, so try parsing again after every read.
        let mut bytes = Vec::new();
        loop {
            let is_end = stream.read_buf(&mut bytes).await.map_err(broken)? == 0;
            if is_end && bytes.is_empty() {
                return Err(EpmdError::Closed { at: self.at() });
            }
            if bytes.len() > response_bytes_max {
                return Err(self.malformed(EpmdMessageError::TooLong(response_bytes_max)));
            }
            match parse(&bytes, is_end) {
                Ok(Some(response)) => return Ok(response),
                Ok(None) if is_end => return Err(self.malformed(EpmdMessageError::Truncated)),
                Ok(None) => {}
                Err(what) => return Err(self.malformed(what)),
            }
        }
    }

    fn malformed(&self, what: EpmdMessageError) -> EpmdError {
        EpmdError::Malformed { at: self.at(), what }
    }

    fn unresolvable(&self, err: io::Error) -> EpmdError {
        EpmdError::Unresolvable { host: self.host.clone(), err }
    }
}

impl EpmdError {
    /// Ranks errors by how much they tell the operator. A response beats a timeout, which beats a missing
    /// route, since that is common for IPv6.
    fn specificity(&self) -> u8 {
        match self {
            Self::Unresolvable { .. } => 0,
            Self::Unreachable { .. } => 1,
            Self::Timeout { .. } => 2,
            Self::Io { .. } | Self::Closed { .. } => 3,
            Self::Malformed { .. } | Self::BadName { .. } => 4,
            Self::NotRegistered { .. } => 5,
        }
    }
}

/// Describes an I/O error by its kind where possible, which leaves out the "(os error N)".
fn reason(err: &io::Error) -> String {
    match err.raw_os_error() {
        Some(_) if !err.kind().to_string().contains("uncategorized") => err.kind().to_string(),
        _ => err.to_string(),
    }
}

#[cfg(test)]
mod tests;

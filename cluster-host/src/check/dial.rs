//! Finds the application's address, and connects to it.

use std::{
    io::{self, ErrorKind},
    net::{IpAddr, SocketAddr, ToSocketAddrs as _},
    time::Duration,
};

use anyhow::Context as _;
use rustix::io::Errno;
use socket2::SockRef;
use tokio::net::TcpStream;

use super::{
    blocking::{BlockingCall, BlockingCalls},
    failure::{AttemptFailure, FailureKind},
    time_limit::TimeLimit,
};

const LOOKUP_HELP: &str = "check the name and this machine's name server, or give the check an IP address";

/// The lookups of the checks' host names. Their results have no port yet.
pub(super) type Lookups = BlockingCalls<String, Vec<SocketAddr>>;

/// Connects to one host and port.
#[derive(Debug)]
pub(super) struct Dialer {
    host: String,
    port: u16,
    /// `None` if the host is an IP address.
    lookup: Option<BlockingCall<Vec<SocketAddr>>>,
    addresses: Vec<SocketAddr>,
}

impl Dialer {
    pub(super) fn new(host: &str, port: u16, lookups: &Lookups) -> Self {
        let ip = host.parse::<IpAddr>().ok();
        Self {
            host: host.to_owned(),
            port,
            lookup: ip.is_none().then(|| lookups.join(host.to_owned())),
            addresses: Vec::from_iter(ip.map(|ip| SocketAddr::new(ip, port))),
        }
    }

    /// Looks up the host, if it's a name. That has a time limit of its own, so the application still gets all of its time.
    pub(super) async fn resolve(&mut self, limit: TimeLimit) -> Result<(), AttemptFailure> {
        let Some(lookup) = &mut self.lookup else { return Ok(()) };
        let host = self.host.clone();
        let found = lookup.fresh(move || {
            let found =
                (host.as_str(), 0).to_socket_addrs().with_context(|| format!("cannot resolve {host}"))?;
            Ok(found.collect())
        });

        self.addresses = limit.run(found).await.map_err(|failure| match failure.kind {
            FailureKind::Timeout => {
                let message = format_args!("cannot resolve {}: {failure}", self.host);
                AttemptFailure::new(failure.kind, message).with_help(LOOKUP_HELP)
            }
            _ => failure.with_help(LOOKUP_HELP),
        })?;
        for address in &mut self.addresses {
            address.set_port(self.port);
        }
        Ok(())
    }

    /// Connects to the first of the [resolved](Self::resolve) addresses that accepts.
    pub(super) async fn connect(&self) -> io::Result<TcpStream> {
        let mut error = io::Error::new(ErrorKind::NotFound, "the host has no address");
        for address in &self.addresses {
            match TcpStream::connect(address).await.and_then(|stream| refuse_itself(stream, *address)) {
                Ok(stream) => return Ok(stream),
                Err(last) => error = last,
            }
        }
        Err(error)
    }
}

/// If nothing listens on an ephemeral port, the kernel may pick that very port as the source, and TCP then connects the
/// socket to itself.
fn refuse_itself(stream: TcpStream, destination: SocketAddr) -> io::Result<TcpStream> {
    let local = stream.local_addr()?;
    // A connection to the wildcard goes to loopback, so only the kernel knows the peer's address.
    if local.port() != destination.port() || local != stream.peer_addr()? {
        return Ok(stream);
    }

    // Without a reset, the socket would keep the application from binding its port for a minute.
    SockRef::from(&stream).set_linger(Some(Duration::ZERO))?;
    Err(Errno::CONNREFUSED.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    #[cfg(target_os = "linux")]
    async fn a_connection_to_itself_is_a_refusal_and_leaves_the_port_free() {
        let address = SocketAddr::from(([127, 0, 0, 1], test_support::free_port()));
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(address).unwrap();
        let stream = socket.connect(address).await.unwrap();

        assert_eq!(refuse_itself(stream, address).unwrap_err().kind(), ErrorKind::ConnectionRefused);
        // Another test's new process may hold a copy of the socket for a moment.
        test_support::wait_until("the port", || std::net::TcpListener::bind(address).is_ok());
    }
}

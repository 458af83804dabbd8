//! The UDP socket, set up the way libcluster does it.
//!
//! All datagrams are multicast or broadcast, so every process that shares the port receives them.

use std::{
    io::{self, ErrorKind},
    net::{Ipv4Addr, SocketAddr, SocketAddrV4, UdpSocket as StdUdpSocket},
};

use cluster_sdk::Reason;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::net::UdpSocket;

use crate::{config::Config, platform, protection::DATAGRAM_BYTES_MAX};

/// One byte more than the largest datagram, so that we can tell when one was too long.
pub(super) const BUFFER_BYTES: usize = DATAGRAM_BYTES_MAX + 1;
/// Requested size of the receive buffer: room for several thousand heartbeats. The kernel grants what its
/// settings allow.
const RECEIVE_BUFFER_BYTES: usize = 1 << 20;

/// A bound socket, which may have failed to join its groups.
#[derive(Debug)]
pub(super) struct OpenSocket {
    socket: UdpSocket,
    /// Why a multicast group could not be joined.
    pub(super) group_error: Option<SocketError>,
}

/// A socket error, with a suggested fix.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action}: {source}")]
pub(super) struct SocketError {
    action: String,
    pub(super) help: &'static str,
    source: io::Error,
}

const OTHER_INTERFACE: &str = "set multicast_if to the address of an interface that carries multicast, or use seeds \
                               instead of gossip";

impl SocketError {
    /// Returns the error with its fix.
    pub(super) fn reason(&self) -> Reason {
        Reason::from(self.to_string()).with_help(self.help)
    }
}

impl OpenSocket {
    /// Opens and binds a socket, and joins the multicast groups.
    pub(super) fn try_new(config: &Config) -> Result<Self, SocketError> {
        let failed =
            |source| error("open a UDP socket", source, |_| "check the limits on open files and sockets");
        let socket = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP)).map_err(failed)?;
        socket.set_nonblocking(true).map_err(failed)?;
        socket.set_broadcast(true).map_err(failed)?;
        if let Err(err) = socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES) {
            tracing::debug!(%err, "receive buffer keeps its size");
        }

        let address = SocketAddrV4::new(config.if_addr, config.port.get());
        platform::share_port(&socket).map_err(failed)?;
        socket.bind(&address.into()).map_err(|source| error(format!("bind {address}"), source, bind_help))?;
        // Keep the socket even if this fails, because with seeds a machine without multicast is normal.
        let group_error = if config.broadcast_only { None } else { join(&socket, config).err() };
        let socket = UdpSocket::from_std(StdUdpSocket::from(socket)).map_err(failed)?;
        Ok(Self { socket, group_error })
    }

    /// Waits until a datagram can be received.
    pub(super) async fn ready(&self) -> io::Result<()> {
        self.socket.readable().await
    }

    /// Receives one datagram, truncated to the size of the buffer, and the address of its sender.
    pub(super) fn try_receive(&self, buffer: &mut [u8]) -> io::Result<Option<(usize, Ipv4Addr)>> {
        received(self.socket.try_recv_from(buffer))
    }

    /// Sends a datagram to a group, without waiting. Returns `false` if the kernel has no room at the moment.
    pub(super) fn send_to_group(&self, datagram: &[u8], to: SocketAddrV4) -> Result<bool, SocketError> {
        // Bypass tokio, whose `try_send_to` fails until the runtime has seen the socket become writable.
        match SockRef::from(&self.socket).send_to(datagram, &to.into()) {
            Ok(_) => Ok(true),
            Err(err) if err.kind() == ErrorKind::WouldBlock => Ok(false),
            Err(source) => Err(error(format!("send to {to}"), source, send_help)),
        }
    }

    /// Returns the error for a socket that does not receive any more.
    pub(super) fn receive_error(source: io::Error) -> SocketError {
        error("receive", source, |_| "cluster-host opens the socket again")
    }
}

/// Interprets the result of `recv_from`. An error means that the socket has to be replaced.
fn received(result: io::Result<(usize, SocketAddr)>) -> io::Result<Option<(usize, Ipv4Addr)>> {
    match result {
        Ok((bytes, SocketAddr::V4(from))) => Ok(Some((bytes, *from.ip()))),
        Ok((_, SocketAddr::V6(_))) => Ok(None),
        Err(err) if matches!(err.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(None),
        // The socket stays readable, so we come back for the next datagram.
        Err(err) if platform::concerns_one_datagram(&err) => Ok(None),
        Err(err) => Err(err),
    }
}

fn join(socket: &Socket, config: &Config) -> Result<(), SocketError> {
    let interface = config.multicast_if.unwrap_or(Ipv4Addr::UNSPECIFIED);
    let failed = |source| error(format!("use multicast on {interface}"), source, |_| OTHER_INTERFACE);
    // Other nodes on this machine need to hear us, and our own heartbeats show that multicast works.
    socket.set_multicast_loop_v4(true).map_err(failed)?;
    socket.set_multicast_ttl_v4(config.multicast_ttl.into()).map_err(failed)?;
    platform::exclude_other_groups(socket).map_err(failed)?;
    if config.multicast_if.is_some() {
        socket.set_multicast_if_v4(&interface).map_err(failed)?;
    }
    config
        .multicast_addr
        .iter()
        .try_for_each(|group| socket.join_multicast_v4(group, &interface))
        .map_err(failed)
}

fn error(action: impl Into<String>, source: io::Error, help: fn(ErrorKind) -> &'static str) -> SocketError {
    SocketError { action: action.into(), help: help(source.kind()), source }
}

fn bind_help(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::AddrInUse => {
            "another program uses the port and does not share it: stop that program, or set another port"
        }
        ErrorKind::AddrNotAvailable => "no interface of this machine has this address: set if_addr",
        ErrorKind::PermissionDenied => "ports below 1024 require root: set another port",
        _ => "set if_addr and port",
    }
}

fn send_help(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::NetworkUnreachable | ErrorKind::HostUnreachable | ErrorKind::AddrNotAvailable => {
            OTHER_INTERFACE
        }
        ErrorKind::PermissionDenied => "allow it in this machine's firewall",
        _ => "cluster-host repeats it with each heartbeat",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn free_port() -> std::num::NonZeroU16 {
        test_support::free_port().try_into().unwrap()
    }

    fn loopback() -> Config {
        Config { port: free_port(), multicast_if: Some(Ipv4Addr::LOCALHOST), ..Config::default() }
    }

    #[tokio::test]
    async fn sockets_share_the_port_and_receive_only_their_groups() {
        let config = Config { multicast_addr: vec![Ipv4Addr::new(230, 1, 1, 251)], ..loopback() };
        let other = Config { multicast_addr: vec![Ipv4Addr::new(230, 1, 1, 252)], ..config.clone() };
        let [a, b, c] = [&config, &config, &other].map(|config| OpenSocket::try_new(config).unwrap());
        assert!([&a, &b, &c].iter().all(|open| open.group_error.is_none()));
        let group = |config: &Config| SocketAddrV4::new(config.multicast_addr[0], config.port.get());
        assert!(a.send_to_group(b"hello", group(&config)).unwrap());
        assert!(a.send_to_group(b"other", group(&other)).unwrap());
        for (open, expected) in [(&a, "hello"), (&b, "hello"), (&c, "other")] {
            let mut buffer = [0; 16];
            open.ready().await.unwrap();
            let (bytes, _) = open.try_receive(&mut buffer).unwrap().unwrap();
            assert_eq!(str::from_utf8(&buffer[..bytes]).unwrap(), expected);
            assert_eq!(open.try_receive(&mut buffer).unwrap(), None);
        }
    }

    /// Wine reports neither error, so this plays the part of Windows.
    #[test]
    fn the_socket_is_kept_if_windows_reports_a_closed_port_or_an_oversized_datagram() {
        for code in [10_054, 10_040] {
            assert_eq!(received(Err(io::Error::from_raw_os_error(code))).unwrap(), None);
        }
        assert!(received(Err(ErrorKind::NetworkDown.into())).is_err());
    }

    #[tokio::test]
    async fn errors_suggest_a_fix() {
        let exclusive = StdUdpSocket::bind("0.0.0.0:0").unwrap();
        let config =
            Config { port: exclusive.local_addr().unwrap().port().try_into().unwrap(), ..Config::default() };
        let err = OpenSocket::try_new(&config).unwrap_err();
        assert!(err.to_string().starts_with(&format!("cannot bind 0.0.0.0:{}: ", config.port)), "{err}");
        assert!(err.help.ends_with("stop that program, or set another port"), "{err:?}");

        let nowhere = Ipv4Addr::new(192, 0, 2, 1);
        let err = OpenSocket::try_new(&Config { if_addr: nowhere, ..loopback() }).unwrap_err();
        assert!(err.help.ends_with("no interface of this machine has this address: set if_addr"), "{err:?}");

        let open = OpenSocket::try_new(&Config { multicast_if: Some(nowhere), ..loopback() }).unwrap();
        let err = open.group_error.unwrap();
        assert!(
            err.to_string().contains(" on 192.0.2.1: ") && err.help.contains("set multicast_if"),
            "{err:?}"
        );
    }
}

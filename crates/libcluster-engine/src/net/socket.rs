//! Binds sockets.

use std::{
    io,
    net::{IpAddr, SocketAddr, TcpListener, UdpSocket},
};

use socket2::{Domain, Type};

use crate::platform;

/// How many connections the kernel queues while the process is busy or paused.
pub const BACKLOG: i32 = 1024;
/// The receive buffer to ask for, because datagrams come in bursts: every member answers a starting node at about
/// the same time, and nginx sends two DNS queries per member at once.
const RECEIVE_BUFFER_BYTES: usize = 1 << 20;

/// Listens for both UDP and TCP at one address. The sockets are non-blocking. With port 0, both get the same one.
///
/// # Errors
/// Fails if the port is taken for either protocol.
pub fn bind_udp_and_tcp(address: SocketAddr) -> io::Result<(UdpSocket, TcpListener)> {
    let udp = bind_socket(address, Type::DGRAM)?;
    // If the kernel's limit is lower, it either applies that or refuses the request.
    drop(udp.set_recv_buffer_size(RECEIVE_BUFFER_BYTES));

    let udp = UdpSocket::from(udp);
    let tcp = bind_socket(udp.local_addr()?, Type::STREAM)?;
    tcp.listen(BACKLOG)?;
    Ok((udp, tcp.into()))
}

/// Whether this machine doesn't have an address at the moment.
pub fn is_absent(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

/// Binds a non-blocking socket. `[::]` includes IPv4, whatever `net.ipv6.bindv6only` says. On Linux, the address doesn't
/// have to exist yet, and the socket starts to receive once it does.
///
/// # Errors
/// Returns the error of the operating system.
pub fn bind_socket(address: SocketAddr, kind: Type) -> io::Result<socket2::Socket> {
    let socket = socket2::Socket::new(Domain::for_address(address), kind, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    if kind == Type::STREAM {
        platform::ignore_closed_connections(&socket)?;
    }
    socket.set_nonblocking(true)?;
    if is_absent(address.ip()) {
        platform::allow_absent_address(&socket, address.is_ipv6())?;
        if kind == Type::STREAM {
            tracing::warn!(%address, "the address doesn't exist yet; listening as soon as it does");
        }
    }
    socket.bind(&address.into())?;
    Ok(socket)
}

/// Returns `wanted`, but at most one in `share` of the files that this process may open.
///
/// The shares of all listeners add up to less than the whole, so that clients can't use up the descriptors that health
/// checks and plugins need.
#[must_use]
pub fn connection_limit(wanted: usize, share: usize) -> usize {
    platform::open_files_max().map_or(wanted, |max| wanted.min(max / share))
}

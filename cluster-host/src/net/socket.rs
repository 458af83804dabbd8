//! Binds sockets, and lets Unix, TCP and TLS connections be used interchangeably.

use std::{
    io,
    net::{IpAddr, SocketAddr, TcpListener, UdpSocket},
};

use socket2::{Domain, Type};
use tokio::io::{AsyncRead, AsyncWrite};

/// How many connections the kernel queues while the daemon is busy or paused.
pub(super) const BACKLOG: i32 = 1024;
/// The receive buffer to ask for, because datagrams come in bursts: every member answers a starting node at about
/// the same time, and nginx sends two DNS queries per member at once.
const RECEIVE_BUFFER_BYTES: usize = 1 << 20;

/// A connection of any kind.
pub(crate) type BoxedStream = Box<dyn Stream>;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Listens for both UDP and TCP at one address. The sockets are non-blocking.
pub(crate) fn bind_udp_and_tcp(address: SocketAddr) -> io::Result<(UdpSocket, TcpListener)> {
    let udp = bind_socket(address, Type::DGRAM)?;
    // If the kernel's limit is lower, it either applies that or refuses the request.
    drop(udp.set_recv_buffer_size(RECEIVE_BUFFER_BYTES));

    let tcp = bind_socket(address, Type::STREAM)?;
    tcp.listen(BACKLOG)?;
    Ok((udp.into(), tcp.into()))
}

/// Whether this machine doesn't have an address at the moment.
pub(crate) fn is_absent(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

/// Binds a non-blocking socket. `[::]` includes IPv4, whatever `net.ipv6.bindv6only` says. On Linux, the address doesn't
/// have to exist yet, and the socket starts to receive once it does.
pub(crate) fn bind_socket(address: SocketAddr, kind: Type) -> io::Result<socket2::Socket> {
    let socket = socket2::Socket::new(Domain::for_address(address), kind, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    // The previous daemon's closed connections must not block the port. For UDP, the option would share the port.
    socket.set_reuse_address(kind == Type::STREAM)?;
    socket.set_nonblocking(true)?;
    if is_absent(address.ip()) {
        crate::platform::allow_absent_address(&socket, address.is_ipv6())?;
        if kind == Type::STREAM {
            tracing::warn!(%address, "the address doesn't exist yet; listening as soon as it does");
        }
    }
    socket.bind(&address.into())?;
    Ok(socket)
}

//! Differences between Linux, macOS and Windows.

use std::io;

use socket2::Socket;

/// Lets several nodes of one machine bind the same port. Each of them receives multicast and broadcast.
pub(crate) fn share_port(socket: &Socket) -> io::Result<()> {
    socket.set_reuse_address(true)?;
    // macOS only shares a port with `SO_REUSEPORT`. On Linux, that option would lock libcluster's sockets
    // out.
    #[cfg(all(unix, not(target_os = "linux")))]
    socket.set_reuse_port(true)?;
    Ok(())
}

/// Whether an error of `recv_from` concerns just one datagram, and leaves the socket usable.
///
/// Only Windows has such errors, and no other system uses their numbers. See
/// <https://learn.microsoft.com/en-us/windows/win32/api/winsock/nf-winsock-recvfrom>.
pub(crate) fn concerns_one_datagram(error: &io::Error) -> bool {
    /// The datagram didn't fit in the buffer.
    const WSAEMSGSIZE: i32 = 10_040;
    /// A datagram that we sent earlier ran out of hops.
    const WSAENETRESET: i32 = 10_052;
    /// A datagram that we sent earlier went to a closed port.
    const WSAECONNRESET: i32 = 10_054;

    matches!(error.raw_os_error(), Some(WSAEMSGSIZE | WSAENETRESET | WSAECONNRESET))
}

/// Receives only the groups that this socket has joined. By default, Linux also delivers the groups of other
/// programs.
#[cfg(target_os = "linux")]
pub(crate) fn exclude_other_groups(socket: &Socket) -> io::Result<()> {
    socket.set_multicast_all_v4(false)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn exclude_other_groups(_socket: &Socket) -> io::Result<()> {
    Ok(())
}

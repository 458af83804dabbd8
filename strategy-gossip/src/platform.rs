//! Differences between Linux and macOS.

use std::io;

use socket2::Socket;

/// Lets several nodes of one machine bind the same port. Each of them receives multicast and broadcast.
pub(crate) fn share_port(socket: &Socket) -> io::Result<()> {
    socket.set_reuse_address(true)?;
    // macOS only shares a port with `SO_REUSEPORT`. On Linux, that option would lock libcluster's sockets
    // out.
    if cfg!(target_os = "linux") { Ok(()) } else { socket.set_reuse_port(true) }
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

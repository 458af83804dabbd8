//! The functions of Linux.

#[cfg(feature = "loader")]
mod sandbox;
mod sealed_copy;

use std::{
    fs::File,
    io,
    os::{fd::AsRawFd as _, unix::net::UnixStream},
    time::Duration,
};

use rustix::{
    event::{PollFd, PollFlags, poll},
    fs::Stat,
};
use socket2::Socket;

#[cfg(feature = "loader")]
pub(crate) use self::sandbox::{confine, has_sandbox, system_paths, warn_if_unconfined};
pub(crate) use self::sealed_copy::sealed_copy;

/// Whether the files and the memory of a plugin process can be limited.
pub(crate) const HAS_SANDBOX: bool = true;
/// Whether the dynamic loader can open a file by its name in [`DESCRIPTORS`].
pub(crate) const LOADS_DESCRIPTORS: bool = true;
/// Directory with an entry for each open file of this process.
pub(crate) const DESCRIPTORS: &str = "/proc/self/fd";
/// Flag that is missing in `libloading`: even `dlclose` does not unload the library.
pub(crate) const RTLD_NODELETE: i32 = 0x1000;
/// Group whose members can become root, and may therefore write to directories with plugins.
pub(crate) const ADMIN_GROUP: Option<u32> = None;
/// Place of a [`sealed_copy()`], for errors.
pub(crate) const SEALED_COPY_PLACE: &str = "protected memory, or to a temporary file";
pub(crate) const SEALED_COPY_HELP: &str =
    "allow the system call memfd_create, or set TMPDIR to a writable directory with free space";

/// Returns the type and the permissions of a file.
pub(crate) fn mode(stat: &Stat) -> u32 {
    stat.st_mode
}

/// Returns a file with the same content and a position of its own.
pub(crate) fn reopen(file: &File) -> io::Result<File> {
    File::open(format!("{DESCRIPTORS}/{}", file.as_raw_fd()))
}

/// Blocks until the other end of a socket is closed. It reads nothing.
pub(crate) fn wait_until_closed(socket: &UnixStream) {
    let closed = PollFlags::RDHUP | PollFlags::HUP | PollFlags::ERR;
    loop {
        let mut polled = [PollFd::new(socket, PollFlags::RDHUP)];
        if poll(&mut polled, None).is_ok() && polled.iter().any(|polled| polled.revents().intersects(closed))
        {
            return;
        }
    }
}

/// Ends a connection with keepalives after `limit` without an answer. That is the time of `_keepalives`
/// attempts.
pub(crate) fn limit_silence(socket: &Socket, limit: Duration, _keepalives: u32) -> io::Result<()> {
    socket.set_tcp_user_timeout(Some(limit))
}

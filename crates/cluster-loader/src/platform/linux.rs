//! Linux-specific code.

mod sealed_copy;

use std::{fs, io, os::unix::net::UnixStream, time::Duration};

use rustix::event::{PollFd, PollFlags, poll};
use socket2::Socket;

pub(crate) use self::sealed_copy::{DESCRIPTORS, reopen, sealed_copy};

/// Whether a plugin process's memory can be limited.
pub(crate) const CAN_LIMIT_MEMORY: bool = true;
/// Whether the dynamic loader can open a file by its name in [`DESCRIPTORS`].
pub(crate) const LOADS_DESCRIPTORS: bool = true;
/// A flag that `libloading` lacks: not even `dlclose` unloads the library.
pub(crate) const RTLD_NODELETE: i32 = 0x1000;
/// Where a [`sealed_copy()`] is kept, for error messages.
pub(crate) const SEALED_COPY_PLACE: &str = "protected memory, or to a temporary file";
pub(crate) const SEALED_COPY_HELP: &str =
    "allow the system call memfd_create, or set TMPDIR to a writable directory with free space";

/// Gives this process the name that `top` shows, which would otherwise be `exe`.
pub(crate) fn name_plugin_process() -> io::Result<()> {
    Ok(rustix::thread::set_name(c"cluster-plugin")?)
}

/// Blocks until the other end of a socket is closed, without reading from it.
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

/// Drops a connection whose keepalives go unanswered for `limit`. macOS counts `_keepalives` instead.
pub(crate) fn limit_silence(socket: &Socket, limit: Duration, _keepalives: u32) -> io::Result<()> {
    socket.set_tcp_user_timeout(Some(limit))
}

/// Returns how much of a process's memory counts toward its limit, which is `VmData` in `proc_pid_status(5)`.
pub(crate) fn data_bytes(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmData:")?.strip_suffix("kB"))?;
    kib.trim().parse::<u64>().ok()?.checked_mul(1024)
}

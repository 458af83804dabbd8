//! Cleans up a new plugin process's file descriptors.
//!
//! The process gets its socket as standard input, and a pipe as standard output and standard error. It can
//! inherit other descriptors if a library in `cluster-host` opened them without `O_CLOEXEC`.

#![allow(unsafe_code, reason = "inherited descriptors are only known by their numbers")]

use std::{
    fs, io,
    os::{
        fd::{FromRawFd as _, OwnedFd, RawFd},
        unix::net::UnixStream,
    },
};

use rustix::{fs as file, io::fcntl_dupfd_cloexec, stdio};

use crate::platform::DESCRIPTORS;

/// The socket's descriptor after [`take_socket`], where plugins won't use it by accident.
const SOCKET: RawFd = 3;

/// Closes all descriptors except standard input, output and error. Then moves the socket away from standard
/// input, which becomes `/dev/null`. Call this first, while there is only one thread.
pub(super) fn take_socket() -> io::Result<UnixStream> {
    let mut inherited = Vec::new();
    for entry in fs::read_dir(DESCRIPTORS)? {
        let number = entry?.file_name().to_str().and_then(|name| name.parse::<RawFd>().ok());
        inherited.extend(number.filter(|number| *number >= SOCKET));
    }

    for number in inherited {
        // The list includes the directory's own descriptor, which is closed by now. macOS returns an error
        // for that one.
        if fs::exists(format!("{DESCRIPTORS}/{number}")).unwrap_or(false) {
            // SAFETY: the descriptor is open, and no code of this process uses it, because the process has
            // only just started.
            drop(unsafe { OwnedFd::from_raw_fd(number) });
        }
    }

    let socket = fcntl_dupfd_cloexec(stdio::stdin(), SOCKET)?;
    let null = file::open("/dev/null", file::OFlags::RDWR | file::OFlags::CLOEXEC, file::Mode::empty())?;
    stdio::dup2_stdin(&null)?;
    rustix::net::sockopt::socket_type(&socket).map_err(|_not_a_socket| {
        io::Error::other("this command is internal: cluster-host runs it to start a plugin")
    })?;
    Ok(socket.into())
}

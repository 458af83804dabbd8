//! Keeps a new process from inheriting open files, another user's terminal, or the daemon's SIGTERM.
//!
//! A plugin process gets its socket as standard input, and a pipe as standard output and standard error. It can
//! inherit other descriptors if a library in `cluster-host` opened them without `O_CLOEXEC`.

#![allow(unsafe_code, reason = "these system calls have no safe form")]

use std::{
    fs, io,
    os::{
        fd::{FromRawFd as _, OwnedFd, RawFd},
        unix::{net::UnixStream, process::CommandExt as _},
    },
    process::Command,
    ptr,
};

use nix::{
    errno::Errno,
    libc,
    sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction},
    unistd::{setgid, setuid},
};
use rustix::{fs as file, io::fcntl_dupfd_cloexec, process::setsid, stdio};

use crate::platform::DESCRIPTORS;

/// The socket's descriptor after [`take_socket`], where plugins won't use it by accident.
const SOCKET: RawFd = 3;

/// Closes all descriptors except standard input, output and error. Then moves the socket away from standard
/// input, which becomes `/dev/null`. Call this first, while there is only one thread.
pub(super) fn take_socket() -> io::Result<UnixStream> {
    for number in extra_descriptors()? {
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

/// Makes this process outlive a SIGTERM.
///
/// systemd sends one to every process of a service at once, but the daemon still needs its plugins while it stops, if only
/// to announce that the node leaves. Unlike `SIG_IGN`, a handler isn't inherited by the commands that the plugin runs.
pub(super) fn outlive_sigterm() -> io::Result<()> {
    extern "C" fn do_nothing(_signal: libc::c_int) {}

    let action = SigAction::new(SigHandler::Handler(do_nothing), SaFlags::SA_RESTART, SigSet::empty());
    // SAFETY: the handler does nothing, and the previous one is not called.
    unsafe { sigaction(Signal::SIGTERM, &action) }?;
    Ok(())
}

/// Makes a command of root run as another user, without supplementary groups.
///
/// The process leads a new session and process group, so it has no controlling terminal through which it could read or
/// type root's input. It inherits no open files except the standard streams, which the caller has to replace.
///
/// # Errors
/// Fails if this process's open files can't be listed.
pub(super) fn switch_user(command: &mut Command, uid: u32, gid: u32) -> io::Result<()> {
    let descriptors = extra_descriptors()?;

    // All of this has to happen before the program starts, because from then on its user can take control of it.
    let prepare = move || {
        for number in &descriptors {
            // SAFETY: this only sets a flag, and fails harmlessly if the descriptor has been closed since.
            unsafe { libc::fcntl(*number, libc::F_SETFD, libc::FD_CLOEXEC) };
        }
        setsid()?;

        // SAFETY: the list is empty, so the pointer is not read.
        Errno::result(unsafe { libc::setgroups(0, ptr::null()) })?;
        setgid(gid.into())?;
        setuid(uid.into())?;
        Ok(())
    };

    // SAFETY: the closure only makes system calls. It doesn't allocate or take a lock, so it can run after `fork`.
    unsafe { command.pre_exec(prepare) };
    Ok(())
}

/// Returns the numbers of this process's open files, apart from the standard streams.
fn extra_descriptors() -> io::Result<Vec<RawFd>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(DESCRIPTORS)? {
        let number = entry?.file_name().to_str().and_then(|name| name.parse::<RawFd>().ok());
        numbers.extend(number.filter(|number| *number > libc::STDERR_FILENO));
    }
    Ok(numbers)
}

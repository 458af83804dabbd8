//! macOS-specific code. The `linux` module documents each item.

use std::{fs::File, io, os::unix::net::UnixStream, thread, time::Duration};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::{Socket, TcpKeepalive};

use crate::private_copy::PrivateCopy;

pub(crate) const CAN_LIMIT_MEMORY: bool = false;
pub(crate) const LOADS_DESCRIPTORS: bool = false;
pub(crate) const DESCRIPTORS: &str = "/dev/fd";
pub(crate) const RTLD_NODELETE: i32 = 0x80;
pub(crate) const SEALED_COPY_PLACE: &str = "a temporary file";
pub(crate) const SEALED_COPY_HELP: &str = "set TMPDIR to a writable directory with free space";

/// How long a plugin process can outlive a killed daemon.
const CLOSED_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The copy is open for reading only and has no name, so no process can open it for writing.
pub(crate) fn sealed_copy(file: &File, bytes_max: u64) -> io::Result<File> {
    File::open(PrivateCopy::new(file, bytes_max)?.path())
}

/// Opening a file through `/dev/fd` would share its position with the original, so this makes a copy.
pub(crate) fn reopen(file: &File) -> io::Result<File> {
    sealed_copy(file, u64::MAX)
}

/// `poll` can't wait for a socket to close without also waking up for data, so this checks periodically.
pub(crate) fn wait_until_closed(socket: &UnixStream) {
    let closed = PollFlags::HUP | PollFlags::ERR;
    loop {
        let mut polled = [PollFd::new(socket, PollFlags::IN)];
        let ready = poll(&mut polled, Some(&Timespec::default()));
        if ready.is_ok() && polled.iter().any(|polled| polled.revents().intersects(closed)) {
            return;
        }
        thread::park_timeout(CLOSED_CHECK_INTERVAL);
    }
}

pub(crate) fn limit_silence(socket: &Socket, _limit: Duration, keepalives: u32) -> io::Result<()> {
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_retries(keepalives))
}

pub(crate) fn data_bytes(_pid: u32) -> Option<u64> {
    None
}

/// `top` already shows the program's name.
pub(crate) fn name_plugin_process() -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Read as _, Seek as _, Write as _},
        os::unix::fs::{FileExt as _, MetadataExt as _},
        sync::mpsc::{self, RecvTimeoutError},
    };

    use socket2::{Domain, Type};

    use super::*;

    #[test]
    fn a_sealed_copy_has_no_name_and_never_changes() {
        let mut original = tempfile::tempfile().unwrap();
        original.write_all(b"plugin and more").unwrap();
        let mut copy = sealed_copy(&original, 6).unwrap();
        original.write_all_at(b"changed", 0).unwrap();
        copy.write_all(b"changed").unwrap_err();
        assert_eq!(copy.metadata().unwrap().nlink(), 0);
        assert_eq!(io::read_to_string(copy).unwrap(), "plugin");
    }

    #[test]
    fn a_reopened_file_has_its_own_position() {
        let mut original = tempfile::tempfile().unwrap();
        original.write_all(b"plugin").unwrap();
        let mut start = [0; 4];
        reopen(&original).unwrap().read_exact(&mut start).unwrap();
        assert_eq!((&start, original.stream_position().unwrap()), (b"plug", 6));
    }

    #[test]
    fn unread_data_is_not_the_end_of_a_socket() {
        let (mut ours, theirs) = UnixStream::pair().unwrap();
        ours.write_all(b"unread").unwrap();
        let (sender, ended) = mpsc::channel();
        thread::spawn(move || {
            wait_until_closed(&theirs);
            sender.send(())
        });
        assert_eq!(ended.recv_timeout(CLOSED_CHECK_INTERVAL * 2), Err(RecvTimeoutError::Timeout));
        drop(ours);
        ended.recv_timeout(test_support::DEADLINE).unwrap();
    }

    #[test]
    fn the_number_of_keepalives_limits_the_silence() {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        limit_silence(&socket, Duration::from_secs(10), 7).unwrap();
        assert_eq!(socket.tcp_keepalive_retries().unwrap(), 7);
    }
}

//! Keeps what plugins print out of a program's standard output, which other programs may be parsing.

use std::{
    fs::File,
    io::{self, Write},
    os::fd::{AsFd, BorrowedFd},
    sync::OnceLock,
};

use parking_lot::Mutex;
use rustix::{
    event::{PollFd, PollFlags, poll},
    stdio,
};

/// The original standard output, once it's reserved.
static RESERVED: OnceLock<File> = OnceLock::new();
/// Held for a whole write, so that the lines of several threads don't mix.
static TURN: Mutex<()> = Mutex::new(());

/// This program's own standard output. It isn't buffered, and each write goes out whole.
#[derive(Debug, Clone, Copy)]
pub struct OwnOutput;

impl OwnOutput {
    /// Reserves standard output for [`OwnOutput`]. From then on, whatever else this process prints there goes to
    /// standard error. Call it before you load a plugin.
    ///
    /// # Errors
    /// Fails if the process has run out of open files.
    pub fn reserve() -> io::Result<()> {
        let original = File::from(stdio::stdout().try_clone_to_owned()?);
        if RESERVED.set(original).is_ok() {
            stdio::dup2_stdout(stdio::stderr())?;
        }
        Ok(())
    }
}

impl AsFd for OwnOutput {
    fn as_fd(&self) -> BorrowedFd<'_> {
        RESERVED.get().map_or(stdio::stdout(), File::as_fd)
    }
}

impl Write for OwnOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let _turn = TURN.lock();
        let mut rest = bytes;
        while !rest.is_empty() {
            match rustix::io::retry_on_intr(|| rustix::io::write(*self, rest)) {
                Ok(written) => rest = rest.get(written..).unwrap_or_default(),
                // Another process has made the shared pipe non-blocking. Giving up would leave half a line.
                Err(rustix::io::Errno::AGAIN) => {
                    rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(self, PollFlags::OUT)], None))?;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

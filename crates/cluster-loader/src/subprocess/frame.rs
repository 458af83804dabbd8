//! Frames the messages on the socket: a four-byte little-endian length, followed by the message in `postcard`
//! format.

use std::{
    io::{self, Read as _},
    os::unix::net::UnixStream,
};

use serde::{Deserialize, Serialize};

/// The largest message to the daemon.
pub(super) const TO_HOST_BYTES_MAX: usize = 1024 * 1024;
/// The largest message to a plugin process, which may include a large config.
pub(super) const TO_PLUGIN_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How much free space a [`FrameReader`] offers for each read.
pub(super) const READ_BYTES: usize = 16 * 1024;
/// How much capacity an empty buffer keeps.
const IDLE_BYTES_MAX: usize = 64 * 1024;

/// Bytes that aren't a message, which means that the plugin wrote to a descriptor it doesn't own.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum FrameError {
    #[error("a message of {bytes} bytes, the limit is {bytes_max}")]
    TooLarge { bytes: usize, bytes_max: usize },
    #[error("an invalid message ({0})")]
    Invalid(#[from] postcard::Error),
    #[error("a message with {0} extra bytes")]
    ExtraBytes(usize),
}

/// Splits received bytes into messages.
#[derive(Debug)]
pub(super) struct FrameReader {
    buffer: Vec<u8>,
    /// Where the next unread message starts.
    start: usize,
    message_bytes_max: usize,
}

impl FrameReader {
    pub(super) const fn new(message_bytes_max: usize) -> Self {
        Self { buffer: Vec::new(), start: 0, message_bytes_max }
    }

    /// Returns the buffer to append received bytes to. It grows with what actually arrives, not with the
    /// announced length.
    pub(super) fn buffer(&mut self) -> &mut Vec<u8> {
        self.buffer.drain(..self.start);
        self.start = 0;
        if self.buffer.is_empty() && self.buffer.capacity() > IDLE_BYTES_MAX {
            self.buffer = Vec::new();
        }
        self.buffer.reserve(READ_BYTES);
        &mut self.buffer
    }

    /// Blocks until more bytes arrive, and adds them. Returns false if the socket is closed.
    pub(super) fn receive(&mut self, mut socket: &UnixStream) -> io::Result<bool> {
        let mut bytes = [0; READ_BYTES];
        match socket.read(&mut bytes) {
            Ok(0) => return Ok(false),
            Ok(read) => self.buffer().extend(bytes.iter().take(read)),
            // A plugin may have installed a signal handler.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    /// Returns the next message, or `None` until it is complete.
    pub(super) fn next_message<'a, M: Deserialize<'a>>(&'a mut self) -> Result<Option<M>, FrameError> {
        let received = self.buffer.get(self.start..).unwrap_or_default();
        let Some((length, rest)) = received.split_first_chunk::<4>() else {
            return Ok(None);
        };
        let bytes = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
        if bytes > self.message_bytes_max {
            return Err(FrameError::TooLarge { bytes, bytes_max: self.message_bytes_max });
        }
        let Some(body) = rest.get(..bytes) else {
            return Ok(None);
        };

        self.start += length.len() + bytes;
        match postcard::take_from_bytes(body)? {
            (message, []) => Ok(Some(message)),
            (_, extra) => Err(FrameError::ExtraBytes(extra.len())),
        }
    }
}

/// Returns a message as a frame.
pub(super) fn to_frame<M: Serialize>(message: &M) -> Vec<u8> {
    // Our messages always serialize, and the reader rejects one that's too long for its length field.
    let body = postcard::to_stdvec(message).unwrap_or_default();
    let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
    [&length.to_le_bytes(), &*body].concat()
}

#[cfg(test)]
mod tests;

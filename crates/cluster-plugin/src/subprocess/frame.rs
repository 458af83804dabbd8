//! Frames the messages on the socket: a four-byte little-endian length, followed by the message in `postcard`
//! format.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The largest message to the daemon.
pub(super) const TO_HOST_BYTES_MAX: usize = 1024 * 1024;
/// The largest message to a plugin process, which may include a large config.
pub(super) const TO_PLUGIN_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How much free space a [`FrameReader`] offers for each read.
const READ_BYTES: usize = 16 * 1024;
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

    /// Returns the next message, or `None` until it is complete.
    pub(super) fn next_message<'a, M: Deserialize<'a>>(&'a mut self) -> Result<Option<M>, FrameError> {
        let Some(range) = self.next_range()? else {
            return Ok(None);
        };
        let bytes = self.buffer.get(range).unwrap_or_default();
        match postcard::take_from_bytes(bytes)? {
            (message, []) => Ok(Some(message)),
            (_, extra) => Err(FrameError::ExtraBytes(extra.len())),
        }
    }

    fn next_range(&mut self) -> Result<Option<Range<usize>>, FrameError> {
        let received = self.buffer.get(self.start..).unwrap_or_default();
        let Some((length, rest)) = received.split_first_chunk::<4>() else {
            return Ok(None);
        };
        let bytes = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX);
        if bytes > self.message_bytes_max {
            return Err(FrameError::TooLarge { bytes, bytes_max: self.message_bytes_max });
        }
        if rest.len() < bytes {
            return Ok(None);
        }
        let start = self.start.saturating_add(length.len());
        self.start = start.saturating_add(bytes);
        Ok(Some(start..self.start))
    }
}

/// Appends a message to a buffer.
pub(super) fn write_frame<M: Serialize>(message: &M, buffer: &mut Vec<u8>) {
    let start = buffer.len();
    buffer.extend([0; 4]);
    // Writing to memory cannot fail.
    drop(postcard::to_io(message, &mut *buffer));
    // The reader rejects a message with this length.
    let bytes = u32::try_from(buffer.len().saturating_sub(start).saturating_sub(4)).unwrap_or(u32::MAX);
    if let Some(length) = buffer.get_mut(start..).and_then(<[u8]>::first_chunk_mut::<4>) {
        *length = bytes.to_le_bytes();
    }
}

/// Returns a message as a frame.
pub(super) fn to_frame<M: Serialize>(message: &M) -> Vec<u8> {
    let mut frame = Vec::new();
    write_frame(message, &mut frame);
    frame
}

#[cfg(test)]
mod tests;

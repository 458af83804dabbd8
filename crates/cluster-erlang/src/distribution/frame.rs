//! Framing on an established connection. A frame is a four-byte length followed by either nothing (a tick) or
//! a control message and an optional payload. Every message is "pass through", because we advertise neither
//! an atom cache nor fragments.

#[cfg(test)]
mod tests;

use super::{
    control::Control,
    term::{self, Term, TermError},
};
use crate::byte_reader::ByteReader;

/// Maximum frame size, which is enough for the names of 200,000 nodes.
pub(crate) const FRAME_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Encoded tick.
pub(crate) const TICK: [u8; 4] = [0; 4];
/// First byte of a message without a distribution header.
const PASS_THROUGH: u8 = 112;
/// How much capacity the buffer keeps after a large frame.
const SPARE_BYTES: usize = 64 * 1024;

/// Splits a byte stream into frames.
#[derive(Debug, Default)]
pub(crate) struct Frames {
    buffer: Vec<u8>,
    /// Number of bytes in the buffer that were already parsed.
    taken: usize,
}

/// Parsed frame.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Frame {
    Tick,
    Message { control: Control, payload: Option<Payload> },
}

/// The term after a control message, which is only decoded if someone needs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Payload(Vec<u8>);

/// An invalid frame. The connection can't recover from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("frame of {0} bytes; at most {FRAME_BYTES_MAX} are accepted")]
    TooLong(usize),
    #[error("frame of unknown kind {0}")]
    Kind(u8),
    #[error("invalid control message: {0}")]
    Term(#[from] TermError),
    #[error("malformed control message")]
    Control,
}

impl Frames {
    /// Returns the buffer to read more bytes into, after dropping the parsed ones.
    pub(crate) fn buffer(&mut self) -> &mut Vec<u8> {
        if self.taken > 0 {
            self.buffer.drain(..self.taken);
            self.taken = 0;
            if self.buffer.capacity() > SPARE_BYTES && self.buffer.len() < SPARE_BYTES {
                self.buffer.shrink_to(SPARE_BYTES);
            }
        }
        &mut self.buffer
    }

    /// Returns the next frame, or `None` if it hasn't fully arrived yet.
    ///
    /// # Errors
    /// [`FrameError`]. The following bytes are invalid too.
    pub(crate) fn next(&mut self) -> Result<Option<Frame>, FrameError> {
        let mut bytes = ByteReader::new(self.buffer.get(self.taken..).unwrap_or_default());
        let Ok(length) = bytes.length() else {
            return Ok(None);
        };
        if length > FRAME_BYTES_MAX {
            return Err(FrameError::TooLong(length));
        }
        let Ok(body) = bytes.take(length) else {
            return Ok(None);
        };

        let frame = Frame::decode(body);
        self.taken = self.taken.saturating_add(TICK.len()).saturating_add(length);
        frame.map(Some)
    }
}

impl Frame {
    fn decode(body: &[u8]) -> Result<Self, FrameError> {
        let Some((kind, message)) = body.split_first() else {
            return Ok(Self::Tick);
        };
        if *kind != PASS_THROUGH {
            return Err(FrameError::Kind(*kind));
        }

        let (control, payload) = term::decode(message)?;
        let control = Control::from_term(&control).ok_or(FrameError::Control)?;
        let payload = (!payload.is_empty()).then(|| Payload(payload.to_vec()));
        Ok(Self::Message { control, payload })
    }
}

/// Encodes a message as one frame.
pub(crate) fn encode(control: &Term, payload: Option<&Term>) -> Vec<u8> {
    let mut bytes = vec![PASS_THROUGH];
    control.encode_versioned(&mut bytes);
    if let Some(payload) = payload {
        payload.encode_versioned(&mut bytes);
    }

    let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
    [&length.to_be_bytes()[..], &bytes].concat()
}

impl Payload {
    /// Decodes the term.
    ///
    /// # Errors
    /// [`TermError`].
    pub(crate) fn decode(&self) -> Result<Term, TermError> {
        term::decode(&self.0).map(|(term, _rest)| term)
    }
}

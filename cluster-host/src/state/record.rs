//! The line format of the state directory's files.
//!
//! ```text
//! 5d41402a {"format":1,"kind":"snapshot","cluster":"shop","node":"app@h","epoch":"…","revision":17,"members":2,…}
//! 7e3f09bc {"name":"a@h","self":false,"state":"up",…}
//! ```
//!
//! A line is complete if it ends with a newline and its CRC-32 is correct. If a host exits in the middle of an append,
//! the file ends with a partial line. Any other error counts as damage.

use std::time::SystemTime;

use cluster_core::{Epoch, NodeName, Rfc3339};
use serde::{Deserialize, Serialize};

use super::Sources;

/// The format that is written, and the newest one that can be read.
///
/// New keys, values and event types don't change it. A release may only write a new format if the previous release can
/// read it.
pub(super) const FORMAT: u32 = 1;

/// The size of the checksum prefix: eight digits and a space.
const PREFIX_BYTES: usize = 9;

/// Identifies the daemon that uses a state directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoreKey {
    pub(crate) cluster: String,
    /// The configured node name.
    pub(crate) node: Option<NodeName>,
    /// The machine's current boot ID. `None` if it can't be read, which makes every start look like a reboot.
    pub(crate) boot_id: Option<String>,
}

/// The first line of every file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct FileHeader {
    pub(super) format: u32,
    pub(super) kind: FileKind,
    pub(super) cluster: String,
    /// The configured node name.
    pub(super) node: Option<String>,
    /// The machine's boot ID when the file was created. A journal is only appended to during that boot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) boot_id: Option<String>,
    pub(super) epoch: Epoch,
    /// The snapshot's revision, or the revision before the journal's first event.
    pub(super) revision: u64,
    /// Number of members in the snapshot, 0 in a journal.
    #[serde(default)]
    pub(super) members: u64,
    /// Fingerprint of each topology's source, only in a snapshot.
    #[serde(default)]
    pub(super) sources: Sources,
    /// Whether the daemon is isolated, only in a snapshot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) isolated: bool,
    /// When the file was created.
    #[serde(with = "Rfc3339")]
    pub(super) at: SystemTime,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FileKind {
    Snapshot,
    Journal,
}

/// Where reading a file stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadEnd {
    /// After the last line, or reading hasn't stopped yet.
    Complete,
    /// At a truncated last line.
    Incomplete,
    /// At a damaged line.
    Damaged,
}

/// Iterates over a file's lines, without their checksums, up to the first damaged one.
#[derive(Debug)]
pub(super) struct Lines<'a> {
    rest: &'a [u8],
    /// Number of bytes before `rest`.
    pub(super) read: usize,
    pub(super) end: ReadEnd,
}

/// Appends a record as one line.
pub(super) fn write(buffer: &mut Vec<u8>, record: &impl Serialize) -> serde_json::Result<()> {
    let text = serde_json::to_string(record)?;
    buffer.extend(format!("{:08x} {text}\n", crc32fast::hash(text.as_bytes())).into_bytes());
    Ok(())
}

/// Returns a line's text if its checksum is correct.
fn verify(line: &[u8]) -> Option<&[u8]> {
    let (prefix, text) = line.split_at_checked(PREFIX_BYTES)?;
    (prefix == format!("{:08x} ", crc32fast::hash(text)).as_bytes()).then_some(text)
}

impl<'a> Lines<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, read: 0, end: ReadEnd::Complete }
    }
}

impl<'a> Iterator for Lines<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let line = self.rest.split_inclusive(|byte| *byte == b'\n').next()?;
        let (last_byte, content) = line.split_last()?;

        self.end = match (*last_byte == b'\n', verify(content)) {
            (true, Some(text)) => {
                self.read += line.len();
                self.rest = self.rest.get(line.len()..)?;
                return Some(text);
            }
            (false, None) => ReadEnd::Incomplete,
            // If the line is valid without its last byte, that byte is a corrupted newline rather than a partial write.
            (false, Some(_)) | (true, None) => ReadEnd::Damaged,
        };
        None
    }
}

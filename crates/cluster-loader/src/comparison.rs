//! Compares two files, which is several times faster than hashing one of them.

use std::{fs::File, io, os::unix::fs::FileExt as _};

const CHUNK_BYTES: usize = 16 * 1024;

/// Leaves the files' positions alone, because other processes may share them.
pub(crate) fn has_same_content(ours: &File, theirs: &File) -> io::Result<bool> {
    let length = ours.metadata()?.len();
    if theirs.metadata()?.len() != length {
        return Ok(false);
    }

    let mut our_chunk = vec![0; CHUNK_BYTES];
    let mut their_chunk = vec![0; CHUNK_BYTES];
    for position in (0..length).step_by(CHUNK_BYTES) {
        let left = usize::try_from(length - position).unwrap_or(usize::MAX);
        our_chunk.truncate(left);
        their_chunk.truncate(left);
        ours.read_exact_at(&mut our_chunk, position)?;
        theirs.read_exact_at(&mut their_chunk, position)?;
        if our_chunk != their_chunk {
            return Ok(false);
        }
    }
    Ok(true)
}

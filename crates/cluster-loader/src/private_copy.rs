//! A temporary copy of a plugin file, for systems that can't load a library from memory.

use std::{
    env,
    fs::{self, DirBuilder, File},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _},
    path::PathBuf,
};

const CHUNK_BYTES: usize = 64 * 1024;

/// A read-only file in a new directory that only this user can enter. Dropping it removes both.
#[derive(Debug)]
pub(crate) struct PrivateCopy {
    directory: PathBuf,
}

impl PrivateCopy {
    /// Copies at most `bytes_max` bytes. This leaves the file's position alone, because other processes may
    /// share it.
    pub(crate) fn new(file: &File, bytes_max: u64) -> io::Result<Self> {
        // Every copy gets a new name, because the dynamic loader returns the old library for a path that it
        // knows.
        let name = format!("cluster-host-{}-{:032x}", std::process::id(), fastrand::u128(..));
        let directory = env::temp_dir().join(name);
        DirBuilder::new().mode(0o700).create(&directory)?;

        // From here on, an error removes the directory again.
        let copy = Self { directory };
        let mut written = File::options().write(true).create_new(true).mode(0o400).open(copy.path())?;

        let mut buffer = vec![0; CHUNK_BYTES];
        let mut position = 0;
        loop {
            let left = usize::try_from(bytes_max.saturating_sub(position)).unwrap_or(usize::MAX);
            let read = file.read_at(&mut buffer, position)?.min(left);
            if read == 0 {
                return Ok(copy);
            }
            written.write_all(buffer.get(..read).unwrap_or_default())?;
            position += read as u64;
        }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.directory.join("plugin")
    }
}

impl Drop for PrivateCopy {
    fn drop(&mut self) {
        // The system cleans up its temporary directory, so a failure leaves nothing behind for good.
        fs::remove_dir_all(&self.directory).unwrap_or_default();
    }
}

//! A file's contents, together with the version that was read.

use std::{
    fs::{File, Metadata},
    io::{self, Read as _},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use cluster_sdk::Reason;

/// A file's contents at one point in time.
#[derive(Debug)]
pub(super) struct FileSnapshot {
    pub(super) bytes: Vec<u8>,
    pub(super) version: FileVersion,
    /// Whether the file has lost its name, and only a mount still leads to it.
    is_unlinked: bool,
}

/// A file's identity, size and timestamps. Any change to the file changes these, so we can detect it without reading
/// the contents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileVersion {
    inode: (u64, u64),
    length: u64,
    times: [(i64, i64); 2],
}

impl FileSnapshot {
    pub(super) fn read(path: &Path, bytes_max: u64) -> Result<Self, Reason> {
        let failed = |err: io::Error| match err.kind() {
            io::ErrorKind::NotFound => {
                Reason::new("the file does not exist").with_help("create the file; it may be empty")
            }
            _ => Reason::new(format!("cannot read the file: {err}")),
        };
        // Check this before opening the file, because opening a pipe would block until it has a writer.
        let metadata = std::fs::metadata(path).map_err(failed)?;
        if !metadata.is_file() {
            return Err("not a regular file".into());
        }
        let file = File::open(path).map_err(failed)?;
        let version = FileVersion::from(&file.metadata().map_err(failed)?);
        let mut bytes = Vec::new();
        file.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes).map_err(failed)?;
        if u64::try_from(bytes.len()).is_ok_and(|length| length > bytes_max) {
            let reason = Reason::new(format!("the file has more than {bytes_max} bytes"));
            return Err(reason.with_help("raise file_bytes_max, or correct path"));
        }
        Ok(Self { bytes, version, is_unlinked: metadata.nlink() == 0 })
    }

    /// Returns why the contents are out of date, if that is known.
    pub(super) fn staleness(&self) -> Option<Reason> {
        self.is_unlinked.then(|| {
            Reason::new("the file is mounted by itself, and was replaced on the host, so it's out of date")
                .with_help("restart the container, and mount the file's directory instead")
        })
    }
}

impl From<&Metadata> for FileVersion {
    fn from(metadata: &Metadata) -> Self {
        Self {
            inode: (metadata.dev(), metadata.ino()),
            length: metadata.len(),
            times: [(metadata.mtime(), metadata.mtime_nsec()), (metadata.ctime(), metadata.ctime_nsec())],
        }
    }
}

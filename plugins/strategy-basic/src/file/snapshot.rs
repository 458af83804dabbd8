//! Content of a file together with the version that was read.

use std::{
    fs::{File, Metadata},
    io::{self, Read as _},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use cluster_sdk::Reason;

use crate::parser::ParseError;

/// Content of a file at one moment.
#[derive(Debug)]
pub(super) struct FileSnapshot {
    pub(super) bytes: Vec<u8>,
    pub(super) version: FileVersion,
}

/// Version of a file: its identity, size and times. A change of the file changes the version, without reading
/// the content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileVersion {
    inode: (u64, u64),
    length: u64,
    times: [(i64, i64); 2],
}

/// Error of a file. The known nodes stay.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    /// The file does not exist.
    #[error("the file does not exist")]
    Missing,
    /// The file cannot be read.
    #[error("cannot read the file: {0}")]
    Unreadable(io::Error),
    /// The path is a directory, a pipe or a device.
    #[error("not a regular file")]
    NotRegular,
    /// The file is larger than `file_bytes_max`.
    #[error("the file has more than {0} bytes")]
    TooLarge(u64),
    /// The content is not a list of nodes.
    #[error("{0}")]
    Invalid(#[from] ParseError),
    /// Some items are not nodes.
    #[error("{0}")]
    Items(Reason),
}

impl FileError {
    /// Returns the error about a file, with a suggested fix.
    pub(super) fn reason(&self, path: &Path) -> Reason {
        let reason = match self {
            Self::Invalid(error) => error.reason(),
            Self::Items(reason) => reason.clone(),
            _ => Reason::from(self.to_string()),
        };
        let reason = match self {
            Self::Missing => reason.with_help("create the file; it may be empty"),
            Self::TooLarge(_) => reason.with_help("raise file_bytes_max, or correct path"),
            _ => reason,
        };
        reason.context(path.display())
    }
}

impl FileSnapshot {
    pub(super) fn read(path: &Path, bytes_max: u64) -> Result<Self, FileError> {
        let failed = |err: io::Error| match err.kind() {
            io::ErrorKind::NotFound => FileError::Missing,
            _ => FileError::Unreadable(err),
        };
        // Checked before the file is opened: opening a pipe would wait for its writer.
        if !std::fs::metadata(path).map_err(failed)?.is_file() {
            return Err(FileError::NotRegular);
        }
        let mut file = File::open(path).map_err(failed)?;
        let version = FileVersion::from(&file.metadata().map_err(failed)?);
        let mut bytes = Vec::new();
        file.by_ref().take(bytes_max.saturating_add(1)).read_to_end(&mut bytes).map_err(failed)?;
        if u64::try_from(bytes.len()).is_ok_and(|length| length > bytes_max) {
            return Err(FileError::TooLarge(bytes_max));
        }
        Ok(Self { bytes, version })
    }
}

impl FileVersion {
    /// Returns the version of the file at a path, if it can be read.
    pub(super) fn of(path: &Path) -> Option<Self> {
        std::fs::metadata(path).ok().map(|metadata| Self::from(&metadata))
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

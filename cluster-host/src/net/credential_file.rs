//! Reads secrets and certificates from files. Other users must not be able to read or write a secret's file.

use std::{
    fmt, fs,
    io::Read as _,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// Maximum size of a credential file.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The error returned when a token, certificate or key file is unusable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {why}", path.display())]
#[non_exhaustive]
pub struct CredentialFileError {
    /// The file's path.
    pub path: PathBuf,
    /// What is wrong with it, and how to fix it.
    pub why: String,
}

/// File metadata that changes whenever the content does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileId(u64, u32, u64, u64, i64, i64);

/// Reads a file that only its owner and its group may read, and only its owner may write.
pub(crate) fn read_private(path: &Path) -> Result<Vec<u8>, CredentialFileError> {
    read(path, 0o027)
}

/// Reads a file that all users may read.
pub(crate) fn read_public(path: &Path) -> Result<Vec<u8>, CredentialFileError> {
    read(path, 0)
}

/// Checks a file that decides who may use the API. Whoever can add a CA to it can let themselves in.
pub(crate) fn check_not_world_writable(path: &Path) -> Result<(), CredentialFileError> {
    // Reading the file gives the better error if it is missing.
    if fs::metadata(path).is_ok_and(|metadata| metadata.mode() & 0o002 != 0) {
        return Err(CredentialFileError::new(path, "every user can write it; fix that with chmod o-w"));
    }
    Ok(())
}

fn read(path: &Path, forbidden_mode: u32) -> Result<Vec<u8>, CredentialFileError> {
    let wrong = |why| CredentialFileError::new(path, why);
    let unreadable = |error: std::io::Error| wrong(format!("cannot read the file: {error}"));
    // Opening a named pipe would block until it has a writer.
    if !fs::metadata(path).map_err(unreadable)?.is_file() {
        return Err(wrong("is not a regular file".to_owned()));
    }
    let file = fs::File::open(path).map_err(unreadable)?;
    let metadata = file.metadata().map_err(unreadable)?;
    let mode = metadata.mode() & 0o7777;
    if mode & forbidden_mode != 0 {
        return Err(wrong(format!(
            "other users can read or write it (mode {mode:04o}); set the mode 0400 or 0440"
        )));
    }
    if metadata.len() > FILE_BYTES_MAX {
        return Err(wrong(format!("has {} bytes; the maximum is {FILE_BYTES_MAX}", metadata.len())));
    }
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes).map_err(unreadable)?;
    Ok(bytes)
}

impl CredentialFileError {
    pub(super) fn new(path: &Path, why: impl fmt::Display) -> Self {
        Self { path: path.to_owned(), why: why.to_string() }
    }
}

impl FileId {
    /// Returns the metadata of the file that `path` currently points to.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let metadata = fs::metadata(path).ok()?;
        Some(Self(
            metadata.ino(),
            metadata.mode(),
            metadata.dev(),
            metadata.len(),
            metadata.ctime(),
            metadata.ctime_nsec(),
        ))
    }
}

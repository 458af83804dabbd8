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
///
/// It shows the option instead of the path, in case a token or a key was written in its place.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("{option}: {why}")]
#[non_exhaustive]
pub struct CredentialFileError {
    /// The option that names the file, such as `api.token_file`.
    pub option: &'static str,
    /// The file's path. Don't print it.
    pub path: PathBuf,
    /// What is wrong with it, and how to fix it.
    pub why: String,
}

/// A token, certificate or key file, and the option that names it.
#[derive(Clone, Copy)]
pub(super) struct CredentialFile<'a> {
    option: &'static str,
    path: &'a Path,
}

/// File metadata that changes whenever the content does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileId(u64, u32, u64, u64, i64, i64);

impl<'a> CredentialFile<'a> {
    pub(super) fn new(option: &'static str, path: &'a Path) -> Self {
        Self { option, path }
    }

    /// Reads a file that only its owner and its group may read, and only its owner may write.
    pub(super) fn read_private(self) -> Result<Vec<u8>, CredentialFileError> {
        self.read(0o027)
    }

    /// Reads a file that all users may read.
    pub(super) fn read_public(self) -> Result<Vec<u8>, CredentialFileError> {
        self.read(0)
    }

    /// Checks a file that decides who may use the API. Whoever can add a CA to it can let themselves in.
    pub(super) fn check_not_world_writable(self) -> Result<(), CredentialFileError> {
        // Reading the file gives the better error if it is missing.
        if fs::metadata(self.path).is_ok_and(|metadata| metadata.mode() & 0o002 != 0) {
            return Err(self.error("every user can write it; fix that with chmod o-w"));
        }
        Ok(())
    }

    pub(super) fn error(self, why: impl fmt::Display) -> CredentialFileError {
        CredentialFileError { option: self.option, path: self.path.to_owned(), why: why.to_string() }
    }

    fn read(self, forbidden_mode: u32) -> Result<Vec<u8>, CredentialFileError> {
        let unreadable = |error: std::io::Error| self.error(format!("cannot read the file: {error}"));
        // Opening a named pipe would block until it has a writer.
        if !fs::metadata(self.path).map_err(unreadable)?.is_file() {
            return Err(self.error("is not a regular file"));
        }
        let file = fs::File::open(self.path).map_err(unreadable)?;
        let metadata = file.metadata().map_err(unreadable)?;
        let mode = metadata.mode() & 0o7777;
        if mode & forbidden_mode != 0 {
            return Err(self.error(format!(
                "other users can read or write it (mode {mode:04o}); set the mode 0400 or 0440"
            )));
        }
        if metadata.len() > FILE_BYTES_MAX {
            return Err(self.error(format!("has {} bytes; the maximum is {FILE_BYTES_MAX}", metadata.len())));
        }
        let mut bytes = Vec::new();
        file.take(FILE_BYTES_MAX).read_to_end(&mut bytes).map_err(unreadable)?;
        Ok(bytes)
    }
}

impl fmt::Debug for CredentialFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { option, why, .. } = self;
        f.debug_struct("CredentialFileError")
            .field("option", option)
            .field("why", why)
            .finish_non_exhaustive()
    }
}

impl FileId {
    /// Returns the metadata of the file that `path` currently points to.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        fs::metadata(path).ok().as_ref().map(Self::from)
    }
}

impl From<&fs::Metadata> for FileId {
    fn from(file: &fs::Metadata) -> Self {
        Self(file.ino(), file.mode(), file.dev(), file.len(), file.ctime(), file.ctime_nsec())
    }
}

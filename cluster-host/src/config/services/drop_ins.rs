//! The directory beside a config file, in which each `NAME.toml` is a service.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use crate::io::permissions::has_trusted_owner;

/// The services' names, each with its file.
pub(super) type Files = Vec<(String, PathBuf)>;

/// Why a directory's files aren't used.
#[derive(Debug, thiserror::Error)]
pub(super) enum DirectoryError {
    #[error("cannot read the directory: {0}; check that it exists, and that the daemon's user can read it")]
    Unreadable(#[from] io::Error),
    /// A service's check runs commands, so this is the rule for `plugins` too.
    #[error(
        "another user has created it in a shared directory; remove it, or move the config file elsewhere"
    )]
    Untrusted,
}

/// Returns the directory for a config file: `cluster.services` for `cluster.toml`. It's named after the file, because many
/// projects have a `services` of their own, and several daemons can share `/etc/cluster-host`.
pub(crate) fn services_directory(config: &Path) -> PathBuf {
    config.with_extension("services")
}

/// Returns the services' names and files, sorted by name. Editors' and package managers' leftovers have other endings, or
/// are hidden.
pub(super) fn list(config: &Path) -> Result<Files, DirectoryError> {
    let directory = services_directory(config);
    let entries = match fs::read_dir(&directory) {
        // A link that leads nowhere may be in the middle of a deploy, and must not remove the services.
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
                && !directory.is_symlink() =>
        {
            return Ok(Vec::new());
        }
        entries => entries?,
    };
    if !has_trusted_owner(&directory, config) {
        return Err(DirectoryError::Untrusted);
    }

    let mut files = Vec::new();
    for entry in entries {
        let entry = entry?;
        if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(".toml")
            && !name.is_empty()
            && !name.starts_with('.')
        {
            files.push((name.to_owned(), entry.path()));
        }
    }
    files.sort();
    Ok(files)
}

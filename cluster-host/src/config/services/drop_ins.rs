//! The directory beside a config file, in which each `NAME.toml` is a service.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use libcluster_engine::limits::is_service_name;

use crate::io::permissions::has_trusted_owner;

/// The endings that people give a service's file, in lower case. No leftover of an editor or a package manager has one.
const LIKELY_ENDINGS: [&str; 8] = [".toml", ".toml.txt", ".tml", ".json", ".hcl", ".yaml", ".yml", ".conf"];
/// How many entries are searched for files that are ignored.
const SEARCHED_MAX: usize = 4_096;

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
        files.extend(service_name(&entry.path()).map(|name| (name, entry.path())));
    }
    files.sort();
    Ok(files)
}

/// Returns a file that has yet to be installed, with its service's name, or with a made-up one if its own is temporary.
pub(super) fn with_any_name(file: &Path) -> (String, PathBuf) {
    let name = service_name(file).filter(|name| is_service_name(name));
    (name.unwrap_or_else(|| "NAME".to_owned()), file.to_owned())
}

/// Returns the files that look as if they were meant to be services, but aren't read, in order.
pub(crate) fn ignored_files(config: &Path) -> Vec<PathBuf> {
    let visible = |directory: PathBuf| {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        entries
            .filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."))
            .map(|entry| entry.path())
    };
    let others = visible(services_directory(config)).filter(|path| service_name(path).is_none());
    let files = others.flat_map(|path| visible(path.clone()).chain([path]));
    let mut ignored = Vec::from_iter(files.take(SEARCHED_MAX).filter(|path| {
        let name = path.to_string_lossy().to_ascii_lowercase();
        LIKELY_ENDINGS.iter().any(|ending| name.trim_end().ends_with(ending))
    }));
    ignored.sort();
    ignored
}

fn service_name(file: &Path) -> Option<String> {
    let name = file.file_name()?.to_string_lossy();
    name.strip_suffix(".toml").filter(|name| !name.is_empty() && !name.starts_with('.')).map(str::to_owned)
}

//! Lists the files in a plugin directory.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use crate::inspect::{InspectedPlugin, RejectedPlugin};

/// How many plugin files a directory may have. Any beyond that are ignored.
pub const PLUGIN_FILES_MAX: usize = 256;

/// A `*.so` or `*.dylib` file in the plugin directory.
#[derive(Debug)]
pub struct PluginFile {
    /// Path of the file.
    pub path: PathBuf,
    /// The plugin, or why it is not loaded.
    pub result: Result<InspectedPlugin, RejectedPlugin>,
}

/// Why some or all files in a plugin directory weren't checked. Built-in plugins still work.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DirectoryError {
    /// The directory does not exist or cannot be read.
    #[error("the plugin directory {} cannot be read: {error}", directory.display())]
    Unreadable {
        /// The directory.
        directory: PathBuf,
        /// The operating system's error.
        #[source]
        error: io::Error,
    },
    /// The directory has more than [`PLUGIN_FILES_MAX`] files. Only the first ones by name were checked.
    #[error(
        "the plugin directory {} has {files} plugin files: only the first {PLUGIN_FILES_MAX} are used",
        directory.display()
    )]
    TooMany {
        /// The directory.
        directory: PathBuf,
        /// Number of files.
        files: usize,
    },
}

impl DirectoryError {
    /// Whether there is no such directory, as opposed to one whose files we can't all see.
    #[must_use]
    pub fn is_absent(&self) -> bool {
        let Self::Unreadable { error, .. } = self else { return false };
        matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
    }
}

/// Adds a directory's plugin files to `paths`, sorted by name.
pub(crate) fn list(directory: &Path, paths: &mut Vec<PathBuf>) -> Result<(), DirectoryError> {
    let entries = fs::read_dir(directory).and_then(|entries| entries.map(|it| Ok(it?.path())).collect());
    let mut entries: Vec<PathBuf> =
        entries.map_err(|error| DirectoryError::Unreadable { directory: directory.to_owned(), error })?;
    entries.retain(|path| is_plugin_file(path));
    entries.sort();

    let files = entries.len();
    paths.extend(entries.into_iter().take(PLUGIN_FILES_MAX));

    if files > PLUGIN_FILES_MAX {
        return Err(DirectoryError::TooMany { directory: directory.to_owned(), files });
    }
    Ok(())
}

/// Returns the files in a directory that [`list`] leaves out because of their names, such as `libstrategy_x.so.1`.
pub(crate) fn ignored_files(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut ignored =
        Vec::from_iter(paths.filter(|path| !is_plugin_file(path) && path.is_file()).take(PLUGIN_FILES_MAX));
    ignored.sort();
    ignored
}

/// Keeps only one of several files that are the same plugin, because they are links or identical copies.
pub(crate) fn remove_duplicates(files: &mut Vec<PluginFile>) {
    let mut plugins: Vec<_> = files.iter().filter_map(|file| file.result.as_ref().ok()).collect();

    // Within a directory, prefer the oldest real file, so that a new link or copy changes nothing.
    for directory in plugins.chunk_by_mut(|one, other| one.path.parent() == other.path.parent()) {
        directory.sort_by_cached_key(|plugin| {
            let modified = plugin.path.metadata().and_then(|metadata| metadata.modified());
            (plugin.path.is_symlink(), modified.ok())
        });
    }

    let mut originals = Vec::<&InspectedPlugin>::new();
    let mut duplicates = Vec::new();
    for plugin in plugins {
        if originals.iter().any(|original| has_same_content(original, plugin)) {
            duplicates.push(plugin.path.clone());
        } else {
            originals.push(plugin);
        }
    }
    files.retain(|file| !duplicates.contains(&file.path));
}

/// Whether a path has a plugin file's extension. Another system's extension counts too, so that the user gets
/// an error for that file.
fn is_plugin_file(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "so" || extension == "dylib")
}

fn has_same_content(one: &InspectedPlugin, other: &InspectedPlugin) -> bool {
    // Hashing takes a while, so settle the easy case first.
    if one.handshake != other.handshake {
        return false;
    }
    matches!((one.content_hash(), other.content_hash()), (Ok(one), Ok(other)) if one == other)
}

//! Lists the files in a plugin directory.
//!
//! | name | content |
//! |---|---|
//! | `libdesks.so` | a plugin file, which is what gets loaded unless the plugin is pinned |
//! | `libdesks.so.HASH` | a version of that plugin, or the manifest of a release, which a pin can select |
//! | `libdesks.so.previous` | the file to which `cluster-host plugins rollback` returns |

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use crate::inspect::{ContentHash, InspectedPlugin, RejectedPlugin, inspect_content};

/// How many plugin files a directory may have. Any beyond that are ignored.
pub const PLUGIN_FILES_MAX: usize = 256;

/// A `*.so` or `*.dylib` file in the plugin directory, or a pinned version of one.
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

/// Whether a path has a plugin file's extension. Another system's extension counts too, so that the user gets
/// an error for that file.
#[must_use]
pub fn is_plugin_file(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "so" || extension == "dylib")
}

/// Returns the hash in the name of an installed version or manifest. The name proves nothing about the content.
#[must_use]
pub fn version_hash(path: &Path) -> Option<ContentHash> {
    path.extension()?.to_str()?.parse().ok()
}

/// Adds a directory's plugin files and installed versions to `paths`, sorted by name.
pub(crate) fn list(directory: &Path, paths: &mut Vec<PathBuf>) -> Result<(), DirectoryError> {
    let entries = fs::read_dir(directory).and_then(|entries| entries.map(|it| Ok(it?.path())).collect());
    let mut entries: Vec<PathBuf> =
        entries.map_err(|error| DirectoryError::Unreadable { directory: directory.to_owned(), error })?;
    entries.sort();

    let mut files = 0;
    for path in entries {
        let is_plugin = is_plugin_file(&path);
        files += usize::from(is_plugin);

        // Versions don't count toward the limit, because they're only opened if a pin selects them.
        if (is_plugin && files <= PLUGIN_FILES_MAX) || version_hash(&path).is_some() {
            paths.push(path);
        }
    }

    if files > PLUGIN_FILES_MAX {
        return Err(DirectoryError::TooMany { directory: directory.to_owned(), files });
    }
    Ok(())
}

/// Keeps only one of several files that are the same plugin, because they are links or identical copies.
pub(crate) fn remove_duplicates(files: &mut Vec<PluginFile>) {
    // Prefer the oldest real file, so that a new link or copy doesn't restart a running strategy.
    let mut plugins: Vec<_> = files.iter().filter_map(|file| file.result.as_ref().ok()).collect();
    plugins.sort_by_cached_key(|plugin| {
        let modified = plugin.path.metadata().and_then(|metadata| metadata.modified());
        (plugin.path.is_symlink(), modified.ok())
    });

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

fn has_same_content(one: &InspectedPlugin, other: &InspectedPlugin) -> bool {
    // Hashing takes a while, so settle the easy cases first.
    if one.handshake != other.handshake {
        return false;
    }
    if one.file_id == other.file_id {
        return true;
    }

    match (inspect_content(&one.path), inspect_content(&other.path)) {
        (Ok(one), Ok(other)) => one.content == other.content,
        _ => false,
    }
}

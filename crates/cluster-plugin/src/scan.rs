//! Lists the files in a plugin directory.
//!
//! | name | content |
//! |---|---|
//! | `libdesks.so` | a plugin file. If nothing is pinned, these are the only files that count. |
//! | `libdesks.so.HASH` | a version of that plugin, or the manifest of a release, which a pin can select |
//! | `libdesks.so.previous` | the file to which `cluster-host plugins rollback` returns |

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use crate::inspect::{ContentHash, InspectedPlugin, RejectedPlugin};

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

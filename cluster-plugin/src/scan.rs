//! Lists the plugin files of a directory, and checks each of them.

use std::{
    ffi::{OsStr, OsString},
    fs, io,
    path::{Path, PathBuf},
};

use crate::inspect::{InspectedPlugin, RejectedPlugin};

/// Limit of the number of plugin files in a directory. Other files are ignored.
pub const PLUGIN_FILES_MAX: usize = 256;

/// A file `*.so` or `*.dylib` in the plugin directory.
#[derive(Debug)]
pub struct PluginFile {
    /// Path of the file.
    pub path: PathBuf,
    /// The plugin, or why it is not loaded.
    pub result: Result<InspectedPlugin, RejectedPlugin>,
}

/// Why some or all files of a plugin directory were not checked. Built-in plugins work nevertheless.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DirectoryError {
    /// The directory does not exist or cannot be read.
    #[error("the plugin directory {} cannot be read: {error}", directory.display())]
    Unreadable {
        /// The directory.
        directory: PathBuf,
        /// Error of the system.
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

/// Result of a scan.
#[derive(Debug, Default)]
pub(crate) struct Scan {
    /// Checked files, sorted by name.
    pub(crate) files: Vec<PluginFile>,
    pub(crate) error: Option<DirectoryError>,
}

/// Checks all plugin files of a directory without running any of their code.
pub(crate) fn scan(
    directory: &Path,
    verify: impl Fn(&Path) -> Result<InspectedPlugin, RejectedPlugin>,
) -> Scan {
    let mut names = match plugin_names(directory) {
        Ok(names) => names,
        Err(error) => {
            let error = DirectoryError::Unreadable { directory: directory.to_owned(), error };
            return Scan { files: Vec::new(), error: Some(error) };
        }
    };
    let files = names.len();
    names.truncate(PLUGIN_FILES_MAX);
    let error = (files > PLUGIN_FILES_MAX)
        .then(|| DirectoryError::TooMany { directory: directory.to_owned(), files });
    let check = |name: OsString| {
        let path = directory.join(name);
        PluginFile { result: verify(&path), path }
    };
    Scan { files: names.into_iter().map(check).collect(), error }
}

/// Returns the names of all plugin files in a directory, sorted. Files of another system are included, so
/// that their error is shown.
fn plugin_names(directory: &Path) -> io::Result<Vec<OsString>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        if matches!(Path::new(&name).extension().and_then(OsStr::to_str), Some("so" | "dylib")) {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

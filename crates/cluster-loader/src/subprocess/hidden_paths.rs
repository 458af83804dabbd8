//! Hides files, such as the cluster secret, that lie in a directory that a plugin process may read.
//!
//! The Landlock sandbox only has allow rules, and allowing a directory allows everything in it. So to hide a
//! file, we allow each of the other entries instead.

use std::{fs, path::PathBuf};

/// Replaces each directory above a `hidden` path with its other entries. A hidden path that's listed
/// explicitly stays.
pub(super) fn subtract(paths: Vec<PathBuf>, hidden: &[PathBuf]) -> Vec<PathBuf> {
    let hidden = Vec::from_iter(hidden.iter().filter_map(|path| path.canonicalize().ok()));
    let mut waiting = paths;
    let mut allowed = Vec::new();

    while let Some(path) = waiting.pop() {
        match path.canonicalize() {
            Ok(real) if hidden.iter().any(|it| it.starts_with(&real) && *it != real) => {
                let entries = fs::read_dir(real).into_iter().flatten().flatten();
                // A rule for a symbolic link would allow its target.
                let unlinked = entries.filter(|entry| entry.file_type().is_ok_and(|kind| !kind.is_symlink()));
                waiting.extend(unlinked.map(|entry| entry.path()).filter(|path| !hidden.contains(path)));
            }
            _ => allowed.push(path),
        }
    }
    allowed
}

//! Takes files out of the directories that a plugin process may read. Landlock has only rules that allow.

use std::{fs, path::PathBuf};

/// Replaces each directory above a `hidden` path with its other entries. A path that is named itself stays.
pub(super) fn subtract(paths: Vec<PathBuf>, hidden: &[PathBuf]) -> Vec<PathBuf> {
    let hidden = Vec::from_iter(hidden.iter().filter_map(|path| path.canonicalize().ok()));
    let (mut waiting, mut allowed) = (paths, Vec::new());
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

//! Finds the version of a plugin that a [pin](crate#terms) asks for, and sets its other versions aside.
//!
//! A hash makes the owner and the mode of a file irrelevant, because the bytes that were hashed are the bytes that are
//! loaded. Plugins that no pin names are left alone.

use std::{
    collections::BTreeSet,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use cluster_sdk::ExportKind;
use rustix::fs::{Mode, open};

use crate::{
    config::PluginsConfig,
    inspect::{
        ContentHash, ExportId, InspectedPlugin, PluginManifest, READ_FLAGS, inspect_content, read_manifest,
    },
    release::{MANIFEST_BYTES_MAX, ReleaseFile},
    scan::version_hash,
};

/// What the pins make of the files in the plugin directories.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    /// The pinned versions that are installed.
    pub(crate) pinned: Vec<InspectedPlugin>,
    /// The files with any version of a pinned plugin. Having several is normal during an upgrade, so the unused ones
    /// don't count as rejected.
    pub(crate) versions: BTreeSet<PathBuf>,
    /// The pins whose version isn't installed.
    pub(crate) missing: Vec<String>,
    /// The strategies and connectors of those plugins, as far as their other versions tell us.
    awaited: BTreeSet<ExportId>,
}

/// A file, and the plugin that it claims to be.
struct Candidate<'a> {
    path: &'a Path,
    manifest: PluginManifest,
}

impl Selection {
    /// Applies the pins to the files at `paths`.
    pub(crate) fn new(pins: &PluginsConfig, paths: &[PathBuf]) -> Self {
        let mut selection = Self::default();
        if pins.is_empty() {
            return selection;
        }

        let candidates: Vec<_> = paths
            .iter()
            .filter_map(|path| Some(Candidate { path, manifest: read_manifest(path)? }))
            .collect();

        for (name, pin) in pins {
            let pinned = find(name, file_hash(pin.sha256, paths), &candidates);

            // A pin with some other plugin's hash mustn't leave the one that it names unpinned.
            let is_satisfied = pinned.as_ref().is_some_and(|plugin| plugin.manifest.has_name(name));
            for Candidate { path, manifest } in &candidates {
                if pinned.as_ref().is_some_and(|plugin| plugin.manifest.name == manifest.name) {
                    selection.versions.insert(path.to_path_buf());
                } else if !is_satisfied && manifest.has_name(name) {
                    selection.versions.insert(path.to_path_buf());
                    selection.awaited.extend(manifest.exports.iter().cloned());
                }
            }

            match pinned {
                Some(plugin) => selection.pinned.push(plugin),
                None => selection.missing.push(name.clone()),
            }
        }
        selection
    }

    /// Whether a name belongs to a pinned plugin that isn't installed. No other plugin may stand in for it.
    pub(crate) fn awaits(&self, kind: ExportKind, name: &str) -> bool {
        self.missing.iter().any(|pin| pin == name)
            || self.awaited.iter().any(|export| export.kind == kind && export.name == name)
    }
}

/// Returns the file with the content that the pin `name` asks for.
fn find(name: &str, hash: ContentHash, candidates: &[Candidate<'_>]) -> Option<InspectedPlugin> {
    let mut possible = Vec::from_iter(candidates);
    possible.retain(|candidate| version_hash(candidate.path).is_none_or(|version| version == hash));

    // An installed version comes first, because the next upgrade won't replace it. Files that lack the name come last,
    // so that they rarely have to be hashed.
    possible.sort_by_key(|candidate| {
        (version_hash(candidate.path).is_none(), !candidate.manifest.has_name(name))
    });

    let mut hashed = possible.iter().filter_map(|candidate| inspect_content(candidate.path).ok());
    hashed.find(|plugin| plugin.content == Some(hash))
}

/// Returns the hash of the plugin file that a pin stands for. That's the pin itself, unless it names an
/// installed manifest.
fn file_hash(pin: ContentHash, paths: &[PathBuf]) -> ContentHash {
    let mut named = paths.iter().filter(|path| version_hash(path) == Some(pin));
    named.find_map(|path| read_release(path, pin)).map_or(pin, |entry| entry.sha256)
}

fn read_release(path: &Path, hash: ContentHash) -> Option<ReleaseFile> {
    let mut bytes = Vec::new();
    let file = File::from(open(path, READ_FLAGS, Mode::empty()).ok()?);
    file.take(MANIFEST_BYTES_MAX).read_to_end(&mut bytes).ok()?;

    // The hash in the file's name proves nothing.
    if ContentHash::of_bytes(&bytes) != hash {
        return None;
    }
    ReleaseFile::from_manifest(&bytes).ok()
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;

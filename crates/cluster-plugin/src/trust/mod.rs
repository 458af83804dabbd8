//! Decides which plugin files may be loaded once the configuration [pins](crate#terms) a plugin: only the
//! pinned ones, and those that shipped with this program.
//!
//! A hash makes the owner and the mode of a file irrelevant, because the bytes that were hashed are the bytes that are
//! loaded. Without any pin, [`inspect`](crate::inspect()) relies on the permissions instead.

mod shipped;

use std::{
    collections::BTreeMap,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use rustix::fs::{Mode, open};

pub(crate) use self::shipped::ShippedList;
use crate::{
    config::PluginsConfig,
    inspect::{
        ContentHash, InspectedPlugin, READ_FLAGS, RejectedPlugin, TrustLevel, error::not_pinned,
        inspect_content,
    },
    release::{MANIFEST_BYTES_MAX, ReleaseFile},
    scan::{PluginFile, is_plugin_file, version_hash},
};

/// Checks the files at `paths` against the pins. Returns each file's result, and the pins that have no file.
pub(crate) fn select(
    pins: &PluginsConfig,
    paths: &[PathBuf],
    shipped: &ShippedList,
) -> (Vec<PluginFile>, Vec<String>) {
    let wanted: BTreeMap<_, _> =
        pins.iter().map(|(name, pin)| (name, file_hash(pin.sha256, paths))).collect();

    // Other versions aren't even opened.
    let is_wanted = |hash| wanted.values().any(|wanted| *wanted == hash);
    let candidates =
        paths.iter().filter(|path| is_plugin_file(path) || version_hash(path).is_some_and(is_wanted));
    let candidates: Vec<_> = candidates.map(|path| inspect_content(path)).collect();

    let mut selected = Vec::new();
    let mut missing = Vec::new();
    for (name, hash) in &wanted {
        // If several files have this content, take the last. An installed version (`NAME.so.HASH`) sorts
        // after the plain plugin file, and unlike that file, it isn't replaced by the next upgrade.
        match candidates.iter().flatten().rfind(|plugin| plugin.content == Some(*hash)) {
            Some(plugin) => selected.push(plugin.clone()),
            None => missing.push((*name).clone()),
        }
    }

    let mut files = Vec::new();
    for candidate in candidates {
        match candidate.and_then(|plugin| assign_trust(plugin, pins, &selected, shipped)) {
            Ok(Some(plugin)) => files.push(PluginFile { path: plugin.path.clone(), result: Ok(plugin) }),
            Ok(None) => {}
            Err(rejected) => files.push(PluginFile { path: rejected.path.clone(), result: Err(rejected) }),
        }
    }
    (files, missing)
}

/// Returns the hash of the plugin file that a pin stands for. That's the pin itself, unless it names an
/// installed manifest.
fn file_hash(pin: ContentHash, paths: &[PathBuf]) -> ContentHash {
    let mut named = paths.iter().filter(|path| version_hash(path) == Some(pin));
    named.find_map(|path| read_manifest(path, pin)).map_or(pin, |entry| entry.sha256)
}

fn read_manifest(path: &Path, hash: ContentHash) -> Option<ReleaseFile> {
    let mut bytes = Vec::new();
    let file = File::from(open(path, READ_FLAGS, Mode::empty()).ok()?);
    file.take(MANIFEST_BYTES_MAX).read_to_end(&mut bytes).ok()?;

    // The hash in the file's name proves nothing.
    if ContentHash::of_bytes(&bytes) != hash {
        return None;
    }
    ReleaseFile::from_manifest(&bytes).ok()
}

/// Returns a plugin with the reason to trust it, or `None` if a pin asks for another version of it. That is normal
/// in the middle of an upgrade, so it mustn't raise the alarm for rejected files.
fn assign_trust(
    mut plugin: InspectedPlugin,
    pins: &PluginsConfig,
    selected: &[InspectedPlugin],
    shipped: &ShippedList,
) -> Result<Option<InspectedPlugin>, RejectedPlugin> {
    if selected.iter().any(|it| it.path == plugin.path) {
        plugin.trust = TrustLevel::Pinned;
    } else if let Some(hash) = plugin.content
        && shipped.contains(hash)?
    {
        plugin.trust = TrustLevel::Shipped;
    } else if selected.iter().any(|it| it.manifest.name == plugin.manifest.name)
        // The pinned version may not be installed, so also recognize the plugin by its pin's name.
        || pins.contains_key(&plugin.manifest.name)
        || plugin.manifest.exports.iter().any(|export| pins.contains_key(&export.name))
    {
        return Ok(None);
    } else {
        return Err(not_pinned(plugin.manifest.exports).at(&plugin.path));
    }
    Ok(Some(plugin))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;

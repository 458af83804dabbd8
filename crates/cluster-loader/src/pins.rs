//! Finds the version of a plugin that a [pin](crate#terms) asks for, and sets its other versions aside.
//!
//! Plugins that no pin names are left alone.

use std::{collections::BTreeSet, path::PathBuf};

use cluster_sdk::ExportKind;

use crate::{
    config::{PluginPin, PluginsConfig},
    inspect::{ExportId, InspectedPlugin, RejectReason, hash_file},
    scan::PluginFile,
};

/// The result of matching the pins against the files in the plugin directories.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    /// The pins whose version isn't installed.
    pub(crate) missing: Vec<String>,
    /// The pins whose name no file provides, in any version.
    pub(crate) unmatched: Vec<String>,
    /// The strategies and connectors of the missing plugins, as far as their other versions tell us.
    awaited: BTreeSet<ExportId>,
}

impl Selection {
    /// Marks the pinned files, and removes the other versions of their plugins from `files`. Having several is normal
    /// during an upgrade, so those don't count as rejected.
    pub(crate) fn apply(pins: &PluginsConfig, files: &mut Vec<PluginFile>) -> Self {
        let plugins: Vec<_> = files.iter().filter_map(|file| file.result.as_ref().ok()).collect();
        let mut selection = Self::default();
        let mut pinned_paths = BTreeSet::<PathBuf>::new();
        let mut version_paths = BTreeSet::<PathBuf>::new();

        for (name, pin) in pins {
            let pinned = find(name, pin, &plugins);
            match pinned {
                Some(plugin) => {
                    pinned_paths.insert(plugin.path.clone());
                }
                None => selection.missing.push(name.clone()),
            }
            if !plugins.iter().any(|plugin| plugin.manifest.has_name(name)) {
                selection.unmatched.push(name.clone());
            }

            // If the pin's hash belongs to a plugin without this name, the plugin that has the name must not run
            // unpinned instead.
            let is_satisfied = pinned.is_some_and(|plugin| plugin.manifest.has_name(name));
            for InspectedPlugin { path, manifest, .. } in &plugins {
                if pinned.is_some_and(|plugin| plugin.manifest.name == manifest.name) {
                    version_paths.insert(path.clone());
                } else if !is_satisfied && manifest.has_name(name) {
                    version_paths.insert(path.clone());
                    selection.awaited.extend(manifest.exports.iter().cloned());
                }
            }
        }

        files.retain_mut(|file| match &mut file.result {
            Ok(plugin) => {
                plugin.is_pinned = pinned_paths.contains(&plugin.path);
                plugin.is_pinned || !version_paths.contains(&plugin.path)
            }
            Err(_) => !is_pinned_for_other_machines(file, pins),
        });
        selection
    }

    /// Whether a name belongs to a pinned plugin that isn't installed. No other plugin may stand in for it.
    pub(crate) fn awaits(&self, kind: ExportKind, name: &str) -> bool {
        self.missing.iter().any(|pin| pin == name)
            || self.awaited.iter().any(|export| export.kind == kind && export.name == name)
    }
}

/// Returns the file with the content that the pin `name` asks for.
fn find<'a>(name: &str, pin: &PluginPin, plugins: &[&'a InspectedPlugin]) -> Option<&'a InspectedPlugin> {
    let (named, others): (Vec<_>, Vec<_>) = plugins.iter().partition(|plugin| plugin.manifest.has_name(name));

    // Files that lack the name come last, so that they rarely have to be hashed.
    for candidates in [named, others] {
        for hash in &pin.sha256 {
            let has_hash = |plugin: &&InspectedPlugin| plugin.content_hash().ok() == Some(*hash);
            if let Some(plugin) = candidates.iter().copied().find(has_hash) {
                return Some(plugin);
            }
        }
    }
    None
}

/// Whether a file is a pinned plugin's build for another platform. One directory can hold a whole release.
fn is_pinned_for_other_machines(file: &PluginFile, pins: &PluginsConfig) -> bool {
    let is_foreign =
        file.result.as_ref().is_err_and(|rejected| matches!(rejected.reason, RejectReason::OtherTarget(_)));

    // A pin with a single hash asks for that very file, so the user needs to hear that it can't run here.
    let mut lists = pins.values().filter(|pin| pin.sha256.len() > 1);

    is_foreign && lists.any(|pin| hash_file(&file.path).is_ok_and(|hash| pin.sha256.contains(&hash)))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;

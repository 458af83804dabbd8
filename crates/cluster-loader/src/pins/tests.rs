mod replacement;

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, symlink},
};

use cluster_sdk::abi::handshake::TARGET;
use rustix::fs::{CWD, FileType, mknodat};
use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::{
    registry::{LookupErrorCause, PluginRegistry},
    scan::PluginFile,
    test_plugin::{self, protected_directory, write},
};

const FILE: &str = "libplugin_faulty.so";

/// A directory with one plugin file in `plugins/`.
struct Fixture(TempDir);

impl Fixture {
    fn new() -> Self {
        let fixture = Self(protected_directory());
        fs::create_dir(fixture.path("plugins")).unwrap();
        fs::set_permissions(fixture.path("plugins"), Permissions::from_mode(0o755)).unwrap();
        fixture.install("one");
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn file(&self) -> PathBuf {
        self.path("plugins").join(FILE)
    }

    /// Replaces the plugin file with a working plugin that ends with `mark`.
    fn install(&self, mark: &str) -> ContentHash {
        write(&self.path("new"), &plugin(mark));
        fs::rename(self.path("new"), self.file()).unwrap();
        ContentHash::of_bytes(&plugin(mark))
    }

    /// Adds a version or a manifest next to the plugin file, as `plugins install` does.
    fn add_version(&self, bytes: &[u8]) -> ContentHash {
        let hash = ContentHash::of_bytes(bytes);
        write(&self.version(hash), bytes);
        hash
    }

    fn version(&self, hash: ContentHash) -> PathBuf {
        self.file().with_added_extension(hash.to_string())
    }

    /// Returns the plugins with `[plugins.fixed]` pinned to this hash.
    fn pinned(&self, hash: ContentHash) -> PluginRegistry {
        let mut registry = PluginRegistry::scan(&self.path("plugins"));
        registry.apply_config(
            &serde_json::from_value(json!({ "fixed": { "sha256": hash.to_string() } })).unwrap(),
        );
        registry
    }
}

/// Returns the hash of the plugin with the strategy `fixed`, or why there is none.
fn selected(registry: &PluginRegistry) -> Result<ContentHash, LookupErrorCause> {
    match registry.find(ExportKind::Strategy, "fixed").map_err(|error| error.cause)? {
        crate::Source::File(plugin) => Ok(plugin.content.unwrap()),
        crate::Source::Builtin(_) => panic!("there is no such built-in strategy"),
    }
}

fn manifest(target: &str, hash: ContentHash) -> Vec<u8> {
    format!("targets.{target} = {{ file = 'a.so', sha256 = '{hash}' }}").into()
}

fn plugin(mark: &str) -> Vec<u8> {
    [&test_plugin::plugin(), mark.as_bytes()].concat()
}

/// Returns a plugin with another name, and with these exports.
fn other_plugin(exports: &str) -> Vec<u8> {
    let renamed = test_plugin::with_handshake(&plugin(""), test_plugin::NAME, b"second");
    test_plugin::with_exports(&renamed, exports)
}

#[test]
fn without_a_pin_only_the_plugin_file_counts_and_nothing_is_hashed() {
    let fixture = Fixture::new();
    fixture.add_version(&plugin("two"));

    let registry = PluginRegistry::scan(&fixture.path("plugins"));
    let [PluginFile { result: Ok(found), .. }] = registry.files() else { panic!("{registry:?}") };
    assert_eq!((&found.path, found.content), (&fixture.file(), None));
}

#[test]
fn a_pin_selects_one_version_and_the_others_raise_no_alarm() {
    let fixture = Fixture::new();
    let versions = ["one", "two"].map(|mark| fixture.add_version(&plugin(mark)));

    for hash in versions {
        let of_manifest = fixture.add_version(&manifest(TARGET, hash));
        for pin in [hash, of_manifest] {
            let registry = fixture.pinned(pin);
            assert_eq!(selected(&registry), Ok(hash));
            assert_eq!(registry.files().len(), 1);
        }
    }
}

#[test]
fn the_name_of_a_version_proves_nothing() {
    let fixture = Fixture::new();
    let one = fixture.install("one");
    let two = ContentHash::of_bytes(&plugin("two"));

    for content in [plugin("three"), manifest(TARGET, one)] {
        write(&fixture.version(two), &content);
        assert_eq!(selected(&fixture.pinned(two)), Err(LookupErrorCause::NotInstalled));
    }

    fs::remove_file(fixture.version(two)).unwrap();
    mknodat(CWD, fixture.version(two), FileType::Fifo, 0o644.into(), 0).unwrap();
    assert_eq!(selected(&fixture.pinned(two)), Err(LookupErrorCause::NotInstalled));
}

#[test]
fn a_release_for_other_platforms_is_not_installed() {
    let fixture = Fixture::new();
    let pin = fixture.add_version(&manifest("another-target", fixture.install("one")));

    let registry = fixture.pinned(pin);
    assert_eq!(registry.missing_pins(), ["fixed"]);
}

#[test]
fn a_pin_affects_no_other_plugin() {
    let fixture = Fixture::new();
    let other = fixture.path("plugins/other.so");

    for pin in [fixture.install("one"), ContentHash::of_bytes(b"the next version")] {
        write(&other, &other_plugin("s:other"));
        let unpinned = PluginRegistry::scan(&fixture.path("plugins"));
        assert_eq!(
            fixture.pinned(pin).find(ExportKind::Strategy, "other").unwrap().code_id(),
            unpinned.find(ExportKind::Strategy, "other").unwrap().code_id(),
            "adding a pin must not restart another strategy"
        );

        fs::set_permissions(&other, Permissions::from_mode(0o666)).unwrap();
        for name in ["other", "mistyped"] {
            let error = fixture.pinned(pin).find(ExportKind::Strategy, name).unwrap_err();
            test_plugin::assert_matches!(error.cause, LookupErrorCause::Unknown { .. });
        }
    }
}

#[test]
fn a_hash_replaces_the_rules_for_owner_and_mode() {
    let fixture = Fixture::new();
    let hash = fixture.install("one");
    fs::set_permissions(fixture.file(), Permissions::from_mode(0o666)).unwrap();
    fs::set_permissions(fixture.path("plugins"), Permissions::from_mode(0o2777)).unwrap();
    fs::rename(fixture.file(), fixture.path("elsewhere")).unwrap();
    symlink(fixture.path("elsewhere"), fixture.file()).unwrap();
    assert_eq!(selected(&fixture.pinned(hash)), Ok(hash));

    fs::write(fixture.file(), plugin("two")).unwrap();
    assert_eq!(selected(&fixture.pinned(hash)), Err(LookupErrorCause::NotInstalled));
}

#[test]
fn no_unpinned_file_supplies_a_name_of_a_pinned_plugin() {
    // The second set of flags says that the file is one of ours.
    for flags in [1_u32, 3] {
        let fixture = Fixture::new();
        let other = other_plugin("s:breaks s:other");
        let other = test_plugin::with_handshake(&other, test_plugin::FLAGS, &flags.to_le_bytes());
        write(&fixture.path("plugins/other.so"), &other);

        let installed = fixture.pinned(fixture.install("one"));
        let missing = fixture.pinned(ContentHash::of_bytes(b"the next version"));
        for name in ["fixed", "breaks"] {
            assert_eq!(installed.find(ExportKind::Strategy, name).unwrap().path(), Some(&*fixture.file()));
            assert_eq!(
                missing.find(ExportKind::Strategy, name).unwrap_err().cause,
                LookupErrorCause::NotInstalled
            );
        }
        for registry in [installed, missing] {
            registry.find(ExportKind::Strategy, "other").unwrap();
        }
    }
}

#[test]
fn a_pin_with_the_hash_of_another_plugin_allows_no_version() {
    let fixture = Fixture::new();
    let other = other_plugin("s:other");
    write(&fixture.path("plugins/other.so"), &other);

    let registry = fixture.pinned(ContentHash::of_bytes(&other));
    assert_eq!(selected(&registry), Err(LookupErrorCause::NotInstalled));
}

mod replacement;

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, symlink},
};

use cluster_sdk::{ExportKind, abi::handshake::TARGET};
use rustix::fs::{CWD, FileType, mknodat};
use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::{
    registry::{LookupErrorCause, PluginRegistry},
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
        let mut registry =
            PluginRegistry::scan(&self.path("plugins")).with_shipped_list(&self.path("shipped.sha256"));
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

#[test]
fn without_a_pin_only_the_plugin_file_counts_and_nothing_is_hashed() {
    let fixture = Fixture::new();
    fixture.add_version(&plugin("two"));

    let registry = PluginRegistry::scan(&fixture.path("plugins"));
    let [PluginFile { result: Ok(found), .. }] = registry.files() else { panic!("{registry:?}") };
    assert_eq!((&found.path, found.content, found.trust), (&fixture.file(), None, TrustLevel::Unpinned));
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
fn a_missing_plugin_may_have_any_name_except_that_of_a_file_without_a_pin() {
    let fixture = Fixture::new();
    write(&fixture.path("plugins/other.so"), &test_plugin::with_exports(&plugin("other"), "s:other"));
    let registry = fixture.pinned(ContentHash::of_bytes(b"the next version"));
    let error = |name| registry.find(ExportKind::Strategy, name).unwrap_err();

    for name in ["fixed", "breaks", "new_in_the_next_version"] {
        assert_eq!(error(name).cause, LookupErrorCause::NotInstalled);
    }
    assert!(error("other").message.contains("other.so is not loaded: not pinned"));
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
fn a_shipped_plugin_needs_no_pin_if_only_the_owner_can_write_the_list() {
    let fixture = Fixture::new();
    let list = fixture.path("shipped.sha256");
    fs::write(&list, format!("{}  libplugin_faulty.so\n", fixture.install("shipped"))).unwrap();

    for (mark, mode, expected) in
        [("shipped", 0o644, true), ("shipped", 0o666, false), ("foreign", 0o644, false)]
    {
        fixture.install(mark);
        fs::set_permissions(&list, Permissions::from_mode(mode)).unwrap();
        let registry = fixture.pinned(ContentHash::of_bytes(b"another plugin"));
        assert_eq!(registry.sources().count() == 1, expected, "{mark} {mode:o}");
    }
}

#[test]
fn a_shipped_plugin_never_stands_in_for_a_pinned_one_of_the_same_name() {
    let fixture = Fixture::new();
    write(&fixture.path("shipped.sha256"), format!("{}  plugin\n", fixture.install("shipped")).as_bytes());
    let theirs = ContentHash::of_bytes(&plugin("theirs"));
    assert_eq!(selected(&fixture.pinned(theirs)), Err(LookupErrorCause::NotInstalled));

    fixture.add_version(&plugin("theirs"));
    assert_eq!(selected(&fixture.pinned(theirs)), Ok(theirs));
}

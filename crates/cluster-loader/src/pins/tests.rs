mod replacement;

use std::fs;

use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::{
    inspect::ContentHash,
    registry::{LookupErrorCause, PluginRegistry},
    test_plugin::{self, scratch_directory, write},
};

const FILE: &str = "libplugin_faulty.so";

/// A directory with one plugin file in `plugins/`.
struct Fixture(TempDir);

impl Fixture {
    fn new() -> Self {
        let fixture = Self(scratch_directory());
        fs::create_dir(fixture.path("plugins")).unwrap();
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

    /// Adds another file next to the plugin file.
    fn add(&self, name: &str, bytes: &[u8]) -> ContentHash {
        write(&self.path("plugins").join(name), bytes);
        ContentHash::of_bytes(bytes)
    }

    /// Returns the plugins with `[plugins.fixed]` pinned to this hash.
    fn pinned(&self, hash: ContentHash) -> PluginRegistry {
        self.pinned_as("fixed", &[hash])
    }

    fn pinned_as(&self, name: &str, hashes: &[ContentHash]) -> PluginRegistry {
        let hashes: Vec<_> = hashes.iter().map(ToString::to_string).collect();
        let mut registry = PluginRegistry::scan(&self.path("plugins"));
        registry.apply_config(&serde_json::from_value(json!({ name: { "sha256": hashes } })).unwrap());
        registry
    }
}

/// Returns the hash of the plugin with the strategy `fixed`, or why there is none.
fn selected(registry: &PluginRegistry) -> Result<ContentHash, LookupErrorCause> {
    match registry.find(ExportKind::Strategy, "fixed").map_err(|error| error.cause)? {
        crate::Source::File(plugin) => Ok(plugin.content_hash().unwrap()),
        crate::Source::Builtin(_) => panic!("there is no such built-in strategy"),
    }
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
fn a_pin_selects_one_version_and_the_others_raise_no_alarm() {
    let fixture = Fixture::new();
    let versions = [fixture.install("one"), fixture.add("two.so", &plugin("two"))];

    for hash in versions {
        let registry = fixture.pinned(hash);
        assert_eq!(selected(&registry), Ok(hash));
        assert_eq!(registry.files().len(), 1);
    }
}

#[test]
fn the_first_hash_in_a_list_that_matches_a_file_is_used() {
    let fixture = Fixture::new();
    let one = fixture.install("one");
    let two = fixture.add("two.so", &plugin("two"));
    let absent = ContentHash::of_bytes(b"not here");

    assert_eq!(selected(&fixture.pinned_as("fixed", &[absent, two, one])), Ok(two));
    assert_eq!(selected(&fixture.pinned_as("fixed", &[one, two])), Ok(one));
    serde_json::from_value::<PluginPin>(json!({ "sha256": [] })).unwrap_err();
}

#[test]
fn no_other_version_takes_over_from_a_damaged_file_until_the_pin_changes() {
    let fixture = Fixture::new();
    let one = fixture.install("one");
    let two = fixture.add("two.so", &plugin("two"));
    let mut registry = fixture.pinned_as("fixed", &[two, one]);
    let pins = registry.config().clone();
    fixture.add("two.so", &plugin("two")[..8000]);

    for _reload in 0..2 {
        registry = registry.rescan();
        registry.apply_config(&pins);
        assert_eq!(selected(&registry), Err(LookupErrorCause::Rejected));
    }

    registry.apply_config(fixture.pinned(one).config());
    assert_eq!(selected(&registry), Ok(one));
}

#[test]
fn a_listed_file_for_another_platform_raises_no_alarm() {
    let fixture = Fixture::new();
    let ours = fixture.install("one");
    let target = test_plugin::padded("riscv64gc-unknown-linux-gnu", 64);
    let theirs =
        fixture.add("riscv.so", &test_plugin::with_handshake(&plugin(""), test_plugin::TARGET, &target));

    let registry = fixture.pinned_as("fixed", &[theirs, ours]);
    assert_eq!((selected(&registry), registry.files().len()), (Ok(ours), 1));

    let error = fixture.pinned(theirs).find(ExportKind::Strategy, "fixed").unwrap_err();
    assert!(error.message.contains("riscv.so is not loaded: built for riscv64gc"), "{error}");
}

#[test]
fn a_pin_is_stray_if_no_topology_uses_its_name_and_no_file_has_it() {
    let fixture = Fixture::new();
    let next = ContentHash::of_bytes(b"the next version");
    let is_stray = |name, used: &[&str]| !fixture.pinned_as(name, &[next]).stray_pins(used).is_empty();

    assert!(is_stray("fixd", &["fixed"]));
    assert!(!is_stray("fixed", &[]));
    assert!(!is_stray("awaited", &["awaited"]));
}

#[test]
fn a_pin_affects_no_other_plugin() {
    let fixture = Fixture::new();
    let other = fixture.path("plugins/other.so");

    for pin in [fixture.install("one"), ContentHash::of_bytes(b"the next version")] {
        write(&other, &other_plugin("s:other"));
        let unpinned = PluginRegistry::scan(&fixture.path("plugins"));
        assert_eq!(
            fixture.pinned(pin).find(ExportKind::Strategy, "other").unwrap().code_id().unwrap(),
            unpinned.find(ExportKind::Strategy, "other").unwrap().code_id().unwrap(),
            "adding a pin must not restart another strategy"
        );

        let error = fixture.pinned(pin).find(ExportKind::Strategy, "mistyped").unwrap_err();
        test_plugin::assert_matches!(error.cause, LookupErrorCause::Unknown { .. });
    }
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

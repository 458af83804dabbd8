mod minisign;
mod replacement;

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, symlink},
};

use rustix::fs::{CWD, FileType, mknodat};
use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::{
    inspect::{ContentHash, inspect_and_hash},
    registry::PluginRegistry,
    scan::PluginFile,
    test_plugin::{self, protected_directory, write},
};

const FILE: &str = "libplugin_faulty.so";
const NOT_APPROVED: &str = "DIR/plugins/libplugin_faulty.so: not approved yet: its content is not in the lock file; \
                            if you trust it, run cluster-host plugins lock --add --plugins DIR/plugins --output \
                            DIR/plugins.lock";

/// A directory with a lock file, and with one plugin file in `plugins/`.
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
        inspect_and_hash(&self.file()).unwrap().content.unwrap()
    }

    /// Writes a lock file with these contents, the newest first.
    fn lock(&self, contents: &[ContentHash]) {
        let mut lock = LockFile::new(&[inspect_and_hash(&self.file()).unwrap()]);
        let entry = lock.plugins.pop().unwrap();
        lock.plugins =
            contents.iter().map(|sha256| LockedPlugin { sha256: *sha256, ..entry.clone() }).collect();
        write(&self.path("plugins.lock"), lock.render().unwrap().as_bytes());
    }

    fn config(&self, lock: Option<&str>, trusted_keys: &[&str]) -> PluginsConfig {
        let config = json!({ "lock": lock.map(|name| self.path(name)), "trusted_keys": trusted_keys });
        serde_json::from_value(config).unwrap()
    }

    fn registry(&self, config: &PluginsConfig) -> Result<PluginRegistry, TrustError> {
        let mut registry = PluginRegistry::scan(&self.path("plugins"));
        registry.apply_config(config).map(|()| registry)
    }

    /// Returns the trust level of the plugin file, or why it is not loaded.
    fn trust(&self, lock: Option<&str>, trusted_keys: &[&str]) -> String {
        let text = match self.registry(&self.config(lock, trusted_keys)) {
            Err(error) => error.to_string(),
            Ok(registry) => match registry.files() {
                [PluginFile { result: Ok(plugin), .. }] => plugin.trust.to_string(),
                [PluginFile { result: Err(rejected), .. }] => rejected.to_string(),
                files => panic!("{files:?}"),
            },
        };
        assert!(!text.contains('\n'), "{text}");
        text.replace(self.0.path().to_str().unwrap(), "DIR")
    }
}

fn plugin(mark: &str) -> Vec<u8> {
    [&test_plugin::plugin(), mark.as_bytes()].concat()
}

#[test]
fn without_a_config_files_are_neither_verified_nor_hashed() {
    let fixture = Fixture::new();
    assert_eq!(fixture.trust(None, &[]), "unverified");
    let registry = fixture.registry(&PluginsConfig::default()).unwrap();
    assert_eq!(registry.files()[0].result.as_ref().unwrap().content, None);
}

#[test]
fn loads_only_the_contents_in_the_lock_file() {
    let fixture = Fixture::new();
    write(&fixture.path("plugins.lock"), b"format = 1\n");
    assert_eq!(fixture.trust(Some("plugins.lock"), &[]), NOT_APPROVED);
    let (one, two) = (fixture.install("one"), fixture.install("two"));
    assert_ne!(one, two);
    fixture.lock(&[two, one]);
    for mark in ["one", "two"] {
        fixture.install(mark);
        assert_eq!(fixture.trust(Some("plugins.lock"), &[]), "locked", "{mark}");
    }
    fixture.install("three");
    assert_eq!(fixture.trust(Some("plugins.lock"), &[]), NOT_APPROVED);
}

#[test]
fn a_hash_replaces_the_rules_for_owner_and_mode() {
    let fixture = Fixture::new();
    let hash = fixture.install("one");
    fixture.lock(&[hash]);
    fs::set_permissions(fixture.file(), Permissions::from_mode(0o666)).unwrap();
    fs::set_permissions(fixture.path("plugins"), Permissions::from_mode(0o2777)).unwrap();
    fs::rename(fixture.file(), fixture.path("elsewhere")).unwrap();
    symlink(fixture.path("elsewhere"), fixture.file()).unwrap();
    assert_eq!(fixture.trust(Some("plugins.lock"), &[]), "locked");
    let pinned = serde_json::from_value(json!({ "sha256": [hash] })).unwrap();
    assert_eq!(
        fixture.registry(&pinned).unwrap().verify(&fixture.file()).unwrap().trust.to_string(),
        "pinned"
    );
    fs::write(fixture.file(), plugin("two")).unwrap();
    assert!(fixture.registry(&pinned).unwrap().files()[0].result.is_err());
}

#[test]
fn a_shipped_plugin_needs_no_approval_if_only_the_owner_can_write_the_list() {
    let fixture = Fixture::new();
    fixture.lock(&[fixture.install("before the upgrade")]);
    let (list, key) =
        (fixture.path("shipped.sha256"), "RWQf6LRCGA9i53mlYecO4IzT51TGPpvWucNSCh1CBM0QTaLn73Y7GFO3");
    fs::write(&list, format!("{}  libplugin_faulty.so\n", fixture.install("shipped"))).unwrap();
    for (mark, mode, expected) in
        [("shipped", 0o644, true), ("shipped", 0o666, false), ("foreign", 0o644, false)]
    {
        fixture.install(mark);
        fs::set_permissions(&list, Permissions::from_mode(mode)).unwrap();
        for config in [fixture.config(Some("plugins.lock"), &[]), fixture.config(None, &[key])] {
            let mut registry = PluginRegistry::scan(&fixture.path("plugins")).with_shipped_list(&list);
            registry.apply_config(&config).unwrap();
            assert_eq!(registry.files()[0].result.is_ok(), expected, "{mark} {mode:o}");
        }
    }
}

#[test]
fn the_lock_file_must_be_protected() {
    let fixture = Fixture::new();
    fixture.lock(&[fixture.install("one")]);
    let lock = fixture.path("plugins.lock");
    fs::set_permissions(&lock, Permissions::from_mode(0o666)).unwrap();
    assert_eq!(
        fixture.trust(Some("plugins.lock"), &[]),
        "the lock file DIR/plugins.lock: world-writable (mode 0666); run chmod go-w DIR/plugins.lock"
    );
    fs::set_permissions(&lock, Permissions::from_mode(0o644)).unwrap();
    symlink(&lock, fixture.path("link.lock")).unwrap();
    assert_eq!(fixture.trust(Some("link.lock"), &[]), "locked");
    assert_eq!(
        fixture.trust(Some("missing.lock"), &[]),
        "the lock file DIR/missing.lock cannot be read: No such file or directory (os error 2)"
    );
    mknodat(CWD, fixture.path("fifo"), FileType::Fifo, 0o644.into(), 0).unwrap();
    let rejected = fixture.trust(Some("fifo"), &[]);
    assert!(rejected.starts_with("the lock file DIR/fifo: a FIFO, not a regular file"), "{rejected}");
}

#[test]
fn a_registry_has_no_files_if_the_lock_file_cannot_be_used() {
    let fixture = Fixture::new();
    let mut registry = fixture.registry(&PluginsConfig::default()).unwrap();
    assert_eq!(registry.files().len(), 1);
    registry.apply_config(&fixture.config(Some("missing.lock"), &[])).unwrap_err();
    assert_eq!(registry.files().len(), 0);
}

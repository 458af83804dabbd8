//! Plugin files that are replaced or changed between the check and the loading.

use std::{fs::File, os::unix::fs::FileExt as _, thread};

use super::*;
use crate::{
    error::LoadError,
    loader::{self, load},
    source::Source,
    test_plugin::content,
};

/// Returns a registry that pins the content with the mark `one`.
fn pinned_registry(fixture: &Fixture) -> (PluginRegistry, ContentHash) {
    let one = fixture.install("one");
    (fixture.pinned(one), one)
}

#[test]
fn opens_only_the_pinned_content() {
    let fixture = Fixture::new();
    let (registry, one) = pinned_registry(&fixture);
    let plugin_file = registry.files()[0].result.as_ref().unwrap();
    fixture.install("two");
    assert!(matches!(loader::shared_copy::open(plugin_file), Err(LoadError::Changed(_))));
    fixture.install("one");
    let opened = loader::shared_copy::open(plugin_file).unwrap();
    fs::write(fixture.file(), plugin("two")).unwrap();
    assert_eq!(plugin_file.content_hash().unwrap(), one);
    assert!(content(&opened) == plugin("one"));
}

#[test]
#[ignore = "make lab SUITE=soak"]
fn soak_opens_only_the_pinned_content_while_the_file_changes() {
    let fixture = Fixture::new();
    let (registry, _) = pinned_registry(&fixture);
    let plugin_file = registry.files()[0].result.as_ref().unwrap();
    let expected = plugin("one");
    thread::scope(|scope| {
        let changing = scope.spawn(|| change_file(&fixture, 10_000));
        while !changing.is_finished() {
            match loader::shared_copy::open(plugin_file) {
                Ok(file) => assert!(content(&file) == expected),
                Err(LoadError::Changed(_) | LoadError::Rejected(_)) => {}
                Err(error) => panic!("{error}"),
            }
        }
    });
}

/// Replaces the plugin file again and again, and writes to it in between.
fn change_file(fixture: &Fixture, times: usize) {
    let (new, bytes) = (fixture.path("new"), plugin("one"));
    let files = ["first", "second"].map(|name| fixture.path(name));
    for file in &files {
        write(file, &bytes);
    }
    for file in files.iter().cycle().take(times) {
        fs::hard_link(file, &new).unwrap();
        fs::rename(&new, fixture.file()).unwrap();
        let opened = File::options().write(true).open(file).unwrap();
        for mark in ["two", "one"].iter().cycle().take(100) {
            opened.write_all_at(mark.as_bytes(), bytes.len() as u64 - 3).unwrap();
        }
    }
}

#[test]
fn loads_the_sealed_copy_once() {
    let fixture = Fixture::new();
    // Other tests of this process must not load the same content.
    let registry = fixture.pinned(fixture.install(&format!("sealed {}", std::process::id())));
    let mappings = |path: &str| {
        let maps = fs::read_to_string("/proc/self/maps").unwrap();
        maps.lines().filter(|line| line.contains(path)).count()
    };
    let sealed_copies = || mappings("/memfd:cluster-host-plugin");
    let before = sealed_copies();
    let source: Source<'_> = registry.find(ExportKind::Strategy, "fixed").unwrap();
    assert!(!load(source).unwrap().describe().unwrap().is_empty());
    let loaded = sealed_copies();
    assert!(loaded > before);
    assert_eq!(mappings(fixture.file().to_str().unwrap()), 0);
    fs::remove_file(fixture.file()).unwrap();
    assert!(!load(source).unwrap().describe().unwrap().is_empty());
    assert_eq!(sealed_copies(), loaded);
}

use std::fs;

use cluster_sdk::ExportKind;

use super::*;
use crate::{
    inspect,
    registry::PluginRegistry,
    test_plugin::{self as test, plugin, scratch_directory, with_exports, with_handshake, write},
};

/// Returns how many parts of a file are mapped into this process.
#[cfg(target_os = "linux")]
fn mappings(path: &Path) -> usize {
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    maps.lines().filter(|line| line.ends_with(path.to_str().unwrap())).count()
}

#[test]
#[cfg(target_os = "linux")]
fn loads_each_file_once() {
    let directory = scratch_directory();
    let (one, two) = (directory.path().join("one.so"), directory.path().join("two.so"));
    // Other tests of this process must not load the same content.
    write(&one, &with_exports(&plugin(), "s:one s:loaded_once"));
    write(&two, &with_exports(&plugin(), "s:two s:loaded_once"));
    let registry = PluginRegistry::scan(directory.path());
    let load = |name| load(registry.find(ExportKind::Strategy, name).unwrap()).unwrap();
    let is_loaded = |name| match registry.find(ExportKind::Strategy, name).unwrap() {
        Source::File(file) => loaded_plugins().contains_key(&file.content_hash().unwrap()),
        Source::Builtin(_) => unreachable!(),
    };
    for name in ["one", "two"] {
        assert!(!is_loaded(name), "a scan loads nothing");
        assert!(!load(name).describe().unwrap().is_empty());
    }
    assert_eq!((mappings(&one), mappings(&two)), (0, 0), "only copies are mapped");
    fs::remove_file(&one).unwrap();
    load("one");
}

#[test]
fn loads_the_checked_content_from_a_private_copy_and_removes_the_copy() {
    let directory = scratch_directory();
    let path = directory.path().join("a.dylib");
    write(&path, &plugin());
    let (file, checked) = inspect::open_sealed_copy(&path).unwrap();
    write(&path, b"changed after the check");
    let entry = find_entry(open_copy(&file, &checked).unwrap(), &checked).unwrap();
    let exports = LoadedPlugin::from_entry(entry).unwrap().describe().unwrap();
    assert!(exports.iter().any(|export| export.name == "fixed"));
    #[cfg(target_os = "linux")]
    assert!(mappings("/plugin (deleted)".as_ref()) > 0);
}

#[test]
fn does_not_load_a_file_that_changed_after_the_scan() {
    let directory = scratch_directory();
    let (path, new) = (directory.path().join("a.so"), directory.path().join("new"));
    write(&path, &with_exports(&plugin(), "s:one"));
    let registry = PluginRegistry::scan(directory.path());
    let source = registry.find(ExportKind::Strategy, "one").unwrap();
    write(&new, &plugin());
    fs::rename(&new, &path).unwrap();
    assert!(matches!(load(source), Err(LoadError::Changed(changed)) if changed == path));
    fs::remove_file(&path).unwrap();
    assert!(matches!(load(source), Err(LoadError::Rejected(_))));
}

#[test]
fn does_not_load_a_plugin_whose_panics_abort() {
    let directory = scratch_directory();
    let path = directory.path().join("a.so");
    write(&path, &with_handshake(&plugin(), test::FLAGS, &0_u32.to_le_bytes()));
    let registry = PluginRegistry::scan(directory.path());
    let error = load(registry.find(ExportKind::Strategy, "fixed").unwrap()).unwrap_err();
    let LoadError::Rejected(rejected) = error else { panic!("{error}") };
    test::assert_matches!(rejected.reason, RejectReason::PanicAborts);
    #[cfg(target_os = "linux")]
    assert_eq!(mappings(&path), 0);
}

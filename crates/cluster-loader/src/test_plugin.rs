//! A real plugin file for tests, and modified copies of it.
#![cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "the tests of ELF files need Linux"))]

use std::{
    env::consts::DLL_SUFFIX,
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::Path,
    sync::OnceLock,
};

use cluster_sdk::abi::handshake::{HANDSHAKE_BYTES, MAGIC};
use tempfile::TempDir;

/// Offsets of the fields of a handshake.
pub(crate) const ABI_MAJOR: usize = 20;
pub(crate) const ABI_MINOR: usize = 24;
pub(crate) const INTERFACE: usize = 28;
pub(crate) const FLAGS: usize = 32;
pub(crate) const FEATURES_NEEDED: usize = 36;
pub(crate) const CPU_FEATURES: usize = 40;
pub(crate) const TARGET: usize = 120;
pub(crate) const NAME: usize = 184;
pub(crate) const EXPORTS: usize = 328;

/// Asserts that a value matches a pattern, and shows the value if it doesn't.
macro_rules! assert_matches {
    ($value:expr, $pattern:pat $(if $guard:expr)?) => {
        match $value {
            $pattern $(if $guard)? => {}
            other => panic!("{other:?} doesn't match {}", stringify!($pattern $(if $guard)?)),
        }
    };
}
pub(crate) use assert_matches;

/// Returns the file of `plugin-faulty`, which Cargo puts next to the test executable because it is a
/// dev-dependency.
pub(crate) fn plugin() -> Vec<u8> {
    let path = std::env::current_exe().unwrap().with_file_name(format!("libplugin_faulty{DLL_SUFFIX}"));
    fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

pub(crate) fn scratch_directory() -> TempDir {
    tempfile::tempdir().unwrap()
}

pub(crate) fn write(path: &Path, bytes: &[u8]) {
    fs::write(path, bytes).unwrap();
}

/// Returns all of an open file, whatever its position is.
pub(crate) fn content(file: &File) -> Vec<u8> {
    let mut content = vec![0; file.metadata().unwrap().len().try_into().unwrap()];
    file.read_exact_at(&mut content, 0).unwrap();
    content
}

/// Returns the plugin with other bytes at a position.
pub(crate) fn patched(plugin: &[u8], position: usize, bytes: &[u8]) -> Vec<u8> {
    let mut patched = plugin.to_vec();
    patched[position..position + bytes.len()].copy_from_slice(bytes);
    patched
}

/// Returns the plugin with other bytes in its handshake.
pub(crate) fn with_handshake(plugin: &[u8], offset: usize, bytes: &[u8]) -> Vec<u8> {
    static HANDSHAKE: OnceLock<usize> = OnceLock::new();
    let handshake = HANDSHAKE.get_or_init(|| {
        // Code that compares magic numbers contains one too, but without the size behind it.
        let size = u32::try_from(HANDSHAKE_BYTES).unwrap().to_le_bytes();
        let start = [MAGIC.as_slice(), &size].concat();
        (0..plugin.len()).step_by(8).find(|position| plugin[*position..].starts_with(&start)).unwrap()
    });
    patched(plugin, handshake + offset, bytes)
}

/// Returns the plugin with another list of exports, such as `s:gossip c:erlang`.
pub(crate) fn with_exports(plugin: &[u8], exports: &str) -> Vec<u8> {
    with_handshake(plugin, EXPORTS, &padded(exports, HANDSHAKE_BYTES - EXPORTS))
}

/// Returns a string padded with NUL bytes.
pub(crate) fn padded(text: &str, length: usize) -> Vec<u8> {
    let mut bytes = text.as_bytes().to_vec();
    bytes.resize(length, 0);
    bytes
}

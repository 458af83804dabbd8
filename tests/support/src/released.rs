//! Recordings of the releases, in `tests/released/`.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Returns the path of a recording.
#[must_use]
pub fn released_path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../released").join(file)
}

/// Returns the text of a recording.
///
/// # Panics
/// If the file cannot be read.
#[must_use]
pub fn read_released(file: &str) -> String {
    fs::read_to_string(released_path(file)).unwrap_or_else(|error| panic!("cannot read {file}: {error}"))
}

/// Compares bytes with the line `NAME HEX` of `datagrams.txt`.
///
/// # Panics
/// If they differ, or if the name has no line.
#[track_caller]
pub fn check_released_bytes(name: &str, bytes: &[u8]) {
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let lines = read_released("datagrams.txt");
    match lines.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')) {
        Some(released) => assert_eq!(hex, released, "{name} has changed; see tests/released/README.md"),
        None => panic!("add this line to tests/released/datagrams.txt: {name} {hex}"),
    }
}

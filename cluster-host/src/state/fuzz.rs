//! The entry point for `make fuzz`.

use std::{env, fs};

use super::{
    directory::StateDirectory,
    load::load,
    record::{self, StoreKey},
};

const EVENTS_MAX: usize = 4;

/// Loads a state directory with two generations. In the input, a zero byte separates the files.
#[expect(clippy::expect_used, reason = "a panic reports the failure to the fuzzer")]
pub fn state(input: &[u8]) {
    let directory = StateDirectory::lock(&env::temp_dir().join("fuzz-state")).expect("a usable directory");
    let mut contents = input.split(|byte| *byte == 0);
    for path in [directory.snapshot(1), directory.journal(1), directory.journal(2), directory.snapshot(2)] {
        drop(fs::remove_file(&path));
        if let Some(content) = contents.next() {
            fs::write(path, with_checksums(content)).expect("a writable file");
        }
    }
    let key = StoreKey { cluster: "shop".to_owned(), node: "me@127.0.0.1".parse().ok(), boot_id: None };
    let Ok(loaded) = load(&directory, &key, EVENTS_MAX) else { return };
    for member in loaded.snapshot.members.values() {
        record::write(&mut Vec::new(), &**member).expect("a restored member can be saved again");
    }
}

/// Adds the correct checksum to each line that starts with `{`.
fn with_checksums(content: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    for line in content.split_inclusive(|byte| *byte == b'\n') {
        if line.starts_with(b"{") {
            let checksum = crc32fast::hash(line.strip_suffix(b"\n").unwrap_or(line));
            file.extend_from_slice(format!("{checksum:08x} ").as_bytes());
        }
        file.extend_from_slice(line);
    }
    file
}

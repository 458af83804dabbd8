//! The entry point for `make fuzz`.

use std::{
    env,
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt as _,
};

use super::{
    load::RestoredState,
    record::{self, StoreKey},
};

/// Loads a state directory whose journal is the input.
#[expect(clippy::expect_used, reason = "a panic reports the failure to the fuzzer")]
pub fn state(input: &[u8]) {
    let directory = env::temp_dir().join("fuzz-state");
    DirBuilder::new().recursive(true).mode(0o700).create(&directory).expect("a usable directory");
    fs::write(directory.join("journal"), with_checksums(input)).expect("a writable file");

    let key = StoreKey { cluster: "shop".to_owned(), node: "me@127.0.0.1".parse().ok(), boot_id: None };
    let Ok(loaded) = RestoredState::open(&directory, key) else { return };
    for member in loaded.content.snapshot.members.values() {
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

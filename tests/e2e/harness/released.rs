//! The state directories that the releases' daemons have left, in `tests/released/state/`.

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt as _,
    path::Path,
};

use serde_json::Value;
use test_support::released_path;

/// The commits of the first release, and of 0.1.0, 0.2.0 and 0.3.0.
pub(crate) const RELEASES: [&str; 4] = ["f78d3c8e", "1bed7431", "f4635cc9", "0952e3c7"];
pub(crate) const LAST_RELEASE: &str = RELEASES[RELEASES.len() - 1];

/// Copies one of a release's recordings, as if it had been saved since this machine booted.
pub(crate) fn copy_state(release: &str, recording: &str, destination: &Path) {
    copy_directory(&released_path(&format!("state/{release}/{recording}")), destination);
}

fn copy_directory(source: &Path, destination: &Path) {
    DirBuilder::new().recursive(true).mode(0o700).create(destination).unwrap();
    for entry in fs::read_dir(source).unwrap().map(Result::unwrap) {
        let copy = destination.join(entry.file_name());
        if entry.path().is_dir() {
            copy_directory(&entry.path(), &copy);
            continue;
        }

        fs::write(&copy, fs::read(entry.path()).unwrap()).unwrap();
        if entry.file_name() == "journal" {
            set_boot_id(&copy, fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap().trim());
        }
    }
}

/// Makes a journal look as if it had been saved during another boot.
pub(crate) fn set_boot_id(journal: &Path, boot_id: &str) {
    edit_journal(journal, journal_header(journal)["boot_id"].as_str().unwrap(), boot_id);
}

/// Returns a journal's first line.
pub(crate) fn journal_header(journal: &Path) -> Value {
    let text = fs::read_to_string(journal).unwrap();
    let (_checksum, header) = text.lines().next().unwrap().split_once(' ').unwrap();

    serde_json::from_str(header).unwrap()
}

/// Replaces a text in a journal, and corrects the checksums of the lines that had it.
pub(crate) fn edit_journal(journal: &Path, old: &str, new: &str) {
    let mut lines = Vec::from_iter(fs::read_to_string(journal).unwrap().lines().map(str::to_owned));
    for line in lines.iter_mut().filter(|line| line.contains(old)) {
        let text = line.split_once(' ').unwrap().1.replace(old, new);
        *line = format!("{:08x} {text}", crc32fast::hash(text.as_bytes()));
    }
    fs::write(journal, lines.join("\n") + "\n").unwrap();
}

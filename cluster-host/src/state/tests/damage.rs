//! Incomplete and damaged files.

use std::fs;

use super::{
    super::{
        directory::StateDirectory,
        load::{self, LoadedState},
    },
    *,
};

/// The newest two generations of this history have events.
const REVISION: u64 = 29;

fn copy(from: &Path) -> tempfile::TempDir {
    let to = tempfile::tempdir().unwrap();
    for file in fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), to.path().join(file.file_name())).unwrap();
    }
    to
}

/// Returns the sorted names of the files.
fn files(directory: &Path, extension: &str) -> Vec<std::ffi::OsString> {
    let paths = fs::read_dir(directory).unwrap().map(|file| file.unwrap().path());
    let found = paths.filter(|path| path.extension().is_some_and(|found| found == extension));
    let mut names: Vec<_> = found.map(|path| path.file_name().unwrap().to_owned()).collect();
    names.sort();
    names
}

/// The journal is cut at each byte, as if the machine had stopped during a write. Only an incomplete first
/// line starts a new epoch: it was on disk before the snapshot.
#[test]
#[ignore = "make test-long"]
fn continues_after_an_incomplete_line() {
    let whole = tempfile::tempdir().unwrap();
    let epoch = write_history(whole.path(), REVISION);
    let name = files(whole.path(), "journal").pop().unwrap();
    let bytes = fs::read(whole.path().join(&name)).unwrap();
    let lines = |bytes: &[u8]| bytes.iter().filter(|byte| **byte == b'\n').count() as u64;
    let begin = REVISION + 1 - lines(&bytes);
    assert!(begin + 2 <= REVISION, "the newest journal has some events");
    for length in 0..bytes.len() {
        fs::write(whole.path().join(&name), &bytes[..length]).unwrap();
        let loaded = load(whole.path());
        let events = lines(&bytes[..length]).checked_sub(1);
        let revision = begin + events.unwrap_or(0);
        assert_eq!(epoch_of(&loaded), events.map(|_| epoch), "{length}");
        assert_eq!(loaded.snapshot.members, snapshot(revision).members, "{length}");
        if length % 97 == 0 {
            let directory = copy(whole.path());
            let opened = open(directory.path());
            let (epoch, begin, events) = (opened.epoch, begin, events.unwrap_or(0));
            check_restored(&opened, epoch, revision);
            let mut writer = writer(opened);
            publish(&mut writer, begin + events + 1..=begin + events + 3);
            close(writer);
            check_restored(&open(directory.path()), epoch, begin + events + 3);
        }
    }
}

/// One bit is changed at a time. Either nothing is lost, or a new epoch starts. No event of a known epoch
/// ever changes.
#[test]
#[ignore = "make test-long"]
fn detects_each_changed_bit() {
    let whole = tempfile::tempdir().unwrap();
    let epoch = write_history(whole.path(), REVISION);
    let journals = files(whole.path(), "journal");
    let (newest, older) = journals.split_last().unwrap();
    let others = [files(whole.path(), "snapshot"), older.to_vec()].concat();
    let strides = others.iter().map(|name| (name, 13)).chain([(newest, 1)]);
    let mut random = fastrand::Rng::with_seed(3);
    let (mut fresh, mut all) = (0, 0);
    for (name, stride) in strides {
        let file = whole.path().join(name);
        let bytes = fs::read(&file).unwrap();
        for place in (0..bytes.len()).step_by(stride) {
            let mut turned = bytes.clone();
            turned[place] ^= 1 << random.u8(..8);
            fs::write(&file, turned).unwrap();
            let loaded = load(whole.path());
            let revision = loaded.snapshot.revision;
            assert_eq!(loaded.snapshot.members, snapshot(revision).members, "{name:?} {place}");
            match epoch_of(&loaded) {
                Some(known) => assert_eq!((known, revision), (epoch, REVISION), "{name:?} {place}"),
                None => assert!(!loaded.damaged.is_empty(), "{name:?} {place}"),
            }
            *(if loaded.history.is_some() { &mut all } else { &mut fresh }) += 1;
            if place % (40 * stride) == 0 {
                let directory = copy(whole.path());
                let expected = epoch_of(&loaded).unwrap_or(FRESH);
                check_restored(&open(directory.path()), expected, revision);
                check_restored(&open(directory.path()), expected, revision);
            }
        }
        fs::write(&file, bytes).unwrap();
    }
    assert!(fresh > 0 && all > 0, "{fresh} new epochs, {all} times all was there");
}

fn epoch_of(loaded: &LoadedState) -> Option<Epoch> {
    loaded.history.as_ref().map(|history| history.epoch)
}

fn load(directory: &Path) -> LoadedState {
    let directory = StateDirectory::lock(directory).unwrap();
    load::load(&directory, &key(), LIMITS.retention_events_max).unwrap()
}

#[test]
fn replaces_a_damaged_snapshot_from_the_previous_one() {
    let directory = tempfile::tempdir().unwrap();
    let epoch = write_history(directory.path(), REVISION);
    let newest = files(directory.path(), "snapshot").pop().unwrap();
    fs::write(directory.path().join(&newest), "junk\n").unwrap();
    check_restored(&open(directory.path()), epoch, REVISION);
    assert_eq!(files(directory.path(), "damaged").len(), 1);
    assert!(files(directory.path(), "snapshot").pop().unwrap() > newest);
    check_restored(&open(directory.path()), epoch, REVISION);
}

#[test]
fn keeps_a_limited_number_of_damaged_files() {
    let directory = tempfile::tempdir().unwrap();
    for _ in 0..5 {
        write_history(directory.path(), REVISION);
        for extension in ["snapshot", "journal"] {
            for name in files(directory.path(), extension) {
                fs::write(directory.path().join(name), [0; 100]).unwrap();
            }
        }
        check_restored(&open(directory.path()), FRESH, 0);
        let damaged = files(directory.path(), "damaged").len();
        assert!((1..=super::super::limits::DAMAGED_FILES_MAX).contains(&damaged), "{damaged}");
        fs::remove_dir_all(directory.path()).unwrap();
    }
}

#[test]
fn starts_a_new_epoch_without_the_newest_journal() {
    let directory = tempfile::tempdir().unwrap();
    write_history(directory.path(), REVISION);
    let newest = files(directory.path(), "journal").pop().unwrap();
    fs::remove_file(directory.path().join(newest)).unwrap();
    let opened = open(directory.path());
    assert_eq!(opened.epoch, FRESH);
    assert_eq!(opened.snapshot.members, snapshot(opened.snapshot.revision).members);
}

/// The host ended at each step of starting a generation.
#[test]
fn ignores_an_unfinished_generation() {
    let whole = tempfile::tempdir().unwrap();
    let epoch = write_history(whole.path(), REVISION);
    let newest = files(whole.path(), "journal").pop().unwrap();
    let header = fs::read_to_string(whole.path().join(newest)).unwrap();
    let header = header.lines().next().unwrap().as_bytes();
    for begun in [&[], &header[..20], header, &[header, b"\n"].concat()] {
        let directory = copy(whole.path());
        fs::write(directory.path().join("0000000099.journal"), begun).unwrap();
        fs::write(directory.path().join("0000000099.snapshot.new"), &header[..30]).unwrap();
        check_restored(&open(directory.path()), epoch, REVISION);
        assert!(!directory.path().join("0000000099.snapshot.new").exists());
        check_restored(&open(directory.path()), epoch, REVISION);
    }
}

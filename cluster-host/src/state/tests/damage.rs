//! Incomplete and damaged journals.

use std::fs;

use super::*;

/// The journal is cut, as if the machine had lost power during an append.
#[test]
fn an_incomplete_journal_restores_its_complete_lines_but_is_no_clean_stop() {
    let directory = tempfile::tempdir().unwrap();
    write_history(directory.path(), 6);
    let file = directory.path().join("journal");
    let text = fs::read_to_string(&file).unwrap();

    let appended = text.find(r#"{"event":{"revision":4,"#).unwrap();
    for length in (appended..text.len()).rev().step_by(11) {
        fs::write(&file, &text.as_bytes()[..length]).unwrap();
        let restored = open(directory.path());

        let lines = text.get(appended..length).unwrap().matches('\n').count();
        check_restored(&restored, FIRST, 3 + lines as u64);
        assert!(!restored.content.has_stopped);
    }
    assert!(!file.with_extension("damaged").exists());
}

#[test]
fn a_changed_bit_ends_the_epoch_and_restores_no_wrong_event() {
    let directory = tempfile::tempdir().unwrap();
    write_history(directory.path(), 6);
    let file = directory.path().join("journal");
    let bytes = fs::read(&file).unwrap();

    for place in (0..bytes.len()).step_by(17) {
        let mut changed = bytes.clone();
        changed[place] ^= 1 << (place % 8);
        fs::write(&file, changed).unwrap();

        let restored = open(directory.path());
        assert!(!restored.content.has_stopped, "{place}");
        check_events(&restored);
    }
}

#[test]
fn a_damaged_line_costs_no_other_member_and_is_kept_for_inspection() {
    let directory = tempfile::tempdir().unwrap();
    write_history(directory.path(), 6);
    let file = directory.path().join("journal");
    let damaged = fs::read_to_string(&file).unwrap().replace("n4@h", "junk");
    fs::write(&file, &damaged).unwrap();
    close(writer(open(directory.path())));

    let mut expected = snapshot(6).members;
    expected.remove(&name("n4@h"));
    assert_eq!(open(directory.path()).content.snapshot.members, expected);
    assert_eq!(fs::read_to_string(file.with_extension("damaged")).unwrap(), damaged);
}

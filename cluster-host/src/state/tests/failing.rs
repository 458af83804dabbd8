//! A disk that fails, and a disk that hangs, with real files and the real thread.

use std::{
    fs::{self, File},
    process::Command,
};

use cluster_core::Start;

use super::*;

#[test]
fn a_failing_disk_costs_subscribers_nothing_and_catches_up_after_its_repair() {
    let directory = tempfile::tempdir().unwrap();
    let obstacle = directory.path().join("journal.new");
    fs::create_dir(&obstacle).unwrap();
    let mut writer = writer(open(directory.path()));
    let status = writer.status.clone();
    let mut subscription = writer.events.log().subscribe(Start::Now);

    publish(&mut writer, 1..=1);
    wait_until(|| status.health().reason().is_some());
    publish(&mut writer, 2..=2);
    assert_eq!(drain(&mut subscription), ["1", "2"]);
    assert!(block_on(status.wait_saved(2)).is_err());

    fs::remove_dir(obstacle).unwrap();
    close(writer);
    check_restored(&open(directory.path()), FRESH, 2);
}

#[test]
fn a_deleted_journal_is_written_again_at_the_next_change() {
    let directory = tempfile::tempdir().unwrap();
    let mut writer = writer(open(directory.path()));
    publish(&mut writer, 1..=1);
    block_on(writer.status.wait_saved(1)).unwrap();

    fs::remove_file(directory.path().join("journal")).unwrap();
    publish(&mut writer, 2..=2);
    close(writer);
    check_restored(&open(directory.path()), FRESH, 2);
}

#[test]
fn a_disk_that_hangs_at_the_start_ends_the_epoch_and_delays_no_event() {
    let directory = tempfile::tempdir().unwrap();
    write_history(directory.path(), 10);
    let restored = open(directory.path());

    // Opening a named pipe hangs until it has a reader.
    let file = directory.path().join("journal");
    fs::remove_file(&file).unwrap();
    assert!(Command::new("mkfifo").arg(&file).status().unwrap().success());

    let mut writer = writer(restored);
    assert_eq!(writer.events.log().epoch(), FRESH);
    let mut subscription = writer.events.log().subscribe(Start::Now);
    publish(&mut writer, 11..=12);
    assert_eq!(drain(&mut subscription), ["11", "12"]);

    let _reader = File::open(file).unwrap();
    close(writer);
    check_restored(&open(directory.path()), FRESH, 12);
}

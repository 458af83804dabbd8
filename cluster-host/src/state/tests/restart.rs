//! The state after a restart, and the directories that are rejected.

use std::{fs, os::unix::fs::PermissionsExt as _};

use cluster_core::{Cursor, Start};
use expect_test::{Expect, expect};

use super::*;

#[test]
fn subscribers_resume_after_each_clean_stop() {
    let directory = tempfile::tempdir().unwrap();
    write_history(directory.path(), 30);
    for revision in 30..33 {
        let restored = open(directory.path());
        check_restored(&restored, FIRST, revision);
        assert_eq!(restored.content.sources, sources("one"));

        let mut writer = writer(restored);
        publish(&mut writer, revision + 1..=revision + 1);
        let mut subscription =
            writer.events.log().subscribe(Start::After(Cursor { epoch: FIRST, revision: 5 }));
        assert_eq!(drain(&mut subscription), Vec::from_iter((6..=revision + 1).map(|it| it.to_string())));
        close(writer);
    }
}

/// The daemon that crashes has saved nothing, so only the missing mark tells that it ran.
#[test]
fn a_crash_keeps_the_members_and_gives_subscribers_a_resync() {
    let directory = tempfile::tempdir().unwrap();
    write_history(directory.path(), 10);
    drop(writer(open(directory.path())));

    let mut writer = writer(open(directory.path()));
    publish(&mut writer, 11..=12);
    let unsaved = Cursor { epoch: FIRST, revision: 11 };
    assert_eq!(drain(&mut writer.events.log().subscribe(Start::After(unsaved))), ["resync 12"]);
    close(writer);

    let restored = open(directory.path());
    check_restored(&restored, FRESH, 12);
    assert_eq!(restored.content.crashes.resume_after(unsaved), Some(10));
}

fn open_in_boot(directory: &Path, boot_id: Option<&str>) -> RestoredState {
    let key = StoreKey { boot_id: boot_id.map(str::to_owned), ..key() };
    RestoredState::open(directory, key).unwrap()
}

#[test]
fn a_reboot_keeps_the_history_and_is_reported_until_an_event_is_saved() {
    let directory = tempfile::tempdir().unwrap();
    write_history(directory.path(), 5);
    assert!(open(directory.path()).content.is_same_boot);

    // This start fails before it saves an event.
    assert!(!open_in_boot(directory.path(), Some("second")).content.is_same_boot);

    let restored = open_in_boot(directory.path(), Some("second"));
    assert!(!restored.content.is_same_boot);
    check_restored(&restored, FIRST, 5);

    let mut writer = writer(restored);
    publish(&mut writer, 6..=6);
    close(writer);
    assert!(open_in_boot(directory.path(), Some("second")).content.is_same_boot);
}

#[test]
fn without_a_boot_id_every_start_counts_as_a_reboot() {
    let directory = tempfile::tempdir().unwrap();
    let mut writer = writer(open_in_boot(directory.path(), None));
    publish(&mut writer, 1..=1);
    close(writer);

    assert!(!open_in_boot(directory.path(), None).content.is_same_boot);
}

#[test]
fn the_journal_of_an_old_daemon_stays_short() {
    let directory = tempfile::tempdir().unwrap();
    write_history(directory.path(), 5_000);

    let restored = open(directory.path());
    check_restored(&restored, FIRST, 5_000);
    assert!((896..=1_024).contains(&restored.content.events.len()));

    let file = directory.path().join("journal");
    assert!(fs::read_to_string(&file).unwrap().lines().count() < 1_600);
    assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn writes_nothing_when_only_topologies_change() {
    let directory = tempfile::tempdir().unwrap();
    write_history(directory.path(), 5);
    let size = || {
        let files = fs::read_dir(directory.path()).unwrap().map(|file| file.unwrap().metadata().unwrap());
        files.map(|file| file.len()).sum::<u64>()
    };
    let (before, mut writer) = (size(), writer(open(directory.path())));
    let mut shown = snapshot(5);
    Arc::make_mut(&mut shown.topologies).insert("t".parse().unwrap(), Arc::new(status()));
    writer.events.publish(Vec::new(), shown.clone());
    assert_eq!(writer.events.log().latest(), (Cursor { epoch: FIRST, revision: 5 }, shown));
    close(writer);
    assert_eq!(size(), before);
}

fn status() -> cluster_core::TopologyStatus {
    cluster_core::TopologyStatus::builder()
        .includes_self(false)
        .seeds_answer(None)
        .health(cluster_core::Health::Running)
        .reason(None)
        .since(at(1))
        .answered(true)
        .heartbeat_timeout_ms(None)
        .missing(Vec::new())
        .unmanaged(Vec::new())
        .build()
}

#[track_caller]
#[expect(clippy::needless_pass_by_value, reason = "the expected text stands where it is passed")]
fn check_error(directory: &Path, result: Result<RestoredState, StateError>, expected: Expect) {
    let message = result.map(|_| ()).unwrap_err().to_string();
    expected.assert_eq(&message.replace(directory.to_str().unwrap(), "DIR"));
}

#[test]
fn rejects_a_directory_with_one_line_that_contains_the_fix() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = &temporary.path().join("a/state");
    let held = open(directory);
    check_error(
        directory,
        try_open(directory),
        expect!["another cluster-host uses the state directory DIR; give each its own directory"],
    );
    close(writer(held));
    let opened = |cluster: &str, node: Option<&str>| {
        let key = StoreKey { cluster: cluster.to_owned(), node: node.map(name), ..key() };
        RestoredState::open(directory, key)
    };
    check_error(
        directory,
        opened("other", Some("me@h")),
        expect![[
            r#"the state directory DIR belongs to the cluster "shop", not to "other"; use another directory, or delete its content"#
        ]],
    );
    check_error(
        directory,
        opened("shop", Some("you@h")),
        expect![[
            r#"the state directory DIR belongs to the node "me@h", not to "you@h"; use another directory, or delete its content"#
        ]],
    );
    assert!(opened("shop", None).is_ok(), "without a configured node, any node matches");
    let set_mode = |mode| fs::set_permissions(directory, fs::Permissions::from_mode(mode)).unwrap();
    set_mode(0o770);
    check_error(
        directory,
        try_open(directory),
        expect!["other users can write to the state directory DIR (mode 770); run chmod 700 DIR"],
    );
    set_mode(0o700);
    let file = temporary.path().join("file");
    fs::write(&file, "").unwrap();
    check_error(
        &file,
        try_open(&file),
        expect![
            "cannot use the state directory DIR: File exists (os error 17); choose a directory that cluster-host can read and write"
        ],
    );
}

//! The state after a restart, and the directories that are rejected.

use std::{fs, os::unix::fs::PermissionsExt as _};

use cluster_core::{Cursor, Start};
use expect_test::{Expect, expect};

use super::*;

/// The second and the third restart continue the same epoch too.
#[test]
fn subscribers_resume_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let epoch = write_history(directory.path(), 333);
    for revision in [333, 334, 336] {
        let restored = open(directory.path());
        check_restored(&restored, epoch, revision);
        assert_eq!((restored.events.len(), restored.sources.clone()), (100, sources("one")));
        let mut writer = writer(restored);
        let log = writer.log().clone();
        let mut subscription = log.subscribe(Start::After(Cursor { epoch, revision: revision - 50 }));
        let expected: Vec<_> = (revision - 49..=revision).map(|revision| revision.to_string()).collect();
        assert_eq!(drain(&mut subscription), expected);
        publish(&mut writer, revision + 1..=revision + u64::from(revision > 333) + 1);
        close(writer);
    }
}

fn open_in_boot(directory: &Path, boot_id: Option<&str>) -> RestoredState {
    let key = StoreKey { boot_id: boot_id.map(str::to_owned), ..key() };
    RestoredState::open(directory, key, LIMITS, FRESH).unwrap()
}

#[test]
fn a_reboot_keeps_the_history_and_is_reported_until_an_event_is_saved() {
    let directory = tempfile::tempdir().unwrap();
    let epoch = write_history(directory.path(), 5);
    assert!(open(directory.path()).is_same_boot);

    // This start fails before it saves an event.
    assert!(!open_in_boot(directory.path(), Some("second")).is_same_boot);

    let restored = open_in_boot(directory.path(), Some("second"));
    assert!(!restored.is_same_boot);
    check_restored(&restored, epoch, 5);

    let mut writer = writer(restored);
    publish(&mut writer, 6..=6);
    close(writer);
    assert!(open_in_boot(directory.path(), Some("second")).is_same_boot);
}

#[test]
fn without_a_boot_id_every_start_counts_as_a_reboot() {
    let directory = tempfile::tempdir().unwrap();
    let mut writer = writer(open_in_boot(directory.path(), None));
    publish(&mut writer, 1..=1);
    close(writer);

    assert!(!open_in_boot(directory.path(), None).is_same_boot);
}

#[test]
#[ignore = "make test-long"]
fn removes_old_files() {
    let directory = tempfile::tempdir().unwrap();
    write_history(directory.path(), 2_000);
    let mut names: Vec<_> =
        fs::read_dir(directory.path()).unwrap().map(|file| file.unwrap().file_name()).collect();
    names.sort();
    let most = 2 * (LIMITS.retention_events_max / 20 + 2) + 1;
    assert!(names.len() <= most, "{names:?}");
    for name in names {
        let mode = fs::metadata(directory.path().join(name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}

#[test]
fn writes_nothing_when_only_topologies_change() {
    let directory = tempfile::tempdir().unwrap();
    let epoch = write_history(directory.path(), 5);
    let size = || {
        let files = fs::read_dir(directory.path()).unwrap().map(|file| file.unwrap().metadata().unwrap());
        files.map(|file| file.len()).sum::<u64>()
    };
    let (before, mut writer) = (size(), writer(open(directory.path())));
    let mut shown = snapshot(5);
    Arc::make_mut(&mut shown.topologies).insert("t".parse().unwrap(), Arc::new(status()));
    writer.publish(Vec::new(), shown.clone());
    assert_eq!(writer.log().latest(), (Cursor { epoch, revision: 5 }, shown));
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
    drop(held);
    let opened = |cluster: &str, node: Option<&str>| {
        let key = StoreKey { cluster: cluster.to_owned(), node: node.map(name), ..key() };
        RestoredState::open(directory, key, LIMITS, FRESH)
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

#[test]
fn files_are_text_in_the_shapes_of_the_api() {
    let directory = tempfile::tempdir().unwrap();
    let epoch = write_history(directory.path(), 1);
    let text = fs::read_to_string(directory.path().join("0000000001.journal")).unwrap();
    let text: String = text.replace(&epoch.to_string(), "EPOCH");
    let lines: Vec<_> = text.lines().map(|line| line.split_once(' ').unwrap().1).collect();
    let (head, event) = (lines[0].split("\"at\"").next().unwrap(), lines[1]);
    expect![[r#"
        {"format":1,"kind":"journal","cluster":"shop","node":"me@h","boot_id":"first","epoch":"EPOCH","revision":0,"members":0,"sources":{},
        {"revision":1,"type":"node_updated","node":"n1@h","member":{"name":"n1@h","self":false,"state":"discovered","incarnation":null,"addresses":["10.0.0.1"],"attributes":{"at":"1","zone":"eu"},"topologies":[{"name":"t","connection":"none","since":"1970-01-01T00:00:01.001000Z","reason":null,"removed_at":null}],"since":"1970-01-01T00:00:01.001000Z","reason":null},"topology":null,"reason":null,"at":"1970-01-01T00:00:01.001000Z"}
    "#]].assert_eq(&format!("{head}\n{event}\n"));
}

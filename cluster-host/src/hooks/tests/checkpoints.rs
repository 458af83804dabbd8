//! The position of a hook, through restarts of the host.

use std::fs;

use cluster_core::{Cursor, Epoch};
use tokio::time::sleep;

use super::{EPOCH, LINES, Rig, revisions, run_host, up_to};
use crate::{
    hooks::{
        Hooks,
        checkpoint::{Checkpoint, ResumeFrom, SAVE_INTERVAL},
    },
    state::Crashes,
};

fn cursor(revision: u64) -> Cursor {
    Cursor { epoch: EPOCH, revision }
}

#[test]
fn a_crash_repeats_events_but_skips_none() {
    let mut rig = Rig::new();
    for published in 1..=20 {
        run_host(async || {
            rig.restart();
            rig.apply(LINES);
            rig.publish(3);
            // Some hosts end before all events are delivered.
            let wanted = rig.lines("lines").len() + published % 4;
            rig.wait("some events", |rig| rig.lines("lines").len() >= wanted).await;
        });
    }
    run_host(async || {
        rig.restart();
        rig.apply(LINES);
        rig.wait_done("lines").await;
    });
    let delivered = revisions(&rig.lines("lines"));
    let mut first_times = Vec::new();
    for revision in &delivered {
        let newest = first_times.last().copied().unwrap_or_default();
        assert!(*revision <= newest + 1, "{revision} after {newest}: an event is missing in {delivered:?}");
        if *revision == newest + 1 {
            first_times.push(*revision);
        }
    }
    assert_eq!(first_times, up_to(60));
}

/// Epoch 1 was saved up to revision 3, and epoch 2 up to 5. A hook may also have been ahead of the disk.
#[test]
fn after_crashes_a_hook_gets_the_saved_events_with_their_ids_and_then_a_resync() {
    for (position, expected) in
        [("1:1", "1:2 1:3 2:4 2:5 7:6:resync"), ("1:9", "2:4 2:5 7:6:resync"), ("2:5", "7:6:resync")]
    {
        let mut rig = Rig::new();
        rig.publish(6);
        let mut crashes = Crashes::default();
        crashes.push(Cursor { epoch: Epoch(1), revision: 3 });
        crashes.push(Cursor { epoch: Epoch(2), revision: 5 });
        rig.hooks = Hooks::new(Some(&rig.path("state")), crashes, None);
        fs::create_dir_all(rig.path("state/hooks")).unwrap();
        fs::write(rig.path("state/hooks/lines.cursor"), format!("{position:0>18}\n")).unwrap();

        run_host(async || {
            rig.apply(LINES);
            rig.wait_done("lines").await;
        });

        let lines = rig.lines("lines");
        let ids = lines.iter().map(|line| line.split(' ').next().unwrap().trim_start_matches('0'));
        assert_eq!(Vec::from_iter(ids).join(" "), expected);
    }
}

/// A hook that is removed and added again is not new.
#[test]
fn a_new_hook_starts_with_the_next_event() {
    let mut rig = Rig::new();
    run_host(async || {
        rig.apply("");
        rig.publish(5);
        rig.apply(LINES);
        // After a reload, the file is written in the background.
        while rig.info("lines").saved_cursor.is_none() {
            tokio::task::yield_now().await;
        }
        assert_eq!(rig.lines("state/hooks/lines.cursor"), ["0000000000000007:5"]);
        assert_eq!((rig.info("lines").lag, rig.info("lines").saved_cursor), (Some(0), Some(cursor(5))));
    });
    rig.publish(2);
    run_host(async || {
        rig.restart();
        rig.apply(LINES);
        rig.wait_done("lines").await;
        assert_eq!(revisions(&rig.lines("lines")), [6, 7]);
        rig.apply("");
        assert!(rig.status.all(&rig.log).is_empty());
        rig.publish(2);
        rig.apply(LINES);
        rig.wait_done("lines").await;
        assert_eq!(revisions(&rig.lines("lines")), [6, 7, 8, 9]);
    });
}

#[test]
fn sends_a_resync_if_the_log_cannot_continue_at_the_saved_position() {
    for (content, reason) in [
        ("0000000000000001:3\n", "epoch 0000000000000001 has ended"),
        ("0000000000000007:9\n", "revision 9 is newer than the last event"),
        (
            "0000000000000007:",
            "cannot read DIR/state/hooks/lines.cursor: \"0000000000000007:\" is not a line EPOCH:REVISION",
        ),
        ("", "cannot read DIR/state/hooks/lines.cursor: \"\" is not a line EPOCH:REVISION"),
        (
            "7:3\n",
            "cannot read DIR/state/hooks/lines.cursor: \"7:3\" is not a valid cursor: use EPOCH:REVISION, as in an event",
        ),
    ] {
        let mut rig = Rig::new();
        rig.publish(5);
        fs::create_dir_all(rig.path("state/hooks")).unwrap();
        fs::write(rig.path("state/hooks/lines.cursor"), content).unwrap();
        run_host(async || {
            rig.apply(&LINES.replace("$CLUSTER_NODE", "$CLUSTER_REASON"));
            rig.publish(1);
            rig.wait_done("lines").await;
        });
        let reason = reason.replace("DIR", &rig.scratch.path().display().to_string());
        let delivered = rig.lines("lines");
        assert_eq!(delivered, [format!("0000000000000007:6:resync resync {reason}")], "{content:?}");
        assert_eq!(rig.lines("state/hooks/lines.cursor"), ["0000000000000007:6"]);
    }
}

#[test]
fn delivers_events_even_if_it_cannot_save_the_position() {
    run_host(async || {
        let mut rig = Rig::new();
        fs::create_dir_all(rig.path("state/hooks/lines.cursor.new")).unwrap();
        rig.apply(LINES);
        rig.publish(3);
        rig.wait("the events", |rig| rig.info("lines").delivered == 3).await;
        let info = rig.info("lines");
        let reason = info.save_error.unwrap();
        assert!(reason.contains("state/hooks/lines.cursor: Is a directory"), "{reason}");
        assert_eq!(info.saved_cursor, None);
    });
}

/// Skipped events are saved less often.
#[test]
fn saves_soon_after_a_delivery() {
    let scratch = tempfile::tempdir().unwrap();
    let mut checkpoint = Checkpoint::new(Some(scratch.path()), "hook");
    assert_eq!(checkpoint.load(), ResumeFrom::Now);
    checkpoint.create(cursor(0)).unwrap();
    let beginning = crate::clock::now().instant;
    assert_eq!(checkpoint.save_due(cursor(0)), None);
    assert_eq!(checkpoint.save_due(cursor(255)), None);
    assert!(checkpoint.save_due(cursor(256)).is_some());
    assert!(checkpoint.save_due(Cursor { epoch: Epoch(8), revision: 1 }).is_some());
    checkpoint.note_delivery();
    assert!(checkpoint.save_due(cursor(1)).is_some_and(|due| due <= beginning + SAVE_INTERVAL));
    run_host(async || checkpoint.save(cursor(1)).await).unwrap();
    assert_eq!((checkpoint.saved(), checkpoint.save_due(cursor(1))), (Some(cursor(1)), None));
    assert_eq!(Checkpoint::new(Some(scratch.path()), "hook").load(), ResumeFrom::Cursor(cursor(1)));
    let mut without_state = Checkpoint::new(None, "hook");
    without_state.note_delivery();
    assert_eq!((without_state.load(), without_state.save_due(cursor(9))), (ResumeFrom::Now, None));
}

#[test]
fn saves_once_for_many_deliveries() {
    run_host(async || {
        let mut rig = Rig::new();
        rig.apply("[[on_event]]\nname = 'fast'\ncommand = ['true']\n");
        let mut seen = vec![rig.info("fast").saved_cursor];
        rig.publish(100);
        let begin = crate::clock::now().instant;
        while rig.info("fast").saved_cursor != Some(cursor(100)) {
            sleep(std::time::Duration::from_millis(1)).await;
            seen.push(rig.info("fast").saved_cursor);
        }
        seen.dedup();
        let intervals = begin.elapsed().as_millis() / SAVE_INTERVAL.as_millis();
        assert!(seen.len() as u128 <= intervals + 2, "{seen:?} in {intervals} intervals");
    });
}

/// The journal allows itself a burst of 16 writes, and then one a second.
#[test]
fn saves_no_more_often_than_the_journal() {
    let scratch = tempfile::tempdir().unwrap();
    let mut checkpoint = Checkpoint::new(Some(scratch.path()), "hook");
    let began = crate::clock::now().instant;
    for revision in 0..20 {
        checkpoint.create(cursor(revision)).unwrap();
    }

    // A slow disk only makes the next write later, so this holds however long those have taken.
    checkpoint.note_delivery();
    let due = checkpoint.save_due(cursor(20)).unwrap();
    assert!(due >= began + std::time::Duration::from_secs(20 - 16));
}

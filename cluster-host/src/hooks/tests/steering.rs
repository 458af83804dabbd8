//! Hooks that are added, changed and removed while the host runs.

use super::{Rig, revisions, run_host};
use crate::{hooks::STOP_MAX, reload::NamedChanges};

const WAITS: &str = "retry = { first = '1h', cap = '1h' }";

fn hook(name: &str, script: &str, more: &str) -> String {
    format!("[[on_event]]\nname = {name:?}\ncommand = ['sh', '-c', '{script}']\n{more}\n")
}

/// A hook without changes does not repeat its action earlier.
#[test]
fn a_changed_hook_continues_immediately_with_the_same_event() {
    run_host(async || {
        let mut rig = Rig::new();
        let other = hook("other", "echo >> DIR/other; exit 1", WAITS);
        rig.apply(&format!("{}{other}", hook("hook", "exit 1", WAITS)));
        rig.publish(2);
        rig.wait("failures", |rig| rig.info("hook").failed == 1 && rig.info("other").failed == 1).await;
        rig.apply(&format!("{}{other}", hook("hook", "echo $CLUSTER_ID >> DIR/lines", "")));
        rig.wait_done("hook").await;
        assert_eq!(revisions(&rig.lines("lines")), [1, 2]);
        assert_eq!((rig.info("other").failed, rig.lines("other").len()), (1, 1));
    });
}

#[test]
fn a_new_filter_can_exclude_the_event_that_fails() {
    run_host(async || {
        let mut rig = Rig::new();
        rig.apply(&hook("hook", "exit 1", WAITS));
        rig.publish(2);
        rig.wait("a failure", |rig| rig.info("hook").failed == 1).await;
        rig.apply(&hook("hook", "echo $CLUSTER_ID >> DIR/lines", "nodes = [\"n2@h\"]"));
        rig.wait_done("hook").await;
        assert_eq!(revisions(&rig.lines("lines")), [2]);
    });
}

#[test]
fn a_hook_that_is_added_again_waits_for_its_previous_delivery() {
    run_host(async || {
        let mut rig = Rig::new();
        let slow = hook(
            "hook",
            "echo begin $CLUSTER_ID >> DIR/lines; sleep 0.3; echo end $CLUSTER_ID >> DIR/lines",
            "",
        );
        rig.apply(&slow);
        rig.publish(2);
        rig.wait("the first", |rig| rig.lines("lines").len() == 1).await;
        rig.apply("");
        assert!(rig.status.all(&rig.log).is_empty());
        rig.apply(&slow);
        rig.wait("the second", |rig| rig.lines("lines").len() == 4).await;
        let first = "0000000000000007:1";
        let second = "0000000000000007:2";
        assert_eq!(
            rig.lines("lines"),
            [
                format!("begin {first}"),
                format!("end {first}"),
                format!("begin {second}"),
                format!("end {second}")
            ]
        );
    });
}

#[test]
fn a_removed_hook_that_hangs_is_killed() {
    run_host(async || {
        let mut rig = Rig::new();
        rig.apply(&hook("hook", "echo $$$$ > DIR/process; exec sleep 1000", ""));
        rig.publish(1);
        rig.wait("its process", |rig| rig.lines("process").len() == 1).await;
        let before = crate::clock::now().instant;
        rig.apply("");
        let process = rig.lines("process")[0].clone();
        rig.wait("its end", |_| !std::path::Path::new(&format!("/proc/{process}")).exists()).await;
        assert!(before.elapsed() >= STOP_MAX, "it had time to finish");
    });
}

#[test]
fn lists_the_changes_of_a_reload() {
    let rig = Rig::new();
    let config = |hooks: &[(&str, &str)]| {
        let hooks: String = hooks.iter().map(|(name, script)| hook(name, script, "")).collect();
        rig.config(&hooks).on_event
    };
    let old = config(&[("a", "1"), ("b", "2"), ("c", "3")]);
    let new = config(&[("d", "4"), ("b", "5"), ("a", "1")]);
    let changes = NamedChanges::of_hooks(&old, &new);
    assert_eq!(
        (changes.added, changes.changed, changes.removed),
        (vec!["d".into()], vec!["b".into()], vec!["c".into()])
    );
    assert_eq!(NamedChanges::of_hooks(&old, &old), NamedChanges::default());
}

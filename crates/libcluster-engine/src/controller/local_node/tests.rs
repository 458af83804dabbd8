use cluster_core::{HoldName, NodeName};

use super::*;
use crate::limits::description_bytes;

const A: ConnectorId = ConnectorId(1);
const B: ConnectorId = ConnectorId(2);

fn tracker() -> LocalNodeTracker {
    let name = Some("app@h".parse().unwrap());
    LocalNodeTracker::new(LocalNode::default().with_name(name).with_incarnation(1_000))
}

fn tracker_with_connector() -> LocalNodeTracker {
    let mut tracker = tracker();
    tracker.await_connector(A, "erlang");
    tracker
}

/// Returns a configuration whose one attribute has this size.
fn with_attribute(bytes: usize) -> LocalNode {
    tracker().local.with_attributes([("configured".to_owned(), "x".repeat(bytes))].into())
}

fn up(name: &str, incarnation: u64, outlives_host: bool) -> LocalReport {
    let identity = LocalIdentity::new(name.parse().unwrap(), incarnation);
    LocalReport::Up(if outlives_host { identity.outliving_host() } else { identity })
}

/// Holds the node, or its machine.
fn hold(tracker: &mut LocalNodeTracker, of_machine: bool, reason: &str) {
    let own = HoldName::of(&tracker.configured().unwrap(), None);
    tracker.hold.specific_name = Some(own.clone());
    let name = if of_machine { HoldName::Machine } else { own };
    tracker.follow_holds(&[(name, reason.to_owned())].into());
}

/// Whether a report changes the local node.
fn changes(tracker: &mut LocalNodeTracker, report: LocalReport) -> bool {
    let before = tracker.local().clone();
    tracker.on_report(A, report);
    before != *tracker.local()
}

fn shown(tracker: &LocalNodeTracker) -> (Option<&str>, u64, bool) {
    let local = tracker.local();
    (local.name.as_ref().map(NodeName::as_str), local.incarnation, local.present)
}

/// Without a connector that attaches to the node, the node runs and leaves with the daemon. Other
/// connectors are ignored.
#[test]
fn without_a_connector_the_node_runs_as_long_as_the_daemon() {
    let mut tracker = tracker();
    assert!(!changes(&mut tracker, LocalReport::Down("gone".into())));
    assert_eq!((shown(&tracker), tracker.absence()), ((Some("app@h"), 1_000, true), None));
    assert_eq!(tracker.fate(), Fate::FollowsOthers);
    assert_eq!(tracker.node().unwrap().incarnation(), Some(1_000));
}

/// The node is down until its connector reports it, and again when the connector reports its end.
#[test]
fn the_connector_decides_whether_the_node_is_up() {
    let mut tracker = tracker_with_connector();
    assert_eq!(tracker.absence(), Some("connector erlang has not attached to it yet".into()));
    assert_eq!(tracker.fate(), Fate::Stays);
    assert!(changes(&mut tracker, up("app@h", 3, false)));
    assert_eq!((shown(&tracker), tracker.absence()), ((Some("app@h"), 3, true), None));
    assert_eq!(tracker.fate(), Fate::FollowsOthers);
    assert!(changes(&mut tracker, LocalReport::Down("connection closed".into())));
    assert!(!changes(&mut tracker, LocalReport::Down("not registered".into())));
    assert_eq!(
        (shown(&tracker), tracker.absence()),
        ((Some("app@h"), 3, false), Some("not registered".into()))
    );
}

/// Another start of the daemon is not another incarnation. A connector that does not know the incarnation
/// changes nothing.
#[test]
fn the_incarnation_belongs_to_the_node() {
    for daemon_started in [1_000, 9_000] {
        let mut tracker = LocalNodeTracker::new(LocalNode::default().with_incarnation(daemon_started));
        tracker.await_connector(A, "erlang");
        for (report, expected) in [
            (up("app@h", 3, true), (Some("app@h"), 3, true)),
            (LocalReport::Down("connection closed".into()), (Some("app@h"), 3, false)),
            (up("app@h", 0, true), (Some("app@h"), 3, true)),
            (up("app@h", 4, true), (Some("app@h"), 4, true)),
        ] {
            tracker.on_report(A, report);
            assert_eq!(shown(&tracker), expected);
        }
    }
}

/// The node runs as long as one of several connectors reports it.
#[test]
fn is_up_while_any_connector_reports_it() {
    let mut tracker = tracker_with_connector();
    tracker.await_connector(B, "other");
    tracker.on_report(A, up("app@h", 1, false));
    tracker.on_report(B, up("app@h", 1, true));
    assert_eq!(tracker.fate(), Fate::Stays);
    assert!(!changes(&mut tracker, LocalReport::Down("gone".into())));
    assert!(tracker.local().present);
    tracker.on_report(B, LocalReport::Down("gone too".into()));
    assert_eq!(tracker.absence(), Some("gone".into()));
}

/// The connector can lose a node that runs on. Only another incarnation is a new start.
#[test]
fn a_new_incarnation_ends_a_drain_and_keeps_the_attributes() {
    let mut tracker = tracker_with_connector();
    let changes = NodeUpdate::attributes([("role", Some("api"))]);
    tracker.update(changes).unwrap();
    tracker.update(NodeUpdate::draining(true)).unwrap();
    for (incarnation, is_kept) in [(3, true), (3, true), (2, false)] {
        tracker.on_report(A, LocalReport::Down("connection closed".into()));
        tracker.on_report(A, up("app@h", incarnation, true));
        let local = tracker.local();
        assert_eq!((local.leaving, local.attributes.contains_key("role")), (is_kept, true));
    }
}

#[test]
fn a_node_with_a_role_and_all_its_attributes_can_do_anything_but_grow() {
    let attributes = (0..ATTRIBUTES_MAX).map(|number| (format!("k{number}"), "v".to_owned()));
    let mut tracker = tracker();
    tracker.set_sidecar();
    tracker.set_attributes(&LocalNode::default().with_attributes(attributes.collect()));
    tracker.set_roles(["primary".to_owned()].iter());

    tracker.update(NodeUpdate::draining(true)).unwrap();
    assert!(tracker.local().leaving);
    tracker.update(NodeUpdate::draining(false)).unwrap();
    tracker.update(NodeUpdate::attributes([("k0", Some("w"))])).unwrap();
    tracker.update(NodeUpdate::attributes([("another", Some("v"))])).unwrap_err();
}

#[test]
fn a_command_that_passes_again_ends_draining_and_keeps_the_attributes() {
    let mut tracker = tracker();
    tracker.handle_check(CheckEvent::Started { ends: tracker.draining() }, true);
    tracker.update(NodeUpdate::attributes([("role", Some("api"))])).unwrap();
    tracker.update(NodeUpdate::draining(true)).unwrap();
    tracker.handle_check(CheckEvent::Ended, true);
    tracker.handle_check(CheckEvent::Started { ends: tracker.draining() }, true);
    assert_eq!((tracker.local().leaving, tracker.local().attributes.len()), (false, 1));
}

#[test]
fn a_hold_outlasts_a_stop_hook_and_a_restart_of_the_application() {
    let mut tracker = tracker();
    assert!(tracker.update(NodeUpdate::hold("new disks")).is_err(), "an embedded daemon restores nothing");
    tracker.set_sidecar();
    tracker.handle_check(CheckEvent::Started { ends: None }, true);
    hold(&mut tracker, false, "new disks");
    tracker.update(NodeUpdate::draining(true)).unwrap();
    tracker.handle_check(CheckEvent::Ended, true);
    tracker.handle_check(CheckEvent::Started { ends: tracker.draining() }, true);
    assert!(tracker.local().leaving);
    assert_eq!(tracker.local().attributes["maintenance"], "new disks");

    tracker.follow_holds(&Holds::new());
    assert!(!tracker.local().leaving && tracker.local().attributes.is_empty());
}

#[test]
fn a_hold_applies_even_if_its_reason_does_not_fit() {
    for (bytes, has_reason, of_machine) in [(600, true, true), (680, false, true), (600, true, false)] {
        let mut tracker = tracker();
        tracker.update(NodeUpdate::attributes([("a".to_owned(), Some("x".repeat(bytes)))])).unwrap();
        hold(&mut tracker, of_machine, &"é".repeat(100));

        let local = tracker.local();
        assert!(local.leaving && description_bytes(local) <= DESCRIPTION_BYTES_MAX);
        assert_eq!(local.attributes.contains_key("maintenance"), has_reason);
    }
}

#[test]
fn the_service_cannot_change_at_run_time() {
    for value in [Some("db"), None] {
        assert!(tracker().update(NodeUpdate::attributes([("service", value)])).is_err());
    }
}

#[test]
fn a_node_announces_all_of_its_roles_and_has_room_for_any_that_it_holds() {
    let mut tracker = tracker();
    tracker.set_roles(["backup", "primary", "replica"].map(str::to_owned).iter());
    assert_eq!(tracker.local().attributes["inactive_roles"], "backup,primary,replica");
    let room = tracker.bytes_with_reason(None);

    tracker.handle_role("primary".to_owned(), true);
    let local = tracker.local();
    assert_eq!(
        (&*local.attributes["roles"], &*local.attributes["inactive_roles"]),
        ("primary", "backup,replica")
    );
    assert!(description_bytes(local) <= room);
}

#[test]
fn a_start_drops_only_the_runtime_attributes_that_do_not_fit() {
    let mut tracker = tracker();
    let changes =
        [("large".to_owned(), Some("x".repeat(600))), ("tags".to_owned(), Some("canary".to_owned()))];
    tracker.update(NodeUpdate::attributes(changes)).unwrap();

    tracker.set_attributes(&with_attribute(600));
    assert_eq!(Vec::from_iter(tracker.local().attributes.keys()), ["configured", "tags"]);
}

#[test]
fn a_reload_shortens_the_reason_of_a_hold_that_no_longer_fits() {
    let mut tracker = tracker();
    tracker.set_sidecar();
    hold(&mut tracker, false, &"x".repeat(550));
    tracker.check_room(&with_attribute(300), &RoleChecks::new(), &LocalKey::ANCHOR).unwrap();
    tracker.set_attributes(&with_attribute(300));

    let local = tracker.local();
    assert!(local.leaving && description_bytes(local) <= DESCRIPTION_BYTES_MAX);
    assert!(local.attributes["maintenance"].starts_with("xxx"));
}

/// A node without a configured name becomes a member when its connector reports the name.
#[test]
fn takes_its_name_from_the_connector() {
    let mut tracker = LocalNodeTracker::new(LocalNode::default());
    tracker.await_connector(A, "erlang");
    assert_eq!(tracker.node(), None);
    tracker.on_report(A, up("app@h", 1, true));
    assert_eq!(tracker.node().map(|node| node.name().to_string()).as_deref(), Some("app@h"));
}

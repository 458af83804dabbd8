//! Rules 4 and 8: what a check's result is worth at a new address, at a stop and at a start.

use std::{sync::Arc, time::Duration};

use cluster_core::{LocalKey, NodeUpdate, Readiness};
use libcluster_engine::{RoleResult, Stop, controller::Input};

use crate::daemon::{Check, Daemon, checked, for_both_kinds, nodes, unchecked};

const OLD: &str = "10.0.0.1:8080";
const NEW: &str = "10.0.0.1:8081";

fn shown(daemon: &Daemon) -> (&str, &str) {
    (daemon.state("app"), &daemon.member("app").addresses[0])
}

#[test]
fn after_a_reload_the_old_address_serves_until_the_new_one_has_a_result() {
    for (has_passed, state) in [(true, "up"), (false, "down")] {
        for_both_kinds(|key| {
            let mut daemon = Daemon::start(nodes([(key, checked("app", OLD))]));
            daemon.reload(nodes([(key, checked("app", NEW))]));
            assert_eq!(shown(&daemon), ("up", OLD));
            assert!(!daemon.checks[key].has_passed, "the new address has no failures to spare");

            daemon.report(key, has_passed);
            assert_eq!(shown(&daemon), (state, NEW));
        });
    }
}

#[test]
fn after_a_restart_the_earlier_result_does_not_stand_for_a_new_address() {
    for_both_kinds(|key| {
        let mut daemon = Daemon::start(nodes([(key, checked("app", OLD))]));
        daemon.restart(nodes([(key, checked("app", NEW))]));
        daemon.wait(Duration::from_secs(3));
        assert_eq!(shown(&daemon), ("down", NEW));

        daemon.report(key, true);
        assert_eq!(shown(&daemon), ("up", NEW));
    });
}

#[test]
fn without_a_check_a_node_moves_at_once() {
    for_both_kinds(|key| {
        let mut daemon = Daemon::start(nodes([(key, unchecked("app", OLD))]));
        daemon.reload(nodes([(key, unchecked("app", NEW))]));
        assert_eq!(shown(&daemon), ("up", NEW));
    });
}

#[test]
fn a_result_stands_through_a_restart_however_slow_the_check_is() {
    for has_passed in [true, false] {
        for_both_kinds(|key| {
            let config = || nodes([(key, checked("app", OLD))]);
            let mut daemon = Daemon::start(config());
            let incarnation = daemon.member("app").incarnation;
            daemon.report(key, has_passed);

            daemon.restart(config());
            assert!(daemon.announced().is_none(), "the application may have broken meanwhile");
            assert_eq!(daemon.checks[key].has_passed, has_passed);

            daemon.wait(Duration::from_secs(2));
            assert_eq!(daemon.member("app").is_up(), has_passed);
            assert_eq!(daemon.member("app").incarnation == incarnation, has_passed);
            let is_anchor_ready = daemon.announced().unwrap().node.readiness() == Readiness::Ready;
            assert_eq!(is_anchor_ready, has_passed || !key.is_anchor());
        });
    }
}

#[test]
fn a_daemon_with_one_application_does_not_answer_until_its_role_is_checked_again() {
    for_both_kinds(|key| {
        let mut node = checked("app", OLD);
        node.roles.insert("primary".to_owned(), Arc::new(Check));
        let result = || Input::Role(key.clone(), RoleResult { role: "primary".to_owned(), is_active: true });
        let mut daemon = Daemon::start(nodes([(key, node.clone())]));
        daemon.handle(result());

        daemon.restart(nodes([(key, node)]));
        daemon.report(key, true);
        daemon.wait(Duration::from_secs(3));
        assert!(daemon.announced().is_none());

        daemon.handle(result());
        assert!(daemon.announced().is_some());
        assert_eq!(daemon.member("app").attributes.get("roles"), Some("primary"));
    });
}

#[test]
fn a_node_without_a_check_stays_if_a_checked_one_does() {
    for (other_passes, is_drained, stays) in [(true, false, true), (false, false, false), (true, true, false)]
    {
        for_both_kinds(|key| {
            let other = LocalKey::service("other");
            let config = || nodes([(key, unchecked("app", OLD)), (&other, checked("other", NEW))]);
            let mut daemon = Daemon::start(config());
            let incarnation = daemon.member("app").incarnation;
            daemon.failing.extend((!other_passes).then(|| other.clone()));
            daemon.update(&other, NodeUpdate::draining(is_drained));

            daemon.stop(Stop::Automatic);
            assert_eq!(daemon.member("app").is_up(), stays);
            daemon.restart(config());
            assert_eq!(daemon.member("app").incarnation == incarnation, stays);
        });
    }
}

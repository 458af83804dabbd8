//! Rules 3 and 5: how long a drain and runtime attributes last.

use cluster_core::{LocalKey, NodeUpdate};
use libcluster_engine::{CheckEvent, controller::Input};

use crate::daemon::{Daemon, checked, for_both_kinds, nodes};

const ADDRESS: &str = "10.0.0.1:8080";

fn drained(key: &LocalKey) -> Daemon {
    let mut daemon = Daemon::start(nodes([(key, checked("app", ADDRESS))]));
    daemon.update(key, NodeUpdate::draining(true));
    daemon.update(key, NodeUpdate::attributes([("version", Some("2"))]));
    daemon
}

fn shown<'a>(daemon: &'a Daemon, name: &str) -> (&'a str, Option<&'a str>) {
    (daemon.state(name), daemon.member(name).attributes.get("version"))
}

#[test]
fn they_outlast_a_reload_and_a_restart_that_change_everything_but_the_name() {
    for_both_kinds(|key| {
        let mut daemon = drained(key);
        let mut node = checked("app", "10.0.0.1:8081");
        node.attributes.insert("service".to_owned(), "api".to_owned());
        daemon.reload(nodes([(key, node.clone())]));
        daemon.report(key, true);
        assert_eq!(shown(&daemon, "app"), ("leaving", Some("2")));

        // The application moves between `[node]` and a table.
        let other = if key.is_anchor() { LocalKey::service("app") } else { LocalKey::ANCHOR };
        daemon.restart(nodes([(&other, node)]));
        daemon.report(&other, true);
        assert_eq!(shown(&daemon, "app"), ("leaving", Some("2")));
    });
}

#[test]
fn a_restart_of_the_application_only_ends_the_drain() {
    for_both_kinds(|key| {
        let mut daemon = drained(key);
        daemon.handle(Input::Check(key.clone(), CheckEvent::Ended));
        daemon.report(key, true);
        assert_eq!(shown(&daemon, "app"), ("up", Some("2")));
    });
}

#[test]
fn a_reboot_or_another_name_ends_both() {
    for_both_kinds(|key| {
        let mut daemon = drained(key);
        daemon.reboot(nodes([(key, checked("app", ADDRESS))]));
        daemon.report(key, true);
        assert_eq!(shown(&daemon, "app"), ("up", None));

        let mut daemon = drained(key);
        daemon.restart(nodes([(key, checked("app-2", ADDRESS))]));
        daemon.report(key, true);
        assert_eq!(shown(&daemon, "app-2"), ("up", None));
    });
}

#[test]
fn removing_a_service_ends_its_drain() {
    let key = &LocalKey::service("app");
    let mut daemon = drained(key);
    daemon.reload(nodes([]));
    daemon.reload(nodes([(key, checked("app", ADDRESS))]));
    daemon.report(key, true);
    assert_eq!(shown(&daemon, "app"), ("up", None));
}

//! Rule 6: a hold stays with its instance until it's cancelled.

use cluster_core::{HoldName, LocalKey, NodeUpdate};

use crate::daemon::{Daemon, Nodes, for_both_kinds, nodes, unchecked};

/// The ways in which a daemon gets new nodes.
const CHANGES: [fn(&mut Daemon, Nodes); 3] = [Daemon::reload, Daemon::restart, Daemon::reboot];

/// Returns `app` and another instance of its service.
fn two(key: &LocalKey, app: &str, other: &str) -> Nodes {
    nodes([(key, unchecked("app", app)), (&LocalKey::service("other"), unchecked("other", other))])
}

fn held(key: &LocalKey, nodes: Nodes) -> Daemon {
    let mut daemon = Daemon::start(nodes);
    daemon.update(key, NodeUpdate::hold("a new disk"));
    daemon.hold_changes.clear();
    daemon
}

fn states(daemon: &Daemon) -> [&str; 2] {
    [daemon.state("app"), daemon.state("other")]
}

fn stored(daemon: &Daemon) -> Vec<String> {
    daemon.holds.keys().map(ToString::to_string).collect()
}

#[test]
fn a_node_has_its_port_and_can_be_held_without_any_topology() {
    for_both_kinds(|key| {
        let daemon = held(key, nodes([(key, unchecked("app", "10.0.0.1:8080"))]));
        assert_eq!(*daemon.member("app").addresses, ["10.0.0.1:8080"]);
        assert_eq!(daemon.state("app"), "leaving");
        assert_eq!(stored(&daemon), ["hold.web.8080"]);
    });
}

#[test]
fn it_follows_its_instance_to_the_port_of_another_and_is_saved_before_it_is_retired() {
    for change in CHANGES {
        for_both_kinds(|key| {
            let mut daemon = held(key, two(key, "10.0.0.1:8080", "10.0.0.1:8081"));
            change(&mut daemon, two(key, "10.0.0.1:8081", "10.0.0.1:8080"));
            assert_eq!(states(&daemon), ["leaving", "up"]);
            assert_eq!(daemon.hold_changes, ["save hold.web.8081", "retire hold.web.8080"]);
        });
    }
}

#[test]
fn it_stays_with_a_renamed_instance() {
    for_both_kinds(|key| {
        let mut daemon = held(key, two(key, "172.17.0.2:8080", "172.17.0.3:8080"));
        let other = (&LocalKey::service("other"), unchecked("other", "172.17.0.3:8080"));
        daemon.restart(nodes([(&LocalKey::service("new"), unchecked("new", "172.17.0.2:8080")), other]));
        assert_eq!([daemon.state("new"), daemon.state("other")], ["leaving", "up"]);
    });
}

#[test]
fn it_does_not_cover_another_instance_that_has_the_same_port_for_a_while() {
    for change in CHANGES {
        for_both_kinds(|key| {
            let alone = || nodes([(key, unchecked("app", "172.17.0.2:8080"))]);
            let mut daemon = held(key, alone());
            change(&mut daemon, two(key, "172.17.0.2:8080", "172.17.0.3:8080"));
            assert_eq!(states(&daemon), ["leaving", "up"]);
            assert_eq!(stored(&daemon), ["hold.web.8080.at.172_17_0_2"]);

            change(&mut daemon, alone());
            assert_eq!(daemon.state("app"), "leaving");
            assert_eq!(stored(&daemon), ["hold.web.8080"]);
        });
    }
}

#[test]
fn one_without_a_host_holds_both_instances_and_each_can_be_released() {
    for_both_kinds(|key| {
        let holds = [(HoldName::parse("hold.web.8080").unwrap(), "a new disk".to_owned())].into();
        let mut daemon = Daemon::start_with_holds(two(key, "172.17.0.2:8080", "172.17.0.3:8080"), holds);
        assert_eq!(states(&daemon), ["leaving", "leaving"]);

        daemon.update(key, NodeUpdate::release());
        assert_eq!(states(&daemon), ["up", "leaving"]);
        assert_eq!(stored(&daemon), ["hold.web.8080.at.172_17_0_3"]);
    });
}

#[test]
fn a_refused_reload_moves_none() {
    for_both_kinds(|key| {
        let mut daemon = held(key, nodes([(key, unchecked("app", "10.0.0.1:8080"))]));
        daemon.update(key, NodeUpdate::attributes([("note".to_owned(), Some("x".repeat(400)))]));

        let mut too_large = unchecked("app", "10.0.0.1:8081");
        too_large.attributes.insert("routes".to_owned(), "x".repeat(400));
        daemon.try_reload(nodes([(key, too_large)])).unwrap_err();
        assert_eq!(daemon.hold_changes, [""; 0]);
    });
}

#[test]
fn a_cancelled_one_does_not_return_from_the_saved_state() {
    for_both_kinds(|key| {
        let mut daemon = held(key, nodes([(key, unchecked("app", "10.0.0.1:8080"))]));
        // Another daemon cancels it while this one is stopped.
        daemon.holds.clear();
        daemon.restart(nodes([(key, unchecked("app", "10.0.0.1:8081"))]));
        assert_eq!((daemon.state("app"), stored(&daemon).len()), ("up", 0));
    });
}

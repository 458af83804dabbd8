//! The events come in the order in which Docker 20.10 and Podman 4.3 send them.

use serde_json::json;

use super::*;

fn listed(state: &str, stop_signal: &str) -> Vec<Container> {
    let summary = serde_json::from_value(json!({ "Id": "a", "State": state })).unwrap();
    let details = Details { stop_signal: stop_signal.to_owned(), ..Details::default() };
    vec![Container { summary, details, is_unhealthy: false }]
}

impl Containers {
    fn list(&mut self, state: &str, stop_signal: &str) -> Option<Condition> {
        self.begin_list();
        self.handle_list(listed(state, stop_signal));
        self.only()
    }

    fn event(&mut self, action: &str, signal: &str) -> Option<Condition> {
        let event = json!({ "Action": action, "Actor": { "ID": "a", "Attributes": { "signal": signal } } });
        self.handle_event(&serde_json::from_value(event).unwrap());
        self.only()
    }

    fn only(&self) -> Option<Condition> {
        self.running().next().map(|(_, condition)| condition)
    }
}

#[test]
fn only_its_own_stop_signal_or_a_kill_stops_a_container() {
    for (stop_signal, sent, expected) in [
        ("", "15", Condition::Stopping),
        ("", "1", Condition::Ready),
        ("SIGQUIT", "3", Condition::Stopping),
        ("SIGQUIT", "15", Condition::Ready),
        ("SIGQUIT", "9", Condition::Stopping),
    ] {
        let mut containers = Containers::default();
        containers.list("running", stop_signal);
        assert_eq!(containers.event("kill", sent), Some(expected), "{stop_signal} {sent}");
        assert_eq!(containers.list("running", stop_signal), Some(expected));
    }
}

#[test]
fn a_dead_container_stays_out_until_it_starts_again() {
    let mut containers = Containers::default();
    containers.list("running", "");
    containers.event("kill", "9");
    assert_eq!(containers.event("die", ""), None);
    assert_eq!(containers.list("running", ""), None, "Docker's list lags behind");

    assert_eq!(containers.event("start", ""), None, "its new port isn't known yet");
    assert_eq!(containers.list("running", ""), Some(Condition::Ready));
    assert_eq!(containers.list("paused", ""), Some(Condition::Unready));
    assert_eq!(containers.list("stopping", ""), Some(Condition::Stopping));
}

#[test]
fn a_list_from_before_a_restart_does_not_bring_the_old_port_back() {
    let mut containers = Containers::default();
    containers.list("running", "");
    containers.begin_list();
    containers.event("die", "");
    containers.event("start", "");
    containers.handle_list(listed("running", ""));
    assert_eq!((containers.only(), containers.is_outdated()), (None, true));
}

#[test]
fn a_command_in_a_container_causes_no_list_and_a_removed_container_leaves_nothing_behind() {
    let mut containers = Containers::default();
    containers.list("running", "");
    containers.event("exec_start: /bin/sh -c die", "");
    assert!(!containers.is_outdated());

    containers.event("die", "");
    containers.event("destroy", "");
    assert!(
        containers.begin_list().is_empty() && containers.marks.is_empty() && containers.restarted.is_empty()
    );
}

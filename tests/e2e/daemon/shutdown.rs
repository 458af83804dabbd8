//! The end of a daemon: whether its node leaves, and what the next daemon continues with.

use std::{fs, net::TcpListener};

use rustix::process::Signal;
use serde_json::json;
use test_support::{free_port, wait_until};

use crate::harness::{
    host::{Host, outcome, private_directory},
    kind::Kind,
    lan::Lan,
};

const A: &str = "a@127.0.0.1";
const B: &str = "b@127.0.0.1";
const C: &str = "c@127.0.0.1";

/// An observer, and a sidecar whose check runs at this interval.
struct Pair {
    kind: Kind,
    lan: Lan,
    observer: Host,
    sidecar: Host,
    application: Option<TcpListener>,
    port: u16,
}

impl Pair {
    fn start(kind: Kind, interval: &str) -> Self {
        Self::with_check(kind, interval, |port| format!("tcp = \"127.0.0.1:{port}\""))
    }

    /// `check` receives the application's port, and returns the option that says what to check.
    fn with_check(kind: Kind, interval: &str, check: impl FnOnce(u16) -> String) -> Self {
        let (lan, port) = (Lan::new(), free_port());
        let application = Some(test_support::listen(port));
        let check = format!("[node.check]\n{}\ninterval = \"{interval}\"\ntimeout = \"30s\"\n", check(port));
        let observer = lan.start_with(kind.peer_config(&lan.config(A, "")));
        let sidecar = lan.start_with(kind.config(&format!("{}\n{check}", lan.config(B, ""))));
        kind.wait_up(&observer, &[A, B]);
        kind.wait_up(&sidecar, &[A, B]);
        Self { kind, lan, observer, sidecar, application, port }
    }

    #[track_caller]
    fn wait_left(&self) {
        assert!(self.sidecar.wait_end().success());
        self.observer.wait("the leave message", |view| view.state(B).is_none());
        assert_eq!(self.observer.view().events_of("node_left", B).last().unwrap()["reason_code"], "left");
    }

    #[track_caller]
    fn wait_member(&self, state: &str, attributes: &serde_json::Value) {
        for host in [&self.sidecar, &self.observer] {
            host.wait(state, |view| {
                view.state(B) == Some(state) && self.kind.attributes(&view.members[B]) == *attributes
            });
        }
    }
}

#[test]
fn a_node_leaves_if_its_application_ends_together_with_the_daemon() {
    Kind::each("b", |kind| {
        // Only the last check can find the end.
        let mut pair = Pair::start(kind, "1h");
        pair.application = None;
        pair.sidecar.signal(Signal::TERM);
        pair.wait_left();
    });
}

#[test]
fn a_restart_of_the_daemon_of_a_healthy_application_changes_nothing() {
    let mut pair = Pair::start(Kind::Node, "1h");
    pair.sidecar.cli("attributes role=api");
    pair.wait_member("up", &json!({ "role": "api" }));
    let before = pair.observer.view().members[B].clone();
    assert!(pair.sidecar.terminate().success());
    pair.sidecar.restart_with_state();
    pair.sidecar.wait_up(&[A, B]);
    // A leave message would have arrived before this node.
    let _later = pair.lan.start(C, "");
    pair.observer.wait_up(&[A, B, C]);
    assert_eq!((&pair.observer.view().members[B], pair.observer.view().count("node_down")), (&before, 0));
    pair.wait_member("up", &json!({ "role": "api" }));
}

#[test]
fn a_healthy_node_leaves_if_it_drains_or_receives_sigquit_and_returns_as_it_was() {
    Kind::each("b", |kind| {
        for signal in [Signal::TERM, Signal::QUIT] {
            let mut pair = Pair::start(kind, "1h");
            let first = pair.observer.view().incarnation(B);
            kind.cli(&pair.sidecar, "attributes role=api");
            if signal == Signal::TERM {
                kind.cli(&pair.sidecar, "drain");
            }
            pair.sidecar.signal(signal);
            pair.wait_left();
            pair.sidecar.restart_with_state();
            pair.wait_member(
                if signal == Signal::TERM { "leaving" } else { "up" },
                &json!({ "role": "api" }),
            );
            assert!(pair.observer.view().incarnation(B) > first);
        }
    });
}

#[test]
fn draining_outlasts_a_crash_of_the_daemon_and_ends_with_a_new_start_of_the_application() {
    Kind::each("b", |kind| {
        let mut pair = Pair::start(kind, "50ms");
        kind.cli(&pair.sidecar, "attributes role=old");
        kind.cli(&pair.sidecar, "drain");
        pair.sidecar.kill();
        pair.sidecar.restart_with_state();
        assert_eq!(outcome(&pair.sidecar.cli("wait --members 1 --state leaving")).0, Some(0));
        kind.cli(&pair.sidecar, "attributes zone=a");
        pair.wait_member("leaving", &json!({ "role": "old", "zone": "a" }));
        assert_eq!(pair.observer.view().events_of("node_up", B).count(), 1, "no traffic has returned");

        pair.application = None;
        pair.wait_member("down", &json!({ "role": "old", "zone": "a" }));
        // The next start can set attributes before it listens.
        kind.cli(&pair.sidecar, "attributes role=new");
        pair.application = Some(test_support::listen(pair.port));
        pair.wait_member("up", &json!({ "role": "new", "zone": "a" }));
    });
}

/// A stop hook can run after the application has exited.
#[test]
fn a_drain_between_two_runs_of_the_application_ends_with_the_second() {
    Kind::each("b", |kind| {
        let directory = private_directory();
        let (stopped, failures) = (directory.path().join("stopped"), directory.path().join("failures"));
        let script =
            format!("if test -e {}; then echo >> {}; exit 1; fi", stopped.display(), failures.display());
        let pair = Pair::with_check(kind, "50ms", |_| format!("exec = [\"sh\", \"-c\", {script:?}]"));
        fs::write(&stopped, "").unwrap();
        pair.wait_member("down", &json!({}));

        // Only a check that began after the request shows that the drain came before the start. The next failure
        // may be that of an earlier check.
        assert!(kind.cli(&pair.sidecar, "drain").status.success());
        let count = || fs::read(&failures).unwrap().len();
        let before = count();
        wait_until("two more failed checks", || count() >= before + 2);

        fs::remove_file(&stopped).unwrap();
        pair.wait_member("up", &json!({}));
    });
}

#[test]
fn draining_ends_if_the_application_restarts_between_two_checks() {
    Kind::each("b", |kind| {
        let mut pair = Pair::start(kind, "2s");
        kind.cli(&pair.sidecar, "drain");
        pair.wait_member("leaving", &json!({}));
        // The second check begins after the daemon has read the sockets of the first start.
        let application = pair.application.take().unwrap();
        application.incoming().take(2).for_each(drop);
        drop(application);
        pair.application = Some(test_support::listen(pair.port));
        kind.cli(&pair.sidecar, "attributes role=new");
        pair.wait_member("up", &json!({ "role": "new" }));
    });
}

#[test]
fn a_new_start_drains_although_no_check_has_found_it_yet() {
    Kind::each("b", |kind| {
        let mut pair = Pair::start(kind, "1h");
        for checks in [2, 1] {
            kind.cli(&pair.sidecar, "drain");
            // After the check at the start of the daemon, each request causes one.
            let application = pair.application.take().unwrap();
            application.incoming().take(checks).for_each(drop);
            drop(application);
            pair.application = Some(test_support::listen(pair.port));
        }
        kind.cli(&pair.sidecar, "drain");
        drop(pair.application.as_ref().unwrap().accept());
        kind.cli(&pair.sidecar, "attributes role=new");
        pair.wait_member("leaving", &json!({ "role": "new" }));
        assert_eq!(pair.observer.view().events_of("node_up", B).count(), 1);
    });
}

#[test]
fn draining_ends_with_a_new_start_although_the_daemon_has_crashed_in_between() {
    Kind::each("b", |kind| {
        let mut pair = Pair::start(kind, "50ms");
        kind.cli(&pair.sidecar, "attributes role=old");
        kind.cli(&pair.sidecar, "drain");
        pair.application = None;
        pair.wait_member("down", &json!({ "role": "old" }));
        pair.sidecar.kill_once_saved();
        pair.application = Some(test_support::listen(pair.port));
        pair.sidecar.restart_with_state();
        pair.wait_member("up", &json!({ "role": "old" }));
    });
}

#[test]
fn a_check_with_a_wrong_port_does_not_end_draining() {
    Kind::each("b", |kind| {
        let pair = Pair::start(kind, "50ms");
        kind.cli(&pair.sidecar, "attributes role=api");
        kind.cli(&pair.sidecar, "drain");
        let right = fs::read_to_string(pair.sidecar.config_file()).unwrap();
        let wrong = right.replace(&format!(":{}\"", pair.port), &format!(":{}\"", free_port()));
        for (config, state) in [(wrong, "down"), (right, "leaving")] {
            fs::write(pair.sidecar.config_file(), config).unwrap();
            pair.wait_member(state, &json!({ "role": "api" }));
        }
        assert_eq!(pair.observer.view().events_of("node_up", B).count(), 1);
    });
}

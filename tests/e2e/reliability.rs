//! `make lab SUITE=faults`: each test injects one fault into running daemons, and checks the promises in
//! `docs/internals/reliability.md`. Intervals and time-outs have their default values.

mod busy;
mod cluster;
mod machine;
mod sources;

use std::time::{Duration, Instant};

use test_support::{now, wait_until};

use crate::harness::{
    feed::View,
    host::{Host, Launch, Plugins},
};

const SELF: &str = "app@127.0.0.1";
/// Time that a busy machine may add to a promised time.
const TOLERANCE: Duration = Duration::from_secs(5);

/// Starts the daemon of [`SELF`] with a topology `t`, which makes no connections and has these lines.
fn start(plugins: &Plugins, lines: &str) -> Host {
    let config = format!("[node]\nname = \"{SELF}\"\n[topologies.t]\nconnect = \"none\"\n{lines}\n");
    Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
}

/// Fails if `steps` take longer than promised.
#[track_caller]
fn within(promised_s: u64, steps: impl FnOnce()) {
    let began = now();
    steps();
    let taken = now().duration_since(began);
    assert!(
        taken <= Duration::from_secs(promised_s) + TOLERANCE,
        "promised {promised_s} s, but took {taken:?}"
    );
}

/// Waits until a fault has lasted for this time.
fn sustain(began: Instant, seconds: u64) {
    wait_until("the end of the fault", || now().duration_since(began).as_secs() >= seconds);
}

/// Waits until the last event of the topology has this health, and a reason that contains `part`. This needs
/// no new connection to the API.
#[track_caller]
fn wait_health_event(host: &Host, health: &str, part: &str) {
    host.wait(&format!("{health} with {part:?}"), |view| {
        let last = view.events.iter().rfind(|event| event["type"] == "topology_changed");
        last.is_some_and(|event| {
            event["status"]["health"] == health && event["reason"].as_str().unwrap_or_default().contains(part)
        })
    });
}

/// Checks that no member was removed, and that a member went down exactly `downs` times.
#[track_caller]
fn check_losses(host: &Host, downs: usize) {
    let view = host.view();
    assert_eq!((view.count("node_down"), view.count("node_left")), (downs, 0), "{view}");
    host.check_members_match_events();
}

/// Kills a daemon, and returns everything that its client has received.
fn kill(host: &Host) -> View {
    host.kill();
    wait_until("the end of the events", || host.view().ended);
    host.view()
}

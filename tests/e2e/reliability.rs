//! `make lab SUITE=faults`: each test injects one fault into running daemons, checks the promises of the guide, and
//! measures the effect. Intervals and time-outs have their default values.

mod busy;
mod cluster;
mod machine;
mod sources;

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use serde_json::json;
use test_support::{now, wait_until};

use crate::harness::{
    feed::View,
    host::{Host, Launch, Plugins},
};

const SELF: &str = "app@127.0.0.1";
const DEGRADED: &str = "topology `degraded`";
/// Time that a busy machine may add to a promised time.
const TOLERANCE: Duration = Duration::from_secs(5);

/// Measured effect of a fault.
struct Effect<'a> {
    fault: &'a str,
    injected: &'a str,
    /// Symptom that an operator sees, and its delay after the start of the fault.
    shown: Option<(&'a str, Duration)>,
    lost: &'a str,
    /// Time from the end of the fault to the complete recovery.
    recovered_after: Duration,
}

impl Effect<'_> {
    /// Writes `target/reliability/faults/NAME.json`.
    fn save(&self, name: &str) {
        let seconds = |time: Duration| (time.as_secs_f64() * 100.0).round() / 100.0;
        let effect = json!({
            "fault": self.fault,
            "injected": self.injected,
            "shown": self.shown.map(|(symptom, _)| symptom),
            "shown_after_s": self.shown.map(|(_, delay)| seconds(delay)),
            "lost": self.lost,
            "recovered_after_s": seconds(self.recovered_after),
        });
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("reliability/faults");
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join(format!("{name}.json")), format!("{effect:#}\n")).unwrap();
    }
}

/// Starts the daemon of [`SELF`] with a topology `t`, which makes no connections and has these lines.
fn start(plugins: &Plugins, lines: &str) -> Host {
    let config = format!("[node]\nname = \"{SELF}\"\n[topologies.t]\nconnect = \"none\"\n{lines}\n");
    Host::start(Launch { config, plugins: plugins.path().to_owned(), ..Launch::default() })
}

/// Returns the duration of `steps`. Fails if they take longer than promised.
#[track_caller]
fn within(promised_s: u64, steps: impl FnOnce()) -> Duration {
    let began = now();
    steps();
    let taken = now().duration_since(began);
    assert!(
        taken <= Duration::from_secs(promised_s) + TOLERANCE,
        "promised {promised_s} s, but took {taken:?}"
    );
    taken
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

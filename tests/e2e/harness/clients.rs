//! Clients of the probes, the metrics and the events of a daemon.

use std::time::Duration;

use serde_json::Value;
use test_support::{Process, free_port, http::Client, tied};

use crate::harness::host::Host;

/// Reserves a port. Returns it, and a line of configuration that serves the probes there.
pub(crate) fn probes() -> (u16, String) {
    let port = free_port();
    (port, format!("api.probe_listen = \"0.0.0.0:{port}\"\n"))
}

/// Returns the status and the body of a response, or nothing if no response comes in time.
pub(crate) fn probe(port: u16, path: &str, within: Duration) -> Option<(u16, String)> {
    let response = Client::port(port).timeout(within).get(path).ok()?;
    Some((response.status().as_u16(), response.into_body()))
}

/// Returns the value of a metric with its labels.
pub(crate) fn metric(host: &Host, sample: &str) -> u64 {
    let page = host.wait_for("the metrics", || host.client().get("/metrics").ok()).into_body();
    page.lines().find_map(|line| line.strip_prefix(sample)?.trim().parse().ok()).unwrap()
}

/// A running `cluster-host events --follow`.
pub(crate) struct Following {
    process: Process,
    /// Number of events that the test has read from its output.
    read: usize,
}

impl Following {
    pub(crate) fn start(host: &Host, since: Option<&str>) -> Self {
        let mut command = tied(env!("CARGO_BIN_EXE_cluster-host-bare"));
        command.args(["events", "--json", "--follow", "--api", &host.api()]);
        if let Some(since) = since {
            command.args(["--since", since]);
        }
        Self { process: Process::start(&mut command), read: 0 }
    }

    /// Waits for the next event.
    #[track_caller]
    pub(crate) fn next(&mut self) -> Value {
        let event = self.process.wait_for("another event", || {
            // The output also has warnings, for example if the daemon does not respond.
            let log = self.process.log();
            let mut events = log.split_inclusive('\n').filter(|line| line.starts_with('{'));
            events.nth(self.read).filter(|line| line.ends_with('\n')).map(str::to_owned)
        });
        self.read += 1;
        serde_json::from_str(&event).unwrap()
    }

    /// Returns all events up to the next one of this type about the node.
    pub(crate) fn until(&mut self, kind: &str, node: Option<&str>) -> Vec<Value> {
        let mut events = Vec::new();
        loop {
            let event = self.next();
            let found = event["type"] == kind && event["node"].as_str() == node;
            events.push(event);
            if found {
                return events;
            }
        }
    }
}

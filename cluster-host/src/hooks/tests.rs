//! Hooks with a real event log, real commands and a real HTTP server.

mod checkpoints;
mod cloud_events;
mod delivery;
mod steering;

use std::{fs, path::PathBuf, sync::Arc, time::Duration};

use cluster_core::{Epoch, Event, EventKind, EventLog, LogOptions, Member, MemberState};
use tempfile::TempDir;
use tokio::{runtime::Runtime, time::sleep};

use super::*;
use crate::api::tests::fake_host::{bare_member, event, snapshot};

const EPOCH: Epoch = Epoch(7);
/// Longer than any step takes on a busy machine.
const DEADLINE: Duration = Duration::from_secs(60);

/// The hooks of an event log.
struct Rig {
    log: EventLog,
    status: Arc<HookStatuses>,
    hooks: Hooks,
    scratch: TempDir,
    members: Vec<Member>,
}

impl Rig {
    fn new() -> Self {
        Self::retaining(1_000)
    }

    fn retaining(retention_events_max: usize) -> Self {
        let options = LogOptions { epoch: EPOCH, revision: 0, retention_events_max };
        let mut rig = Self {
            log: EventLog::new(options, snapshot(0, [])),
            status: Arc::default(),
            hooks: Hooks::default(),
            scratch: tempfile::tempdir().unwrap(),
            members: Vec::new(),
        };
        rig.restart();
        rig
    }

    /// Replaces the hooks by those of a host that has just started. They are saved in the directory `state`.
    fn restart(&mut self) {
        self.hooks = Hooks::new(Some(&self.path("state")), Crashes::default(), None);
    }

    /// Returns a configuration. `DIR` is replaced by the scratch directory.
    fn config(&self, hooks: &str) -> Config {
        let text = format!("cluster = \"shop\"\n{hooks}");
        let text = text.replace("DIR", &self.scratch.path().display().to_string());
        let loaded = Config::parse("host.toml".as_ref(), &text, &|_| None);
        loaded.unwrap_or_else(|errors| panic!("{errors:?}")).config
    }

    fn apply(&mut self, hooks: &str) {
        let config = self.config(hooks);
        self.hooks.apply(&config, &self.log, &self.status);
    }

    /// Publishes events: for each, another node is up.
    fn publish(&mut self, count: u64) {
        for _ in 0..count {
            let name = format!("n{}@h", self.log.revision() + 1);
            self.publish_event(EventKind::NodeUp, &name);
        }
    }

    fn publish_event(&mut self, kind: EventKind, name: &str) {
        let revision = self.log.revision() + 1;
        let member = bare_member(name, MemberState::Up);
        self.members.push(member.clone());
        let event: Event = event(revision, kind, Some(member));
        self.log.publish([event], snapshot(revision, self.members.iter().cloned()));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    /// Returns the lines of a file.
    fn lines(&self, name: &str) -> Vec<String> {
        let text = fs::read_to_string(self.path(name)).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    fn find(&self, name: &str) -> Option<cluster_client::Hook> {
        self.status.all(&self.log).into_iter().find(|info| info.name == name)
    }

    fn info(&self, name: &str) -> cluster_client::Hook {
        self.find(name).unwrap_or_else(|| panic!("no hook {name}"))
    }

    /// Waits until a condition is true.
    #[track_caller]
    fn wait(&self, what: &str, mut until: impl FnMut(&Self) -> bool) -> impl Future<Output = ()> {
        let deadline = clock::now().instant + DEADLINE;
        async move {
            while !until(self) {
                let infos = self.status.all(&self.log);
                assert!(clock::now().instant < deadline, "waiting for {what}: {infos:#?}");
                sleep(Duration::from_millis(5)).await;
            }
        }
    }

    /// Waits until a hook has delivered all events and saved its position.
    async fn wait_done(&self, name: &str) {
        self.wait("all to be delivered and saved", |rig| {
            // A hook that was removed may still be ending.
            rig.find(name).is_some_and(|info| info.lag == Some(0) && info.saved_cursor == Some(info.cursor))
        })
        .await;
    }
}

/// Runs a host until `work` is done. Then it ends as if it was killed.
fn run_host<T>(work: impl AsyncFnOnce() -> T) -> T {
    let runtime: Runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let result = runtime.block_on(work());
    runtime.shutdown_background();
    result
}

/// Returns the revisions in lines `EPOCH:REVISION …`.
fn revisions(lines: &[String]) -> Vec<u64> {
    let revision = |line: &String| line.split([':', ' ']).nth(1).unwrap().parse().unwrap();
    lines.iter().map(revision).collect()
}

fn up_to(revision: u64) -> Vec<u64> {
    (1..=revision).collect()
}

/// A hook that writes a line `ID EVENT NODE` for each event.
const LINES: &str = r#"
[[on_event]]
name = "lines"
command = ["sh", "-c", "echo $CLUSTER_ID $CLUSTER_EVENT $CLUSTER_NODE >> DIR/lines"]
"#;

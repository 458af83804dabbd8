//! `run --stdio`: the parent process controls the daemon with JSON lines on standard input and output.
//!
//! `docs/guides/child-process.md` describes every message.

pub(super) mod command;
mod endpoints;
pub(super) mod start;

use std::{
    collections::BTreeMap,
    io::{self, BufRead as _, Read as _},
    sync::{Arc, Once},
    thread,
    time::Duration,
};

use anyhow::{Context as _, ensure};
use cluster_client::{EventMessage, NodeUpdate, Resync};
use cluster_core::{Delivery, Event, Member, NodeName, Snapshot, Subscription};
use cluster_loader::connectors::stdio::{self, OperationResult, send};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Map, Value, json};
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot, watch},
    time::timeout,
};
use tracing::warn;

use self::{
    command::Setup,
    start::{FirstRound, Settings},
};
use super::explain::explain;
use crate::{clock, host::HostHandle};

/// The protocol version. Adding keys or messages doesn't change it, because both sides skip what they don't know.
const PROTOCOL: u32 = 1;
/// The maximum line length. It's large because the first line contains every member.
const LINE_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// How often to check whether the first round is over. We poll because no event says that a topology has answered.
const FIRST_ROUND_INTERVAL: Duration = Duration::from_millis(10);
/// How often the parent process sends a keep-alive.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// How many keep-alives the parent process may miss before it counts as frozen. This tolerates a 3 s pause.
const MISSED_KEEP_ALIVES_MAX: u32 = 5;

/// The first line on standard input.
#[derive(Debug, Deserialize)]
pub(super) struct StartMessage {
    #[serde(flatten)]
    pub(super) settings: Settings,
    /// Whether to only check the configuration.
    #[serde(default)]
    pub(super) check: bool,
    /// A number that grows each time the local node starts.
    pub(super) incarnation: u64,
    /// The members from before the daemon restarted.
    #[serde(default)]
    pub(super) members: Vec<Member>,
    /// The changes made to the local node before the daemon restarted.
    #[serde(default)]
    pub(super) update: NodeUpdate,
    /// Whether the application starts out ready, as it does by default.
    pub(super) ready: Option<bool>,
    /// Whether to leave SIGTERM to the parent process. systemd sends it to all of a service's processes at once, but the
    /// parent process needs the daemon until it has finished its own work.
    #[serde(default)]
    pub(super) ignore_sigterm: bool,
    /// Whether the node keeps serving while its machine is held.
    #[serde(default)]
    pub(super) ignore_hold: bool,
    /// Keys from a newer version.
    #[serde(flatten)]
    unknown: BTreeMap<String, IgnoredAny>,
}

/// Any later line on standard input.
#[derive(Debug, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Message {
    /// The result of a request from the `stdio` connector.
    Result {
        id: u64,
        #[serde(flatten)]
        result: OperationResult,
    },
    /// A connection was opened.
    ConnectionUp { node: NodeName },
    /// A connection was closed.
    ConnectionDown { node: NodeName, reason: String },
    /// All visible Erlang connections, for `disconnect_after`.
    VisibleNodes { nodes: Vec<NodeName> },
    /// Asks for the output of `cluster-host explain`.
    Explain { node: String },
    /// Changes the local node. The JSON is parsed later, so that an invalid update still gets a reply.
    Update { update: Value },
    /// Sets whether the application is ready for requests.
    Ready { ready: bool },
    /// Asks for a service's endpoints, and for each change to them.
    Watch(endpoints::Watch),
    /// Asks for a paced query's next change.
    Next(endpoints::Query),
    /// Asks for the output of a command.
    Command { id: u64, arguments: Vec<String> },
    /// Checks that the daemon isn't hung.
    Ping,
    /// The local node is not frozen.
    #[serde(rename = "heartbeat")]
    KeepAlive,
    /// The local node is shutting down, and the other nodes must be told.
    Leave,
    /// A message from a newer version.
    #[serde(other)]
    Unknown,
}

/// Where the parent process's messages go.
struct Inbox {
    runtime: Handle,
    host: HostHandle,
    setup: Arc<Setup>,
    keep_alives: watch::Sender<()>,
    queries: mpsc::UnboundedSender<endpoints::Request>,
    /// The revision of the last event that the parent process was sent.
    sent_revision: watch::Receiver<u64>,
}

/// How the parent process stops the daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ParentExit {
    /// The local node is leaving the cluster.
    Leave,
    /// Standard input was closed, usually because the parent process crashed.
    Closed,
}

/// Reads the first line of standard input, and answers with `hello`.
pub(super) fn read_start() -> anyhow::Result<StartMessage> {
    stdio::enable();
    let line = read_line().context("cannot read standard input")?;
    ensure!(!line.is_empty(), "standard input was closed before the first line");
    let invalid = "the first line of standard input is invalid";
    let mut keys: Map<String, Value> = serde_json::from_str(&line).context(invalid)?;
    let version = env!("CARGO_PKG_VERSION");
    // Check this first, because another protocol version may use different keys.
    if let Some(protocols) = keys.remove("protocols") {
        let protocols: Vec<u32> = serde_json::from_value(protocols).context("protocols").context(invalid)?;
        ensure!(
            protocols.contains(&PROTOCOL),
            "the parent process supports the protocols {protocols:?}, but cluster-host {version} only {PROTOCOL}; \
             use the cluster-host of the same release as its package"
        );
    }
    let start: StartMessage = serde_json::from_value(keys.into()).context(invalid)?;
    send(&json!({ "type": "hello", "protocol": PROTOCOL, "version": version }))?;
    for key in start.unknown.keys() {
        warn!(key, version, "unknown key of the parent process is ignored");
    }
    Ok(start)
}

/// Reads the settings that a daemon passes to `doctor --stdio`.
pub(super) fn read_settings() -> anyhow::Result<Settings> {
    stdio::enable();
    serde_json::from_str(&read_line()?).context("standard input doesn't have the first line of `run --stdio`")
}

/// Reads a line from standard input. Returns an empty string at end of file.
fn read_line() -> io::Result<String> {
    let mut line = String::new();
    io::stdin().lock().take(LINE_BYTES_MAX).read_line(&mut line)?;
    Ok(line)
}

/// Starts sending events to the parent process and handling its messages. Each runs on its own thread, so that a parent
/// that stops reading can't stall the daemon.
pub(super) fn follow(host: &HostHandle, setup: Setup) -> io::Result<oneshot::Receiver<ParentExit>> {
    let (exit, exited) = oneshot::channel();
    let (revisions, sent_revision) = watch::channel(0);
    let (runtime, handle, events) = (Handle::current(), host.clone(), host.subscribe());
    thread::Builder::new()
        .name("stdio events".to_owned())
        .spawn(move || send_events(&runtime, &handle, events, &revisions))?;
    let (runtime, host, keep_alives) = (Handle::current(), host.clone(), watch::Sender::new(()));
    runtime.spawn(watch_parent(host.clone(), keep_alives.subscribe()));

    let queries = endpoints::start(runtime.clone(), host.clone())?;
    let inbox = Inbox { runtime, host, setup: Arc::new(setup), keep_alives, queries, sent_revision };
    thread::Builder::new().name("stdio".to_owned()).spawn(move || exit.send(handle_messages(inbox)))?;
    Ok(exited)
}

/// Sends events to the parent process, and publishes the last one's revision to `revisions`.
fn send_events(
    runtime: &Handle,
    host: &HostHandle,
    mut events: Subscription<Event, Snapshot>,
    revisions: &watch::Sender<u64>,
) {
    let mut first_round = Some(FirstRound::default());
    while let Some(delivery) = runtime.block_on(next_delivery(host, &mut events, &mut first_round)) {
        let end = events.cursor();
        let sent = match delivery {
            Delivery::Events(batch) => {
                batch.iter().try_for_each(|(_, event)| send(&EventMessage::new(end.epoch, event)))
            }
            Delivery::Resync { snapshot, reason, .. } => {
                let members = snapshot.members.values().cloned().collect();
                let reason = reason.map(|reason| reason.to_string());
                send(&Resync::new(end, members, reason, clock::now().wall).with_status(&snapshot))
            }
        };
        if sent.is_err() {
            return;
        }
        revisions.send_replace(end.revision);
    }
}

/// Waits for the next events. Also sends `started`, once the first round is over and the parent process has received
/// all of its events.
async fn next_delivery(
    host: &HostHandle,
    events: &mut Subscription<Event, Snapshot>,
    first_round: &mut Option<FirstRound>,
) -> Option<Delivery<Event, Snapshot>> {
    while let Some(round) = first_round {
        if let Ok(delivery) = timeout(FIRST_ROUND_INTERVAL, events.next()).await {
            return delivery;
        }
        let snapshot = host.members();
        if snapshot.revision <= events.cursor().revision && round.is_over(&snapshot, clock::now().instant) {
            *first_round = None;
            send_status(host, "started").await.ok()?;
        }
    }
    events.next().await
}

/// Reports the parent process as frozen while its keep-alives are missing. This counts intervals rather than elapsed
/// time, so that pausing both processes doesn't look like a freeze.
async fn watch_parent(host: HostHandle, mut keep_alives: watch::Receiver<()>) {
    while keep_alives.changed().await.is_ok() {
        host.engine.set_frozen(false).await;
        let mut missed = 0;
        while missed < MISSED_KEEP_ALIVES_MAX {
            match timeout(KEEP_ALIVE_INTERVAL, keep_alives.changed()).await {
                Ok(Ok(())) => missed = 0,
                Ok(Err(_closed)) => return,
                Err(_elapsed) => missed += 1,
            }
        }
        host.engine.set_frozen(true).await;
    }
}

fn handle_messages(inbox: Inbox) -> ParentExit {
    let Inbox { runtime, host, setup, keep_alives, queries, mut sent_revision } = inbox;
    let host = &host;
    let unknown_warning = Once::new();
    while let Ok(line) = read_line()
        && !line.is_empty()
    {
        match serde_json::from_str(&line) {
            Ok(Message::Result { id, result }) => stdio::handle_result(id, result),
            Ok(Message::ConnectionUp { node }) => stdio::handle_connection(&node, Ok(())),
            Ok(Message::ConnectionDown { node, reason }) => stdio::handle_connection(&node, Err(&reason)),
            Ok(Message::VisibleNodes { nodes }) => {
                runtime.block_on(host.engine.set_visible_nodes(nodes.into_iter().collect()));
            }
            Ok(Message::Explain { node }) => {
                let text = runtime.block_on(explain(host, &node));
                drop(send(&json!({ "type": "explanation", "node": node, "text": text })));
            }
            Ok(Message::Update { update }) => {
                let update = serde_json::from_value(update).map_err(|error| error.to_string());
                let apply =
                    |update| runtime.block_on(host.update_node(update)).map_err(|error| error.to_string());
                let error = update.and_then(apply).err();
                // The caller expects the members to reflect its change, so send the events before the reply.
                let revision = host.members().revision;
                drop(runtime.block_on(sent_revision.wait_for(|sent| *sent >= revision)));
                drop(send(&json!({ "type": "updated", "error": error })));
            }
            Ok(Message::Ready { ready }) => host.engine.set_ready(ready),
            Ok(Message::Watch(watch)) => drop(queries.send(endpoints::Request::Watch(watch))),
            Ok(Message::Next(query)) => drop(queries.send(endpoints::Request::Next(query))),
            Ok(Message::Command { id, arguments }) => {
                // A command can take seconds, and must not delay the other messages.
                let (handle, host, setup) = (runtime.clone(), host.clone(), Arc::clone(&setup));
                runtime.spawn_blocking(move || {
                    send(&handle.block_on(command::run(host, &setup, id, &arguments)))
                });
            }
            Ok(Message::Ping) => {
                if runtime.block_on(host.engine.is_alive()) {
                    drop(runtime.block_on(send_status(host, "pong")));
                }
            }
            Ok(Message::KeepAlive) => keep_alives.send_replace(()),
            Ok(Message::Leave) => return ParentExit::Leave,
            Ok(Message::Unknown) => unknown_warning.call_once(|| {
                let message: Value = serde_json::from_str(&line).unwrap_or_default();
                let first = message.get("type").and_then(Value::as_str);
                warn!(first, "unknown messages of the parent process are ignored");
            }),
            Err(error) => warn!(%error, "a message of the parent process is invalid"),
        }
    }
    ParentExit::Closed
}

/// Sends a message of type `kind`. With `disconnect_after`, it lists the nodes that prevent disconnecting.
async fn send_status(host: &HostHandle, kind: &str) -> io::Result<()> {
    match host.disconnect_obstacles().await {
        Some(obstacles) => send(&json!({ "type": kind, "disconnect_obstacles": obstacles })),
        None => send(&json!({ "type": kind })),
    }
}

//! The `stdio` connector, which lets the process that started `cluster-host run --stdio` connect the nodes.
//!
//! Requests go out as JSON lines on standard output. A process has only one standard input, so `cluster-host`
//! reads it and passes the replies to [`handle_result`] and [`handle_connection`].

use std::{
    collections::{HashMap, HashSet},
    io::{self, Write as _},
    sync::{Arc, OnceLock, Weak},
    thread,
    time::Duration,
};

use anyhow::{Context as _, anyhow};
use cluster_sdk::{
    ConfigError, Connector, ConnectorContext, LocalNode, Node, NodeName, Outcome, Reason, Result,
};
use parking_lot::{Mutex, MutexGuard};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::OwnOutput;

/// The parent process. Unset unless the daemon was started with `--stdio`.
static PARENT: OnceLock<Mutex<Parent>> = OnceLock::new();

#[derive(Default)]
struct Parent {
    /// The last request ID, shared by all connectors.
    last_request: u64,
    /// Requests in flight.
    requests: HashMap<u64, Pending>,
    /// Running connectors.
    connectors: Vec<Weak<ConnectorContext>>,
}

/// A request in flight.
struct Pending {
    /// Where the result goes. `None` once it has arrived.
    result: Option<oneshot::Sender<OperationResult>>,
    /// The node that the request is about, or `None` if it's about all of them.
    node: Option<NodeName>,
    /// Nodes whose connection closed after the request was sent. The result may predate that.
    lost: HashSet<NodeName>,
}

/// Ends the request with this ID when dropped. If it has no result yet, the parent process is sent `cancel`.
struct RequestGuard(u64);

/// The process that started `cluster-host run --stdio` connects the nodes.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StdioConfig {
    /// Text to include in this topology's requests.
    label: Option<String>,
    /// Don't disconnect a member whose machine is unreachable, if that costs more than a timeout.
    #[serde(default)]
    #[expect(dead_code, reason = "the engine reads this option, since it decides when to disconnect")]
    keep_unreachable: bool,
}

/// The `stdio` connector.
#[derive(Debug)]
pub struct Stdio {
    config: StdioConfig,
    /// Keeps the connector registered.
    _context: Arc<ConnectorContext>,
}

/// The result of a request. It succeeded unless `error` or `retained` is set.
#[derive(Debug, Default, Deserialize)]
pub struct OperationResult {
    /// Why the request failed.
    pub error: Option<String>,
    /// How to fix that error.
    pub help: Option<String>,
    /// Why the parent process is keeping the connection open.
    pub retained: Option<String>,
    /// For `list`, all connected nodes. For `test_connections`, the visible ones.
    pub nodes: Option<Vec<String>>,
    /// For `test_connections`, the nodes that didn't answer.
    pub silent: Option<Vec<String>>,
}

/// A request to the parent process.
#[derive(Debug, Serialize)]
struct ParentRequest<'a> {
    #[serde(rename = "type")]
    kind: &'static str,
    id: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    label: Option<&'a str>,
}

/// Enables the `stdio` connector. Call this if a parent process reads standard output.
pub fn enable() {
    PARENT.get_or_init(Mutex::default);
}

/// Returns whether a parent process reads standard output.
pub fn is_enabled() -> bool {
    PARENT.get().is_some()
}

/// Handles the result of a request.
pub fn handle_result(id: u64, result: OperationResult) {
    if let Some(request) = parent().and_then(|mut parent| parent.requests.get_mut(&id)?.result.take()) {
        // Nobody is listening if the request has missed its deadline.
        drop(request.send(result));
    }
}

/// Handles a connection that the parent process opened (`Ok`), or that closed for the given reason.
pub fn handle_connection(node: &NodeName, state: Result<(), &str>) {
    let Some(mut parent) = parent() else { return };

    // Make sure that an older result doesn't resurrect a connection that has closed since.
    for request in parent.requests.values_mut() {
        if state.is_ok() {
            request.lost.remove(node);
        } else if request.node.as_ref().is_none_or(|own| own == node) {
            request.lost.insert(node.clone());
        }
    }

    for connector in parent.connectors.iter().filter_map(Weak::upgrade) {
        match state {
            Ok(()) => connector.connection_up(node),
            Err(reason) => connector.connection_down(node, reason),
        }
    }
}

/// Asks the parent process to ping its connections within `limit`. Returns the connected nodes, and those
/// that didn't answer. If the parent process is paused, this waits for it.
///
/// The failure detector uses this for `disconnect_after`.
///
/// # Errors
/// The parent process has ended, or the test has failed. A connected node has a name that is not valid here.
pub async fn test_connections(limit: Duration) -> Result<(Vec<NodeName>, Vec<NodeName>)> {
    let (guard, result) = RequestGuard::new(None)?;
    send_later(json!({ "type": "test_connections", "id": guard.0, "timeout_ms": limit.as_millis() }))?;
    let OperationResult { error, nodes, silent, .. } = result.await?;

    let names =
        |names: Vec<String>| names.iter().map(|name| NodeName::try_new(name)).collect::<Result<_, _>>();
    match (nodes, silent) {
        (Some(nodes), Some(silent)) => Ok((names(nodes)?, names(silent)?)),
        _ => Err(anyhow!(error.unwrap_or_else(|| "the result lacks `nodes` or `silent`".to_owned()))),
    }
}

/// Asks the parent process to close its connections to these nodes.
pub fn close_connections(nodes: &[NodeName]) {
    let nodes: Vec<_> = nodes.iter().map(NodeName::as_str).collect();
    // If no thread can be started, Erlang's tick will close the connections eventually.
    drop(send_later(json!({ "type": "close_connections", "nodes": nodes })));
}

/// Sends a message from a separate thread, so that the caller never blocks.
fn send_later(message: Value) -> io::Result<()> {
    thread::Builder::new().name("stdio request".to_owned()).spawn(move || send(&message)).map(drop)
}

/// Writes a message to the parent process as one line. Blocks while the parent isn't reading.
///
/// # Errors
/// The parent process has ended.
pub fn send(message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    OwnOutput.write_all(&line)
}

fn parent() -> Option<MutexGuard<'static, Parent>> {
    Some(PARENT.get()?.lock())
}

impl Connector for Stdio {
    const NAME: &'static str = "stdio";
    type Config = StdioConfig;
    const CONNECTIONS_PERSIST: bool = true;
    const DISCONNECTS_DEAD_NODES: bool = true;

    fn validate(_config: &StdioConfig, _local: &LocalNode) -> Vec<ConfigError> {
        let message = "is only available in a process that was started with cluster-host run --stdio";
        if is_enabled() { Vec::new() } else { vec![ConfigError::new("", message)] }
    }

    async fn start(config: StdioConfig, ctx: ConnectorContext) -> Result<Self> {
        let context = Arc::new(ctx);
        let mut parent = parent().context("no parent process reads the requests")?;
        parent.connectors.retain(|connector| connector.strong_count() > 0);
        parent.connectors.push(Arc::downgrade(&context));
        Ok(Self { config, _context: context })
    }

    async fn connect(&self, node: &Node) -> Outcome {
        let (result, lost) = self.request("connect", Some(node.name())).await;
        match result.into() {
            Outcome::Done if !lost.is_empty() => {
                Outcome::Unreachable("the connection ended immediately".into())
            }
            outcome => outcome,
        }
    }

    async fn disconnect(&self, node: &NodeName) -> Outcome {
        self.request("disconnect", Some(node)).await.0.into()
    }

    async fn disconnect_if_dead(&self, node: &NodeName) {
        self.request("disconnect_if_dead", Some(node)).await;
    }

    async fn list(&self) -> Result<Option<Vec<NodeName>>> {
        let (OperationResult { error, nodes, .. }, lost) = self.request("list", None).await;
        if let Some(error) = error {
            return Err(anyhow!(error));
        }
        // Other connections, such as remote shells, can have names that aren't valid here.
        let connected = |name: &String| NodeName::try_new(name).ok().filter(|node| !lost.contains(node));
        Ok(nodes.map(|nodes| nodes.iter().filter_map(connected).collect()))
    }
}

impl Stdio {
    /// Returns the result of a request, and [`Pending::lost`].
    async fn request(
        &self,
        kind: &'static str,
        node: Option<&NodeName>,
    ) -> (OperationResult, HashSet<NodeName>) {
        self.try_request(kind, node).await.unwrap_or_else(|error| {
            let error = Some(format!("the parent process does not respond: {error}"));
            (OperationResult { error, ..OperationResult::default() }, HashSet::new())
        })
    }

    async fn try_request(
        &self,
        kind: &'static str,
        node: Option<&NodeName>,
    ) -> Result<(OperationResult, HashSet<NodeName>)> {
        let (guard, result) = RequestGuard::new(node)?;
        send(&ParentRequest {
            kind,
            id: guard.0,
            node: node.map(NodeName::as_str),
            label: self.config.label.as_deref(),
        })?;
        let result = result.await?;
        Ok((result, guard.take().map(|request| request.lost).unwrap_or_default()))
    }
}

impl RequestGuard {
    /// Registers a request about one node, or about all of them.
    fn new(node: Option<&NodeName>) -> Result<(Self, oneshot::Receiver<OperationResult>)> {
        let (sender, result) = oneshot::channel();
        let mut parent = parent().context("there is none")?;
        parent.last_request = parent.last_request.wrapping_add(1);
        let id = parent.last_request;
        parent
            .requests
            .insert(id, Pending { result: Some(sender), node: node.cloned(), lost: HashSet::new() });
        Ok((Self(id), result))
    }

    fn take(&self) -> Option<Pending> {
        parent()?.requests.remove(&self.0)
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        if self.take().is_some_and(|request| request.result.is_some()) {
            // An error only means that the parent process has exited.
            drop(send(&ParentRequest { kind: "cancel", id: self.0, node: None, label: None }));
        }
    }
}

impl From<OperationResult> for Outcome {
    fn from(result: OperationResult) -> Self {
        match (result.error, result.retained) {
            (Some(error), _) => Self::Unreachable(match result.help {
                Some(help) => Reason::new(error).with_help(help),
                None => Reason::new(error),
            }),
            (None, Some(reason)) => Self::Retained(Reason::new(reason)),
            (None, None) => Self::Done,
        }
    }
}

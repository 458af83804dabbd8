//! The connector `stdio`: the process that started `cluster-host run --stdio` connects the nodes.
//!
//! Requests are lines of JSON on standard output. A process has only one standard input, so `cluster-host`
//! reads it and calls [`handle_result`] and [`handle_connection`].

use std::{
    collections::{HashMap, HashSet},
    fmt,
    io::{self, Write as _},
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak},
    thread,
    time::Duration,
};

use anyhow::{Context as _, anyhow};
use cluster_sdk::{
    ConfigError, Connector, ConnectorContext, LocalNode, Node, NodeName, Outcome, Reason, Result,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::oneshot;

/// The parent process. Empty in a process that was started without `--stdio`.
static PARENT: OnceLock<Mutex<Parent>> = OnceLock::new();

#[derive(Default)]
struct Parent {
    /// Number of the last request of any connector.
    last_request: u64,
    /// Requests in progress.
    requests: HashMap<u64, Pending>,
    /// Running connectors.
    connectors: Vec<Weak<ConnectorContext>>,
}

/// Request in progress.
struct Pending {
    /// Receiver of the result, until it has arrived.
    result: Option<oneshot::Sender<OperationResult>>,
    /// Node of the request. A request for the list concerns all nodes.
    node: Option<NodeName>,
    /// Nodes whose connections ended after the request. The result can be older than that.
    lost: HashSet<NodeName>,
}

/// Ends the request with this number when it is dropped. Without a result, the parent process receives
/// `cancel`.
struct RequestGuard(u64);

/// The process that started `cluster-host run --stdio` connects the nodes.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StdioConfig {
    /// Text that each request of the topology contains. The parent process can then connect its nodes in
    /// another way.
    label: Option<String>,
}

/// The connector `stdio`.
pub struct Stdio {
    config: StdioConfig,
    /// Keeps the connector registered.
    _context: Arc<ConnectorContext>,
}

/// Result of a request. Without `error` and `retained`, the request succeeded.
#[derive(Debug, Default, Deserialize)]
pub struct OperationResult {
    /// Why the request failed.
    pub error: Option<String>,
    /// Why the parent process does not close the connection.
    pub retained: Option<String>,
    /// All connected nodes for the request `list`, and the visible ones for `test_connections`.
    pub nodes: Option<Vec<String>>,
    /// Nodes that did not answer. Only for the request `test_connections`.
    pub silent: Option<Vec<String>>,
}

/// Request to the parent process.
#[derive(Debug, Serialize)]
struct Request<'a> {
    #[serde(rename = "type")]
    kind: &'static str,
    id: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    label: Option<&'a str>,
}

/// Allows the connector `stdio`. Call this function if a parent process reads standard output.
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
        // The request may have exceeded its deadline.
        drop(request.send(result));
    }
}

/// Handles a connection that the parent process opened, or that was closed for a reason.
pub fn handle_connection(node: &NodeName, state: Result<(), &str>) {
    let Some(mut parent) = parent() else { return };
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

/// Lets the parent process ping its connections, with a time limit. Returns the connected nodes, and the nodes
/// that did not answer. It waits as long as the parent process is paused.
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

/// Lets the parent process close its connections to these nodes.
pub fn close_connections(nodes: &[NodeName]) {
    let nodes: Vec<_> = nodes.iter().map(NodeName::as_str).collect();
    // Without a thread, Erlang's tick closes the connections.
    drop(send_later(json!({ "type": "close_connections", "nodes": nodes })));
}

/// Sends a message from a thread of its own, so that the caller never waits.
fn send_later(message: Value) -> io::Result<()> {
    thread::Builder::new().name("stdio request".to_owned()).spawn(move || send(&message)).map(drop)
}

/// Writes a message for the parent process as one line. Waits while the parent process does not read.
///
/// # Errors
/// The parent process has ended.
pub fn send(message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    let mut stdout = io::stdout().lock();
    stdout.write_all(&line)?;
    stdout.flush()
}

fn parent() -> Option<MutexGuard<'static, Parent>> {
    Some(PARENT.get()?.lock().unwrap_or_else(PoisonError::into_inner))
}

impl Connector for Stdio {
    const NAME: &'static str = "stdio";
    type Config = StdioConfig;
    const CONNECTIONS_PERSIST: bool = true;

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

    async fn list(&self) -> Result<Option<Vec<NodeName>>> {
        let (OperationResult { error, nodes, .. }, lost) = self.request("list", None).await;
        if let Some(error) = error {
            return Err(anyhow!(error));
        }
        // Connections to other nodes, such as remote shells, can have names that are not valid here.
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
        let (id, label) = (guard.0, self.config.label.as_deref());
        send(&Request { kind, id, node: node.map(NodeName::as_str), label })?;
        let result = result.await?;
        Ok((result, guard.take().map(|request| request.lost).unwrap_or_default()))
    }
}

impl RequestGuard {
    /// Begins a request about a node, or about all nodes.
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
            // An error means that the parent process has ended.
            drop(send(&Request { kind: "cancel", id: self.0, node: None, label: None }));
        }
    }
}

impl From<OperationResult> for Outcome {
    fn from(result: OperationResult) -> Self {
        match (result.error, result.retained) {
            (Some(error), _) => Self::Unreachable(Reason::new(error)),
            (None, Some(reason)) => Self::Retained(Reason::new(reason)),
            (None, None) => Self::Done,
        }
    }
}

impl fmt::Debug for Stdio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stdio").field("config", &self.config).finish_non_exhaustive()
    }
}

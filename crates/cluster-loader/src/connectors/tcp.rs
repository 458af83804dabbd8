//! The `tcp` connector, which counts a node as connected while its port accepts connections.
//!
//! By default, each connection is closed right away, like the TCP checks in Consul and Kubernetes. With
//! `hold`, one connection stays open until the other side closes it or stops answering keepalives. Nothing is
//! ever sent.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    io::{self, ErrorKind},
    net::SocketAddr,
    rc::Rc,
    time::Duration,
};

use cluster_sdk::{
    Check, ConfigDuration, ConfigError, Connector, ConnectorContext, LocalNode, Node, NodeName, Outcome,
    Result,
};
use cluster_types::host_and_port;
use schemars::JsonSchema;
use serde::Deserialize;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::AsyncReadExt as _,
    net::{TcpStream, lookup_host},
    task::{JoinHandle, spawn_local},
    time::{Instant, sleep, timeout, timeout_at},
};

use super::shortage::{Shortage, is_shortage};
use crate::platform;

/// How many of a node's addresses are tried.
const ADDRESSES_MAX: usize = 8;
const INTERVAL_DEFAULT: Duration = Duration::from_secs(2);
const READ_BYTES: usize = 512;
/// The time between unanswered keepalives, and the shortest that the kernel allows. At 10 % packet loss,
/// three keepalives in 10 s dropped 74 of 1,000 connections within a minute, while this interval dropped
/// none.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for each repeated connection. Linux resends a SYN after 1 s and then backs off, so starting
/// over loses less time to packet loss.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The kernel measures keepalives in whole seconds.
const DEAD_AFTER_MIN: Duration = Duration::from_secs(1);
/// The kernel's limit for the keepalive interval.
const DEAD_AFTER_MAX: Duration = Duration::from_secs(32_767);

/// Checks that a TCP port of each node accepts connections.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TcpConfig {
    /// Port to connect to, unless the node's address has one.
    port: u16,
    /// Keep one connection open, so that a crash is noticed at once. Avoid it with HTTP servers, which close
    /// idle connections or spend a thread on each.
    #[serde(default)]
    hold: bool,
    /// How often each node connects to every other one, without `hold`. Default: "2s".
    #[serde(default)]
    interval: Option<ConfigDuration>,
    /// How long a node may stay silent before it's disconnected. A refusal counts at once.
    #[serde(default = "default_dead_after")]
    dead_after: ConfigDuration,
    /// Timeout for connecting to a node. Several addresses share it, in turns of at least 1.5 s until it runs out.
    #[serde(default = "default_connect_timeout")]
    connect_timeout: ConfigDuration,
}

/// The `tcp` connector.
///
/// # Examples
///
/// ```
/// use std::net::TcpListener;
///
/// use cluster_loader::connectors::Tcp;
/// use cluster_sdk::{host::OperationOutcome, testing::TestHost, Node, Operation};
/// use serde_json::json;
///
/// let service = TcpListener::bind("127.0.0.1:0")?;
/// let host = TestHost::connector::<Tcp>(json!({ "port": service.local_addr()?.port(), "hold": true }))?;
/// let node = Node::try_new("app@127.0.0.1")?;
/// assert_eq!(host.perform(&Operation::Connect(node))?, OperationOutcome::Done);
/// // The connector reports that the service closed the connection.
/// let (connection, _) = service.accept()?;
/// drop(connection);
/// assert!(!host.next_connection_change()?.up);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Tcp {
    config: TcpConfig,
    ctx: ConnectorContext,
    shortage: Shortage,
    connections: Rc<RefCell<BTreeMap<NodeName, Connection>>>,
}

/// A connected node. Its task watches it until this is dropped.
#[derive(Debug)]
struct Connection {
    remote: SocketAddr,
    task: JoinHandle<()>,
}

/// Why a node wasn't connected.
#[derive(Debug, thiserror::Error)]
enum ConnectFailure {
    /// It can't be resolved or reached.
    #[error("{0}")]
    Node(String),
    /// The daemon couldn't even try.
    #[error(transparent)]
    Shortage(io::Error),
}

fn default_dead_after() -> ConfigDuration {
    ConfigDuration::from_secs(10)
}

fn default_connect_timeout() -> ConfigDuration {
    ConfigDuration::from_secs(5)
}

impl Connector for Tcp {
    const NAME: &'static str = "tcp";
    type Config = TcpConfig;
    const USES_ADDRESSES: bool = true;

    fn validate(config: &TcpConfig, _local: &LocalNode) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        if config.port == 0 {
            errors.push(ConfigError::new("port", "must not be 0"));
        }
        if !(DEAD_AFTER_MIN..=DEAD_AFTER_MAX).contains(&config.dead_after.get()) {
            let min = DEAD_AFTER_MIN.as_secs();
            let max = DEAD_AFTER_MAX.as_secs();
            let message = format!("{} is not between {min}s and {max}s", config.dead_after);
            errors.push(ConfigError::new("dead_after", message));
        }
        match config.interval {
            Some(_) if config.hold => {
                errors.push(ConfigError::new("interval", "has no effect with hold; remove one of them"));
            }
            Some(interval) if interval.get().is_zero() => {
                errors.push(ConfigError::new("interval", "must not be 0"));
            }
            _ => {}
        }
        if config.connect_timeout.get().is_zero() {
            errors.push(ConfigError::new("connect_timeout", "must not be 0"));
        }
        errors
    }

    async fn start(config: TcpConfig, ctx: ConnectorContext) -> Result<Self> {
        Ok(Self { config, shortage: Shortage::new(ctx.clone()), ctx, connections: Rc::default() })
    }

    async fn connect(&self, node: &Node) -> Outcome {
        let addresses = match self.config.resolve(node).await {
            Ok(addresses) => addresses,
            Err(failure) => return self.outcome(&failure),
        };

        let connected = self.connections.borrow().get(node.name()).map(|connection| connection.remote);
        if connected.is_some_and(|remote| addresses.contains(&remote)) {
            return Outcome::Done;
        }

        // Any existing connection leads to an address that the node no longer has.
        self.connections.borrow_mut().remove(node.name());
        match self.config.dial(&addresses).await {
            Ok((stream, remote)) => {
                self.watch(node.name().clone(), stream, remote);
                Outcome::Done
            }
            Err(failure) => self.outcome(&failure),
        }
    }

    async fn disconnect(&self, node: &NodeName) -> Outcome {
        self.connections.borrow_mut().remove(node);
        Outcome::Done
    }

    async fn list(&self) -> Result<Option<Vec<NodeName>>> {
        Ok(Some(self.connections.borrow().keys().cloned().collect()))
    }

    async fn diagnose(config: &TcpConfig, node: Option<&Node>, _local: &LocalNode) -> Vec<Check> {
        let Some(node) = node else {
            return Vec::new();
        };
        let addresses = match config.resolve(node).await {
            Ok(addresses) => addresses,
            Err(reason) => {
                let fix =
                    format!("add the host to DNS or /etc/hosts, or set [node].addresses on {}", node.name());
                return vec![Check::fail("resolution", reason.to_string(), fix)];
            }
        };

        // The connection is closed immediately, and the service receives nothing.
        match config.dial(&addresses).await {
            Ok((_stream, remote)) => vec![Check::pass("tcp", format!("{remote} accepts connections"))],
            Err(reason) => {
                let fix = format!(
                    "start the service of {}, check that it listens on port {}, and allow the port in the firewall",
                    node.name(),
                    config.port
                );
                vec![Check::fail("tcp", reason.to_string(), fix)]
            }
        }
    }

    async fn stop(&self) {
        self.connections.borrow_mut().clear();
    }
}

impl TcpConfig {
    /// Returns a node's addresses in order of preference.
    async fn resolve(&self, node: &Node) -> Result<Vec<SocketAddr>, ConnectFailure> {
        let mut candidates: Vec<&str> = node.addresses().collect();
        if candidates.is_empty() {
            candidates.push(node.name().host());
        }

        let mut distinct = Vec::new();
        let mut error = None;
        for (host, port) in candidates.into_iter().take(ADDRESSES_MAX).map(host_and_port) {
            match lookup_host((host, port.unwrap_or(self.port))).await {
                Ok(found) => {
                    for address in found {
                        if !distinct.contains(&address) && distinct.len() < ADDRESSES_MAX {
                            distinct.push(address);
                        }
                    }
                }
                Err(cause) if is_shortage(&cause) => return Err(ConnectFailure::Shortage(cause)),
                Err(cause) => error = Some(format!("{host} cannot be resolved: {cause}")),
            }
        }

        // A failed lookup only matters if it leaves nothing to try.
        if distinct.is_empty() {
            return Err(ConnectFailure::Node(
                error.unwrap_or_else(|| format!("{} has no address", node.name())),
            ));
        }
        Ok(distinct)
    }

    /// Connects to the first address that accepts, or returns every address's error.
    async fn dial(&self, addresses: &[SocketAddr]) -> Result<(TcpStream, SocketAddr), ConnectFailure> {
        // The daemon cancels the operation at its deadline, so a silent address mustn't use up all of the time. But
        // each should get enough to survive a lost packet.
        let total = self.connect_timeout.get();
        let count = u32::try_from(addresses.len()).unwrap_or(u32::MAX);
        let share = (total / count.max(1)).max(ATTEMPT_TIMEOUT).min(total);

        let mut reasons = Vec::new();
        for address in addresses {
            let attempt = async {
                let stream = open(*address).await?;
                set_keepalive(&stream, self.dead_after.get()).map(|()| stream)
            };
            let reason = match timeout(share, attempt).await {
                Ok(Ok(stream)) => return Ok((stream, *address)),
                Ok(Err(error)) if is_shortage(&error) => return Err(ConnectFailure::Shortage(error)),
                Ok(Err(error)) => error.to_string(),
                Err(_elapsed) => format!("no answer within {}", ConfigDuration::from(share)),
            };
            reasons.push(format!("{address}: {reason}"));
        }
        Err(ConnectFailure::Node(reasons.join("; ")))
    }
}

impl Tcp {
    fn outcome(&self, failure: &ConnectFailure) -> Outcome {
        if let ConnectFailure::Shortage(error) = failure {
            self.shortage.report(error);
        }
        Outcome::Unreachable(failure.to_string().into())
    }

    /// Watches a freshly connected node, and reports when its connection is lost.
    fn watch(&self, name: NodeName, mut stream: TcpStream, remote: SocketAddr) {
        let connections = Rc::clone(&self.connections);
        let ctx = self.ctx.clone();
        let shortage = self.shortage.clone();
        let TcpConfig { hold, interval, dead_after, .. } = self.config;
        let task = spawn_local({
            let name = name.clone();
            async move {
                let reason = if hold {
                    read_to_end(&mut stream).await
                } else {
                    drop(stream);
                    let interval = interval.map_or(INTERVAL_DEFAULT, ConfigDuration::get);
                    reconnect(remote, interval, dead_after, &shortage).await
                };

                // Removing a connection aborts this task, so the entry must still be ours.
                connections.borrow_mut().remove(&name);
                ctx.connection_down(&name, format!("{remote}: {reason}"));
            }
        });
        self.connections.borrow_mut().insert(name, Connection { remote, task });
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Opens a connection, and refuses one that has connected to itself. That can happen when nothing listens on a
/// local port, and the kernel picks that same port for our end.
async fn open(remote: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(remote).await?;
    if matches!((stream.local_addr(), stream.peer_addr()), (Ok(local), Ok(peer)) if local == peer) {
        return Err(io::Error::other("connected to itself"));
    }
    Ok(stream)
}

/// Makes the kernel drop the connection once the other side has been silent for `dead_after`.
fn set_keepalive(stream: &TcpStream, dead_after: Duration) -> io::Result<()> {
    let socket = SockRef::from(stream);
    let idle = (dead_after / 3).max(KEEPALIVE_INTERVAL);
    let keepalive = TcpKeepalive::new().with_time(idle).with_interval(KEEPALIVE_INTERVAL);
    socket.set_tcp_keepalive(&keepalive)?;
    let keepalives = dead_after.saturating_sub(idle).as_secs() / KEEPALIVE_INTERVAL.as_secs();
    platform::limit_silence(&socket, dead_after, u32::try_from(keepalives).unwrap_or(u32::MAX).max(1))
}

/// Keeps making short connections until the node refuses one or stops answering, and returns the reason.
async fn reconnect(
    remote: SocketAddr,
    interval: Duration,
    dead_after: ConfigDuration,
    shortage: &Shortage,
) -> String {
    loop {
        let deadline = Instant::now() + dead_after.get();
        // The jitter keeps nodes that started together from connecting in lockstep.
        sleep(interval.mul_f64(0.8 + 0.2 * fastrand::f64())).await;
        let attempts = async {
            loop {
                if let Ok(result) = timeout(ATTEMPT_TIMEOUT, open(remote)).await {
                    return result;
                }
            }
        };

        // Allow one full attempt, even if `interval` is longer than `dead_after`.
        match timeout_at(deadline.max(Instant::now() + ATTEMPT_TIMEOUT), attempts).await {
            Ok(Ok(_closed_here)) => {}
            Ok(Err(error)) if is_shortage(&error) => shortage.report(&error),
            Ok(Err(error)) => return error.to_string(),
            Err(_elapsed) => return format!("no answer within {dead_after}"),
        }
    }
}

/// Discards everything that arrives, and returns why the connection ended.
async fn read_to_end(stream: &mut TcpStream) -> String {
    let mut buffer = [0; READ_BYTES];
    loop {
        match stream.read(&mut buffer).await {
            Ok(0) => return "closed by the other side".to_owned(),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::TimedOut => return "no answer to keepalives".to_owned(),
            Err(error) => return error.to_string(),
        }
    }
}

#[cfg(test)]
mod tests;

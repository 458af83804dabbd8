//! Runs one future for each connection. The membership decides when to start and drop them.

use std::{collections::BTreeMap, error::Error, pin::pin, sync::Arc, time::Duration};

use cluster_core::{Node, NodeName, Reason, host_and_port};
use cluster_types::plugin::{ConnectionChange, HostCallbacks, OperationOutcome};
use futures_util::{FutureExt as _, TryFutureExt as _, future::BoxFuture};
use tokio::{
    sync::{Notify, mpsc},
    task::JoinSet,
    time::sleep,
};
use tracing::Instrument as _;

use super::outcome::{catch_panic, reason_for};

/// This connector never starts over, so all its reports are from the first generation.
const GENERATION: u64 = 1;

/// The node that a [`connect`](crate::Topology::connect) closure should connect to.
#[derive(Debug, Clone)]
pub struct Peer {
    node: Node,
    established: Arc<Notify>,
}

type Ended = Result<(), Reason>;

/// A closure that makes a connection, and keeps it for as long as its future runs.
#[derive(Clone)]
pub(crate) struct Connect(Arc<dyn Fn(Peer) -> BoxFuture<'static, Ended> + Send + Sync>);

/// What the controller wants. Each `id` identifies an operation.
#[derive(Debug)]
pub(super) enum Request {
    Connect { id: u64, node: Node, within: Duration },
    Disconnect { id: u64, node: NodeName },
    Cancel { id: u64 },
    Stop,
}

struct Session {
    /// The operation that began it.
    id: u64,
    task: JoinSet<()>,
}

impl Peer {
    /// Returns the peer's name.
    pub fn name(&self) -> &NodeName {
        self.node.name()
    }

    /// Returns the address of the peer's service, as `host:port`. If it has announced no port, this is only a host.
    pub fn address(&self) -> &str {
        let with_port = self.node.addresses().find(|address| host_and_port(address).1.is_some());
        with_port.or_else(|| self.node.addresses().next()).unwrap_or_else(|| self.name().host())
    }

    /// Returns one of the peer's attributes, such as `service`, as it was when this connection began.
    pub fn attribute(&self, key: &str) -> Option<&str> {
        self.node.attributes().find(|(known, _)| *known == key).map(|(_, value)| value)
    }

    /// Says that the connection works. The peer isn't `up` until you call this.
    pub fn established(&self) {
        self.established.notify_one();
    }
}

impl Connect {
    pub(crate) fn new<F, E>(closure: impl Fn(Peer) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Box<dyn Error>> + 'static,
    {
        Self(Arc::new(move |peer| closure(peer).map_err(reason_for).boxed()))
    }

    /// Handles requests until the stop. A peer's future has always been dropped by the time that its next one begins.
    pub(super) async fn serve(
        self,
        mut requests: mpsc::UnboundedReceiver<Request>,
        host: &Arc<dyn HostCallbacks>,
    ) {
        let mut sessions = BTreeMap::<NodeName, Session>::new();
        while let Some(request) = requests.recv().await {
            match request {
                Request::Connect { id, node, within } => {
                    // Nobody asks us to close a session that has ended by itself, so remove those here.
                    sessions.retain(|_, session| session.task.try_join_next().is_none());
                    end(sessions.remove(node.name())).await;

                    let name = node.name().clone();
                    let mut task = JoinSet::new();
                    task.spawn(self.clone().run(id, node, within, Arc::clone(host)).in_current_span());
                    sessions.insert(name, Session { id, task });
                }
                Request::Disconnect { id, node } => {
                    end(sessions.remove(&node)).await;
                    host.completed(id, OperationOutcome::Done);
                }
                // The session may have been established in the meantime, but the membership has ignored that.
                Request::Cancel { id } => {
                    let cancelled = sessions.extract_if(.., |_, session| session.id == id).next();
                    end(cancelled.map(|(_, session)| session)).await;
                }
                Request::Stop => break,
            }
        }

        for session in sessions.into_values() {
            end(Some(session)).await;
        }
    }

    /// Runs one connection, and reports when it's established and when it ends.
    async fn run(self, id: u64, node: Node, within: Duration, host: Arc<dyn HostCallbacks>) {
        let peer = Peer { node, established: Arc::default() };
        let mut session = pin!(catch_panic(async { (self.0)(peer.clone()).await }));

        let help = "call `Peer::established` once the connection works, and return only when it has ended";
        let opened = tokio::select! {
            biased;
            () = peer.established.notified() => Ok(()),
            ended = &mut session => ended.and_then(|()| Err(Reason::new("the closure returned too early").with_help(help))),
            () = sleep(within) => Err(Reason::new(format!("not established within {within:?}")).with_help(help)),
        };
        if let Err(reason) = opened {
            return host.completed(id, OperationOutcome::Unreachable(reason));
        }
        host.completed(id, OperationOutcome::Done);

        let reason = session.await.err().unwrap_or_else(|| "the connection ended".into());
        host.connection(ConnectionChange::new(GENERATION, peer.name().clone(), false, Some(reason)));
    }
}

/// Drops a session's future, and waits until that has happened.
async fn end(session: Option<Session>) {
    if let Some(mut session) = session {
        session.task.shutdown().await;
    }
}

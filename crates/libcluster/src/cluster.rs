//! A running node, as the application sees it.

use std::net::SocketAddr;

use cluster_core::{
    Endpoints, Event, Explanation, INACTIVE_ROLES_ATTRIBUTE, MAINTENANCE_ATTRIBUTE, Node, NodeName,
    NodeUpdate, ROLES_ATTRIBUTE, SERVICE_ATTRIBUTE, ServiceQuery, Snapshot, Start, Subscription, Unknown,
};
use cluster_detector::ADVERTISE_ATTRIBUTE;
use cluster_types::Secret;
use futures_util::{StreamExt as _, stream};
use libcluster_engine::{Engine, StartError, Stop, UpdateError, clock::Timer, limits::SECRET_BYTES_MIN};
use tracing::warn;

use crate::{dropped::DropNotice, watch::Watch};

/// This program's node in a cluster. Create it with [`Cluster::builder`], and share it with an [`Arc`](std::sync::Arc).
///
/// The failure detector runs on a thread of its own, so a task of yours that blocks doesn't make the node look dead.
/// The node keeps to the real clock, even in a test that pauses tokio's.
///
/// Dropping the cluster makes the node leave in the background. If the program is about to exit, await
/// [`leave`](Self::leave) instead, or the other nodes may see a crash.
#[derive(Debug)]
#[must_use = "dropping the cluster stops it"]
pub struct Cluster {
    pub(crate) engine: Engine,
    pub(crate) node: Node,
    pub(crate) local_addr: SocketAddr,
    /// The engine's, because the application may not use tokio.
    pub(crate) timer: Timer,
    pub(crate) _drop_notice: DropNotice,
}

impl Cluster {
    /// Returns this node's name.
    pub fn name(&self) -> &NodeName {
        self.node.name()
    }

    /// Returns this node as a [`discover`](crate::Topology::discover) closure should list it.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the address that the failure detector is bound to, which other nodes can use as a seed. If it listens on all
    /// addresses, this has the node's own.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Follows the instances of a service that should receive requests. This node is one of them while it's ready.
    ///
    /// Raft keeps its own list of voters, so it only needs the cluster to find their addresses. Have each node announce its Raft
    /// id as an attribute. Then look up the voters with `with_peers`, because a voter may not be ready until there's a leader:
    ///
    /// ```
    /// use libcluster::{Cluster, ServiceQuery};
    ///
    /// /// Waits until all the expected voters are there. Only call this when you found the cluster.
    /// async fn wait_for_voters(cluster: &Cluster, count: usize) -> Option<()> {
    ///     let mut lists = cluster.watch(ServiceQuery::from("raft").with_peers());
    ///     while lists.next().await?.endpoints.len() < count {}
    ///     Some(())
    /// }
    ///
    /// fn address_of(cluster: &Cluster, id: u64) -> Option<String> {
    ///     let list = cluster.endpoints(ServiceQuery::from("raft").with_peers()).ok()?;
    ///     let id = id.to_string();
    ///     let voter = list.endpoints.into_iter().find(|it| it.attributes.get("raft_id") == Some(id.as_str()))?;
    ///     Some(voter.address)
    /// }
    /// ```
    pub fn watch(&self, service: impl Into<ServiceQuery>) -> Watch {
        if self.engine.handle().log().is_closed() {
            return Watch(stream::empty().boxed());
        }
        Watch(self.engine.handle().follow_with(service.into(), self.timer.clone()))
    }

    /// Returns the list that [`watch`](Self::watch) would yield right now.
    ///
    /// # Errors
    /// Says why the endpoints are [`Unknown`], for example because the node has stopped. Keep using the last ones in that case.
    pub fn endpoints(&self, service: impl Into<ServiceQuery>) -> Result<Endpoints, Unknown> {
        self.engine.handle().endpoints(&service.into())
    }

    /// Returns all members, whatever their state, and the health of each topology. This takes constant time.
    pub fn members(&self) -> Snapshot {
        self.engine.handle().members()
    }

    /// Subscribes to the membership's events. The first delivery has all members.
    ///
    /// A slow subscriber delays nobody. If it falls more than about 1,000 events behind, it gets all members again.
    ///
    /// ```
    /// use libcluster::{Cluster, Delivery};
    ///
    /// async fn print_events(cluster: &Cluster) {
    ///     let mut events = cluster.events();
    ///     while let Some(delivery) = events.next().await {
    ///         match delivery {
    ///             // This comes first, and again if you fall too far behind.
    ///             Delivery::Resync { snapshot, .. } => println!("{} members are up", snapshot.up().count()),
    ///             Delivery::Events(batch) => {
    ///                 for (_revision, event) in batch.iter() {
    ///                     println!("{} {:?}", event.kind, event.node);
    ///                 }
    ///             }
    ///         }
    ///     }
    /// }
    /// ```
    pub fn events(&self) -> Subscription<Event, Snapshot> {
        self.engine.handle().log().subscribe(Start::Snapshot)
    }

    /// Waits until a condition holds, with no timeout. Returns `None` if the node stops first.
    ///
    /// The condition is checked against the latest snapshot whenever that changes, so it can miss a short-lived state.
    pub async fn wait_until(&self, condition: impl FnMut(&Snapshot) -> bool) -> Option<Snapshot> {
        self.engine.handle().log().wait_until(condition).await
    }

    /// Explains a member's state, with its sources and its last connection attempts. Returns `None` for an unknown node.
    pub async fn explain(&self, node: &NodeName) -> Option<Explanation> {
        self.engine.handle().explain(node.clone()).await
    }

    /// Sets whether this node should receive requests. One that isn't ready is a member, but neither `up` nor an endpoint.
    pub fn set_ready(&self, is_ready: bool) {
        self.engine.handle().set_ready(is_ready);
    }

    /// Starts or cancels a drain. A draining node is `leaving`: it's no longer an endpoint, but keeps its connections.
    ///
    /// This returns when the news has been sent, so keep serving for a moment afterwards.
    ///
    /// # Errors
    /// Fails if the node has stopped.
    pub async fn set_draining(&self, is_draining: bool) -> Result<(), UpdateError> {
        self.update(NodeUpdate::draining(is_draining)).await
    }

    /// Sets an attribute, and tells the other nodes.
    ///
    /// # Errors
    /// Fails if the key is reserved, or if the node would exceed the [limits](crate::ClusterBuilder::attribute).
    pub async fn set_attribute(&self, key: &str, value: &str) -> Result<(), UpdateError> {
        self.update(NodeUpdate::attributes([(key, Some(value))])).await
    }

    /// Removes an attribute, and tells the other nodes.
    ///
    /// # Errors
    /// Fails if the key is reserved, or if the node has stopped.
    pub async fn remove_attribute(&self, key: &str) -> Result<(), UpdateError> {
        self.update(NodeUpdate::attributes([(key, None)])).await
    }

    /// Replaces the cluster's secrets, also in a strategy that uses them. The first is for sending, and all are accepted.
    ///
    /// To rotate the secret, pass `[old, new]` on every node, then `[new, old]`, and then `[new]`. Finish each step everywhere
    /// before you start the next.
    ///
    /// # Errors
    /// Fails if there are none or too many, if one can't be read, or if the node has stopped. The previous ones then stay.
    pub async fn set_secrets(&self, secrets: impl IntoIterator<Item = Secret>) -> Result<(), StartError> {
        let secrets = Vec::from_iter(secrets);
        check_secrets(&secrets)?;
        self.engine.handle().set_secrets(secrets).await
    }

    /// Tells the other nodes that this one is leaving, drops its connections, and frees its port.
    ///
    /// That normally takes milliseconds. Strategies and connections that hang get two seconds each.
    pub async fn leave(&self) {
        self.engine.stop(Stop::Leave).await;
    }

    /// Stops this node without a goodbye, so that the other nodes see a crash. It's meant for tests of failover.
    ///
    /// Like [`leave`](Self::leave), this drops the node's connections and frees its port. The others report the node as `down`
    /// once their `timeout` has passed, and keep it as a member.
    pub async fn abort(&self) {
        self.engine.stop(Stop::Restart).await;
    }

    /// Returns the engine underneath, for its counters or for `cluster_host::ApiServer`.
    pub fn engine(&self) -> &libcluster_engine::EngineHandle {
        self.engine.handle()
    }

    async fn update(&self, update: NodeUpdate) -> Result<(), UpdateError> {
        for key in update.attributes.keys() {
            if let Some(problem) = reserved_attribute(key) {
                return Err(UpdateError::Invalid(format!("attribute {key:?}: {problem}")));
            }
        }
        self.engine.handle().update_node(update).await.map(drop)
    }
}

/// Checks that the secrets can be read, and warns about short ones.
pub(crate) fn check_secrets(secrets: &[Secret]) -> Result<(), StartError> {
    for secret in secrets {
        if secret.reveal_shared()?.len() < SECRET_BYTES_MIN {
            warn!(
                bytes_min = SECRET_BYTES_MIN,
                help = "create one with `openssl rand -hex 32`",
                "the secret is short enough to be guessed"
            );
        }
    }
    Ok(())
}

/// Returns why a program can't set an attribute, if it can't. The engine refuses these too, but its advice is for the daemon.
pub(crate) fn reserved_attribute(key: &str) -> Option<&'static str> {
    match key {
        SERVICE_ATTRIBUTE => Some("it's reserved; call `.service(…)` on the builder instead"),
        ADVERTISE_ATTRIBUTE => Some("it's reserved; call `.advertise(…)` on the builder instead"),
        ROLES_ATTRIBUTE | INACTIVE_ROLES_ATTRIBUTE => {
            Some("it's reserved for the roles that a daemon checks; use another key")
        }
        MAINTENANCE_ATTRIBUTE => Some("it's reserved; to take the node out of service, call `set_draining`"),
        _ => None,
    }
}

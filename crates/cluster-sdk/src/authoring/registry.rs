//! The trait for strategies whose nodes find each other through a store, such as a database.

use std::{future::Future, time::Duration};

use anyhow::Result;
use cluster_types::Node;
use cluster_types::{LocalNode, StrategyProperties};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use super::diagnosis::Check;
use crate::options::config::ConfigError;

/// A strategy whose nodes find each other through a store: each writes its own entry and reads everyone else's.
///
/// The implementing type represents a connection to the store, and the SDK decides when to use it:
///
/// - After each [`connect`](Registry::connect), it calls [`list`](Registry::list) **before**
///   [`announce`](Registry::announce). A cluster's first node therefore lists a store that nobody has written to.
/// - It announces the local node at a jittered [interval](Registry::interval), and whenever the node changes. This
///   *renews* the node's entry. The `heartbeats` counter tracks the attempts.
/// - If an operation fails or takes longer than the [`TIMEOUT`](Registry::TIMEOUT), it drops the connection and reconnects, with backoff capped at one
///   interval. A single error on a connection that has worked, such as one closed for being idle, doesn't count as an
///   outage, but a timeout does.
/// - An outage of the whole store takes no member down, and afterwards every node gets time to renew its entry.
/// - A node whose entry expires counts as silent. A node that leaves is removed when the others next read the list,
///   provided that its store works, and that the call in progress and the [withdrawal](Registry::withdraw) each take
///   less than a second.
/// - A lost node is usually reconnected only once it restarts, answers the failure detector, or its entry has outlasted
///   three intervals. That makes it less likely that a node from another cluster takes a crashed node's place.
/// - Invalid entries are skipped, and the topology's status says why.
/// - If two processes use the same name, the one with the higher incarnation becomes the member, and the other's
///   topology shows the conflict.
/// - `cluster-host discover` and `doctor` never announce or withdraw a node.
///
/// A config file for the example below needs a node, and no connector unless the nodes run Erlang:
///
/// ```toml
/// node.name = "web@10.0.0.5"
/// topologies.shop = { strategy = "memory", connect = "none" }
/// ```
///
/// Test your registry against its real store with `cluster_sdk::testing::check_registry`.
///
/// ```
/// use std::{collections::BTreeMap, sync::Mutex, time::{Duration, Instant}};
///
/// use cluster_sdk::{Node, Registry, Result, schemars, serde, testing::TestHost};
///
/// #[derive(serde::Deserialize, schemars::JsonSchema)]
/// #[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
/// #[schemars(crate = "cluster_sdk::schemars")]
/// struct Config {}
///
/// /// In place of a server: entries with the time at which they expire.
/// static STORE: Mutex<BTreeMap<String, (Node, Instant)>> = Mutex::new(BTreeMap::new());
///
/// struct Memory;
///
/// impl Registry for Memory {
///     const NAME: &'static str = "memory";
///     type Config = Config;
///
///     async fn connect(_: &Config, _cluster: &str) -> Result<Self> {
///         Ok(Self)
///     }
///
///     async fn announce(&mut self, node: &Node, ttl: Duration) -> Result<()> {
///         let entry = (node.clone(), Instant::now() + ttl);
///         STORE.lock().unwrap().insert(node.name().to_string(), entry);
///         Ok(())
///     }
///
///     async fn list(&mut self) -> Result<Vec<Result<Node>>> {
///         let store = STORE.lock().unwrap();
///         let entries = store.values().filter(|(_, expiry)| *expiry > Instant::now());
///         Ok(entries.map(|(node, _)| Ok(node.clone())).collect())
///     }
/// }
/// cluster_sdk::plugin!(registries: [Memory]);
///
/// let other = Node::try_new("b@h")?;
/// STORE.lock().unwrap().insert("b@h".into(), (other, Instant::now() + Duration::from_secs(60)));
/// let host = TestHost::registry::<Memory>(serde_json::json!({}))?;
/// assert_eq!(host.next_view()?.names(), ["b@h"]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[expect(unused_variables, reason = "the default methods name their arguments for implementors")]
pub trait Registry: Sized + 'static {
    /// The name that selects this strategy in the configuration: `strategy = "NAME"`. It may contain lowercase letters,
    /// digits, `-` and `_`.
    const NAME: &'static str;
    /// The strategy's options. The doc comments on this type and its fields are shown to users.
    type Config: DeserializeOwned + JsonSchema;
    /// The default time between renewals, and between lists.
    const INTERVAL: Duration = Duration::from_secs(3);
    /// The time limit for one call of any method but [`changed`](Registry::changed). While stopping, it's one second.
    ///
    /// A node whose call hangs has to be able to try again before it counts as silent, so a longer limit also delays the
    /// report of a killed node. All nodes must use the same value.
    const TIMEOUT: Duration = Duration::from_secs(5);

    /// Returns the time between renewals. Override this to make it configurable. All nodes must use the same value.
    #[must_use]
    fn interval(config: &Self::Config) -> Duration {
        Self::INTERVAL
    }

    /// Checks the config for errors that its types can't rule out.
    #[must_use]
    fn validate(config: &Self::Config, local: &LocalNode) -> Vec<ConfigError> {
        Vec::new()
    }

    /// Same as [`Strategy::properties`](crate::Strategy::properties).
    #[must_use]
    fn properties(config: &Self::Config, local: &LocalNode) -> StrategyProperties {
        StrategyProperties::default()
    }

    /// Connects to the store, without writing anything. The connection must only see the entries of `cluster`.
    ///
    /// If you can, check here that you're allowed to write and to watch. A denial only keeps a new node unready until the
    /// store has answered a list, so one that comes later doesn't stop a rollout.
    ///
    /// # Errors
    /// Return an error if you can't connect. If the store has refused your credentials, here or in any other method,
    /// [mark the error as denied](crate::Reason::with_denied).
    fn connect(config: &Self::Config, cluster: &str) -> impl Future<Output = Result<Self>>;

    /// Writes or renews a node's entry, which must expire after `ttl` by the store's clock, or once this connection
    /// has ended, as an ephemeral znode does. Don't use a fixed time instead, because `ttl` differs between calls.
    ///
    /// Store the whole node; it implements `Serialize`. If the store already has an entry with the same name and a
    /// higher [incarnation](Node::incarnation), keep that one unless it has expired or [has left](Node::has_left).
    ///
    /// # Errors
    /// Return an error if the entry can't be written.
    fn announce(&mut self, node: &Node, ttl: Duration) -> impl Future<Output = Result<()>>;

    /// Marks a departing node's entry, so that [`list`](Registry::list) returns it [as left](Node::with_left) until
    /// `ttl` runs out. The SDK doesn't call this when the daemon merely restarts.
    ///
    /// The default implementation announces the node in that form. Override it if your entries end with their
    /// connection, because this one has to outlive it.
    ///
    /// # Errors
    /// Return an error if the entry can't be marked.
    fn withdraw(&mut self, node: &Node, ttl: Duration) -> impl Future<Output = Result<()>> {
        async move { self.announce(&node.clone().with_left(), ttl).await }
    }

    /// Returns all unexpired entries. If an entry can't be decoded, put an `Err` that names its key in the list.
    ///
    /// The entries of nodes that have left stay for an hour, so after a few deploys there are many more entries than
    /// nodes. Read them with one request if you can, and not with one for each.
    ///
    /// This runs before the first [`announce`](Registry::announce). If your table, bucket or directory doesn't exist
    /// yet, return an empty list: after an error, no node would ever get to create it.
    ///
    /// Don't change the store here, because `cluster-host discover` and `doctor` call this too. If the store can't expire
    /// entries by itself, skip the expired ones, and delete them in `announce` or a separate job. Only delete an entry if it
    /// hasn't changed since you read it, because its node may have returned.
    ///
    /// # Errors
    /// Return an error if you can't read the entries, never an empty list. Also return one if no live node has an entry
    /// and the store is refusing writes, because a daemon without a node has no other way to notice that outage.
    fn list(&mut self) -> impl Future<Output = Result<Vec<Result<Node>>>>;

    /// Waits until an entry may have changed. Implement this if your store supports notifications.
    ///
    /// When it returns, the SDK reads the list right away. Without it, changes take an interval to be
    /// noticed. The future must be cancel safe: it is often dropped and recreated, and must not lose a
    /// notification when that happens. Unlike the other methods, this one has no timeout.
    ///
    /// Ignore renewals, which rewrite an entry without changing it. Otherwise, each renewal makes every node read the
    /// list, and the load on the store grows quadratically with the number of nodes.
    ///
    /// # Errors
    /// Return an error if the connection is lost, and the SDK reconnects. After two errors within two intervals, the
    /// topology is degraded, and the watch is only tried once per interval until it has lasted that long.
    fn changed(&mut self) -> impl Future<Output = Result<()>> {
        std::future::pending()
    }

    /// Returns any problems with a working connection, such as missing encryption. The SDK calls this after
    /// each operation.
    ///
    /// A [warning](Check::warn) appears as a note in the topology's status, and a [failure](Check::fail) marks the
    /// topology as degraded. The entries are used either way. `doctor` prints every check.
    #[must_use]
    fn checks(&self) -> Vec<Check> {
        Vec::new()
    }
}

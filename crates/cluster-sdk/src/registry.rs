//! Trait for strategies whose nodes meet in a store, such as a database.

pub(crate) mod protocol;
mod runtime;

use std::{future::Future, time::Duration};

use anyhow::Result;
use cluster_core::Node;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;

pub(crate) use self::runtime::{diagnose, run};
use crate::{config::ConfigError, diagnosis::Check, local::LocalNode};

/// Strategy whose nodes meet in a store: each node writes an entry, and reads the entries of the others.
///
/// The value of the type is a connection to the store. The SDK decides when to use it:
///
/// - After each [`connect`](Registry::connect), it calls [`list`](Registry::list) **before**
///   [`announce`](Registry::announce). The first node of a cluster therefore lists a store that no node has written to.
/// - It announces the local node at an [interval](Registry::interval) that varies, and when the node changes.
///   This is the *renewal* of its entry. The counter `heartbeats` shows the number of attempts.
/// - If an operation fails, or takes longer than 5 s, it drops the connection. It connects again with growing
///   delays of at most one interval. A single error, such as the end of an idle connection, is no outage.
/// - An outage of the store changes no member. After an outage, all nodes have time to renew their entries.
/// - A node whose entry expires is silent. A node that leaves is removed immediately.
/// - A lost node is connected again when it answers the failure detector, or when its entry has outlasted two
///   intervals. So a node of another cluster cannot take the place of a crashed one.
/// - An invalid entry is skipped. The topology shows the reason.
/// - If two processes use one name, the later one is the member. The topology of the other shows the
///   conflict.
/// - `cluster-host discover` and `doctor` only read.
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
pub trait Registry: Sized + 'static {
    /// Name in the configuration: `strategy = "NAME"`. Allowed are lower case letters, digits, `-` and `_`.
    const NAME: &'static str;
    /// Options of the strategy. Users see the doc comments of the type and its fields.
    type Config: DeserializeOwned + JsonSchema;
    /// Default time between two renewals, and between two lists.
    const INTERVAL: Duration = Duration::from_secs(3);

    /// Returns the time between two renewals, for strategies with an option for it. All nodes need the
    /// same.
    #[must_use]
    fn interval(config: &Self::Config) -> Duration {
        let _: &Self::Config = config;
        Self::INTERVAL
    }

    /// Returns errors of a config that its types cannot express.
    #[must_use]
    fn validate(config: &Self::Config, local: &LocalNode) -> Vec<ConfigError> {
        let _: (&Self::Config, &LocalNode) = (config, local);
        Vec::new()
    }

    /// Connects to the store. Entries of clusters with other names must not be visible. Do not write
    /// anything.
    ///
    /// # Errors
    /// Any error that prevents the connection.
    fn connect(config: &Self::Config, cluster: &str) -> impl Future<Output = Result<Self>>;

    /// Writes the entry of a node, or renews it. The entry expires after `ttl`, by the clock of the store.
    /// Write all of the node: it implements `Serialize`. If the store has an entry of the same name with a
    /// greater [incarnation](Node::incarnation), keep that entry, unless it has expired or [has
    /// left](Node::has_left).
    ///
    /// # Errors
    /// Any error that prevents it.
    fn announce(&mut self, node: &Node, ttl: Duration) -> impl Future<Output = Result<()>>;

    /// Marks the entry of a node that leaves, so that [`list`](Registry::list) returns it
    /// [as left](Node::with_left) until `ttl` is over. The default announces the node in that form.
    ///
    /// # Errors
    /// Any error that prevents it.
    fn withdraw(&mut self, node: &Node, ttl: Duration) -> impl Future<Output = Result<()>> {
        async move { self.announce(&node.clone().with_left(), ttl).await }
    }

    /// Returns all entries that have not expired. An entry that cannot be decoded is an `Err` in the list,
    /// and names its key.
    ///
    /// This runs before the first [`announce`](Registry::announce). If your table, bucket or directory doesn't exist
    /// yet, return an empty list: after an error, no node would ever get to create it.
    ///
    /// # Errors
    /// Any error that prevents it. Do not return an empty list instead. Also return an error if no living
    /// node has an entry and the store refuses writes: a daemon without a node has no other way to notice
    /// that outage.
    fn list(&mut self) -> impl Future<Output = Result<Vec<Result<Node>>>>;

    /// Waits until an entry may have changed, if the store can notify. The list is then read immediately.
    /// Otherwise, a change is found after one interval. The future is often dropped and created again, and
    /// must lose no notification then.
    ///
    /// Ignore renewals, which write an entry again without changing it. Otherwise, each renewal makes every node read
    /// the list, and the load on the store grows with the square of the number of nodes.
    ///
    /// # Errors
    /// The connection is lost.
    fn changed(&mut self) -> impl Future<Output = Result<()>> {
        std::future::pending()
    }

    /// Returns what is wrong with a connection that works, such as missing encryption. The SDK calls it after
    /// each operation.
    ///
    /// The topology shows a [warning](Check::warn) as a note, and is degraded while a check
    /// [fails](Check::fail). The entries are used in both cases. `doctor` prints all checks.
    #[must_use]
    fn checks(&self) -> Vec<Check> {
        Vec::new()
    }
}

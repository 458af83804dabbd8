//! The table as a store of the SDK.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use cluster_sdk::{ConfigError, LocalNode, Node, NodeName, Registry, Result, serde_json};
use tokio::time::{Instant, sleep_until};
use tokio_postgres::{
    Row,
    error::{Error, SqlState},
    types::{ToSql, Type},
};

use crate::{
    connection::{Channels, Connection},
    error,
    options::PostgresConfig,
    table::TableName,
};

/// Time between two lists if notifications do not arrive.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Average number of nodes that search for expired entries in one interval. If all did, the load would be quadratic.
const SWEEPS_PER_INTERVAL: f64 = 8.0;
/// Time before all entries.
const BEGINNING: &str = "-infinity";

/// Strategy `postgres`.
#[derive(Debug)]
pub struct Postgres {
    connection: Connection,
    table: TableName,
    cluster: String,
    /// Channel of `libcluster_postgres`.
    channel: Option<String>,
    /// Entries that have not expired, with the time of their last change here.
    nodes: BTreeMap<NodeName, (Node, Instant)>,
    /// Time of the last list, by the clock of the database.
    listed_until: String,
    listed_at: Instant,
    /// Number of notifications before the last list.
    changes: u64,
    /// Whether notifications arrive, as far as is known.
    is_notified: bool,
    has_announced: bool,
}

/// Changed entry.
#[derive(Debug)]
struct Change {
    node: Node,
    is_alive: bool,
    /// Whether the entry has expired, and no node has marked it yet. Its renewal would not count as a change.
    is_overdue: bool,
    /// Whether a notification must have arrived by now.
    is_settled: bool,
}

type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

impl Registry for Postgres {
    const NAME: &'static str = "postgres";
    type Config = PostgresConfig;

    fn interval(config: &PostgresConfig) -> Duration {
        config.heartbeat_interval.get()
    }

    fn validate(config: &PostgresConfig, _: &LocalNode) -> Vec<ConfigError> {
        config.errors()
    }

    async fn connect(config: &PostgresConfig, cluster: &str) -> Result<Self> {
        let cluster = config.cluster.as_deref().unwrap_or(cluster);
        let (table, channel) = (config.table.clone(), config.channel_name.clone());
        // libcluster_postgres sends to the lower case name, and listens to the exact one.
        let channels =
            [Some(table.to_string()), channel.clone(), channel.as_ref().map(|name| name.to_lowercase())];
        let listen: String = channels
            .iter()
            .flatten()
            .map(|name| format!("LISTEN \"{}\";", name.replace('"', "\"\"")))
            .collect();
        let channels =
            Channels { changes: table.to_string(), cluster: cluster.to_owned(), heartbeats: channel.clone() };
        let connection = Connection::open(config.settings()?, channels).await?;
        // A standby server refuses to listen.
        let is_notified = match connection.client.batch_execute(&listen).await {
            Err(err) if err.as_db_error().is_none() => return Err(error::reason("LISTEN", &err).into()),
            result => result.is_ok(),
        };
        Ok(Self {
            connection,
            table,
            cluster: cluster.to_owned(),
            channel,
            nodes: BTreeMap::new(),
            listed_until: BEGINNING.to_owned(),
            listed_at: Instant::now(),
            changes: 0,
            is_notified,
            has_announced: false,
        })
    }

    async fn announce(&mut self, node: &Node, ttl: Duration) -> Result<()> {
        let name = node.name().as_str();
        let incarnation = i64::try_from(node.incarnation().unwrap_or_default()).unwrap_or(i64::MAX);
        let addresses: Vec<_> = node.addresses().collect();
        let attributes = serde_json::to_string(&node.attribute_map())?;
        let state = if node.is_leaving() { "left" } else { "up" };
        let ttl = ttl.as_secs_f64() * 1_000.0;
        let living = self.nodes.values().filter(|(node, _)| !node.is_leaving()).count();
        let sweep_probability = SWEEPS_PER_INTERVAL / living.max(1) as f64;
        let parameters: [Parameter<'_>; 8] = [
            (&self.cluster, Type::TEXT),
            (&name, Type::TEXT),
            (&incarnation, Type::INT8),
            (&addresses, Type::TEXT_ARRAY),
            (&attributes, Type::TEXT),
            (&state, Type::TEXT),
            (&ttl, Type::FLOAT8),
            (&sweep_probability, Type::FLOAT8),
        ];
        let announce = self.table.announce();
        let client = &self.connection.client;
        let rows = match client.query_typed(&announce, &parameters).await {
            Err(err) if is_missing(&err) => {
                let created = client.batch_execute(&self.table.create()).await;
                created.map_err(|err| error::reason(&format!("creating the table {}", self.table), &err))?;
                client.query_typed(&announce, &parameters).await
            }
            result => result,
        };
        let rows =
            rows.map_err(|err| error::reason(&format!("writing to the table {}", self.table), &err))?;
        if let Some(channel) = self.channel.as_ref().filter(|_| !node.is_leaving()) {
            let parameters: [Parameter<'_>; 2] = [(channel, Type::TEXT), (&name, Type::TEXT)];
            let notified = client.query_typed("SELECT pg_notify($1, $2)::text", &parameters).await;
            notified.map_err(|err| error::reason("NOTIFY", &err))?;
        }
        let is_new = rows.first().is_some_and(|row| row.get(0));
        if !self.has_announced {
            let cleaned = client.query_typed(&self.table.clean(), &[(&self.cluster, Type::TEXT)]).await;
            cleaned.map_err(|err| error::reason(&format!("deleting from the table {}", self.table), &err))?;
        } else if is_new {
            // The entries were deleted. No change shows that.
            BEGINNING.clone_into(&mut self.listed_until);
        }
        self.has_announced = true;
        Ok(())
    }

    async fn list(&mut self) -> Result<Vec<Node>> {
        if !self.has_announced {
            // Only heartbeats mark expired entries, and there may be no other node that sends heartbeats.
            BEGINNING.clone_into(&mut self.listed_until);
        }
        let changes = self.connection.changes();
        let parameters: [Parameter<'_>; 2] = [(&self.cluster, Type::TEXT), (&self.listed_until, Type::TEXT)];
        let rows = match self.connection.client.query_typed(&self.table.list(), &parameters).await {
            // The first node that announces itself creates the table.
            Err(err) if is_missing(&err) => {
                BEGINNING.clone_into(&mut self.listed_until);
                Vec::new()
            }
            result => {
                result.map_err(|err| error::reason(&format!("reading the table {}", self.table), &err))?
            }
        };
        let is_first = self.listed_until == BEGINNING;
        if is_first {
            let names: BTreeSet<&str> = rows.iter().filter_map(|row| row.get(1)).collect();
            self.nodes.retain(|name, _| names.contains(name.as_str()));
        }
        self.listed_at = Instant::now();
        let (mut is_surprised, mut has_overdue) = (false, false);
        for change in rows.iter().filter_map(Change::from_row) {
            has_overdue |= change.is_overdue;
            is_surprised |= self.apply(change);
        }
        // Overdue entries are read again until they are renewed or marked.
        if let Some(row) = rows.first().filter(|_| !has_overdue) {
            self.listed_until = row.get(0);
        }
        if is_surprised && !is_first && self.is_notified && changes == self.changes {
            tracing::info!("notifications of PostgreSQL do not arrive: the table is read every second");
            self.is_notified = false;
        }
        self.changes = changes;
        Ok(self.all())
    }

    async fn changed(&mut self) -> Result<()> {
        if self.is_notified {
            return self.connection.changed().await;
        }
        tokio::select! {
            () = sleep_until(self.listed_at + POLL_INTERVAL) => Ok(()),
            result = self.connection.changed() => result,
        }
    }
}

impl Postgres {
    /// Applies a change. Returns whether a notification must have arrived for it.
    fn apply(&mut self, change: Change) -> bool {
        let Change { node, is_alive, is_settled, .. } = change;
        let known = self.nodes.get(node.name()).map(|(known, _)| known);
        let is_new = if is_alive { known != Some(&node) } else { known.is_some() };
        if is_new && is_alive {
            self.nodes.insert(node.name().clone(), (node, self.listed_at));
        } else if is_new {
            self.nodes.remove(node.name());
        }
        is_new && is_settled
    }

    /// Returns all nodes. A node of `libcluster_postgres` may have used this strategy before.
    fn all(&self) -> Vec<Node> {
        let mut nodes = self.nodes.clone();
        for (name, at) in self.connection.heartbeats() {
            let is_newer = |(node, left_at): &(Node, Instant)| node.is_leaving() && *left_at < at;
            if nodes.get(&name).is_none_or(is_newer) {
                nodes.insert(name.clone(), (Node::new(name), at));
            }
        }
        nodes.into_values().map(|(node, _)| node).collect()
    }
}

impl Change {
    /// Returns the entry in a row. Rows without an entry, and invalid ones, are skipped.
    fn from_row(row: &Row) -> Option<Self> {
        let name: Option<&str> = row.get(1);
        let mut node =
            Node::try_new(name?).inspect_err(|err| tracing::warn!(%err, "entry is skipped")).ok()?;
        if let Ok(incarnation @ 1..) = u64::try_from(row.get::<_, i64>(2)) {
            node = node.with_incarnation(incarnation);
        }
        for address in row.get::<_, Vec<&str>>(3) {
            node = node.address(address);
        }
        let attributes: BTreeMap<String, String> = serde_json::from_str(row.get(4)).unwrap_or_default();
        node = node.with_attributes(attributes.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        let state: &str = row.get(5);
        if state == "left" {
            node = node.with_leaving();
        }
        let is_alive = state != "expired" && row.get::<_, bool>(6);
        Some(Self { node, is_alive, is_overdue: state == "up" && !is_alive, is_settled: row.get(7) })
    }
}

fn is_missing(err: &Error) -> bool {
    err.code() == Some(&SqlState::UNDEFINED_TABLE)
}

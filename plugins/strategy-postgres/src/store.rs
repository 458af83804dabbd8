//! Exposes the table to the SDK as a store.

use std::{
    collections::BTreeMap,
    mem,
    time::{Duration, SystemTime},
};

use cluster_sdk::{
    Check, ConfigError, LocalNode, NODE_ENTRIES_MAX, Node, NodeName, Reason, Registry, Result, Secret,
    anyhow::{Context as _, bail},
    serde_json,
};
use tokio::time::{Instant, sleep_until};
use tokio_postgres::{
    Row,
    error::{Error, SqlState},
    types::Type,
};

use crate::{
    connection::{Channels, Connection, Parameter},
    encoding::Repertoire,
    error, hosts,
    options::PostgresConfig,
    peers::{SharedPeers, TableEntry},
    settings::Settings,
    table::{IDENTIFIER_BYTES_MAX, TableName},
};

/// How often to poll on a connection that can't listen for notifications.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How many nodes, on average, sweep for expired entries in each interval. If they all did, the load would be
/// quadratic.
const SWEEPS_PER_INTERVAL: f64 = 8.0;

/// The `postgres` strategy.
#[derive(Debug)]
pub struct Postgres {
    connection: Connection,
    repertoire: Repertoire,
    table: TableName,
    cluster: String,
    /// The `libcluster_postgres` channel.
    channel: Option<Secret>,
    peers: SharedPeers,
    /// The unexpired entries, keyed by the `name` column.
    entries: BTreeMap<String, Entry>,
    /// When we last listed the table, by the database's clock.
    listed_until: Option<SystemTime>,
    /// How many more lists may read just the changes before we do a full read, which is the only way to notice deleted
    /// rows. It starts at the number of entries, so that the load stays linear.
    partial_lists: usize,
    listed_at: Instant,
    is_listening: bool,
    has_announced: bool,
}

#[derive(Debug)]
struct Entry {
    /// The node, or why the row is invalid.
    node: Result<Node, Reason>,
    /// When this version of the entry was first read.
    read_at: Instant,
    /// When a departed node's entry ends. No change to the table marks that moment.
    ends_at: Option<Instant>,
}

impl Registry for Postgres {
    const NAME: &'static str = "postgres";
    type Config = PostgresConfig;

    fn interval(config: &PostgresConfig) -> Duration {
        config.heartbeat_interval.get()
    }

    fn validate(config: &PostgresConfig, _: &LocalNode) -> Vec<ConfigError> {
        let mut errors = config.errors();
        // A secret may exist only where the daemon runs.
        if let Ok(url) = config.url.reveal()
            && let Err(err) = Settings::new(config, &url)
        {
            errors.push(ConfigError::new("url", err.to_string()));
        }
        errors
    }

    async fn connect(config: &PostgresConfig, cluster: &str) -> Result<Self> {
        let cluster = config.cluster.as_deref().unwrap_or(cluster);
        let table = config.table.clone();
        let mut channel =
            config.channel_name.as_ref().map(Secret::reveal).transpose().context("reading channel_name")?;
        if let Some(name) = &mut channel {
            // `LISTEN` and `NOTIFY` truncate a long name, but `pg_notify` rejects it.
            name.truncate(name.floor_char_boundary(IDENTIFIER_BYTES_MAX));
        }
        let channels = Channels {
            changes: table.channel().to_owned(),
            cluster: cluster.to_owned(),
            heartbeats: channel.clone(),
            peers: config.peers.clone(),
        };
        let connection = hosts::connect(&Settings::read(config)?, &channels).await?;
        channels.peers.lock().handle_connected(Instant::now());
        let is_listening = connection.set_up_session(&channels).await?;
        Ok(Self {
            connection,
            repertoire: Repertoire::default(),
            table,
            cluster: cluster.to_owned(),
            channel: channel.map(Secret::inline),
            peers: channels.peers,
            entries: BTreeMap::new(),
            listed_until: None,
            partial_lists: 0,
            listed_at: Instant::now(),
            is_listening,
            has_announced: false,
        })
    }

    async fn announce(&mut self, node: &Node, ttl: Duration) -> Result<()> {
        let name = node.name().as_str();
        let incarnation = i64::try_from(node.incarnation().unwrap_or_default()).unwrap_or(i64::MAX);
        let addresses: Vec<_> = node.addresses().collect();
        let (attributes, failure) = self.storable_texts(node).await?;
        let state = match (node.has_left(), node.is_leaving()) {
            (true, _) => "left",
            (false, true) => "leaving",
            (false, false) => "up",
        };
        let ttl = ttl.as_secs_f64() * 1_000.0;
        let sweep_probability = SWEEPS_PER_INTERVAL / self.living().max(1) as f64;
        let parameters: [Parameter<'_>; 9] = [
            (&self.cluster, Type::TEXT),
            (&name, Type::TEXT),
            (&incarnation, Type::INT8),
            (&addresses, Type::TEXT_ARRAY),
            (&attributes, Type::TEXT),
            (&state, Type::TEXT),
            (&ttl, Type::FLOAT8),
            (&sweep_probability, Type::FLOAT8),
            (&failure, Type::TEXT),
        ];
        let announce = self.table.announce();
        let connection = &self.connection;
        let rows = match connection.query(&announce, &parameters).await {
            Err(err) if is_missing(&err) => {
                let created = connection.query(&self.table.create(), &[]).await;
                created.map_err(|err| error::reason(&format!("creating the table {}", self.table), &err))?;
                connection.query(&announce, &parameters).await
            }
            result => result,
        };
        let rows = self.explained(&format!("writing to the table {}", self.table), rows).await?;
        if let Some(channel) = &self.channel
            && state == "up"
        {
            let parameters: [Parameter<'_>; 2] = [(&channel.reveal()?, Type::TEXT), (&name, Type::TEXT)];
            let notified = connection.query("SELECT pg_notify($1, $2)::text", &parameters).await;
            notified.map_err(|err| error::reason("NOTIFY", &err))?;
        }
        let is_new = rows.first().is_some_and(|row| row.get(0));
        if !self.has_announced {
            let cleaned = connection.query(&self.table.clean(), &[(&self.cluster, Type::TEXT)]).await;
            cleaned.map_err(|err| error::reason(&format!("deleting from the table {}", self.table), &err))?;
        } else if is_new {
            // The entries were deleted, which doesn't show up as a change, so force a full read.
            self.partial_lists = 0;
        }
        self.has_announced = true;
        Ok(())
    }

    async fn list(&mut self) -> Result<Vec<Result<Node>>> {
        // Only renewals mark expired entries, and there may be no other node renewing its entry.
        let is_complete = self.partial_lists == 0 || !self.has_announced;
        self.connection.mark_seen();
        let parameters: [Parameter<'_>; 3] = [
            (&self.cluster, Type::TEXT),
            (&self.listed_until, Type::TIMESTAMPTZ),
            (&is_complete, Type::BOOL),
        ];
        let reading = format!("reading the table {}", self.table);
        let rows = match self.connection.query(&self.table.list(), &parameters).await {
            // The first node to announce itself creates the table.
            Err(err) if is_missing(&err) => Vec::new(),
            result => self.explained(&reading, result).await?,
        };
        self.listed_at = Instant::now();
        let has_overdue = self.apply(&rows, is_complete || rows.is_empty()).context(reading)?;
        // Renewing an overdue entry wouldn't count as a change.
        self.partial_lists = if has_overdue || rows.is_empty() {
            0
        } else if is_complete || self.partial_lists == 0 {
            self.entries.len()
        } else {
            self.partial_lists - 1
        };
        if let Some(row) = rows.first() {
            self.listed_until = Some(row.try_get("now")?);
            if has_overdue && self.living() == 0 && row.try_get("is_read_only")? {
                let reason = Reason::new("all entries have expired, and the database is read-only");
                return Err(reason.with_help(error::READ_ONLY_HELP).into());
            }
        }
        Ok(self.all())
    }

    async fn changed(&mut self) -> Result<()> {
        if self.is_listening {
            return self.connection.changed().await;
        }
        tokio::select! {
            () = sleep_until(self.listed_at + POLL_INTERVAL) => Ok(()),
            result = self.connection.changed() => result,
        }
    }

    fn checks(&self) -> Vec<Check> {
        let mut checks = Vec::from_iter(self.connection.fallback.clone());
        if self.channel.is_some() && !self.is_listening {
            checks.push(Check::warn(
                "channel_name",
                "libcluster_postgres nodes can't be heard through a connection pooler or on a standby",
                "connect directly to the primary server for as long as any node uses libcluster_postgres",
            ));
        }
        checks
    }
}

impl Postgres {
    /// Returns a node's attributes as JSON, and its failure, with only characters that the database can store.
    async fn storable_texts(&mut self, node: &Node) -> Result<(String, Option<String>)> {
        let texts = node.attributes().flat_map(<[_; 2]>::from).chain(node.failure());
        let learned = self.repertoire.learn(&self.connection, texts).await;
        learned.map_err(|err| error::reason("checking the database's encoding", &err))?;

        let fit = |text| self.repertoire.fit(text);
        let attributes: BTreeMap<_, _> =
            node.attributes().map(|(key, value)| (fit(key), fit(value))).collect();
        Ok((serde_json::to_string(&attributes)?, node.failure().map(fit)))
    }

    /// Adds the cause and the fix to a statement's error. A missing column means that the table has another layout.
    async fn explained(&self, doing: &str, result: Result<Vec<Row>, Error>) -> Result<Vec<Row>, Reason> {
        if result.as_ref().is_err_and(|err| err.code() == Some(&SqlState::UNDEFINED_COLUMN))
            && let Ok([row]) = self.connection.query(&self.table.layout(), &[]).await.as_deref()
            && let (Ok(comment), Ok(columns)) = (row.try_get("comment"), row.try_get::<_, Vec<_>>("columns"))
            && let Some(reason) = self.table.layout_error(comment, &columns)
        {
            return Err(reason);
        }
        result.map_err(|err| error::reason(doing, &err))
    }

    /// Applies the rows from a list. Returns whether any is overdue, meaning that it has expired but no node has marked
    /// it yet.
    fn apply(&mut self, rows: &[Row], is_complete: bool) -> Result<bool> {
        let now = self.listed_at;
        let mut previous = if is_complete { mem::take(&mut self.entries) } else { BTreeMap::new() };
        let mut has_overdue = false;
        for row in rows {
            let Some(name) = row.try_get::<_, Option<&str>>("name")? else { continue };
            let known = previous.remove(name).or_else(|| self.entries.remove(name));
            let state = row.try_get::<_, Option<&str>>("state")?.unwrap_or_default();
            let left = Duration::try_from_secs_f64(row.try_get("seconds_left")?)?;
            let is_living = matches!(state, "up" | "leaving");
            has_overdue |= is_living && left.is_zero();
            if state == "expired" || left.is_zero() {
                continue;
            }
            let node = decode(row, name, state).map_err(|err| Reason::new(format!("row {name:?}: {err:#}")));
            let read_at = known.filter(|known| known.node == node).map(|known| known.read_at);
            let ends_at = (!is_living).then(|| now + left);
            self.entries.insert(name.to_owned(), Entry { node, read_at: read_at.unwrap_or(now), ends_at });
        }
        self.entries.retain(|_, entry| entry.ends_at.is_none_or(|end| now < end));
        Ok(has_overdue)
    }

    fn living(&self) -> usize {
        self.entries.values().filter(|entry| entry.ends_at.is_none()).count()
    }

    /// Returns all nodes. A `libcluster_postgres` node may have used this strategy before.
    fn all(&self) -> Vec<Result<Node>> {
        let mut nodes: BTreeMap<_, _> =
            self.entries.iter().map(|(name, entry)| (name.clone(), entry.node.clone())).collect();
        let entry = |name: &NodeName| {
            let Entry { read_at, ends_at, .. } = *self.entries.get(name.as_str())?;
            Some(if ends_at.is_some() { TableEntry::Left { read_at } } else { TableEntry::Living })
        };
        let heard = self.peers.lock().handle_list(entry, self.listed_at);
        nodes.extend(heard.into_iter().map(|name| (name.to_string(), Ok(Node::new(name)))));
        nodes.into_values().map(|node| Ok(node?)).collect()
    }
}

/// Decodes the node in a row, which any client may have written.
fn decode(row: &Row, name: &str, state: &str) -> Result<Node> {
    let mut node = Node::try_new(name)?;
    if let Ok(incarnation @ 1..) = u64::try_from(row.try_get::<_, i64>("incarnation").context("incarnation")?)
    {
        node = node.with_incarnation(incarnation);
    }
    let addresses: Vec<&str> = row.try_get("addresses").context("addresses must be a list of strings")?;
    if addresses.len() > NODE_ENTRIES_MAX {
        bail!("a node has at most {NODE_ENTRIES_MAX} addresses");
    }
    node = addresses.into_iter().fold(node, Node::address);
    let attributes: BTreeMap<String, String> =
        serde_json::from_str(row.try_get("attributes").context("attributes")?)
            .context("attributes must be an object of strings")?;
    node = node.with_attributes(attributes.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    if let Some(failure) = row.try_get::<_, Option<&str>>("failure").context("failure")? {
        node = node.with_failure(failure);
    }
    match state {
        "up" => Ok(node),
        "leaving" => Ok(node.with_leaving()),
        "left" => Ok(node.with_left()),
        _ => bail!("state must be up, leaving, left or expired"),
    }
}

fn is_missing(err: &Error) -> bool {
    err.code() == Some(&SqlState::UNDEFINED_TABLE)
}

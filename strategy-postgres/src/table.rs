//! Table of the entries, and its SQL.

use std::{fmt, str::FromStr};

use cluster_sdk::{
    schemars::{JsonSchema, Schema, SchemaGenerator},
    serde::{Deserialize, Deserializer, de::Error as _},
};

/// Maximum length of an identifier of PostgreSQL.
const IDENTIFIER_BYTES_MAX: usize = 63;

/// Name of the table, optionally with its schema: lower case letters, digits and `_`.
///
/// ```
/// use strategy_postgres::TableName;
///
/// assert_eq!("ops.nodes".parse::<TableName>()?.to_string(), "ops.nodes");
/// assert_eq!(TableName::default().to_string(), "cluster_nodes");
/// assert!("nodes; DROP TABLE users".parse::<TableName>().is_err());
/// # Ok::<(), strategy_postgres::TableNameError>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableName(String);

/// Error: the text is not a [`TableName`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableNameError;

impl TableName {
    /// Creates the table. Several nodes may do so at the same time.
    ///
    /// Heartbeats change no column that has an index, so PostgreSQL updates them in place, in the free half of a page.
    pub(crate) fn create(&self) -> String {
        let index = self.0.replace('.', "_");
        format!(
            "SELECT pg_advisory_xact_lock(hashtext('{self}'));
             CREATE TABLE IF NOT EXISTS {self} (
                 cluster     text        NOT NULL,
                 name        text        NOT NULL,
                 incarnation bigint      NOT NULL,
                 addresses   text[]      NOT NULL,
                 attributes  jsonb       NOT NULL,
                 state       text        NOT NULL,
                 changed_at  timestamptz NOT NULL,
                 expires_at  timestamptz NOT NULL,
                 PRIMARY KEY (cluster, name)
             ) WITH (fillfactor = 50);
             CREATE INDEX IF NOT EXISTS {index}_changed ON {self} (cluster, changed_at);"
        )
    }

    /// Returns the entries that changed since a time, with the current time. There is always a row, maybe without an entry.
    ///
    /// Parameters: cluster, time. A transaction may end after a later one, so the last seconds are read again.
    pub(crate) fn list(&self) -> String {
        format!(
            "SELECT clock.now::text, n.name, n.incarnation, n.addresses, n.attributes::text, n.state,
                    n.expires_at > clock.now, n.changed_at < clock.now - interval '1 second'
             FROM (SELECT now()) AS clock
             LEFT JOIN {self} AS n
                 ON n.cluster = $1 AND n.changed_at > $2::timestamptz - interval '10 seconds'"
        )
    }

    /// Writes or renews an entry, and returns whether it is new. A node that leaves does not change the entry of its next
    /// start.
    ///
    /// Some heartbeats also sweep the table: they mark all expired entries, so the list needs to read only changes.
    ///
    /// Parameters: cluster, name, incarnation, addresses, attributes, state, time to live in milliseconds, probability of
    /// a sweep.
    pub(crate) fn announce(&self) -> String {
        format!(
            "WITH put AS (
                 INSERT INTO {self} AS n
                 VALUES ($1, $2, $3, $4, $5::jsonb, $6, now(), now() + $7 * interval '1 millisecond')
                 ON CONFLICT (cluster, name) DO UPDATE SET
                     incarnation = excluded.incarnation,
                     addresses = excluded.addresses,
                     attributes = excluded.attributes,
                     state = excluded.state,
                     expires_at = excluded.expires_at,
                     changed_at = CASE
                         WHEN (n.incarnation, n.addresses, n.attributes, n.state) IS DISTINCT FROM
                             (excluded.incarnation, excluded.addresses, excluded.attributes, excluded.state)
                         THEN now() ELSE n.changed_at END
                 WHERE excluded.state = 'up' OR n.incarnation = excluded.incarnation
                 RETURNING n.changed_at = now() AS is_changed, n.xmax = 0 AS is_new
             ), silent AS (
                 SELECT name FROM {self}
                 WHERE (SELECT random() < $8) AND cluster = $1 AND name <> $2
                     AND state = 'up' AND expires_at < now()
                 FOR UPDATE SKIP LOCKED
             ), marked AS (
                 UPDATE {self} SET state = 'expired', changed_at = now()
                 WHERE EXISTS (SELECT FROM silent) AND cluster = $1 AND name IN (SELECT name FROM silent)
                 RETURNING name
             )
             SELECT is_new,
                 CASE WHEN is_changed OR EXISTS (SELECT FROM marked) THEN pg_notify('{self}', $1)::text END
             FROM put"
        )
    }

    /// Deletes old entries of nodes that are gone. Parameter: cluster.
    pub(crate) fn clean(&self) -> String {
        format!(
            "DELETE FROM {self}
             WHERE cluster = $1 AND state <> 'up' AND expires_at < now() - interval '1 hour'"
        )
    }
}

impl Default for TableName {
    fn default() -> Self {
        Self("cluster_nodes".to_owned())
    }
}

impl FromStr for TableName {
    type Err = TableNameError;

    fn from_str(name: &str) -> Result<Self, TableNameError> {
        let is_identifier = |part: &str| {
            part.starts_with(|first: char| first.is_ascii_lowercase() || first == '_')
                && part.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_')
        };
        let has_parts = name.split('.').count() <= 2 && name.split('.').all(is_identifier);
        if has_parts && name.len() <= IDENTIFIER_BYTES_MAX {
            Ok(Self(name.to_owned()))
        } else {
            Err(TableNameError)
        }
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for TableNameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "must be TABLE or SCHEMA.TABLE, of at most {IDENTIFIER_BYTES_MAX} lower case letters, digits and `_`"
        )
    }
}

impl std::error::Error for TableNameError {}

impl<'de> Deserialize<'de> for TableName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

impl JsonSchema for TableName {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        String::schema_name()
    }
    fn inline_schema() -> bool {
        true
    }
    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        String::json_schema(generator)
    }
}

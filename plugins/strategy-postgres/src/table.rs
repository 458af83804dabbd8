//! The table that holds the entries, and its SQL.
//!
//! A row's `state` is `up`, `leaving`, `left`, or `expired` if its node has stopped without leaving. If the node fails
//! its health check, `failure` says why. All timestamps come from the database's clock.

use std::{fmt, str::FromStr};

use cluster_sdk::Reason;

/// The maximum length of a PostgreSQL identifier.
pub(crate) const IDENTIFIER_BYTES_MAX: usize = 63;

/// The table's comment is this text followed by its layout version.
const LAYOUT_PREFIX: &str = "cluster-host layout ";
/// The layout version. Later versions may only add columns that have a default or are nullable, so that older daemons
/// keep running during a rollout.
const LAYOUT: u32 = 2;
/// The columns in layout 1, which has no comment.
const FIRST_COLUMNS: [&str; 8] =
    ["cluster", "name", "incarnation", "addresses", "attributes", "state", "changed_at", "expires_at"];
/// The columns from later layouts: the version that added each one, its name and its type.
const ADDED_COLUMNS: [(u32, &str, &str); 1] = [(2, "failure", "text")];

/// Name of the table, optionally with its schema: lower case letters, digits and `_`. The default schema is
/// `public`, whatever the `search_path` of a role is: otherwise, nodes with different roles could use
/// different tables.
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

/// The text isn't a valid [`TableName`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "must be TABLE or SCHEMA.TABLE, of at most {IDENTIFIER_BYTES_MAX} lower case letters, digits and `_`"
)]
pub struct TableNameError;

impl TableName {
    /// Returns the channel for change notifications.
    pub(crate) fn channel(&self) -> &str {
        self.parts().1
    }

    fn parts(&self) -> (&str, &str) {
        self.0.split_once('.').unwrap_or(("public", &self.0))
    }

    fn quoted(&self) -> String {
        let (schema, table) = self.parts();
        format!("\"{schema}\".\"{table}\"")
    }

    /// Creates the table, which several nodes may do at the same time. Of their default privileges, other roles keep
    /// only read access, which backups need. Nothing revokes those privileges on a table that an operator has created.
    ///
    /// Renewals don't touch any indexed column, so PostgreSQL updates them in place, in the free half of the page.
    pub(crate) fn create(&self) -> String {
        let table = self.quoted();
        format!(
            "DO $$ DECLARE granted record; BEGIN
             CREATE TABLE {table} (
                 cluster     text        NOT NULL,
                 name        text        NOT NULL,
                 incarnation bigint      NOT NULL,
                 addresses   text[]      NOT NULL,
                 attributes  jsonb       NOT NULL,
                 state       text        NOT NULL,
                 changed_at  timestamptz NOT NULL,
                 expires_at  timestamptz NOT NULL,
                 failure     text,
                 PRIMARY KEY (cluster, name)
             ) WITH (fillfactor = 50);
             CREATE INDEX ON {table} (cluster, changed_at);
             COMMENT ON TABLE {table} IS '{LAYOUT_PREFIX}{LAYOUT}';
             FOR granted IN
                 SELECT privilege_type, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS role
                 FROM pg_class, aclexplode(relacl)
                 WHERE oid = '{table}'::regclass AND grantee <> relowner AND privilege_type <> 'SELECT'
             LOOP
                 EXECUTE format('REVOKE %s ON {table} FROM %s', granted.privilege_type, granted.role);
             END LOOP;
             GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO CURRENT_USER;
             EXCEPTION WHEN duplicate_table OR duplicate_object OR unique_violation THEN NULL;
             END $$"
        )
    }

    /// Returns the table's comment and column names.
    pub(crate) fn layout(&self) -> String {
        let table = self.quoted();
        format!(
            "SELECT obj_description('{table}'::regclass, 'pg_class') AS comment, array_agg(attname::text) AS columns
             FROM pg_attribute WHERE attrelid = '{table}'::regclass AND NOT attisdropped"
        )
    }

    /// Returns why a table with this comment and these columns is unusable, and how to fix it.
    pub(crate) fn layout_error(&self, comment: Option<&str>, columns: &[&str]) -> Option<Reason> {
        let lacks = |name: &&str| !columns.contains(name);
        let first: Vec<_> = FIRST_COLUMNS.into_iter().filter(lacks).collect();
        let added: Vec<_> = ADDED_COLUMNS.into_iter().filter(|(_, name, _)| lacks(name)).collect();
        let version = comment.and_then(|it| it.strip_prefix(LAYOUT_PREFIX)?.parse::<u32>().ok());
        if let Some(version) = version.filter(|version| *version > LAYOUT) {
            let reason =
                format!("the table {self} has layout {version}, which lacks columns of layout {LAYOUT}");
            return Some(Reason::new(reason).with_help("upgrade cluster-host"));
        }
        if !first.is_empty() {
            let reason =
                format!("the table {self} is not one of cluster-host: it lacks {}", first.join(", "));
            return Some(Reason::new(reason).with_help("set the option table to another name"));
        }
        let (version, table) = (added.first()?.0 - 1, self.quoted());
        let additions: Vec<_> =
            added.iter().map(|(_, name, kind)| format!("ADD COLUMN IF NOT EXISTS {name} {kind}")).collect();
        let reason = format!("the table {self} has layout {version}, but this version needs layout {LAYOUT}");
        Some(Reason::new(reason).with_help(format!(
            "upgrade it as its owner; older daemons keep running: ALTER TABLE {table} {}; \
             COMMENT ON TABLE {table} IS '{LAYOUT_PREFIX}{LAYOUT}';",
            additions.join(", ")
        )))
    }

    /// Returns the entries along with the current time. There is always at least one row, though it may have no entry.
    ///
    /// Parameters: cluster, time of the previous list, and whether to read all entries instead of just the changed
    /// ones. A transaction may commit after a later one, so the last few seconds of changes are read again.
    pub(crate) fn list(&self) -> String {
        let table = self.quoted();
        format!(
            "SELECT clock.now, current_setting('transaction_read_only')::bool AS is_read_only,
                    name, incarnation, addresses, attributes::text, state, failure,
                    extract(epoch FROM least(greatest(expires_at, clock.now), clock.now + interval '24 hours')
                        - clock.now)::float8 AS seconds_left
             FROM (SELECT now()) AS clock
             LEFT JOIN {table} ON cluster = $1 AND ($3 OR changed_at > $2 - interval '10 seconds')"
        )
    }

    /// Writes or renews an entry, and returns whether it is new. An entry from a later incarnation of the node stays
    /// until it ends. A node that leaves only changes its own entry.
    ///
    /// Some renewals also sweep the table by marking all expired entries, so that a list only has to read changes.
    ///
    /// Parameters: cluster, name, incarnation, addresses, attributes, state, time to live in milliseconds,
    /// probability of a sweep, failure.
    pub(crate) fn announce(&self) -> String {
        let (table, channel) = (self.quoted(), self.channel());
        format!(
            "WITH put AS (
                 INSERT INTO {table} AS n
                     (cluster, name, incarnation, addresses, attributes, state, changed_at, expires_at, failure)
                 VALUES ($1, $2, $3, $4, $5::jsonb, $6, now(), now() + $7 * interval '1 millisecond', $9)
                 ON CONFLICT (cluster, name) DO UPDATE SET
                     incarnation = excluded.incarnation,
                     addresses = excluded.addresses,
                     attributes = excluded.attributes,
                     state = excluded.state,
                     failure = excluded.failure,
                     expires_at = excluded.expires_at,
                     changed_at = CASE
                         WHEN (n.incarnation, n.addresses, n.attributes, n.state, n.failure) IS DISTINCT FROM
                             (excluded.incarnation, excluded.addresses, excluded.attributes, excluded.state,
                              excluded.failure)
                         THEN now() ELSE n.changed_at END
                 WHERE n.incarnation = excluded.incarnation OR excluded.state <> 'left'
                     AND (n.incarnation > excluded.incarnation AND n.state IN ('up', 'leaving')
                          AND n.expires_at > now()) IS NOT TRUE
                 RETURNING n.changed_at = now() AS is_changed, n.xmax = 0 AS is_new
             ), silent AS (
                 SELECT name FROM {table}
                 WHERE (SELECT random() < $8) AND cluster = $1 AND name <> $2
                     AND state IN ('up', 'leaving') AND expires_at < now()
                 FOR UPDATE SKIP LOCKED
             ), marked AS (
                 UPDATE {table} SET state = 'expired', changed_at = now()
                 WHERE EXISTS (SELECT FROM silent) AND cluster = $1 AND name IN (SELECT name FROM silent)
                 RETURNING name
             )
             SELECT EXISTS (SELECT FROM put WHERE is_new),
                 CASE WHEN EXISTS (SELECT FROM put WHERE is_changed) OR EXISTS (SELECT FROM marked)
                 THEN pg_notify('{channel}', $1)::text END"
        )
    }

    /// Deletes old entries of nodes that are gone. Parameter: cluster.
    pub(crate) fn clean(&self) -> String {
        let table = self.quoted();
        format!(
            "DELETE FROM {table}
             WHERE cluster = $1 AND state NOT IN ('up', 'leaving') AND expires_at < now() - interval '1 hour'"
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

cluster_sdk::string_option!(TableName);

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lines in the brackets of `CREATE TABLE`, with single spaces.
    fn definitions(sql: &str) -> Vec<String> {
        let lines = sql.lines().skip_while(|line| !line.contains("CREATE TABLE")).skip(1);
        let inner = lines.take_while(|line| !line.trim().starts_with(')'));
        inner.map(|line| Vec::from_iter(line.split_whitespace()).join(" ")).collect()
    }

    #[test]
    fn the_last_release_can_use_a_new_table() {
        let released = definitions(&test_support::read_released("table.sql"));
        let (kept, added): (Vec<_>, _) =
            definitions(&TableName::default().create()).into_iter().partition(|line| released.contains(line));
        assert!(!released.is_empty());
        assert_eq!(kept, released);
        for column in added {
            assert!(column.contains("DEFAULT") || !column.contains("NOT NULL"), "{column} needs a default");
        }
    }
}

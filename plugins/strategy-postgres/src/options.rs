//! Options of the strategy.

use std::{path::PathBuf, time::Duration};

use cluster_sdk::{ConfigDuration, ConfigError, Secret, schemars::JsonSchema, serde::Deserialize};

use crate::{plain_hosts::PlainHosts, table::TableName, timeline::History};

const RENEWAL_INTERVAL_MIN: Duration = Duration::from_millis(100);
const RENEWAL_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Options of the `postgres` strategy. The nodes meet in a table of a PostgreSQL database. If the database
/// fails, no member changes.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
#[schemars(crate = "cluster_sdk::schemars")]
#[non_exhaustive]
pub struct PostgresConfig {
    /// Connection string, for example `"postgres://app@db.internal/app"`, `{ env = "DATABASE_URL" }` or
    /// `{ file = PATH }`. It has the syntax of `psql` or Ecto, and the variables `PG*` supply missing
    /// parameters. If it names several hosts, the strategy uses the first one that accepts writes, unless
    /// another one was promoted later. Required.
    pub url: Secret,
    /// Password: a string, `{ file = PATH }` or `{ env = NAME }`. Default: the password in `url`,
    /// `PGPASSWORD`, or `~/.pgpass`. A file is read for each connection.
    pub password: Option<Secret>,
    /// Use of TLS, as in `psql`. Only "verify-full" verifies the name of the server. It must not be weaker
    /// than the `sslmode` in `url`. Default: the `sslmode` in `url`, `PGSSLMODE`, or "prefer".
    pub sslmode: Option<SslMode>,
    /// PEM file with the CA certificates for the server. Default: `sslrootcert` as in `psql`. Without that,
    /// "verify-full" uses the CA certificates of the system.
    pub ca_file: Option<PathBuf>,
    /// PEM file with the client certificate and its intermediate certificates. Default: `sslcert` as in
    /// `psql`.
    pub client_cert: Option<PathBuf>,
    /// PEM file with the private key of `client_cert`. Default: `sslkey` as in `psql`.
    pub client_key: Option<PathBuf>,
    /// Table for the entries, as `TABLE` or `SCHEMA.TABLE`. The strategy creates the table if it does not
    /// exist. Default: `"cluster_nodes"`, in the schema `public`.
    #[serde(default)]
    pub table: TableName,
    /// Name of the cluster in the table. Only nodes with the same name find each other there. Default:
    /// `cluster` of the daemon.
    pub cluster: Option<String>,
    /// Time between two renewals of the entry of a node. A killed node is down after at most six intervals and
    /// 5 s. Use the same value for all nodes. Default: "3s".
    #[serde(default = "heartbeat_interval")]
    pub heartbeat_interval: ConfigDuration,
    /// Also find nodes that use `libcluster_postgres` with this `channel_name`, and be found by them. Its
    /// default there is the cookie of the nodes, with `_` in place of characters that are not letters or
    /// digits. So it is a secret: a string, `{ file = PATH }` or `{ env = NAME }`.
    pub channel_name: Option<Secret>,
    /// This is state, and not an option. Of the values of a registry, only the config outlasts a connection.
    #[serde(skip)]
    pub(crate) history: History,
    /// This is state too.
    #[serde(skip)]
    pub(crate) plain_hosts: PlainHosts,
}

/// Use of TLS, as in the `sslmode` of `psql`. The weakest mode is the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde", rename_all = "kebab-case")]
#[schemars(crate = "cluster_sdk::schemars")]
pub enum SslMode {
    /// No TLS.
    Disable,
    /// TLS only if the server requires it.
    Allow,
    /// TLS if the server accepts it. Otherwise, the topology shows a note.
    Prefer,
    /// TLS. The certificate is verified only if `ca_file` is set.
    Require,
    /// TLS with a certificate of a known CA.
    VerifyCa,
    /// TLS with a certificate of a known CA for the name of the server.
    VerifyFull,
}

fn heartbeat_interval() -> ConfigDuration {
    ConfigDuration::from_secs(3)
}

impl PostgresConfig {
    pub(crate) fn errors(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        let interval = self.heartbeat_interval.get();
        if !(RENEWAL_INTERVAL_MIN..=RENEWAL_INTERVAL_MAX).contains(&interval) {
            errors.push(ConfigError::new("heartbeat_interval", "must be between 100ms and 60s"));
        }
        if self.client_cert.is_some() != self.client_key.is_some() {
            errors.push(ConfigError::new(
                "client_cert",
                "requires client_key, and client_key requires client_cert",
            ));
        }
        errors
    }
}

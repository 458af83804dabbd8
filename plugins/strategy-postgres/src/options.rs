//! The strategy's options.

use std::{path::PathBuf, time::Duration};

use cluster_sdk::{
    ConfigDuration, ConfigError, Secret,
    schemars::JsonSchema,
    serde::{Deserialize, Serialize},
};

use crate::{peers::SharedPeers, table::TableName};

const RENEWAL_INTERVAL_MIN: Duration = Duration::from_millis(100);
const RENEWAL_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Nodes find each other through a PostgreSQL table.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PostgresConfig {
    /// Connection string, in `psql` or Ecto syntax.
    pub url: Secret,
    /// Password, reread for each connection. Default: the one in `url`, `PGPASSWORD` or `~/.pgpass`.
    pub password: Option<Secret>,
    /// TLS mode, as in `psql`, and no weaker than in `url`. Default: that mode or `PGSSLMODE`, or else "verify-ca" with
    /// `ca_file` and "prefer" without.
    pub sslmode: Option<SslMode>,
    /// PEM file of CA certificates. Default: `sslrootcert`, or the system's for "verify-full".
    #[schemars(extend("format" = "path"))]
    pub ca_file: Option<PathBuf>,
    /// PEM client certificate, with intermediates. Default: `sslcert`.
    #[schemars(extend("format" = "path"))]
    pub client_cert: Option<PathBuf>,
    /// PEM private key for `client_cert`. Default: `sslkey`.
    #[schemars(extend("format" = "path"))]
    pub client_key: Option<PathBuf>,
    /// `TABLE` or `SCHEMA.TABLE`, created if missing. Default: `public.cluster_nodes`.
    #[serde(default)]
    pub table: TableName,
    /// Cluster name in the table. Default: the daemon's `cluster`.
    pub cluster: Option<String>,
    /// How often a node renews its row, the same on all nodes. A killed node is down after about six intervals.
    #[serde(default = "heartbeat_interval")]
    pub heartbeat_interval: ConfigDuration,
    /// The channel of `libcluster_postgres` nodes, which is a secret.
    pub channel_name: Option<Secret>,
    /// Not an option. It's here because the config is all that a topology's connections have in common.
    #[serde(skip)]
    pub(crate) peers: SharedPeers,
}

/// Use of TLS, as in the `sslmode` of `psql`. The weakest mode is the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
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

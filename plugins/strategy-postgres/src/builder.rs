//! Typed options for programs that link this crate.

use std::time::Duration;

use cluster_sdk::{Secret, typed_options};

use crate::SslMode;

typed_options! {
    /// The `postgres` strategy with its options, for `libcluster`. See [`PostgresConfig`](crate::PostgresConfig).
    ///
    /// ```
    /// use cluster_sdk::Secret;
    /// use strategy_postgres::{PostgresOptions, SslMode};
    ///
    /// let strategy = PostgresOptions::new(Secret::env("DATABASE_URL")).sslmode(SslMode::VerifyFull);
    /// ```
    pub struct PostgresOptions for PostgresConfig => Strategy("postgres") in crate::plugin {
        url: Secret,
        password: Secret,
        sslmode: SslMode,
        ca_file: PathBuf,
        client_cert: PathBuf,
        client_key: PathBuf,
        table: String,
        cluster: String,
        heartbeat_interval: Duration,
        channel_name: Secret,
    }
}

impl PostgresOptions {
    /// Finds the nodes in the database with this connection string.
    pub fn new(url: Secret) -> Self {
        Self::empty().url(url)
    }
}

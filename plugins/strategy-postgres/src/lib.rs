//! The `postgres` strategy, in which nodes find each other through a PostgreSQL table.
//!
//! This is a plugin for [`cluster-host`](https://docs.rs/cluster-host). Put its shared library in the daemon's plugin
//! directory. To use it in a Rust program instead, give [`libcluster`](https://docs.rs/libcluster)'s builder
//! [`PostgresOptions`].
//!
//! The default feature `ring` provides the cryptography for TLS. If your program uses another rustls provider, set
//! `default-features = false` and call `CryptoProvider::install_default` before the cluster starts.
//!
//! # How it works
//!
//! The SDK decides when to write and when to read: see [`cluster_sdk::Registry`]. `store` caches the entries it has
//! read, so that each list only needs to read the changes. `table` has the SQL, and `connection` handles the connection
//! and its notifications. `hosts` picks the server to connect to, and `encoding` replaces the characters that it
//! can't store. `peers` tracks the nodes that use `libcluster_postgres`.
//!
//! A connection string means the same as it does to libpq: `connection_string` parses it, `settings` adds the
//! environment and the options, and `tls` decides how to verify the server's certificate. If TLS fails, `algorithms`
//! finds out whether the server needs an unsupported algorithm.
//!
//! Every statement works in PgBouncer's transaction mode: none is prepared, and none leaves anything in the session.
//! Only a direct connection, which `process_id` recognizes, gets a name and listens. Any other polls every second.

mod algorithms;
mod builder;
mod connection;
mod connection_string;
mod encoding;
mod error;
mod hosts;
mod options;
mod password_file;
mod peers;
mod platform;
mod process_id;
mod settings;
mod store;
mod table;
mod tls;

pub use builder::PostgresOptions;
pub use options::{PostgresConfig, SslMode};
pub use store::Postgres;
pub use table::{TableName, TableNameError};

cluster_sdk::export_plugin!(registries: [Postgres]);

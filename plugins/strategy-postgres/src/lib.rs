//! Strategy `postgres`: the nodes meet in a table of a PostgreSQL database.
//!
//! The SDK decides when to write and to read: see [`cluster_sdk::Registry`]. `store` keeps the entries that
//! were read, so that each list reads only the changes. `table` has the SQL, and `connection` the connection
//! and its notifications. `survey` makes an `observation` of each address of each host. `hosts` selects
//! one of them, by the rules in `timeline`.
//!
//! A connection string has the meaning that it has for libpq: `connection_string` parses it, `settings` adds
//! the environment and the options, and `tls` selects the checks for the certificate of the server. If TLS
//! fails, `algorithms` finds out whether the server needs an algorithm that is not supported.
//!
//! All statements work in the transaction mode of PgBouncer: none is prepared, and none needs a state of the
//! session. Only notifications need a session. If they do not arrive, the strategy reads the changes every
//! second.

mod algorithms;
mod connection;
mod connection_string;
mod error;
mod hosts;
mod observation;
mod options;
mod password_file;
mod plain_hosts;
mod platform;
mod settings;
mod store;
mod survey;
mod table;
mod timeline;
mod tls;

pub use options::{PostgresConfig, SslMode};
pub use store::Postgres;
pub use table::{TableName, TableNameError};

cluster_sdk::export_plugin!(registries: [Postgres]);

//! A cluster in one process: many daemons with the engine's real controller, and with the real protocols of gossip and
//! of registries.
//!
//! Time is virtual, and everything random follows from one seed. The network loses, delays and reorders
//! datagrams. Clocks are wrong, and machines crash, stop, sleep and move. Applications fail their checks, and
//! drain. Only sockets, processes, checks, the store and the connector are replaced.

#![expect(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unchecked_time_subtraction,
    reason = "only tests use this crate, and a wrong call shall fail"
)]

mod clock;
mod cluster;
mod config;
mod cpu;
mod daemon;
mod detectors;
mod erlang;
mod host;
mod later_version;
mod options;
mod oracle;
mod plugins;
mod rules;
mod script;
mod source;
mod store;

pub use self::{
    cluster::Cluster,
    daemon::Loss,
    detectors::{Detectors, Finding, Machine},
    erlang::Erlang,
    options::{ConnectorKind, Options},
    script::{SCRIPTED, Scripted, is_failure},
    source::Source,
};

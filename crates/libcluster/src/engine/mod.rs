//! The engine underneath [`Cluster`](crate::Cluster), for programs that run a node on behalf of another process.
//!
//! Applications don't need this module. The `cluster-host` daemon is built on it, and adds a config file, plugin files,
//! a state directory and an HTTP API. Expect it to change more often than the rest of the crate.
//!
//! ```text
//! DesiredState ──► EngineBuilder ──► Engine ──► EventWriter ──► EventLog ──► subscribers, EventStore
//!                       ▲              ▲
//!                    Restored     EngineHandle: a new DesiredState, changes to the node, questions
//! ```
//!
//! The engine opens no file except for its secrets. Saved state comes in as values, and goes out through [`EventStore`] and
//! [`PeerStore`]. Likewise, the caller brings its own [`HealthCheck`] and [`RoleCheck`]s.

mod builder;
mod handle;
mod running;

/// The engine's source of time, which a program that drives it should use too.
pub mod clock {
    pub use crate::clock::{now, runtime, sleep_until};
}

pub use cluster_detector::{ConnectionTest, Paths, SavedPeers};

pub use self::{
    builder::{EngineBuilder, Restored},
    handle::EngineHandle,
    running::Engine,
};
pub use crate::{
    check::{Application, CheckEvent, CheckResult, Draining, HealthCheck},
    controller::{
        ISOLATED_HELP, MISADDRESSED_HELP, NAME_CONFLICT_HELP, ONLY_TCP_HELP, Stop, UNSUPPORTED_HELP,
        UNWATCHED_HELP, seed_addresses, test_paths,
    },
    counters::{Counters, Tally},
    desired::{
        ConnectionLifetime, DesiredConnector, DesiredNode, DesiredState, DesiredTopology, DetectorOptions,
        DisconnectAfter, ErlangNode, ResolvedPlugin, SeedSource, Sources, TopologyChange,
    },
    endpoints::{EndpointUpdate, current_endpoints},
    identity::Identity,
    restart::{Restart, RestartPolicy},
    retention::{RETENTION_EVENTS_MIN, Retention},
    roles::{RoleCheck, RoleChecks, RoleResult},
    runtime_thread::RuntimeThread,
    status::TopologyStats,
    writer::{EventStore, EventWriter, LogSettings, PeerStore},
};

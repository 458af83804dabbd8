//! The engine underneath [`Cluster`](crate::Cluster), for programs that run a node on behalf of another process.
//!
//! Applications don't need this module. The `cluster-host` daemon is built on it, and adds a config file, plugin files,
//! a state directory and an HTTP API.
//!
//! **It needs the feature `engine`, and is exempt from semver.** If you use it, pin this crate's exact version.
//!
//! ```text
//! DesiredState ──► EngineBuilder ──► Engine ──► EventWriter ──► EventLog ──► subscribers, EventStore
//!                       ▲              ▲
//!                    Restored     EngineHandle: a new DesiredState, changes to the node, questions
//! ```
//!
//! The engine opens no file except for its secrets. Saved state comes in as values, and goes out through [`EventStore`] and
//! [`PeerStore`]. Likewise, the caller brings its own [`HealthCheck`] and [`RoleCheck`]s.

mod address_problem;
mod builder;
mod check;
pub mod clock;
pub(crate) mod controller;
mod counters;
mod demand;
pub(crate) mod desired;
pub(crate) mod endpoints;
mod fitness;
mod handle;
pub(crate) mod identity;
pub mod limits;
pub mod net;
mod platform;
pub(crate) mod restart;
mod retention;
mod roles;
mod running;
mod runtime_thread;
mod status;
pub(crate) mod writer;

pub use cluster_detector::{ConnectionTest, Paths, SavedPeers};

pub use self::{
    address_problem::AddressProblem,
    builder::{EngineBuilder, Restored},
    check::{Application, CheckEvent, CheckFailure, CheckResult, Draining, HealthCheck},
    controller::{
        ISOLATED_HELP, NAME_CONFLICT_HELP, ONLY_TCP_HELP, SECRET_CHANGE_HELP, Stop, UNSUPPORTED_HELP,
        UNWATCHED_HELP, seed_addresses, test_paths,
    },
    counters::{Counters, Tally},
    demand::Demand,
    desired::{
        ConnectionLifetime, DesiredConnector, DesiredNode, DesiredState, DesiredTopology, DetectorOptions,
        DisconnectAfter, ErlangNode, ResolvedPlugin, SeedSource, Sources, TopologyChange, inherit_secret,
    },
    endpoints::{EndpointUpdate, current_endpoints},
    handle::EngineHandle,
    identity::Identity,
    restart::{Restart, RestartPolicy},
    retention::{RETENTION_EVENTS_MIN, Retention},
    roles::{RoleCheck, RoleChecks, RoleResult},
    running::Engine,
    runtime_thread::RuntimeThread,
    status::TopologyStats,
    writer::{EventStore, EventWriter, LogSettings, PeerStore},
};

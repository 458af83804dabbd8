#![doc = include_str!("../README.md")]
//!
//! ```text
//! DesiredState ──► EngineBuilder ──► driver ◄──► Controller ◄──► strategies and connectors
//!                       ▲            ▲  └──► EventWriter ──► EventLog ──► subscribers, EventStore
//!                    Restored   EngineHandle: a new DesiredState, changes to the node, questions
//! ```
//!
//! The [`controller`] makes all decisions and does no I/O. The driver runs it on a thread of its own.
//!
//! The engine opens no file except for its secrets and [holds](hold_file). Saved state comes in as values, and goes out through [`EventStore`],
//! [`PeerStore`] and [`HoldStore`]. Likewise, the caller brings its own [`HealthCheck`] and [`RoleCheck`]s.

#![forbid(unsafe_code)]

mod builder;
mod check;
pub mod clock;
pub mod controller;
mod counters;
mod desired;
mod driver;
mod endpoints;
mod error;
mod handle;
pub mod hold_file;
mod holds;
mod identity;
pub mod limits;
mod machine_hold;
pub mod net;
mod platform;
mod problems;
mod proof_of_running;
mod requested_services;
mod restart;
mod retention;
mod roles;
mod running;
mod runtime_thread;
mod status;
mod writer;

pub use cluster_core::{HoldName, membership::ConnectionLifetime};
pub use cluster_detector::{ConnectionTest, Paths, SavedPeers};

pub use self::{
    builder::{EngineBuilder, Restored},
    check::{Application, CheckEvent, CheckFailure, CheckResult, Draining, HealthCheck},
    controller::{
        ISOLATED_HELP, ONLY_TCP, SavedNode, Stop, UNSUPPORTED_HELP, UNWATCHED, UpdateError, room_problem,
        seed_addresses,
    },
    counters::{Counters, Tally},
    desired::{
        Claim, Claims, Clash, DesiredConnector, DesiredFinder, DesiredNode, DesiredState, DesiredTopology,
        DetectorOptions, DisconnectAfter, ErlangNode, NodeProblem, ResolvedPlugin, Seeds, ServiceTemplate,
        Sources, Surroundings, TopologyChange, UNPROTECTED, endpoints, node_problems, secrets_config,
        split_seeds,
    },
    driver::{SocketWatch, Sockets, test_paths},
    endpoints::{EndpointUpdate, current_endpoints},
    error::StartError,
    handle::EngineHandle,
    holds::{HoldStore, Holds},
    identity::Identity,
    machine_hold::MachineHold,
    problems::{ProblemKind, Problems, Subjects},
    requested_services::RequestedServices,
    restart::{Restart, RestartPolicy},
    retention::{RETENTION_EVENTS_MIN, Retention},
    roles::{RoleCheck, RoleChecks, RoleReport, RoleResult},
    running::Engine,
    runtime_thread::RuntimeThread,
    status::{FinderStats, TopologyStats},
    writer::{EventStore, EventWriter, LogSettings, PeerStore},
};

#![doc = include_str!("../README.md")]
//!
//! Start with [`Cluster::builder`], or read the [guide].
//!
#![doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/main/docs/guides/embedding.md")]
#![forbid(unsafe_code)]

mod builder;
mod check;
mod clock;
mod closure;
mod cluster;
mod controller;
mod counters;
mod desired;
mod endpoints;
pub mod engine;
mod error;
mod identity;
pub mod limits;
pub mod net;
mod platform;
mod restart;
mod retention;
mod roles;
mod runtime_thread;
mod status;
mod topology;
mod watch;
mod writer;

pub use cluster_core::{
    Attempt, Attributes, Batch, ConnectionDetails, ConnectionState, Cursor, Delivery, Endpoint, Endpoints,
    Event, EventKind, EventLog, Explanation, Health, Liveness, Member, MemberMap, MemberState,
    MemberTopology, NameError, Node, NodeName, NodeUpdate, Reason, ReasonCode, ResyncReason, ServiceQuery,
    Snapshot, Start, Subscription, TopologyName, TopologyStatus, Unknown,
};
pub use cluster_sdk::{Configured, Secret, SecretError};

pub use self::{
    builder::ClusterBuilder, closure::Peer, cluster::Cluster, controller::UpdateError, error::StartError,
    topology::Topology, watch::Watch,
};

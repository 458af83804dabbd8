#![doc = include_str!("../README.md")]
//!
//! Start with [`Cluster::builder`], or read the [guide].
//!
#![doc = concat!("[guide]: ", env!("CARGO_PKG_REPOSITORY"), "/blob/main/docs/guides/embedding.md")]
#![forbid(unsafe_code)]

mod builder;
mod closure;
mod cluster;
mod config;
mod dropped;
mod topology;
mod watch;

pub use cluster_core::{
    Attempt, Attributes, Batch, ConnectionDetails, ConnectionState, Cursor, Delivery, Endpoint, Endpoints,
    Event, EventKind, EventLog, Explanation, Health, Liveness, Member, MemberMap, MemberState,
    MemberTopology, NameError, Node, NodeName, NodeUpdate, Preference, QueryError, Reason, ReasonCode,
    ResyncReason, ServiceQuery, Snapshot, Start, Subscription, TopologyName, TopologyStatus, Unknown,
};
pub use cluster_types::{
    Secret, SecretError,
    plugin::{Configured, Strategies},
};

pub use self::{
    builder::ClusterBuilder,
    closure::{Discovered, Peer},
    cluster::Cluster,
    config::TopologyConfig,
    topology::Topology,
    watch::Watch,
};
pub use libcluster_engine::{StartError, UpdateError};

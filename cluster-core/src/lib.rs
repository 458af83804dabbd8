//! Cluster membership: which nodes are members, and which of them are up.
//!
//! This is the core of `cluster-host`. It has no I/O, clock or threads, so tests can simulate a whole cluster.
//! You rarely need to depend on it yourself: use [`cluster-client`](https://docs.rs/cluster-client) to query a running
//! daemon, [`libcluster`](https://docs.rs/libcluster) to run a node, or [`cluster-sdk`](https://docs.rs/cluster-sdk)
//! to write a plugin.
//!
//! - [`Node`], [`View`] and [`Report`] are what strategies report.
//! - [`Membership`] derives the members from the reports, and decides which nodes to connect.
//! - [`EventLog`] stores the events. A subscriber that was interrupted continues at its cursor.
//! - [`Selected`] has the endpoints of a service: the instances that should receive its requests.
//!
//! # Features
//!
//! | Feature | Adds |
//! |---|---|
//! | `membership` (default) | everything beyond the types that strategies report; enables `serde` |
//! | `serde` | serialization in the HTTP API's format |
//! | `schemars` | JSON schemas; enables `membership` |
//!
//! # Terms
//!
//! In the repository, `docs/guides/concepts.md` introduces nodes, members, strategies and connectors, and
//! `docs/reference/membership.md` has the rules that this crate implements. The comments also use these words:
//!
//! - A *source* is where a strategy finds nodes, such as DNS or Kubernetes. It may have several *parts*, such as DNS
//!   names or namespaces, which answer separately.
//! - A *heartbeat* is a report that comes from the node itself: a gossip announcement, or the renewal of its entry in a
//!   registry. A node whose heartbeats have stopped is *silent*.
//! - A node *answers* when its daemon replies to the failure detector. A source answers by reporting a list.
//! - A node's *description* is what it says about itself in an answer or a heartbeat: its addresses, its attributes and
//!   whether it's serving.
//! - An *incarnation* is one run of a node. Its number grows with each restart.
//! - A daemon is *isolated* when it has lost contact with all other members, so that the fault may well be its own.

#![cfg_attr(
    not(feature = "membership"),
    allow(dead_code, unreachable_pub, unused_imports, reason = "only the membership uses some parts")
)]

#[cfg(feature = "membership")]
mod address;
mod allow;
mod attributes;
mod backoff;
mod cleaning;
#[cfg(feature = "membership")]
mod connections;
#[cfg(feature = "membership")]
mod cursor;
#[cfg(feature = "membership")]
mod discovery;
#[cfg(feature = "membership")]
mod endpoints;
#[cfg(feature = "membership")]
mod event;
#[cfg(feature = "membership")]
mod explanation;
mod health;
mod host;
#[cfg(feature = "membership")]
mod inspection;
#[cfg(feature = "serde")]
mod json;
#[cfg(feature = "membership")]
mod log;
#[cfg(feature = "membership")]
mod member;
#[cfg(feature = "membership")]
mod member_map;
#[cfg(feature = "membership")]
pub mod membership;
mod name;
#[cfg(feature = "membership")]
mod name_set;
mod node;
#[cfg(feature = "serde")]
mod node_fields;
#[cfg(feature = "membership")]
mod node_update;
#[cfg(feature = "membership")]
mod observation;
#[cfg(feature = "membership")]
mod obstacle;
#[cfg(feature = "membership")]
mod queue;
#[cfg(feature = "membership")]
mod reach;
mod reason;
#[cfg(feature = "membership")]
mod service;
#[cfg(feature = "membership")]
mod snapshot;
#[cfg(feature = "membership")]
mod status;
#[cfg(feature = "membership")]
mod suspicion;
mod time;
#[cfg(feature = "membership")]
mod unknown;
mod view;

#[cfg(feature = "serde")]
pub use self::json::{Rfc3339, Rfc3339Option};
#[cfg(feature = "membership")]
#[doc(hidden)]
pub use self::member::{Origins, SavedDrain, SavedEvidence};
#[cfg(feature = "membership")]
pub use self::{
    address::{host_and_port, is_loopback_host, with_port},
    cursor::{Cursor, CursorError, Epoch},
    endpoints::{Instances, Selected},
    event::{Event, EventKind},
    explanation::{Attempt, ConnectionDetails, Explanation, ReportDetails},
    inspection::{DiscoveryErrors, Forgotten, Isolation, SecretHolder},
    log::{Batch, Delivery, EventLog, Log, LogOptions, ResyncReason, Start, Subscription},
    member::{ConnectionState, Member, MemberState, MemberTopology},
    member_map::MemberMap,
    membership::Membership,
    name_set::NameSet,
    node_update::{NodeUpdate, UpdatedNode},
    observation::{Liveness, Observation},
    obstacle::Obstacle,
    reach::Reach,
    service::{Endpoint, Endpoints, Preference, QueryError, ServiceQuery},
    snapshot::Snapshot,
    status::{MissingCause, MissingNode, NAMES_SHOWN_MAX, TopologyStatus},
    suspicion::{PortState, Suspicion, Witness},
    unknown::{Scope, Unknown},
};
pub use self::{
    allow::{Allow, NetworkError},
    attributes::{
        Attributes, INACTIVE_ROLES_ATTRIBUTE, MAINTENANCE_ATTRIBUTE, ROLES_ATTRIBUTE, SERVICE_ATTRIBUTE,
        TAGS_ATTRIBUTE,
    },
    backoff::Backoff,
    cleaning::{Flaws, shorten_record},
    health::Health,
    host::{Address, Host, HostError, is_missing_value},
    name::{NODE_NAME_CHARS_MAX, NameError, NodeName, TopologyName},
    node::{
        FAILURE_BYTES_MAX, LIST_BYTES_MAX, NODE_BYTES_MAX, NODE_ENTRIES_MAX, Node, NodeError, NodeRef,
        Readiness,
    },
    reason::{Reason, ReasonCode},
    time::Now,
    view::{Changes, Completeness, MEMBERS_MAX_HELP, NodeList, PARTS_MAX, Report, View},
};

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
//! The types serialize in the HTTP API's format, and the feature `schemars` adds their JSON schemas.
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
//! - A *verdict* is the failure detector's latest result for a member, such as alive or unreachable.
//! - A node's *description* is what it says about itself in an answer or a heartbeat: its addresses, its attributes and
//!   whether it's serving.
//! - An *incarnation* is one run of a node. Its number grows with each restart.
//! - A daemon is *isolated* when it has lost contact with all other members, so that the fault may well be its own.

mod connections;
mod diagnosis;
mod discovery;
mod endpoints;
mod local_nodes;
mod log;
mod members;
pub mod membership;

pub use cluster_types::{
    Address, Allow, Attributes, Backoff, Changes, Completeness, DAEMON_ATTRIBUTE, FAILURE_BYTES_MAX, Flaws,
    Health, Host, HostError, INACTIVE_ROLES_ATTRIBUTE, LIST_BYTES_MAX, MAINTENANCE_ATTRIBUTE,
    MEMBERS_MAX_HELP, NODE_BYTES_MAX, NODE_ENTRIES_MAX, NODE_NAME_CHARS_MAX, NameError, NetworkError, Node,
    NodeError, NodeList, NodeName, NodeRef, Now, PARTS_MAX, ROLES_ATTRIBUTE, Readiness, Reason, ReasonCode,
    Report, Rfc3339, Rfc3339Option, SERVICE_ATTRIBUTE, TAGS_ATTRIBUTE, TopologyName, View, host_and_port,
    is_loopback_host, is_missing_value, shorten_record, with_port,
};

#[doc(hidden)]
pub use self::members::member::{Found, Origins, SavedDrain, SavedEvidence};
pub use self::{
    diagnosis::disconnect_obstacle::DisconnectObstacle,
    diagnosis::explanation::{Attempt, ConnectionDetails, Explanation, ReportDetails},
    diagnosis::inspection::{DiscoveryErrors, Forgotten, Isolation, SecretHolder},
    diagnosis::suspicion::{PortState, Suspicion, Witness},
    endpoints::port::{PORT_NAME_HELP, is_port_name, named_port, named_ports, port_attribute},
    endpoints::query::{Endpoint, Endpoints, Preference, QueryError, ServiceQuery},
    endpoints::reachability::Reachability,
    endpoints::unknown::{Scope, Unknown},
    endpoints::weight::{WEIGHT_ATTRIBUTE, WEIGHT_DEFAULT, WEIGHT_HELP, parse_weight},
    endpoints::{EndpointCount, Instances, Selected, SteadyState},
    local_nodes::hold::HoldName,
    local_nodes::status::{LocalKey, LocalKind, LocalStatus, Overrides},
    local_nodes::update::{NodeUpdate, UpdatedNode},
    log::cursor::{Cursor, CursorError, Epoch},
    log::event::{Event, EventKind},
    log::{Batch, Delivery, EventLog, Log, LogOptions, ResyncReason, Start, Subscription},
    members::census::{Census, ServiceCounts, StateCounts, TopologyCounts},
    members::map::MemberMap,
    members::member::{ConnectionState, Member, MemberState, MemberTopology, dns_label},
    members::name_set::NameSet,
    members::snapshot::Snapshot,
    members::topology_status::{MissingCause, MissingNode, NAMES_SHOWN_MAX, TopologyStatus},
    membership::Membership,
    membership::observation::{Liveness, Observation},
};

//! Membership of a cluster: which nodes are members, and which of them are up.
//!
//! `cluster-host` uses this crate. It has no I/O, no clock and no threads, so tests can simulate a complete
//! cluster.
//!
//! - [`Node`], [`View`] and [`Report`] are what strategies report.
//! - [`Membership`] derives the members from the reports, and decides which nodes to connect.
//! - [`EventLog`] stores the events. A subscriber that was interrupted continues at its cursor.

mod attributes;
mod backoff;
mod connections;
mod discovery;
mod event;
mod explanation;
#[cfg(feature = "serde")]
mod json;
mod log;
mod member;
pub mod membership;
mod name;
mod node;
mod observation;
mod queue;
mod reason;
mod snapshot;
mod status;
mod time;
mod view;

pub use attributes::Attributes;
pub use backoff::Backoff;
pub use event::{Cursor, CursorError, Epoch, Event, EventKind};
pub use explanation::{Attempt, ConnectionDetails, Explanation, ReportDetails};
#[cfg(feature = "serde")]
pub use json::{Rfc3339, Rfc3339Option};
pub use log::{Batch, Delivery, EventLog, Log, LogOptions, ResyncReason, Start, Subscription};
pub use member::{ConnectionState, Member, MemberState, MemberTopology, SavedEvidence};
pub use membership::Membership;
pub use name::{NODE_NAME_CHARS_MAX, NameError, NodeName, TopologyName};
pub use node::{
    FAILURE_BYTES_MAX, LIST_BYTES_MAX, NODE_BYTES_MAX, NODE_ENTRIES_MAX, Node, NodeError, NodeRef, Readiness,
};
pub use observation::{Liveness, Observation};
pub use reason::{Reason, ReasonCode};
pub use snapshot::Snapshot;
pub use status::{Health, MissingCause, MissingNode, NAMES_SHOWN_MAX, TopologyStatus};
pub use time::Now;
pub use view::{Changes, Completeness, NodeList, Report, View};

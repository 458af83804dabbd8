//! What strategies and the programs that run them say to each other: nodes, their names and addresses, and lists of them.
//!
//! You don't need to depend on this crate. [`cluster-sdk`](https://docs.rs/cluster-sdk) and
//! [`cluster-core`](https://docs.rs/cluster-core) re-export what their users need.
//!
//! The types serialize in the HTTP API's format, and the feature `schemars` adds their JSON schemas.

mod address;
mod allow;
mod attributes;
mod backoff;
mod cleaning;
mod health;
mod host;
mod json;
mod name;
mod node;
mod node_fields;
mod reason;
mod time;
mod view;

pub use self::{
    address::{host_and_port, is_loopback_host, with_port},
    allow::{Allow, NetworkError},
    attributes::{
        Attributes, INACTIVE_ROLES_ATTRIBUTE, MAINTENANCE_ATTRIBUTE, ROLES_ATTRIBUTE, SERVICE_ATTRIBUTE,
        TAGS_ATTRIBUTE,
    },
    backoff::Backoff,
    cleaning::{Flaws, shorten_record},
    health::Health,
    host::{Address, Host, HostError, is_missing_value},
    json::{Rfc3339, Rfc3339Option},
    name::{NODE_NAME_CHARS_MAX, NameError, NodeName, TopologyName},
    node::{
        FAILURE_BYTES_MAX, LIST_BYTES_MAX, NODE_BYTES_MAX, NODE_ENTRIES_MAX, Node, NodeError, NodeRef,
        Readiness,
    },
    reason::{Reason, ReasonCode},
    time::Now,
    view::{Changes, Completeness, MEMBERS_MAX_HELP, NodeList, PARTS_MAX, Report, View},
};

/// What only the membership needs. It's exempt from semver.
#[doc(hidden)]
pub mod internal {
    pub use crate::{json::parse_string, time::later};
}

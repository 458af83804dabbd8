//! What strategies and the programs that run them say to each other: nodes and lists of them, secrets, errors in options,
//! and the [requests and reports](plugin) of a running plugin.
//!
//! You don't need to depend on this crate. [`cluster-sdk`](https://docs.rs/cluster-sdk) and
//! [`cluster-core`](https://docs.rs/cluster-core) re-export what their users need.
//!
//! The types serialize in the HTTP API's format, and the feature `schemars` adds their JSON schemas.

mod address;
mod allow;
mod attributes;
mod backoff;
mod builders;
mod cleaning;
mod config_error;
mod diagnosis;
mod export_kind;
mod health;
mod host;
mod jitter;
mod json;
mod local;
mod name;
mod node;
mod node_fields;
pub mod plugin;
mod properties;
mod reason;
mod report_error;
mod requests;
mod secret;
mod secret_error;
mod suggestion;
mod text;
mod time;
mod view;

pub use self::{
    address::{host_and_port, is_loopback_host, with_port},
    allow::{Allow, NetworkError},
    attributes::{
        Attributes, DAEMON_ATTRIBUTE, INACTIVE_ROLES_ATTRIBUTE, MAINTENANCE_ATTRIBUTE, ROLES_ATTRIBUTE,
        SERVICE_ATTRIBUTE, TAGS_ATTRIBUTE,
    },
    backoff::Backoff,
    cleaning::{Flaws, shorten_record},
    config_error::ConfigError,
    diagnosis::DiagnosisContext,
    export_kind::ExportKind,
    health::Health,
    host::{Address, Host, HostError, is_missing_value},
    jitter::poll_delay,
    json::{Rfc3339, Rfc3339Option},
    local::{LocalIdentity, LocalNode, LocalReport},
    name::{NODE_NAME_CHARS_MAX, NameError, NodeName, TopologyName},
    node::{
        FAILURE_BYTES_MAX, LIST_BYTES_MAX, NODE_BYTES_MAX, NODE_ENTRIES_MAX, Node, NodeError, NodeRef,
        Readiness,
    },
    properties::StrategyProperties,
    reason::{Reason, ReasonCode},
    report_error::ReportError,
    requests::{Operation, StopReason},
    secret::Secret,
    secret_error::{SECRET_BYTES_MAX, SecretError},
    suggestion::{nearest, suggestion},
    text::{NotTextError, decode_lines, decode_text, split_lines},
    time::Now,
    view::{Changes, Completeness, MEMBERS_MAX_HELP, NodeList, PARTS_MAX, Report, View},
};

/// What only the membership needs. It's exempt from semver.
#[doc(hidden)]
pub mod internal {
    pub use crate::{json::parse_string, time::later};
}

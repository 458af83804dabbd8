#![doc = include_str!("../README.md")]

mod address;
mod client;
#[cfg(feature = "tower")]
mod discover;
mod endpoints;
mod error;
mod events;
mod filter;
mod follower;
mod http;
mod json;
mod platform;
mod status;
mod update;
mod url;

pub use cluster_core::{
    Attempt, Attributes, ConnectionDetails, ConnectionState, Cursor, CursorError, Epoch, Event, EventKind,
    Explanation, Health, Liveness, Member, MemberState, MemberTopology, MissingCause, MissingNode, NameError,
    Node, NodeError, NodeName, Obstacle, PortState, Readiness, Reason, ReasonCode, ReportDetails, Suspicion,
    TopologyName, TopologyStatus, Witness,
};

#[cfg(feature = "tower")]
pub use self::discover::discover;
pub use self::{
    address::{Address, AddressError, Instance, SERVICE_DIRECTORY, default_socket},
    client::Client,
    endpoints::{Endpoint, Endpoints, ServiceQuery},
    error::{Error, ErrorKind},
    events::Events,
    filter::{FilterError, MemberFilter},
    follower::Follower,
    http::Response,
    json::{
        Daemon, DiscoveryErrors, EventMessage, Forgotten, Hook, HookFailure, Hooks, Isolation, Members,
        NodeUpdate, Plugin, PluginIdentity, PluginRejection, PluginTrust, Plugins, Preview, Problem, Reload,
        Resync, ResyncKind, SecretHolder, Target, Topologies, Topology, UpdatedNode,
    },
    status::{Service, Status, StatusCheck, Verdict},
    update::{Message, Update},
    url::encode,
};

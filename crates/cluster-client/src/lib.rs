#![doc = include_str!("../README.md")]

mod address;
mod client;
#[cfg(feature = "tower")]
mod discover;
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
    Attempt, Attributes, ConnectionDetails, ConnectionState, Cursor, CursorError, DisconnectObstacle,
    DiscoveryErrors, Endpoint, Endpoints, Epoch, Event, EventKind, Explanation, Forgotten, Health, Isolation,
    Liveness, Member, MemberState, MemberTopology, MissingCause, MissingNode, NameError, Node, NodeError,
    NodeName, NodeUpdate, PortState, Preference, QueryError, Readiness, Reason, ReasonCode, ReportDetails,
    SecretHolder, ServiceQuery, Suspicion, TopologyName, TopologyStatus, UpdatedNode, Witness,
};

#[cfg(feature = "tower")]
pub use self::discover::discover;
pub use self::{
    address::{Address, AddressError, Instance, SERVICE_DIRECTORY, default_socket},
    client::Client,
    error::{Error, ErrorKind},
    events::Events,
    filter::{FilterError, MemberFilter},
    follower::Follower,
    http::Response,
    json::{
        Daemon, EventMessage, Holds, Hook, HookFailure, Hooks, LastEvents, Members, Plugin, PluginIdentity,
        PluginRejection, PluginTrust, Plugins, Preview, Problem, Reload, Resync, ResyncKind, Target,
        Topologies, Topology,
    },
    status::{Service, Services, Status, StatusCheck, Verdict},
    update::{Message, Update},
    url::encode,
};

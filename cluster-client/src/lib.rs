#![doc = include_str!("../README.md")]

mod address;
mod client;
mod error;
mod events;
mod filter;
mod http;
mod json;
mod platform;
mod update;
mod url;

pub use self::{
    address::{Address, AddressError, Instance, SERVICE_DIRECTORY, default_socket},
    client::Client,
    error::{Error, ErrorKind},
    events::Events,
    filter::{FilterError, MemberFilter},
    http::Response,
    json::{
        Daemon, DiscoveryErrors, EventMessage, Forgotten, Hook, HookFailure, Hooks, Isolation, Members,
        NodeUpdate, Plugin, PluginIdentity, PluginRejection, PluginTrust, Plugins, Preview, Problem, Reload,
        Resync, ResyncKind, Target, Topologies, Topology, UpdatedNode,
    },
    update::{Message, Update},
    url::encode,
};

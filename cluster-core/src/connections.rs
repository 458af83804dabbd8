//! Keeps the members connected.
//!
//! Connectors are the plugins that open and close connections. This module tells them when to, and tracks what they
//! report back. `connection` is the state machine for one node, which works toward a `goal`. `connector` schedules the
//! operations for all nodes, and `interface` defines the messages exchanged with the daemon.
//!
//! The first attempt to reach a node starts immediately. Retries back off exponentially and never give up, because most
//! sources don't tell us when a node is reachable again.

mod connection;
mod connector;
mod goal;
mod interface;
mod state;
mod target;

pub use self::{
    connection::STABLE_AFTER,
    interface::{
        ConnectionLifetime, ConnectorId, ConnectorInput, ConnectorSpec, Dials, Effect, OUTCOME_GRACE,
        OperationId, Outcome, UNKNOWN_MAX, UNMANAGED_MAX,
    },
};
pub(crate) use self::{
    connection::{Connection, ConnectionChange, Reachability, SavedConnection},
    connector::Connector,
    goal::{ConnectionGoal, ConnectionVerdict, Recovery, Wanted},
};

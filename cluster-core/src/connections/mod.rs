//! Connections to the nodes: their states, the attempts to make them, and the operations of the connectors.
//!
//! The first attempt for a node starts immediately, however many other attempts are in progress. Later attempts follow
//! with a growing back-off, indefinitely. If a connection ended within [`STABLE_AFTER`], the back-off is not reset, and
//! the next connection counts as up only after that time: a proxy can accept connections for a dead node. Connections
//! that persist count immediately, because their owner, such as an Erlang node, has completed a handshake.
//!
//! Where nodes announce themselves, an attempt that is due waits for the next announcement of its node.

mod connection;
mod connector;
mod events;
mod queue;
mod schedule;
mod types;

pub use self::{
    connection::STABLE_AFTER,
    types::{
        CONNECTIONS_MAX, ConnectorId, ConnectorInput, ConnectorSpec, Dials, Effect, OUTCOME_GRACE,
        OperationId, Outcome, UNKNOWN_MAX,
    },
};
pub(crate) use self::{
    connection::{Connection, Reachability, State, Wanted},
    connector::{ConnectionChange, Connector, Demand},
};

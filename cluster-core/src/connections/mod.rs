//! Connections to the nodes. `connection` is the state machine of one node. `connector` schedules the
//! operations of all its connections, and `interface` has the messages that it exchanges with the daemon.
//!
//! The first attempt for a node starts immediately. Later attempts follow with exponential back-off,
//! indefinitely, because most sources do not report that a node is reachable again.

mod connection;
mod connector;
mod interface;

pub use self::{
    connection::STABLE_AFTER,
    interface::{
        CONNECTIONS_MAX, ConnectorId, ConnectorInput, ConnectorSpec, Dials, Effect, OUTCOME_GRACE,
        OperationId, Outcome, UNKNOWN_MAX,
    },
};
pub(crate) use self::{
    connection::{Connection, ConnectionChange, Demand, Reachability, Recovery, Sighting, Wanted},
    connector::Connector,
};

//! What the guard asks the daemon to do.

use std::time::Duration;

use cluster_core::{NodeName, Reason};

/// Work that a [`Guard`](crate::Guard) requests. Its messages are outputs of the [`Detector`](crate::Detector).
#[derive(Debug, PartialEq, Eq)]
pub enum GuardOutput {
    /// Ping all connections with this time limit, and pass the result to
    /// [`Protocol::handle_connection_test`](crate::Protocol::handle_connection_test).
    Test(Duration),
    /// Close the connections to these nodes. The other voters receive the same order.
    Close(Vec<NodeName>),
    /// Log why the connection to an unreachable node stays open.
    Kept(NodeName, Reason),
    /// Result of [`Protocol::request_dial`](crate::Protocol::request_dial): connect the node now, or let the attempt fail.
    Dial(NodeName, Result<(), Reason>),
}

//! A client for epmd, the Erlang port mapper, which runs on every machine and knows the local nodes' ports.
//!
//! ```text
//! lookup     port of one node   ->  epmd on the host of the node   one connection per request, closed by epmd
//! names      list of all nodes  ->  epmd on a host
//! ```
//!
//! [`message`] only encodes and parses. [`client`] does the I/O.

mod client;
pub(crate) mod message;

pub use self::{
    client::{EpmdClient, EpmdError, NodeAddress, default_port},
    message::{EpmdMessageError, NodeEntry, NodeKind},
};

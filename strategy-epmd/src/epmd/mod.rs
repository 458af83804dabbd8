//! Client for epmd, the port mapper of Erlang: a daemon on each machine that stores the ports of the local
//! nodes.
//!
//! ```text
//! lookup     port of one node   ->  epmd on the host of the node   one connection per request, closed by epmd
//! names      list of all nodes  ->  epmd on a host
//! register   add a node         ->  epmd on loopback               the connection stays open: it is the registration
//! ```
//!
//! [`message`] only encodes and parses. [`client`] and [`registration`] do the I/O.

mod client;
pub(crate) mod message;
mod registration;
#[cfg(test)]
pub(crate) mod testing;

pub(crate) use client::{EpmdClient, EpmdError, default_port};
pub(crate) use message::NodeKind;
pub(crate) use registration::Registration;

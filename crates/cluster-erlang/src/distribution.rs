//! Just enough of the Erlang distribution protocol to act as a hidden node without processes.
//!
//! It follows "Distribution Protocol" and "External Term Format" in the ERTS user's guide, for OTP 23 and
//! later. `docs/internals/decisions.md` explains why we don't use an existing crate.
//!
//! **Invariant:** input from the network never decides the size of an allocation, recurses deeper than
//! [`term::DEPTH_MAX`], or causes a panic.

pub(crate) mod connection;
pub(crate) mod control;
pub(crate) mod dial;
pub(crate) mod flags;
pub(crate) mod frame;
pub(crate) mod handshake;
pub(crate) mod handshake_message;
pub(crate) mod responder;
pub(crate) mod rpc;
pub(crate) mod term;
pub(crate) mod tls;
pub(crate) mod visibility;

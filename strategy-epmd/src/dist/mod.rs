//! Erlang distribution protocol of a hidden node: the handshake, frames, ticks, and the control messages that
//! a node without processes must understand.
//!
//! The source is "Distribution Protocol" and "External Term Format" in the ERTS user's guide (OTP 23 and
//! newer, handshake version 6). `docs/internals/decisions.md` compares existing crates.
//!
//! **Invariant:** bytes from the network never cause an allocation by a number that they contain, a recursion
//! deeper than [`term::DEPTH_MAX`], or a panic.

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

//! The distribution protocol's [control messages].
//!
//! [control messages]: https://www.erlang.org/doc/apps/erts/erl_dist_protocol.html#protocol-between-connected-nodes

use super::term::{Pid, Term};

/// A control message from the other node.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Control {
    /// The number of the operation: see [`op`].
    pub(super) op: i32,
    pub(super) fields: Vec<Term>,
}

/// The operations that even a node without processes has to understand.
pub(super) mod op {
    pub(crate) const LINK: i32 = 1;
    pub(crate) const SEND: i32 = 2;
    pub(crate) const EXIT: i32 = 3;
    pub(crate) const REG_SEND: i32 = 6;
    pub(crate) const MONITOR_P: i32 = 19;
    pub(crate) const MONITOR_P_EXIT: i32 = 21;
    pub(crate) const SEND_SENDER: i32 = 22;
    pub(crate) const SPAWN_REQUEST: i32 = 29;
    pub(crate) const SPAWN_REPLY: i32 = 31;
    pub(crate) const UNLINK_ID: i32 = 35;
    pub(crate) const UNLINK_ID_ACK: i32 = 36;
}

impl Control {
    /// Parses a control message. Returns `None` if the term is not a control message.
    pub(crate) fn from_term(term: &Term) -> Option<Self> {
        let (op, fields) = term.as_tuple()?.split_first()?;
        Some(Self { op: op.as_integer()?, fields: fields.to_vec() })
    }

    /// Whether the payload is a message to our pid: the result of a call, or an event.
    pub(super) fn is_send(&self) -> bool {
        matches!(self.op, op::SEND | op::SEND_SENDER)
    }
}

/// Addresses a message to a registered name.
pub(crate) fn send_named(from: &Pid, to: &str) -> Term {
    // The empty atom used to be the cookie, and is now unused.
    message(op::REG_SEND, &[&Term::Pid(from.clone()), &Term::atom(""), &Term::atom(to)])
}

/// Addresses a message to a process.
pub(crate) fn send(to: &Term) -> Term {
    message(op::SEND, &[&Term::atom(""), to])
}

/// Builds a control message.
pub(super) fn message(op: i32, fields: &[&Term]) -> Term {
    let mut elements = vec![Term::Integer(op)];
    elements.extend(fields.iter().copied().cloned());
    Term::Tuple(elements)
}

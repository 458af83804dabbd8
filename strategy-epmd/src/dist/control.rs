//! The distribution protocol's [control messages].
//!
//! [control messages]: https://www.erlang.org/doc/apps/erts/erl_dist_protocol.html#protocol-between-connected-nodes

use super::term::{Pid, Term};

/// The control messages that even a node without processes has to understand.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Control {
    /// A message to our pid: the result of a call, or an event.
    Send { to: Term },
    /// Message to a registered name.
    SendNamed { to: Term },
    /// A process links to one of ours.
    Link { from: Term, to: Term },
    /// A process removes such a link, and waits for our acknowledgement.
    Unlink { id: Term, from: Term, to: Term },
    /// A process monitors one of ours, by pid or by name.
    Monitor { from: Term, to: Term, reference: Term },
    /// A request to spawn a process on our node.
    Spawn { request: Term, from: Term },
    /// Any other control message. It is ignored.
    Other,
}

mod op {
    pub(super) const LINK: i32 = 1;
    pub(super) const SEND: i32 = 2;
    pub(super) const EXIT: i32 = 3;
    pub(super) const REG_SEND: i32 = 6;
    pub(super) const MONITOR_P: i32 = 19;
    pub(super) const MONITOR_P_EXIT: i32 = 21;
    pub(super) const SEND_SENDER: i32 = 22;
    pub(super) const SPAWN_REQUEST: i32 = 29;
    pub(super) const SPAWN_REPLY: i32 = 31;
    pub(super) const UNLINK_ID: i32 = 35;
    pub(super) const UNLINK_ID_ACK: i32 = 36;
}

impl Control {
    /// Parses a control message. Returns `None` if the term is not a control message.
    pub(crate) fn from_term(term: &Term) -> Option<Self> {
        let (number, rest) = term.as_tuple()?.split_first()?;
        let number = number.as_integer()?;
        Some(match (number, rest) {
            (op::SEND | op::SEND_SENDER, [_, to, ..]) => Self::Send { to: to.clone() },
            (op::REG_SEND, [_, _, to, ..]) => Self::SendNamed { to: to.clone() },
            (op::LINK, [from, to]) => Self::Link { from: from.clone(), to: to.clone() },
            (op::UNLINK_ID, [id, from, to]) => {
                Self::Unlink { id: id.clone(), from: from.clone(), to: to.clone() }
            }
            (op::MONITOR_P, [from, to, reference]) => {
                Self::Monitor { from: from.clone(), to: to.clone(), reference: reference.clone() }
            }
            (op::SPAWN_REQUEST, [request, from, ..]) => {
                Self::Spawn { request: request.clone(), from: from.clone() }
            }
            _ => Self::Other,
        })
    }
}

/// Addresses a message to a registered name.
pub(crate) fn send_named(from: &Pid, to: &str) -> Term {
    // This field used to carry the cookie, and is now unused.
    let cookie = Term::Atom(String::new());
    Term::Tuple(vec![Term::Integer(op::REG_SEND), Term::Pid(from.clone()), cookie, Term::atom(to)])
}

/// Addresses a message to a process.
pub(crate) fn send(to: Term) -> Term {
    Term::Tuple(vec![Term::Integer(op::SEND), Term::Atom(String::new()), to])
}

/// Tells a process that the one it linked to doesn't exist.
pub(crate) fn exit(from: Term, to: Term) -> Term {
    Term::Tuple(vec![Term::Integer(op::EXIT), from, to, Term::atom("noproc")])
}

/// Tells a process that the one it monitors doesn't exist.
pub(crate) fn monitor_exit(from: Term, to: Term, reference: Term) -> Term {
    Term::Tuple(vec![Term::Integer(op::MONITOR_P_EXIT), from, to, reference, Term::atom("noproc")])
}

/// Refuses to spawn a process.
pub(crate) fn spawn_refused(request: Term, to: Term) -> Term {
    Term::Tuple(vec![Term::Integer(op::SPAWN_REPLY), request, to, Term::Integer(0), Term::atom("notsup")])
}

/// Acknowledges an unlink.
pub(crate) fn unlink_ack(id: Term, from: Term, to: Term) -> Term {
    Term::Tuple(vec![Term::Integer(op::UNLINK_ID_ACK), id, from, to])
}

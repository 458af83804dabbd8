//! Control messages of the Erlang distribution protocol.

use super::term::{Pid, Term};

/// Control message that a node without processes must understand.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Control {
    /// Message to a process: the response to a call.
    Send { to: Term },
    /// Message to a registered name.
    SendNamed { to: Term },
    /// A process links to a process of this node.
    Link { from: Term, to: Term },
    /// A process removes such a link, and waits for the acknowledgement.
    Unlink { id: Term, from: Term, to: Term },
    /// A process monitors a process of this node, by pid or name.
    Monitor { from: Term, to: Term, reference: Term },
    /// Request to start a process on this node.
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

/// Creates a message to a registered name, from a process of this node.
pub(crate) fn send_named(from: &Pid, to: &str) -> Term {
    let cookie = Term::Atom(String::new());
    Term::Tuple(vec![Term::Integer(op::REG_SEND), Term::Pid(from.clone()), cookie, Term::atom(to)])
}

/// Creates a message to a process.
pub(crate) fn send(to: Term) -> Term {
    Term::Tuple(vec![Term::Integer(op::SEND), Term::Atom(String::new()), to])
}

/// Creates the notification that a linked process does not exist.
pub(crate) fn exit(from: Term, to: Term) -> Term {
    Term::Tuple(vec![Term::Integer(op::EXIT), from, to, Term::atom("noproc")])
}

/// Creates the notification that a monitored process does not exist.
pub(crate) fn monitor_exit(from: Term, to: Term, reference: Term) -> Term {
    Term::Tuple(vec![Term::Integer(op::MONITOR_P_EXIT), from, to, reference, Term::atom("noproc")])
}

/// Creates the refusal of a request to start a process.
pub(crate) fn spawn_refused(request: Term, to: Term) -> Term {
    Term::Tuple(vec![Term::Integer(op::SPAWN_REPLY), request, to, Term::Integer(0), Term::atom("notsup")])
}

/// Creates the acknowledgement of a removed link.
pub(crate) fn unlink_ack(id: Term, from: Term, to: Term) -> Term {
    Term::Tuple(vec![Term::Integer(op::UNLINK_ID_ACK), id, from, to])
}

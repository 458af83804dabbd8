//! Answers requests from the other node. We have no processes, so we refuse nearly everything, but promptly:
//! a caller that got no answer would hang.

use super::{
    control::{self, Control},
    frame::Payload,
    term::Term,
};

/// The only registered name that we answer for, because `net_adm:ping/1` calls it.
const NET_KERNEL: &str = "net_kernel";

/// Returns the response to a message: a control message with an optional payload.
pub(crate) fn respond(control: Control, payload: Option<&Payload>) -> Option<(Term, Option<Term>)> {
    match control {
        Control::SendNamed { to } if to.is_atom(NET_KERNEL) => {
            let (to, pong) = respond_to_is_auth(&payload?.decode().ok()?)?;
            Some((control::send(to), Some(pong)))
        }
        // A ping monitors `net_kernel` while it waits, and would fail if we said that it doesn't exist.
        Control::Monitor { to, .. } if to.is_atom(NET_KERNEL) => None,
        Control::Monitor { from, to, reference } => Some((control::monitor_exit(to, from, reference), None)),
        Control::Link { from, to } => Some((control::exit(to, from), None)),
        Control::Unlink { id, from, to } => Some((control::unlink_ack(id, to, from), None)),
        Control::Spawn { request, from } => Some((control::spawn_refused(request, from), None)),
        Control::SendNamed { .. } | Control::Send { .. } | Control::Other => None,
    }
}

/// Answers `{'$gen_call', {Pid, Tag}, {is_auth, Node}}` with `{Tag, yes}` to the process.
fn respond_to_is_auth(message: &Term) -> Option<(Term, Term)> {
    let [word, from, question] = message.as_tuple()? else {
        return None;
    };
    let [process, tag] = from.as_tuple()? else {
        return None;
    };
    let [function, _node] = question.as_tuple()? else {
        return None;
    };
    let is_auth_request = word.is_atom("$gen_call") && function.is_atom("is_auth");
    is_auth_request.then(|| (process.clone(), Term::Tuple(vec![tag.clone(), Term::atom("yes")])))
}

//! Answers requests from the other node. We have no processes, so we refuse nearly everything, but promptly:
//! a caller that got no answer would hang.

use super::{
    control::{self, Control, op},
    frame::Payload,
    term::Term,
};

/// The only registered name that we answer for, because `net_adm:ping/1` calls it.
const NET_KERNEL: &str = "net_kernel";

/// Returns the response to a message: a control message with an optional payload.
pub(crate) fn respond(request: &Control, payload: Option<&Payload>) -> Option<(Term, Option<Term>)> {
    let noproc = Term::atom("noproc");
    let response = match (request.op, request.fields.as_slice()) {
        (op::REG_SEND, [_, _, to, ..]) if to.is_atom(NET_KERNEL) => {
            return respond_to_is_auth(&payload?.decode().ok()?);
        }
        // A ping monitors `net_kernel` while it waits, and would fail if we said that it doesn't exist.
        (op::MONITOR_P, [from, to, reference]) if !to.is_atom(NET_KERNEL) => {
            control::message(op::MONITOR_P_EXIT, &[to, from, reference, &noproc])
        }
        (op::LINK, [from, to]) => control::message(op::EXIT, &[to, from, &noproc]),
        // The process waits for our acknowledgement.
        (op::UNLINK_ID, [id, from, to]) => control::message(op::UNLINK_ID_ACK, &[id, to, from]),
        (op::SPAWN_REQUEST, [id, from, ..]) => {
            control::message(op::SPAWN_REPLY, &[id, from, &Term::Integer(0), &Term::atom("notsup")])
        }
        _ => return None,
    };
    Some((response, None))
}

/// Answers `{'$gen_call', {Pid, Tag}, {is_auth, Node}}` with `{Tag, yes}` to the process.
fn respond_to_is_auth(message: &Term) -> Option<(Term, Option<Term>)> {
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
    let pong = Term::Tuple(vec![tag.clone(), Term::atom("yes")]);
    is_auth_request.then(|| (control::send(process), Some(pong)))
}

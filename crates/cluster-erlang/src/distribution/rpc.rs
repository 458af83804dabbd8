//! Calls functions on a BEAM node through its `rex` server, as `rpc:call/4` does.

use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    time::Duration,
};

use tokio::{sync::oneshot, time::timeout};

use super::{
    connection::Writer,
    control::{self, Control},
    frame::Payload,
    handshake::UNREGISTERED_CREATION,
    responder,
    term::{Pid, Reference, Term},
};

/// Maximum number of concurrent calls.
const CALLS_MAX: usize = 4_096;
/// The id of the one process that we pretend to have.
const PROCESS_ID: u32 = 1;

/// Client for remote procedure calls on one connection.
#[derive(Debug)]
pub(crate) struct Rpc {
    writer: Writer,
    pid: Pid,
    next: Cell<u64>,
    calls: RefCell<HashMap<Reference, oneshot::Sender<Term>>>,
}

/// Why a call failed. After `Ended` or `Timeout`, the function may still have run.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RpcError {
    #[error("the connection to the BEAM node has ended")]
    Ended,
    #[error("the BEAM node does not answer within {0:?}")]
    Timeout(Duration),
    #[error("too many concurrent calls")]
    TooMany,
    /// The function failed: the node returned `badrpc`.
    #[error("{function} failed on the BEAM node: {reason}")]
    Failed { function: String, reason: String },
}

/// Forgets a call when its future is dropped, so that timeouts and cancellations don't leak entries.
struct PendingCall<'a> {
    rpc: &'a Rpc,
    reference: Reference,
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.rpc.calls.borrow_mut().remove(&self.reference);
    }
}

impl Rpc {
    pub(crate) fn new(writer: Writer, own_name: String) -> Self {
        let pid = Pid { node: own_name, id: PROCESS_ID, serial: 0, creation: UNREGISTERED_CREATION };
        Self { writer, pid, next: Cell::new(1), calls: RefCell::default() }
    }

    /// Returns our pid, which results and messages are sent to.
    pub(crate) const fn pid(&self) -> &Pid {
        &self.pid
    }

    /// Calls `module:function(arguments)` and returns its value.
    ///
    /// # Errors
    /// [`RpcError`].
    pub(crate) async fn call(
        &self,
        module: &str,
        function: &str,
        arguments: Vec<Term>,
        within: Duration,
    ) -> Result<Term, RpcError> {
        if self.calls.borrow().len() >= CALLS_MAX {
            return Err(RpcError::TooMany);
        }
        let reference = self.new_reference();
        let (sender, response) = oneshot::channel();
        self.calls.borrow_mut().insert(reference.clone(), sender);
        let _pending = PendingCall { rpc: self, reference: reference.clone() };

        // The last element is the group leader for the function's output.
        let request = Term::Tuple(vec![
            Term::atom("call"),
            Term::atom(module),
            Term::atom(function),
            Term::List(arguments),
            Term::atom("user"),
        ]);
        // `rex` sends the reference back with the result, which is how we find the caller.
        let from = Term::Tuple(vec![Term::Pid(self.pid.clone()), Term::Reference(reference)]);
        let call = Term::Tuple(vec![Term::atom("$gen_call"), from, request]);
        self.send(&control::send_named(&self.pid, "rex"), &call)?;

        let answer = timeout(within, response).await.map_err(|_elapsed| RpcError::Timeout(within))?;
        let value = answer.map_err(|_dropped| RpcError::Ended)?;
        if let Some([word, reason]) = value.as_tuple()
            && word.is_atom("badrpc")
        {
            return Err(RpcError::Failed {
                function: format!("{module}:{function}"),
                reason: reason.summary(),
            });
        }
        Ok(value)
    }

    /// Sends a message without waiting. `address` comes from [`control::send`] or [`control::send_named`].
    ///
    /// # Errors
    /// [`RpcError::Ended`].
    pub(crate) fn send(&self, address: &Term, message: &Term) -> Result<(), RpcError> {
        self.writer.send(address, Some(message)).map_err(|_full_or_ended| RpcError::Ended)
    }

    /// Answers a request from the node, or completes the call that a message answers. Any other message to our pid
    /// is returned.
    pub(crate) fn handle_message(&self, control: &Control, payload: Option<&Payload>) -> Option<Term> {
        if !control.is_send() {
            let (response, message) = responder::respond(control, payload)?;
            // If this fails, a `Closed` event follows.
            drop(self.writer.send(&response, message.as_ref()));
            return None;
        }

        // An invalid message is ignored.
        let message = payload?.decode().ok()?;
        let Some([Term::Reference(reference), value]) = message.as_tuple() else {
            return Some(message);
        };

        let call = self.calls.borrow_mut().remove(reference)?;
        // The caller may have been dropped.
        drop(call.send(value.clone()));
        None
    }

    /// Fails all calls in flight, because the connection has ended.
    pub(crate) fn end(&self) {
        self.calls.borrow_mut().clear();
    }

    fn new_reference(&self) -> Reference {
        let number = self.next.get();
        self.next.set(number.wrapping_add(1));

        let [a, b, c, d, e, f, g, h] = number.to_be_bytes();
        // The first word of a reference has only 18 bits.
        let words = vec![0, u32::from_be_bytes([a, b, c, d]), u32::from_be_bytes([e, f, g, h])];
        Reference { node: self.pid.node.clone(), creation: self.pid.creation, words }
    }
}

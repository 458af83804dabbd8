//! Calls functions on a BEAM node through its `rex` server, as `rpc:call/4` does.

use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    time::Duration,
};

use tokio::{sync::oneshot, time::timeout};

use super::{
    connection::{SendError, Writer},
    control,
    frame::Payload,
    handshake::UNREGISTERED_CREATION,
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
    calls: RefCell<HashMap<u64, oneshot::Sender<Term>>>,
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

impl From<SendError> for RpcError {
    fn from(SendError: SendError) -> Self {
        Self::Ended
    }
}

/// Forgets a call when its future is dropped, so that timeouts and cancellations don't leak entries.
struct PendingCall<'a> {
    rpc: &'a Rpc,
    number: u64,
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.rpc.calls.borrow_mut().remove(&self.number);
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
        let number = self.next.get();
        self.next.set(number.wrapping_add(1));
        let (sender, response) = oneshot::channel();
        if self.calls.borrow().len() >= CALLS_MAX {
            return Err(RpcError::TooMany);
        }
        self.calls.borrow_mut().insert(number, sender);
        let _pending = PendingCall { rpc: self, number };

        // The last element is the group leader for the function's output.
        let request = Term::Tuple(vec![
            Term::atom("call"),
            Term::atom(module),
            Term::atom(function),
            Term::List(arguments),
            Term::atom("user"),
        ]);
        // `rex` sends the reference back with the result, which is how we find the caller.
        let from = Term::Tuple(vec![Term::Pid(self.pid.clone()), Term::Reference(self.reference(number))]);
        let call = Term::Tuple(vec![Term::atom("$gen_call"), from, request]);
        self.writer.send(&control::send_named(&self.pid, "rex"), Some(&call))?;

        match timeout(within, response).await {
            Ok(Ok(value)) => match bad_rpc(&value) {
                Some(reason) => Err(RpcError::Failed { function: format!("{module}:{function}"), reason }),
                None => Ok(value),
            },
            Ok(Err(_ended)) => Err(RpcError::Ended),
            Err(_elapsed) => Err(RpcError::Timeout(within)),
        }
    }

    /// Sends a message to a process without waiting.
    ///
    /// # Errors
    /// [`SendError`].
    pub(crate) fn send(&self, to: &Pid, message: &Term) -> Result<(), SendError> {
        self.writer.send(&control::send(Term::Pid(to.clone())), Some(message))
    }

    /// Sends a control message with an optional payload without waiting.
    ///
    /// # Errors
    /// [`SendError`].
    pub(crate) fn control(&self, control: &Term, payload: Option<&Term>) -> Result<(), SendError> {
        self.writer.send(control, payload)
    }

    /// Completes the call that a message answers. Any other message is returned.
    pub(crate) fn handle_message(&self, payload: &Payload) -> Option<Term> {
        // An invalid message is ignored.
        let message = payload.decode().ok()?;
        let number = match message.as_tuple() {
            Some([Term::Reference(reference), _]) => self.number(reference)?,
            _ => return Some(message),
        };

        let call = self.calls.borrow_mut().remove(&number)?;
        if let Term::Tuple(elements) = message
            && let Some(value) = elements.into_iter().nth(1)
        {
            // The caller may have been dropped.
            let _closed = call.send(value);
        }
        None
    }

    /// Fails all calls in flight, because the connection has ended.
    pub(crate) fn end(&self) {
        self.calls.borrow_mut().clear();
    }

    fn reference(&self, number: u64) -> Reference {
        let [a, b, c, d, e, f, g, h] = number.to_be_bytes();
        // The first word of a reference has only 18 bits.
        let words = vec![0, u32::from_be_bytes([a, b, c, d]), u32::from_be_bytes([e, f, g, h])];
        Reference { node: self.pid.node.clone(), creation: self.pid.creation, words }
    }

    fn number(&self, reference: &Reference) -> Option<u64> {
        match *reference.words {
            [0, high, low] if reference.creation == self.pid.creation => {
                Some(u64::from(high) << 32 | u64::from(low))
            }
            _ => None,
        }
    }
}

/// Returns the reason in `{badrpc, Reason}`.
fn bad_rpc(value: &Term) -> Option<String> {
    match value.as_tuple()? {
        [word, reason] if word.is_atom("badrpc") => Some(reason.summary()),
        _ => None,
    }
}

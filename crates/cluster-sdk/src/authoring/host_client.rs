//! Safe calls to the [`HostTable`](crate::abi::table::HostTable).

#![allow(unsafe_code, reason = "calls through the host's table")]

use std::{
    cell::Cell,
    fmt,
    marker::PhantomData,
    ptr,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use cluster_types::{Completeness, Node, NodeList, NodeName, Reason, Report, shorten_record};
use cluster_types::{LocalReport, ReportError};

use crate::interface::{
    encoding::{decode_report_result, encode_local_report},
    mutex::lock,
    table::{
        Bytes, CHUNK_BYTES_MAX, Code, CompletenessCode, ExitCode, Flag, HealthCode, HostCtx, HostTable_Ref,
        LevelCode, OutcomeCode, RawReason, ReportCode, SectionCode, StartArgs, TTL_NONE,
    },
};

/// The bit in `gate` that forbids further calls. The other bits count the calls in flight.
const CLOSED: usize = 1 << (usize::BITS - 1);

/// An instance's connection to its host.
///
/// A [`Context`](crate::Context) on another thread may outlive the instance, so every call passes through a gate, which
/// closes before the host frees the instance.
pub(crate) struct HostClient {
    table: HostTable_Ref,
    ctx: HostCtx,
    gate: AtomicUsize,
    /// Held while sending a report or a connection list, since each takes several calls.
    composing: Mutex<()>,
}

// SAFETY: the host allows calls with this context from any thread.
unsafe impl Send for HostClient {}
// SAFETY: as above.
unsafe impl Sync for HostClient {}

impl HostClient {
    /// Creates a client from the arguments to `start`.
    ///
    /// # Safety
    /// `args.host` and `args.host_ctx` must stay valid until [`HostClient::close`] has been called and
    /// [`HostClient::is_idle`] has returned true. The host keeps them valid until `destroy` returns OK.
    pub(crate) unsafe fn new(args: &StartArgs) -> Self {
        Self { table: args.host, ctx: args.host_ctx, gate: AtomicUsize::new(0), composing: Mutex::new(()) }
    }

    /// Forbids further calls.
    pub(crate) fn close(&self) {
        self.gate.fetch_or(CLOSED, Ordering::SeqCst);
    }

    /// Whether the gate is closed and no call is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.gate.load(Ordering::SeqCst) == CLOSED
    }

    /// Marks the current thread as the instance's own. That thread closes the gate itself after its last call, so it
    /// can skip the cost of counting its calls.
    pub(crate) fn own_thread(&self) -> OwnThread {
        OWN.set(ptr::from_ref(self));
        OwnThread(PhantomData)
    }

    fn call<T>(&self, call: impl FnOnce(HostTable_Ref, HostCtx) -> T) -> Option<T> {
        if ptr::eq(OWN.get(), self) {
            return Some(call(self.table, self.ctx));
        }
        let before = self.gate.fetch_add(1, Ordering::SeqCst);
        let _context = CallInFlight(&self.gate);
        (before & CLOSED == 0).then(|| call(self.table, self.ctx))
    }

    pub(crate) fn keep_alive(&self) {
        // SAFETY: the table and the context are valid until the gate is closed and no call is in progress.
        self.call(|table, ctx| unsafe { table.heartbeat()(ctx) });
    }

    pub(crate) fn log(&self, level: LevelCode, target: &str, message: &str) {
        self.call(|table, ctx| {
            // SAFETY: as in `keep_alive`; the bytes are lent for the call.
            unsafe { table.log()(ctx, level, text(target), text(message)) }
        });
    }

    pub(crate) fn report(&self, report: &Report) -> Result<(), ReportError> {
        let (kind, completeness, ttl, part) = match report {
            Report::Reset(view) => (ReportCode::RESET, view.completeness, view.ttl, &view.part),
            Report::Apply(changes) => (ReportCode::APPLY, Completeness::Partial, changes.ttl, &changes.part),
        };
        let completeness = match completeness {
            Completeness::Complete => CompletenessCode::COMPLETE,
            Completeness::Partial => CompletenessCode::PARTIAL,
        };
        let ttl_ms = ttl.map_or(TTL_NONE, |ttl| u64::try_from(ttl.as_millis()).unwrap_or(TTL_NONE));
        let _one_at_a_time = lock(&self.composing);
        // SAFETY: as in `keep_alive`.
        self.checked(|table, ctx| unsafe { table.report_begin()(ctx, kind, completeness, ttl_ms) })?;
        if let Some(part) = part {
            self.chunk(SectionCode::PART, part.as_bytes())?;
        }
        match report {
            Report::Reset(view) => self.section(SectionCode::UPSERTS, &view.nodes)?,
            Report::Apply(changes) => {
                self.section(SectionCode::UPSERTS, &changes.upserts)?;
                self.section(SectionCode::REMOVALS, &changes.removals)?;
                self.section(SectionCode::SILENT, &changes.silent)?;
            }
        }
        // SAFETY: as in `keep_alive`.
        self.checked(|table, ctx| unsafe { table.report_commit()(ctx) })
    }

    fn section(&self, section: SectionCode, nodes: &NodeList) -> Result<(), ReportError> {
        for chunk in chunks(nodes.as_bytes()) {
            if chunk.len() <= CHUNK_BYTES_MAX {
                self.chunk(section, chunk)?;
            } else {
                // One record is too large for a chunk. Even shortened, it exceeds the limit for a node, so the host
                // still notices and tells the user.
                self.chunk(section, &shorten_record(chunk, CHUNK_BYTES_MAX))?;
            }
        }
        Ok(())
    }

    fn chunk(&self, section: SectionCode, bytes: &[u8]) -> Result<(), ReportError> {
        // SAFETY: as in `keep_alive`; the bytes are lent for the call.
        self.checked(|table, ctx| unsafe { table.report_chunk()(ctx, section, Bytes::new(bytes)) })
    }

    fn checked(&self, call: impl FnOnce(HostTable_Ref, HostCtx) -> Code) -> Result<(), ReportError> {
        self.call(call).map_or(Err(ReportError::Stopping), decode_report_result)
    }

    pub(crate) fn status(&self, health: HealthCode, reason: Option<&Reason>, counters: &str) {
        self.call(|table, ctx| {
            // SAFETY: as in `keep_alive`; the bytes are lent for the call.
            unsafe { table.status()(ctx, health, raw(reason), text(counters)) }
        });
    }

    pub(crate) fn completed(&self, op: u64, outcome: OutcomeCode, reason: Option<&Reason>) {
        // SAFETY: as in `keep_alive`; the bytes are lent for the call.
        self.call(|table, ctx| unsafe { table.completed()(ctx, op, outcome, raw(reason)) });
    }

    pub(crate) fn connection(&self, generation: u64, node: &NodeName, state: Result<(), &Reason>) {
        let up = if state.is_ok() { Flag::YES } else { Flag::NO };
        self.call(|table, ctx| {
            // SAFETY: as in `keep_alive`; the bytes are lent for the call.
            unsafe { table.connection()(ctx, generation, text(node.as_str()), up, raw(state.err())) }
        });
    }

    pub(crate) fn connections(&self, generation: u64, nodes: &[NodeName]) {
        let mut records = Vec::new();
        for node in nodes {
            Node::new(node.clone()).encode(&mut records);
        }
        let _one_at_a_time = lock(&self.composing);
        // SAFETY: as in `keep_alive`.
        let begun = self.checked(|table, ctx| unsafe { table.connections_begin()(ctx, generation) });
        let sent = begun.and_then(|()| {
            chunks(&records).try_for_each(|chunk| {
                // SAFETY: as in `keep_alive`; the bytes are lent for the call.
                self.checked(|table, ctx| unsafe { table.connections_chunk()(ctx, Bytes::new(chunk)) })
            })
        });
        // SAFETY: as in `keep_alive`.
        let ended = sent.and_then(|()| self.checked(|table, ctx| unsafe { table.connections_commit()(ctx) }));
        if let Err(err) = ended {
            tracing::debug!(%err, "the list of connections was rejected");
        }
    }

    pub(crate) fn availability(&self, state: Result<(), &Reason>) {
        let available = if state.is_ok() { Flag::YES } else { Flag::NO };
        // SAFETY: as in `keep_alive`; the bytes are lent for the call.
        self.call(|table, ctx| unsafe { table.availability()(ctx, available, raw(state.err())) });
    }

    pub(crate) fn local(&self, report: LocalReport) {
        let report = encode_local_report(report);
        // SAFETY: as in `keep_alive`; the bytes are lent for the call.
        self.call(|table, ctx| unsafe { table.local()(ctx, Bytes::new(&report)) });
    }

    pub(crate) fn exited(&self, kind: ExitCode, reason: Option<&Reason>) {
        // SAFETY: as in `keep_alive`; the bytes are lent for the call.
        self.call(|table, ctx| unsafe { table.exited()(ctx, kind, raw(reason)) });
    }
}

impl fmt::Debug for HostClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostClient").field("idle", &self.is_idle()).finish_non_exhaustive()
    }
}

thread_local! {
    /// The client of the instance that owns this thread. The pointer is only compared, never dereferenced.
    static OWN: Cell<*const HostClient> = const { Cell::new(ptr::null()) };
}

/// A guard that marks this thread as belonging to an instance.
#[derive(Debug)]
pub(crate) struct OwnThread(PhantomData<*const ()>);

impl Drop for OwnThread {
    fn drop(&mut self) {
        OWN.set(ptr::null());
    }
}

/// A call in flight, counted in `gate`.
struct CallInFlight<'a>(&'a AtomicUsize);

impl Drop for CallInFlight<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

const fn text(text: &str) -> Bytes {
    Bytes::new(text.as_bytes())
}

fn raw(reason: Option<&Reason>) -> RawReason {
    let message = reason.map_or("", Reason::message);
    let help = reason.and_then(Reason::help).unwrap_or_default();
    RawReason { message: text(message), help: text(help) }
}

/// Splits records into chunks of at most [`CHUNK_BYTES_MAX`] bytes, without copying them.
pub(crate) fn chunks(records: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = records;
    std::iter::from_fn(move || {
        let mut end = 0;
        while let Some(length) = rest.get(end..).and_then(<[u8]>::first_chunk::<4>) {
            let record = usize::try_from(u32::from_le_bytes(*length)).unwrap_or(usize::MAX).saturating_add(4);
            let next = end.saturating_add(record);
            if end > 0 && next > CHUNK_BYTES_MAX {
                break;
            }
            end = next;
        }
        let (chunk, after) = rest.split_at_checked(end).unwrap_or((rest, &[]));
        rest = after;
        (!chunk.is_empty()).then_some(chunk)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn node(number: usize, attribute_bytes: usize) -> Node {
        let name: NodeName = format!("n{number:06}@h").parse().unwrap();
        Node::new(name).attribute("a", &"x".repeat(attribute_bytes))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// Also if a record ends exactly at the limit.
        #[test]
        fn chunks_are_whole_records(sizes in prop::collection::vec(0_usize..16_000, 0..120)) {
            let list: NodeList = sizes.iter().enumerate().map(|(number, size)| node(number, *size)).collect();
            let mut together = Vec::new();
            for chunk in chunks(list.as_bytes()) {
                prop_assert!(chunk.len() <= CHUNK_BYTES_MAX);
                prop_assert!(NodeList::parse(chunk.to_vec()).is_ok());
                together.extend_from_slice(chunk);
            }
            prop_assert_eq!(together.as_slice(), list.as_bytes());
        }
    }

    #[test]
    fn chunk_may_have_the_maximum_size() {
        let fixed = 4 + 2 + "n000000@h".len() + 2 + 1 + 2;
        for (last, expected) in [(0, vec![CHUNK_BYTES_MAX]), (1, vec![CHUNK_BYTES_MAX - 16_384, 16_385])] {
            let sizes = [vec![16_384 - fixed; 15], vec![16_384 - fixed + last]].concat();
            let list: NodeList = sizes.iter().enumerate().map(|(number, size)| node(number, *size)).collect();
            assert_eq!(chunks(list.as_bytes()).map(<[u8]>::len).collect::<Vec<_>>(), expected);
        }
        assert_eq!(chunks(&[]).count(), 0);
    }
}

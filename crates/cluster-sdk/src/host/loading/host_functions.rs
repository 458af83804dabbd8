//! Implements the [`HostTable`] functions, which convert pointers to [`Call`]s and catch panics.

#![allow(unsafe_code, reason = "plugins pass pointers")]
#![expect(
    clippy::multiple_unsafe_ops_per_block,
    reason = "one promise of the caller covers all that a call was given"
)]

use std::{marker::PhantomData, sync::Arc};

use abi_stable::prefix_type::WithMetadata;

use crate::{
    host::{Call, RawHostCalls, ReasonBytes},
    interface::{
        panics,
        table::{
            Bytes, Code, CompletenessCode, ExitCode, Flag, HealthCode, HostCtx, HostTable, HostTable_Ref,
            LevelCode, OutcomeCode, RawReason, ReportCode, SectionCode,
        },
    },
};

/// The host's functions for contexts of type `C`.
pub(super) struct HostFunctions<C>(PhantomData<C>);

impl<C: RawHostCalls> HostFunctions<C> {
    const VALUE: &'static WithMetadata<HostTable> = &WithMetadata::new(HostTable {
        heartbeat: heartbeat::<C>,
        log: log::<C>,
        report_begin: report_begin::<C>,
        report_chunk: report_chunk::<C>,
        report_commit: report_commit::<C>,
        status: status::<C>,
        completed: completed::<C>,
        connection: connection::<C>,
        connections_begin: connections_begin::<C>,
        connections_chunk: connections_chunk::<C>,
        connections_commit: connections_commit::<C>,
        availability: availability::<C>,
        local: local::<C>,
        exited: exited::<C>,
    });
    pub(super) const TABLE: HostTable_Ref = HostTable_Ref(Self::VALUE.static_as_prefix());
}

/// Returns the context to hand to a plugin. It is valid for as long as the `Arc` lives.
pub(super) fn lend<C: RawHostCalls>(calls: &Arc<C>) -> HostCtx {
    HostCtx(Arc::as_ptr(calls).cast())
}

/// # Safety
/// The context must be a valid `C`, which [`super::RunningInstance`] guarantees. The bytes must be valid
/// during the call.
unsafe fn call<C: RawHostCalls>(ctx: HostCtx, call: Call<'_>) -> Code {
    // SAFETY: see above.
    let calls = unsafe { &*ctx.0.cast::<C>() };
    panics::catch_host_panic(|| calls.call(call)).unwrap_or(Code::PANICKED)
}

/// # Safety
/// The reason's bytes must be valid for `'a`.
unsafe fn borrow<'a>(reason: RawReason) -> ReasonBytes<'a> {
    // SAFETY: see above.
    unsafe { ReasonBytes { message: reason.message.as_slice(), help: reason.help.as_slice() } }
}

unsafe extern "C" fn heartbeat<C: RawHostCalls>(ctx: HostCtx) {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe { call::<C>(ctx, Call::Heartbeat) };
}

unsafe extern "C" fn log<C: RawHostCalls>(ctx: HostCtx, level: LevelCode, target: Bytes, message: Bytes) {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe { call::<C>(ctx, Call::Log { level, target: target.as_slice(), message: message.as_slice() }) };
}

unsafe extern "C" fn report_begin<C: RawHostCalls>(
    ctx: HostCtx,
    kind: ReportCode,
    completeness: CompletenessCode,
    ttl_ms: u64,
) -> Code {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe { call::<C>(ctx, Call::ReportBegin { kind, completeness, ttl_ms }) }
}

unsafe extern "C" fn report_chunk<C: RawHostCalls>(
    ctx: HostCtx,
    section: SectionCode,
    records: Bytes,
) -> Code {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe { call::<C>(ctx, Call::ReportChunk { section, records: records.as_slice() }) }
}

unsafe extern "C" fn report_commit<C: RawHostCalls>(ctx: HostCtx) -> Code {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe { call::<C>(ctx, Call::ReportCommit) }
}

unsafe extern "C" fn status<C: RawHostCalls>(
    ctx: HostCtx,
    health: HealthCode,
    reason: RawReason,
    counters: Bytes,
) {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe { call::<C>(ctx, Call::Status { health, reason: borrow(reason), counters: counters.as_slice() }) };
}

unsafe extern "C" fn completed<C: RawHostCalls>(
    ctx: HostCtx,
    op: u64,
    outcome: OutcomeCode,
    reason: RawReason,
) {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe { call::<C>(ctx, Call::Completed { op, outcome, reason: borrow(reason) }) };
}

unsafe extern "C" fn connection<C: RawHostCalls>(
    ctx: HostCtx,
    generation: u64,
    node: Bytes,
    up: Flag,
    reason: RawReason,
) {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe {
        call::<C>(ctx, Call::Connection { generation, node: node.as_slice(), up, reason: borrow(reason) });
    }
}

unsafe extern "C" fn connections_begin<C: RawHostCalls>(ctx: HostCtx, generation: u64) -> Code {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe { call::<C>(ctx, Call::ConnectionsBegin { generation }) }
}

unsafe extern "C" fn connections_chunk<C: RawHostCalls>(ctx: HostCtx, records: Bytes) -> Code {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe { call::<C>(ctx, Call::ConnectionsChunk { records: records.as_slice() }) }
}

unsafe extern "C" fn connections_commit<C: RawHostCalls>(ctx: HostCtx) -> Code {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe { call::<C>(ctx, Call::ConnectionsCommit) }
}

unsafe extern "C" fn availability<C: RawHostCalls>(ctx: HostCtx, available: Flag, reason: RawReason) {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe { call::<C>(ctx, Call::Availability { available, reason: borrow(reason) }) };
}

unsafe extern "C" fn local<C: RawHostCalls>(ctx: HostCtx, node: Bytes) {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe { call::<C>(ctx, Call::Local { node: node.as_slice() }) };
}

unsafe extern "C" fn exited<C: RawHostCalls>(ctx: HostCtx, kind: ExitCode, reason: RawReason) {
    // SAFETY: the plugin passes the context that we lent it, and any bytes are valid during the call.
    unsafe { call::<C>(ctx, Call::Exited { kind, reason: borrow(reason) }) };
}

//! Implements the [`PluginTable`](crate::abi::table::PluginTable) functions, which convert bytes to typed calls
//! and catch panics.

#![allow(unsafe_code, reason = "the host passes pointers")]
#![expect(
    clippy::multiple_unsafe_ops_per_block,
    reason = "one guarantee of the caller covers all arguments of a call"
)]

use std::{marker::PhantomData, time::Duration};

use abi_stable::prefix_type::WithMetadata;
use cluster_types::{LocalNode, Operation, StopReason};
use serde_json::Value;

use super::{
    export::{ExportDef, Plugin, describe_all},
    instance::{StartContext, Thread},
};
use crate::{
    authoring::host_client::HostClient,
    interface::{
        encoding::encode_export_kind,
        panics::{Panicked, catch_panic},
        table::{
            Bytes, Code, ExportCode, Instance, OperationCode, PluginTable, PluginTable_Ref, Sink, StartArgs,
            StopCode,
        },
    },
};

/// The functions of plugin `P`.
pub(crate) struct PluginFunctions<P>(PhantomData<P>);

impl<P: Plugin> PluginFunctions<P> {
    const VALUE: &'static WithMetadata<PluginTable> = &WithMetadata::new(PluginTable {
        describe: describe::<P>,
        validate: validate::<P>,
        start: start::<P>,
        update,
        stop,
        submit,
        cancel,
        destroy,
    });
    /// The plugin's function table.
    pub(crate) const TABLE: PluginTable_Ref = PluginTable_Ref(Self::VALUE.static_as_prefix());
}

/// An error to write to the caller's sink.
struct CallError {
    code: Code,
    text: String,
}

impl CallError {
    fn new(code: Code, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }
}

impl From<Panicked> for CallError {
    fn from(panicked: Panicked) -> Self {
        Self::new(Code::PANICKED, format!("panicked: {panicked}"))
    }
}

unsafe extern "C" fn describe<P: Plugin>(sink: Sink) -> Code {
    let answer = catch_panic(|| describe_all(P::EXPORTS).to_string()).map_err(CallError::from);
    // SAFETY: the sink belongs to this call.
    unsafe { finish(sink, answer) }
}

unsafe extern "C" fn validate<P: Plugin>(
    kind: ExportCode,
    name: Bytes,
    config: Bytes,
    local: Bytes,
    sink: Sink,
) -> Code {
    // SAFETY: the bytes are valid for the whole call, including the code below.
    let (name, config, local) = unsafe { (text(name), json(config), json(local)) };
    let answer = catch_panic(|| {
        let local: LocalNode = from_json("local node", local?)?;
        if kind == ExportCode::PROPERTIES {
            let export = find(P::EXPORTS, ExportCode::STRATEGY, name?)?;
            return Ok(to_text(&(export.properties)(config?, &local).unwrap_or_default()));
        }
        let export = find(P::EXPORTS, kind, name?)?;
        Ok(to_text(&(export.validate)(config?, &local)))
    });
    // SAFETY: the sink belongs to this call.
    unsafe { finish(sink, answer.map_err(CallError::from).and_then(|answer| answer)) }
}

unsafe extern "C" fn start<P: Plugin>(args: *const StartArgs, out: *mut Instance, sink: Sink) -> Code {
    // SAFETY: the arguments are valid during this call.
    let args = unsafe { &*args };
    // SAFETY: as above.
    let (name, config, context) = unsafe { (text(args.name), json(args.config), json(args.context)) };
    let started = catch_panic(|| {
        let export = find(P::EXPORTS, args.kind, name?)?;
        let context: StartContext = from_json("context", context?)?;
        let config = config?;
        let errors = (export.validate)(config.clone(), &context.local);
        if !errors.is_empty() {
            return Err(CallError::new(Code::INVALID, to_text(&errors)));
        }
        // SAFETY: the host is valid until `destroy` returns OK, and `destroy` checks that the client is idle.
        let host = unsafe { HostClient::new(args) };
        Thread::start(export, config, context, host)
            .map_err(|err| CallError::new(Code::EXHAUSTED, format!("no thread could be started: {err}")))
    });
    let answer = match started.map_err(CallError::from).flatten() {
        Ok(thread) => {
            let instance = Instance(Box::into_raw(Box::new(thread)).cast_const().cast());
            // SAFETY: `out` is valid during this call.
            unsafe { out.write(instance) };
            Ok(String::new())
        }
        Err(failure) => Err(failure),
    };
    // SAFETY: the sink belongs to this call.
    unsafe { finish(sink, answer) }
}

unsafe extern "C" fn update(instance: Instance, local: Bytes) {
    // SAFETY: the instance comes from `start`. The bytes are valid during this call.
    let (thread, local) = unsafe { (thread(instance), json(local)) };
    let updated = catch_panic(|| from_json("local node", local?).map(|local| thread.update(local)));
    if let Err(failure) = updated.map_err(CallError::from).flatten() {
        tracing::warn!(err = failure.text, "update of the local node is ignored");
    }
}

unsafe extern "C" fn stop(instance: Instance, reason: StopCode, deadline_ms: u64) {
    // SAFETY: the instance comes from `start`.
    let thread = unsafe { thread(instance) };
    let reason = if reason == StopCode::RESTART { StopReason::Restart } else { StopReason::Leave };
    let within = Duration::from_millis(deadline_ms);
    drop(catch_panic(|| thread.stop(reason, within)));
}

unsafe extern "C" fn submit(
    instance: Instance,
    op: u64,
    kind: OperationCode,
    record: Bytes,
    deadline_ms: u64,
) -> Code {
    // SAFETY: the instance comes from `start`.
    let thread = unsafe { thread(instance) };
    // SAFETY: the bytes are valid during this call.
    let record = unsafe { record.as_slice() };
    let submitted = catch_panic(|| match Operation::decode(kind.0, record) {
        Some(operation) => thread.submit(op, operation, Duration::from_millis(deadline_ms)),
        None => Code::MALFORMED,
    });
    submitted.unwrap_or(Code::PANICKED)
}

unsafe extern "C" fn cancel(instance: Instance, op: u64) {
    // SAFETY: the instance comes from `start`.
    let thread = unsafe { thread(instance) };
    drop(catch_panic(|| thread.cancel(op)));
}

unsafe extern "C" fn destroy(instance: Instance) -> Code {
    // SAFETY: the instance comes from `start`.
    let thread = unsafe { thread(instance) };
    if !thread.has_ended() {
        return Code::BUSY;
    }
    let raw = instance.0.cast::<Thread>().cast_mut();
    // SAFETY: `start` created the box. The host does not use the instance after OK.
    let thread = unsafe { Box::from_raw(raw) };
    drop(catch_panic(|| drop(thread)));
    Code::OK
}

/// # Safety
/// The instance must come from `start`, and must not have been destroyed.
unsafe fn thread<'a>(instance: Instance) -> &'a Thread {
    // SAFETY: see above; the methods of a `Thread` may be called from any thread.
    unsafe { &*instance.0.cast::<Thread>() }
}

fn find(
    exports: &'static [ExportDef],
    kind: ExportCode,
    name: &str,
) -> Result<&'static ExportDef, CallError> {
    let found = exports.iter().find(|export| encode_export_kind(export.kind) == kind && export.name == name);
    found.ok_or_else(|| {
        CallError::new(Code::UNKNOWN, format!("the plugin exports no {} {name:?}", kind_word(kind)))
    })
}

const fn kind_word(kind: ExportCode) -> &'static str {
    match kind {
        ExportCode::STRATEGY => "strategy",
        ExportCode::CONNECTOR => "connector",
        _ => "export of this kind",
    }
}

/// # Safety
/// The bytes must be valid for `'a`.
unsafe fn text<'a>(bytes: Bytes) -> Result<&'a str, CallError> {
    // SAFETY: see above.
    let bytes = unsafe { bytes.as_slice() };
    std::str::from_utf8(bytes).map_err(|err| CallError::new(Code::MALFORMED, format!("not UTF-8: {err}")))
}

/// # Safety
/// The bytes must be valid during this call.
unsafe fn json(bytes: Bytes) -> Result<Value, CallError> {
    // SAFETY: see above.
    let bytes = unsafe { bytes.as_slice() };
    serde_json::from_slice(bytes).map_err(|err| CallError::new(Code::MALFORMED, format!("not JSON: {err}")))
}

fn from_json<T: serde::de::DeserializeOwned>(what: &str, value: Value) -> Result<T, CallError> {
    serde_json::from_value(value).map_err(|err| CallError::new(Code::MALFORMED, format!("{what}: {err}")))
}

fn to_text<T: serde::Serialize>(value: &T) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

/// # Safety
/// The call that owns the sink must not have returned.
unsafe fn finish(sink: Sink, answer: Result<String, CallError>) -> Code {
    let (code, text) = match answer {
        Ok(text) => (Code::OK, text),
        Err(failure) => (failure.code, failure.text),
    };
    // SAFETY: see above.
    unsafe { sink.write(text.as_bytes()) };
    code
}

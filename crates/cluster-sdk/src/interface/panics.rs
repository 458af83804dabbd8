//! Catches panics before they reach the ABI.

use std::{
    any::Any,
    backtrace::{Backtrace, BacktraceStatus},
    cell::Cell,
    future::poll_fn,
    panic::{self, AssertUnwindSafe, PanicHookInfo},
    pin::pin,
    sync::Once,
    task::Poll,
    thread,
};

/// The message and location of a panic.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Panicked(pub(crate) String);

thread_local! {
    /// How many calls of [`catch_panic`] are nested on this thread.
    static DEPTH: Cell<u32> = const { Cell::new(0) };
    /// The message of the last panic inside [`catch_panic`].
    static LAST: Cell<Option<String>> = const { Cell::new(None) };
}

/// How many lines of a backtrace to log. Each frame takes up to two.
const BACKTRACE_LINES_MAX: usize = 40;

static HOOK: Once = Once::new();

/// Calls plugin code, returning any panic as an error instead of printing it.
pub(crate) fn catch_panic<T>(call: impl FnOnce() -> T) -> Result<T, Panicked> {
    install_hook();
    let _scope = PanicScope::enter();
    panic::catch_unwind(AssertUnwindSafe(call)).map_err(|payload| Panicked::take(&*payload))
}

/// Runs a future, catching any panic.
pub(crate) async fn catch_async_panic<T>(future: impl Future<Output = T>) -> Result<T, Panicked> {
    let mut future = pin!(future);
    poll_fn(|context| match catch_panic(|| future.as_mut().poll(context)) {
        Ok(poll) => poll.map(Ok),
        Err(panicked) => Poll::Ready(Err(panicked)),
    })
    .await
}

/// Calls host code on an instance's thread. Panics are printed as usual.
pub(crate) fn catch_host_panic<T>(call: impl FnOnce() -> T) -> Result<T, ()> {
    let _scope = PanicScope::leave();
    panic::catch_unwind(AssertUnwindSafe(call)).map_err(|_shown_by_the_hook| ())
}

/// Keeps this copy of the SDK from installing its panic hook, because it's linked into somebody else's program.
///
/// Panics are still caught, but only the program's own hook learns their location. A plugin file is unaffected: it has
/// its own copy of the SDK and of the standard library, and therefore its own hook.
pub(crate) fn keep_program_hook() {
    HOOK.call_once(|| {});
}

/// Installs our panic hook, which defers to the previous one outside [`catch_panic`].
fn install_hook() {
    if thread::panicking() {
        return; // Hooks cannot be changed now; the next call does it.
    }
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if DEPTH.try_with(Cell::get).unwrap_or(0) == 0 {
                previous(info);
            } else {
                note(info);
            }
        }));
    });
}

fn note(info: &PanicHookInfo<'_>) {
    let message = info.payload_as_str().unwrap_or("panic without a message");
    let text = match info.location() {
        Some(place) => format!("{message}, at {place}"),
        None => message.to_owned(),
    };
    tracing::error!("panicked: {text}");
    log_backtrace();
    LAST.set(Some(text));
}

/// Logs the backtrace of a panic, if `RUST_BACKTRACE` is set.
fn log_backtrace() {
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        let text = backtrace.to_string();
        // The frames before this standard library marker belong to the hook.
        let frames = text.split_once("__rust_end_short_backtrace").map_or(&*text, |(_, frames)| frames);
        for line in frames.lines().skip(2).take(BACKTRACE_LINES_MAX) {
            tracing::error!("backtrace: {line}");
        }
    }
}

impl Panicked {
    /// Returns the message that the hook recorded, or the payload if another hook is installed.
    fn take(payload: &(dyn Any + Send)) -> Self {
        let noted = LAST.take();
        let text = || {
            let text = payload.downcast_ref::<&str>().copied();
            text.or_else(|| payload.downcast_ref::<String>().map(String::as_str)).map(str::to_owned)
        };
        Self(noted.or_else(text).unwrap_or_else(|| "panic without a message".to_owned()))
    }
}

/// The nesting depth to restore on drop.
struct PanicScope(u32);

impl PanicScope {
    fn enter() -> Self {
        let outer = DEPTH.get();
        DEPTH.set(outer.saturating_add(1));
        Self(outer)
    }

    fn leave() -> Self {
        let outer = DEPTH.get();
        DEPTH.set(0);
        Self(outer)
    }
}

impl Drop for PanicScope {
    fn drop(&mut self) {
        DEPTH.set(self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panics_become_errors() {
        assert_eq!(catch_panic(|| 7), Ok(7));
        let message = |call: fn()| catch_panic(call).unwrap_err().0;
        assert!(
            message(|| panic!("plain")).starts_with("plain, at crates/cluster-sdk/src/interface/panics.rs:")
        );
        assert!(message(|| panic!("number {}", 5)).starts_with("number 5, at "));
        assert!(message(|| panic::panic_any(5_u8)).starts_with("panic without a message, at "));
    }
}

//! Forwards an instance's `tracing` events to its host.
//!
//! A shared library has its own copy of `tracing` with no subscriber, while a statically linked plugin shares the
//! host's. Setting a subscriber on the instance's thread works in both cases.

use std::{
    fmt::{self, Write as _},
    sync::Arc,
};

use tracing::{
    Event, Metadata, Subscriber,
    field::{Field, Visit},
    level_filters::LevelFilter,
    span,
    subscriber::DefaultGuard,
};

use crate::{authoring::context::SharedState, interface::table::LevelCode};

/// The maximum length of a message. Longer ones are truncated.
const MESSAGE_BYTES_MAX: usize = 8 * 1024;

/// Forwards this thread's events until the guard is dropped.
pub(crate) fn forward(shared: Arc<SharedState>, level: &str) -> Option<DefaultGuard> {
    let level = level.parse().unwrap_or(LevelFilter::INFO);
    // Once any thread has had a subscriber, `tracing` stops falling back to `log` in the whole process. A program that
    // has no subscriber may rely on that fallback.
    if level == LevelFilter::OFF {
        return None;
    }
    Some(tracing::subscriber::set_default(Forwarder { shared, level }))
}

struct Forwarder {
    shared: Arc<SharedState>,
    level: LevelFilter,
}

impl Subscriber for Forwarder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= self.level
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.level)
    }

    fn event(&self, event: &Event<'_>) {
        let mut message = LogMessage::default();
        event.record(&mut message);
        let LogMessage { mut text, fields } = message;
        text.push_str(&fields);
        text.truncate(text.floor_char_boundary(MESSAGE_BYTES_MAX));
        let metadata = event.metadata();
        self.shared.host.log(LevelCode::from_level(*metadata.level()), metadata.target(), text.trim_start());
    }

    // Spans are ignored. The host adds its own.
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

/// Formats an event on one line: the message, followed by its fields as `key=value`.
#[derive(Default)]
struct LogMessage {
    text: String,
    fields: String,
}

impl Visit for LogMessage {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            self.text.push_str(value);
        } else {
            self.record_debug(field, &value);
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string fails only if a value cannot be formatted.
        let written = if field.name() == "message" {
            write!(self.text, "{value:?}")
        } else {
            write!(self.fields, " {}={value:?}", field.name())
        };
        written.unwrap_or_default();
    }
}

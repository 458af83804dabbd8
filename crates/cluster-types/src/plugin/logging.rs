//! Re-emits plugins' log lines as host events.

use std::fmt;

use tracing::{
    Dispatch, Event, Level, Metadata,
    callsite::DefaultCallsite,
    field::{FieldSet, Value},
    metadata::Kind,
};

/// A line that an instance logged.
pub struct LogRecord<'a> {
    /// The log level.
    pub level: Level,
    /// The module that logged the line.
    pub target: &'a str,
    /// The message, followed by its fields as `key=value`.
    pub message: &'a str,
    /// The host's subscriber.
    #[doc(hidden)]
    pub dispatch: &'a Dispatch,
}

const FIELDS: &[&str] = &["message", "topology", "module"];

macro_rules! callsites {
    ($($level:ident)+) => {
        /// Metadata must be static, so each level has its own.
        fn metadata(level: Level) -> &'static Metadata<'static> {
            match level {$(
                Level::$level => {
                    static CALLSITE: DefaultCallsite = DefaultCallsite::new(&METADATA);
                    static METADATA: Metadata<'static> = tracing::metadata! {
                        name: "plugin log",
                        target: LogRecord::TARGET,
                        level: Level::$level,
                        fields: FIELDS,
                        callsite: &CALLSITE,
                        kind: Kind::EVENT,
                    };
                    &METADATA
                }
            )+}
        }
    };
}

callsites!(ERROR WARN INFO DEBUG TRACE);

impl LogRecord<'_> {
    /// The target of the emitted events. Filters see the module that logged the line instead.
    pub const TARGET: &'static str = "plugin";

    /// Whether the host's log filter lets the line through.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        let metadata = metadata(self.level);
        let fields = FieldSet::new(FIELDS, metadata.callsite());
        let filtered =
            Metadata::new(metadata.name(), self.target, self.level, None, None, None, fields, Kind::EVENT);
        self.dispatch.enabled(&filtered)
    }

    /// Emits the line as one of the host's own events.
    ///
    /// A statically linked plugin shares `tracing` with the host, and `tracing` drops events emitted from inside
    /// another event. The line therefore goes straight to the subscriber.
    pub fn emit(&self, topology: &str) {
        if !self.is_enabled() {
            return;
        }
        let metadata = metadata(self.level);
        let mut fields = metadata.fields().iter();
        let (Some(message), Some(name), Some(module)) = (fields.next(), fields.next(), fields.next()) else {
            return;
        };
        let values: [_; 3] = [
            (&message, Some(&self.message as &dyn Value)),
            (&name, Some(&topology as &dyn Value)),
            (&module, Some(&self.target as &dyn Value)),
        ];
        self.dispatch.event(&Event::new(metadata, &metadata.fields().value_set(&values)));
    }
}

impl fmt::Debug for LogRecord<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.level, self.target, self.message)
    }
}

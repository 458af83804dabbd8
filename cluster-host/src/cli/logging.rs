//! Logging to standard error, as text or JSON. Each line is a short message, with its values in fields such as
//! `topology=`, `node=` and `err=`.

use std::{
    fmt,
    io::{self, IsTerminal as _},
    panic,
    str::FromStr,
};

use cluster_loader::OwnOutput;
use cluster_sdk::host::LogRecord;
use serde_json::json;
use tracing::{
    Event, Level, Metadata,
    field::{Field, Visit},
};
use tracing_subscriber::{
    Registry,
    filter::{LevelFilter, Targets},
    fmt::{
        FmtContext, FormatEvent, FormatFields, MakeWriter,
        format::{DefaultFields, Writer},
        layer,
        writer::BoxMakeWriter,
    },
    layer::{Context, Layer, SubscriberExt as _},
    util::{SubscriberInitExt as _, TryInitError},
};

use crate::io::log_queue::{LOG_QUEUE, LineOrigin, LineWriter};

/// Format of the log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub(crate) enum LogFormat {
    /// Plain text
    #[default]
    Text,
    /// One JSON object per line
    Json,
    /// Messages for the parent process of `run --stdio`
    #[value(skip)]
    Stdio,
}

/// A level such as `info`, or per-module levels such as `info,cluster_host::api=debug`.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct LogLevel(Targets);

/// The text is not a valid [`LogLevel`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a valid log level; write off, error, warn, info, debug, trace, or a list of MODULE=LEVEL"
)]
pub(crate) struct LogLevelError(String);

impl FromStr for LogLevel {
    type Err = LogLevelError;

    /// Rejects a bare word that isn't a level, which `Targets` would take for a module name.
    fn from_str(text: &str) -> Result<Self, LogLevelError> {
        let is_level =
            |part: &str| part.contains('=') || (!part.is_empty() && part.parse::<LevelFilter>().is_ok());
        match text.parse() {
            Ok(targets) if text.split(',').all(is_level) => Ok(Self(targets)),
            Ok(_) | Err(_) => Err(LogLevelError(text.to_owned())),
        }
    }
}

impl fmt::Display for LogLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Starts logging for a command other than `run`. Fails if the process already has a logger.
pub(crate) fn init(level: LogLevel) -> Result<(), TryInitError> {
    install(LogFormat::Text, level, BoxMakeWriter::new(io::stderr))
}

/// Starts logging for the daemon, through [`LOG_QUEUE`]. Flush it before exiting.
pub(crate) fn init_daemon(format: LogFormat, level: LogLevel) -> anyhow::Result<()> {
    match format {
        LogFormat::Stdio => {
            OwnOutput::reserve()?;
            LOG_QUEUE.start(OwnOutput)?;
        }
        LogFormat::Text | LogFormat::Json => LOG_QUEUE.start(io::stderr())?,
    }

    let print_panic = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        // If the log is stalled, printing would block this thread for good.
        if LOG_QUEUE.flush() {
            print_panic(info);
        }
    }));
    Ok(install(format, level, BoxMakeWriter::new(QueueWriters))?)
}

/// Sends each line to [`LOG_QUEUE`], along with its origin.
struct QueueWriters;

impl MakeWriter<'_> for QueueWriters {
    type Writer = LineWriter;

    fn make_writer(&self) -> LineWriter {
        LineWriter(&LOG_QUEUE, LineOrigin::Daemon)
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> LineWriter {
        LineWriter(&LOG_QUEUE, origin(event))
    }
}

fn origin(event: &Metadata<'_>) -> LineOrigin {
    if event.target() == LogRecord::TARGET { LineOrigin::Plugin } else { LineOrigin::Daemon }
}

fn install(format: LogFormat, level: LogLevel, writer: BoxMakeWriter) -> Result<(), TryInitError> {
    let colour =
        io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let lines = layer().with_writer(writer);
    let lines = match format {
        // The journal has its own time and priority.
        LogFormat::Text if is_journal() => {
            lines.with_ansi(false).without_time().with_level(false).map_event_format(WithPriority).boxed()
        }
        LogFormat::Text => lines.with_ansi(colour).boxed(),
        LogFormat::Json => {
            let lines = lines.json().flatten_event(true).with_current_span(false).with_span_list(false);
            if is_journal() { lines.map_event_format(WithPriority).boxed() } else { lines.boxed() }
        }
        LogFormat::Stdio => ParentLog.boxed(),
    };
    // The DNS decoder warns about odd queries, which anyone can send.
    let filter = level.0.with_target("hickory_proto", LevelFilter::OFF);
    // A filter on the layer would claim to want every line, so a plugin's hidden lines would use up its limit.
    Registry::default().with(lines).with(filter).try_init()
}

/// Whether standard error is connected to systemd's journal. See `$JOURNAL_STREAM` in `systemd.exec(5)`.
pub(super) fn is_journal() -> bool {
    let stream = rustix::fs::fstat(io::stderr()).map(|it| format!("{}:{}", it.st_dev, it.st_ino));
    stream.is_ok_and(|stream| crate::platform::variable("JOURNAL_STREAM") == Some(stream))
}

/// Starts each line with its syslog priority, as described in `sd-daemon(3)`.
struct WithPriority<F>(F);

impl<N: for<'a> FormatFields<'a> + 'static, F: FormatEvent<Registry, N>> FormatEvent<Registry, N>
    for WithPriority<F>
{
    fn format_event(
        &self,
        context: &FmtContext<'_, Registry, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let priority = match *event.metadata().level() {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            _ => 7,
        };
        write!(writer, "<{priority}>")?;
        self.0.format_event(context, writer, event)
    }
}

/// Sends a log line to the parent process, along with the node it is about.
pub(super) fn send_log(level: Level, text: &str, node: Option<&str>) {
    LOG_QUEUE.push(log_message(level, text, node).as_bytes());
}

fn log_message(level: Level, text: &str, node: Option<&str>) -> String {
    let level = level.as_str().to_ascii_lowercase();
    let message = json!({ "type": "log", "level": level, "text": text.trim_end(), "node": node });
    format!("{message}\n")
}

/// Forwards the log to the parent process.
struct ParentLog;

/// Captures a log line's `node` field.
#[derive(Default)]
struct NodeField(Option<String>);

impl Layer<Registry> for ParentLog {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, Registry>) {
        let (mut text, mut node) = (String::new(), NodeField::default());
        event.record(&mut node);
        if DefaultFields::new().format_fields(Writer::new(&mut text), event).is_ok() {
            let message = log_message(*event.metadata().level(), &text, node.0.as_deref());
            LOG_QUEUE.push_from(origin(event.metadata()), message.as_bytes());
        }
    }
}

impl Visit for NodeField {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "node" {
            self.0 = Some(format!("{value:?}"));
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_a_misspelled_level() {
        for good in ["off", "info", "DEBUG", "info,cluster_host::api=trace"] {
            assert!(good.parse::<LogLevel>().is_ok(), "{good}");
        }
        for bad in ["inof", "", "info,cluster_host=loud", "info,,warn"] {
            assert!(bad.parse::<LogLevel>().is_err(), "{bad}");
        }
    }
}

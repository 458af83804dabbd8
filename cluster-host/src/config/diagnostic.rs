//! Config errors and warnings, with line numbers.

use std::{
    collections::{BTreeMap, HashMap},
    fmt, iter,
    mem::discriminant,
    ops::Deref,
    path::{Path, PathBuf},
};

use cluster_core::Reason;
use cluster_sdk::config::{ConfigError, key_path};

use super::{Config, DiagnosticOrigin, NamedFile, Severity, address::DerivedAddress};
use crate::text::{joined, prefixed};

/// How many errors about the items of one list are shown. A generated list tends to have the same mistake in all of them.
const ERRORS_PER_LIST_MAX: usize = 10;

/// An error or a warning about a configuration. It prints as `FILE:LINE: key: message; help`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Diagnostic {
    /// Whether the configuration can be used.
    pub(crate) severity: Severity,
    /// Whether the cause is in the configuration or in a plugin.
    pub(crate) origin: DiagnosticOrigin,
    /// The file's path, as it was given. Empty for [`Config::from_json`].
    pub(crate) file: PathBuf,
    /// The 1-based line number, or `None` if this is about the whole file.
    pub(crate) line: Option<usize>,
    /// The key, such as `topologies.office.config.hosts[1]`. Empty if this is about the whole file.
    pub(crate) path: String,
    /// What is wrong.
    pub(crate) message: String,
    /// Suggested fix.
    pub(crate) help: Option<String>,
    /// The key's byte offset in the file.
    pub(crate) offset: Option<usize>,
    /// The files that the key names. A change to one of them may solve the problem.
    pub(crate) files: Vec<NamedFile>,
}

/// The errors in a configuration. It prints one per line, and dereferences to their [`Diagnostic`]s.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", joined(.0, "\n"))]
pub(crate) struct ConfigErrors(pub(crate) Vec<Diagnostic>);

/// A configuration, along with the line number of each key.
#[derive(Debug, Clone)]
pub(crate) struct LoadedConfig {
    /// The configuration.
    pub(crate) config: Config,
    /// The warnings that only come to light once the plugins are checked, such as a replaced plugin file.
    pub(crate) plugin_warnings: Vec<Diagnostic>,
    /// The errors that don't keep the daemon from starting: see [`Severity::Degraded`].
    pub(crate) plugin_errors: Vec<Diagnostic>,
    /// The node's address, if it was derived from a network interface.
    pub(crate) derived_address: Option<DerivedAddress>,
    /// The files that the options name.
    pub(super) files: Vec<NamedFile>,
    /// The errors in the services. Each only concerns its own service, so the daemon runs all the same.
    pub(crate) service_errors: Vec<ServiceError>,
    /// The addresses that were derived for the services.
    pub(crate) service_addresses: Vec<DerivedAddress>,
    /// The files of the services that aren't tables.
    pub(super) service_files: BTreeMap<String, SourceFile>,
    source: SourceFile,
}

/// An error in a service's table or file.
#[derive(Debug, Clone)]
pub(crate) struct ServiceError {
    /// The name of the table or file, unless the error is about the drop-in directory.
    pub(crate) service: Option<String>,
    pub(crate) error: Diagnostic,
    pub(crate) fate: ServiceFate,
}

/// What becomes of a service that has an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServiceFate {
    /// It goes on with its last good options.
    Kept,
    /// It has none, and doesn't run.
    Skipped,
    /// It's running, but `[node]` now has its name or its address.
    Displaced,
}

/// A file, and where its keys are.
#[derive(Debug, Clone)]
pub(super) struct SourceFile {
    path: PathBuf,
    spans: SpanMap,
}

/// The line number and byte offset of each key.
pub(super) type SpanMap = BTreeMap<String, (usize, usize)>;

/// The errors that are alike but for their item's index.
#[derive(Debug, Default)]
struct Series {
    count: usize,
    /// Where the last one that was kept is. If too many follow, it becomes their summary.
    last_kept: usize,
}

impl Diagnostic {
    /// Creates an error about the whole file.
    pub(crate) fn about_file(file: &Path, line: Option<usize>, message: String) -> Self {
        Self {
            severity: Severity::Error,
            origin: DiagnosticOrigin::Config,
            file: file.to_owned(),
            line,
            path: String::new(),
            message,
            help: None,
            offset: None,
            files: Vec::new(),
        }
    }

    /// Returns whether the key is `outer`, or is inside its table or list.
    pub(crate) fn is_within(&self, outer: &str) -> bool {
        contains(outer, &self.path)
    }

    /// Returns the same diagnostic without its help.
    #[must_use]
    pub(crate) fn without_help(&self) -> Self {
        Self { help: None, ..self.clone() }
    }

    #[must_use]
    pub(crate) fn into_warning(mut self) -> Self {
        self.severity = Severity::Warning;
        self
    }
}

impl fmt::Display for Diagnostic {
    /// Writes a single line. Control characters in a plugin's message become spaces.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.file.as_os_str().is_empty() {
            write!(f, "{}{}: ", self.file.display(), prefixed(":", self.line))?;
        }
        if self.severity == Severity::Warning {
            f.write_str("warning: ")?;
        }
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        write!(f, "{}{}", one_line(&self.message), prefixed("; ", self.help.as_deref().map(one_line)))
    }
}

fn one_line(text: &str) -> String {
    joined(text.split(char::is_control).filter(|part| !part.is_empty()), " ")
}

impl Deref for ConfigErrors {
    type Target = [Diagnostic];

    fn deref(&self) -> &[Diagnostic] {
        &self.0
    }
}

impl LoadedConfig {
    pub(super) fn new(config: Config, file: &Path, spans: SpanMap) -> Self {
        Self {
            config,
            plugin_warnings: Vec::new(),
            plugin_errors: Vec::new(),
            derived_address: None,
            files: Vec::new(),
            service_errors: Vec::new(),
            service_addresses: Vec::new(),
            service_files: BTreeMap::new(),
            source: SourceFile::new(file, spans),
        }
    }

    /// Returns the file's path, as it was given.
    #[must_use]
    pub(crate) fn file(&self) -> &Path {
        &self.source.path
    }

    /// Returns a key's line number, or that of its table if the key isn't in the file.
    #[must_use]
    pub(crate) fn line_of(&self, path: &str) -> Option<usize> {
        self.source.position_of(path).map(|(line, _)| line)
    }

    /// Whether the file contains a key.
    pub(crate) fn is_written(&self, path: &str) -> bool {
        self.source.spans.contains_key(path)
    }

    /// Creates an error about a key.
    #[must_use]
    pub(crate) fn error(&self, path: &str, message: impl Into<String>) -> Diagnostic {
        let files = self.files.iter().filter(|file| contains(path, &file.key)).cloned().collect();
        Diagnostic { files, ..self.source.error(path, message.into()) }
    }

    /// Adds the file and the line number to a problem.
    pub(super) fn locate(&self, problem: ConfigError) -> Diagnostic {
        Diagnostic { help: problem.help, ..self.error(&problem.path, problem.message) }
    }

    /// Does the same for a service's problem, whose key is as it would be in `[node]`. Without a `file`, the service is a table.
    pub(super) fn locate_in_service(
        &self,
        name: &str,
        file: Option<&SourceFile>,
        problem: ConfigError,
    ) -> Diagnostic {
        let key = problem.path.strip_prefix("node").unwrap_or(&problem.path);
        let (located, place) = match file {
            Some(file) => (file.error(key.trim_start_matches('.'), problem.message), "this file"),
            None => (self.source.error(&(key_path("services", name) + key), problem.message), "its table"),
        };
        Diagnostic { help: problem.help.map(|help| help.replace("[node]", place)), ..located }
    }

    /// Creates an error about a plugin that is missing or rejected.
    pub(super) fn plugin_error(&self, path: &str, reason: &Reason) -> Diagnostic {
        let help = reason.help().map(str::to_owned);
        Diagnostic { origin: DiagnosticOrigin::Plugin, help, ..self.error(path, reason.message()) }
    }
}

impl SourceFile {
    pub(super) fn new(path: &Path, spans: SpanMap) -> Self {
        Self { path: path.to_owned(), spans }
    }

    fn error(&self, path: &str, message: String) -> Diagnostic {
        let position = self.position_of(path);
        // An error about a missing table points at the first line. JSON from a parent process has no lines.
        let line = (!self.spans.is_empty()).then(|| position.map_or(1, |(line, _)| line));
        let offset = position.map(|(_, offset)| offset);
        Diagnostic { path: path.to_owned(), offset, ..Diagnostic::about_file(&self.path, line, message) }
    }

    fn position_of(&self, path: &str) -> Option<(usize, usize)> {
        let outer = path.rmatch_indices(['.', '[']).filter_map(|(end, _)| path.get(..end));
        iter::once(path).chain(outer).find_map(|key| self.spans.get(key)).copied()
    }
}

/// Keeps the first errors about the same key in a list's items, and replaces the others with one that counts them.
pub(super) fn shortened(all: Vec<Diagnostic>) -> Vec<Diagnostic> {
    let mut kept = Vec::new();
    let mut series = HashMap::<_, Series>::new();
    for diagnostic in all {
        // `hosts[1]` and `hosts[2]` are alike, and so are `on_event[1].post` and `on_event[2].post`.
        let Some((list, item)) = diagnostic.path.rsplit_once('[') else {
            kept.push(diagnostic);
            continue;
        };
        let key = item.trim_start_matches(|c: char| c.is_ascii_digit());
        let kind = (discriminant(&diagnostic.severity), discriminant(&diagnostic.origin));
        let alike = series.entry((list.to_owned(), key.to_owned(), kind)).or_default();

        alike.count += 1;
        if alike.count <= ERRORS_PER_LIST_MAX + 1 {
            alike.last_kept = kept.len();
            kept.push(diagnostic);
        }
    }

    for ((list, ..), Series { count, last_kept }) in series {
        if count > ERRORS_PER_LIST_MAX + 1
            && let Some(summary) = kept.get_mut(last_kept)
        {
            summary.path = list;
            summary.message =
                format!("{} more problems in this list aren't shown", count - ERRORS_PER_LIST_MAX);
            summary.help = None;
        }
    }
    kept
}

/// Returns whether a path is `outer`, or is inside its table or list.
pub(super) fn contains(outer: &str, path: &str) -> bool {
    path.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

//! Opens the plugin that a topology names, and decides how much a problem with it costs.
//!
//! A mistake in the config file keeps the daemon from starting. A problem that can also come from copying a file only
//! degrades the topologies that need that file, because a daemon must be able to restart with the config that it ran.

use cluster_core::Reason;
use cluster_loader::{
    IsolationConfig, LoadError, LookupErrorCause, PluginHandle, PluginRegistry, RejectedPlugin, Source,
    open_plugin,
};
use cluster_sdk::{ConfigError, ExportKind, LocalNode, host::PluginError};

use super::{DiagnosticOrigin, PluginConfig, Severity};

/// A strategy or connector that a topology names.
#[derive(Debug, PartialEq)]
pub(crate) struct PluginRef<'a> {
    pub(crate) kind: ExportKind,
    pub(crate) name: &'a str,
    pub(crate) config: &'a PluginConfig,
    pub(crate) isolation: &'a IsolationConfig,
    /// Where `config` is within the topology's table, for error messages.
    pub(crate) config_key: String,
}

/// A plugin that has been found and loaded.
pub(crate) struct OpenPlugin<'a> {
    pub(crate) source: Source<'a>,
    pub(crate) handle: PluginHandle,
    /// A file that this plugin may be standing in for.
    rejected: Option<&'a RejectedPlugin>,
}

/// Why a strategy or connector can't run.
#[derive(Debug, Clone)]
pub(crate) struct PluginProblem {
    pub(crate) severity: Severity,
    pub(crate) origin: DiagnosticOrigin,
    /// At least one error, with its key relative to the topology.
    pub(crate) errors: Vec<ConfigError>,
}

impl PluginRef<'_> {
    /// Finds and loads the plugin.
    pub(crate) fn open<'a>(&self, registry: &'a PluginRegistry) -> Result<OpenPlugin<'a>, PluginProblem> {
        let source = registry.find(self.kind, self.name).map_err(|error| {
            let severity = match error.cause {
                // A pin may arrive before its plugin.
                LookupErrorCause::NotInstalled => Severity::Warning,
                LookupErrorCause::Rejected | LookupErrorCause::Ambiguous => Severity::Degraded,
                _ => Severity::Error,
            };
            self.problem(severity, &Reason::new(error.message).with_help(error.help))
        })?;

        let handle = open_plugin(registry, source, self.isolation).map_err(|error| match error {
            LoadError::Isolation(message) => self.problem(Severity::Error, &message.into()),
            LoadError::Forbidden(reason) => self.problem(Severity::Error, &reason),
            LoadError::Rejected(rejected) => self.problem(Severity::Degraded, &rejection_reason(&rejected)),
            error => self.problem(Severity::Degraded, &error.to_string().into()),
        })?;
        let rejected = registry.files().iter().find_map(|file| file.result.as_ref().err());
        Ok(OpenPlugin { source, handle, rejected })
    }

    /// Has the plugin check its options.
    pub(crate) fn validate(&self, plugin: &OpenPlugin<'_>, local: &LocalNode) -> Result<(), PluginProblem> {
        let errors = match plugin.handle.validate(self.kind, self.name, &self.config.to_value(), local) {
            Ok(errors) | Err(PluginError::Config(errors)) => errors,
            Err(error) => return Err(self.problem(Severity::Degraded, &error.to_string().into())),
        };
        if errors.is_empty() {
            return Ok(());
        }

        let mut errors = Vec::from_iter(errors.into_iter().map(|error| error.within(&self.config_key)));
        if let Some(rejected) = plugin.rejected {
            let reason = rejection_reason(rejected).map_message(|message| {
                format!("the options may be meant for a file that isn't loaded: {message}")
            });
            errors.extend(self.problem(Severity::Degraded, &reason).errors);
        }

        // A third party's next version may reject options that the last one accepted. Ours only change with the daemon.
        let is_mistake = plugin.source.is_shipped() && plugin.rejected.is_none();
        let severity = if is_mistake { Severity::Error } else { Severity::Degraded };
        Err(PluginProblem { severity, origin: DiagnosticOrigin::Config, errors })
    }

    /// Creates a problem with the plugin as a whole.
    fn problem(&self, severity: Severity, reason: &Reason) -> PluginProblem {
        let key = match self.kind {
            ExportKind::Strategy => "strategy",
            ExportKind::Connector => "connect",
        };
        let mut error = ConfigError::new(key, reason.message());
        error.help = reason.help().map(str::to_owned);
        PluginProblem { severity, origin: DiagnosticOrigin::Plugin, errors: vec![error] }
    }
}

impl PluginProblem {
    /// Returns the errors as one message, with the first fix.
    pub(crate) fn reason(&self) -> Reason {
        let describe = |error: &ConfigError| match self.origin {
            DiagnosticOrigin::Plugin => error.message.clone(),
            _ => format!("{}: {}", error.path, error.message),
        };
        let reason = Reason::new(Vec::from_iter(self.errors.iter().map(describe)).join(", "));
        match self.errors.iter().find_map(|error| error.help.as_deref()) {
            Some(help) => reason.with_help(help),
            None => reason,
        }
    }
}

/// Returns why a file is not loaded, and how to fix it.
pub(super) fn rejection_reason(rejected: &RejectedPlugin) -> Reason {
    let reason = Reason::new(format!("{}: {}", rejected.path.display(), rejected.reason));
    match rejected.help() {
        Some(help) => reason.with_help(help),
        None => reason,
    }
}

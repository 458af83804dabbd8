//! Opens the plugin that a topology names, and decides how much a problem with it costs.
//!
//! A mistake in the config file keeps the daemon from starting. A problem that can also come from copying a file only
//! degrades the topologies that need that file, because a daemon must be able to restart with the config that it ran.

use std::{fmt, sync::Arc};

use cluster_core::{Reason, TopologyName};
use cluster_loader::{
    IsolationConfig, LoadError, LookupErrorCause, MissingPlugin, PluginHandle, PluginRegistry,
    RejectedPlugin, Source, open_plugin,
};
use cluster_sdk::{ConfigError, ExportKind, host::PluginError};
use libcluster_engine::{Identity, ResolvedPlugin, Surroundings};
use serde_json::Value;

use super::{DiagnosticOrigin, NamedFile, PluginConfig, Severity, file_rules::FileRules};
use crate::text::with_help;

/// How much of a plugin's errors goes into its topology's reason. `check` shows them all.
const REASON_BYTES_MAX: usize = 16 * 1024;

/// A strategy or connector that a topology or a service names.
#[derive(Debug, PartialEq)]
pub(crate) struct PluginRef<'a> {
    pub(crate) kind: ExportKind,
    pub(crate) name: &'a str,
    pub(crate) config: &'a PluginConfig,
    pub(crate) isolation: &'a IsolationConfig,
    /// Where `config` is within the topology's table, for error messages.
    pub(crate) config_key: String,
}

/// The table that names a plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PluginUser {
    Topology(TopologyName),
    Service(String),
}

/// Why a strategy or connector can't run.
#[derive(Debug, Clone)]
pub(crate) struct PluginProblem {
    pub(crate) severity: Severity,
    pub(crate) origin: DiagnosticOrigin,
    /// At least one error, with its key relative to the topology.
    pub(crate) errors: Vec<ConfigError>,
    /// The files that the options name, with their keys relative to the topology.
    pub(super) files: Vec<NamedFile>,
}

impl PluginRef<'_> {
    /// Finds, loads and asks the plugin. One that can't be loaded gets a stand-in, which fails to start with the reason.
    pub(crate) fn resolve(
        &self,
        registry: &PluginRegistry,
        surroundings: &Surroundings,
    ) -> (ResolvedPlugin, Option<PluginProblem>) {
        let (source, mut plugin, problem) = match self.open(registry) {
            Ok((source, handle)) => {
                let (plugin, files) = self.ask(handle, source.is_shipped(), surroundings);
                let problem = plugin.problem.as_ref().map(|error| self.judge(error, source, registry));
                (Some(source), plugin, problem.map(|problem| PluginProblem { files, ..problem }))
            }
            Err(problem) => {
                let stand_in = Arc::new(MissingPlugin(with_help(&problem.reason())));
                (None, self.ask(stand_in, false, surroundings).0, Some(problem))
            }
        };

        // The problem is part of the identity, so that the topology's reason follows it. Without an answer, the options
        // can't show that the secret has changed.
        let code_id = source.and_then(|source| source.code_id().ok());
        let secret = if plugin.has_answered() { None } else { surroundings.secret.clone() };
        plugin.code = Identity::new((
            code_id,
            self.isolation.clone(),
            problem.as_ref().map(PluginProblem::reason),
            secret,
        ));
        plugin.source = source.as_ref().map(Source::to_string);
        plugin.version = source.map(|it| it.manifest().version.clone());
        (plugin, problem)
    }

    /// Like [`Self::resolve`], for a strategy that has to list this machine's services.
    pub(crate) fn resolve_finder(
        &self,
        registry: &PluginRegistry,
        surroundings: &Surroundings,
    ) -> (ResolvedPlugin, Option<PluginProblem>) {
        let (mut plugin, problem) = self.resolve(registry, surroundings);
        if !plugin.offer.as_ref().is_some_and(|offer| offer.announces_local_node) {
            return (plugin, problem);
        }

        let reason =
            Reason::new(format!("{} finds other daemons, and not this machine's services", self.name))
                .with_help("use it in a topology, or choose a strategy that only lists nodes");
        plugin.handle = Arc::new(MissingPlugin(with_help(&reason)));
        plugin.problem = Some(PluginError::Unknown(with_help(&reason)));
        (plugin, Some(self.problem(Severity::Error, &reason)))
    }

    /// Asks a loaded plugin about its options, after applying the rules of a config file. Also returns the files in them.
    pub(crate) fn ask(
        &self,
        handle: PluginHandle,
        is_ours: bool,
        surroundings: &Surroundings,
    ) -> (ResolvedPlugin, Vec<NamedFile>) {
        let mut rules = None;
        let apply = |schema: &Value, options: &mut Value| {
            rules = self.config.directory.as_deref().map(|it| FileRules::apply(it, is_ours, schema, options));
        };
        let options = self.config.to_value();
        let mut plugin = ResolvedPlugin::adapted(handle, self.kind, self.name, options, surroundings, apply);
        let Some(FileRules { errors, mut files, .. }) = rules else { return (plugin, Vec::new()) };

        // What the plugin has to say about such options would only mislead.
        if !errors.0.is_empty() && plugin.has_answered() {
            plugin.problem = Some(PluginError::Config(errors.0));
        }
        for file in &mut files {
            file.key = format!("{}.{}", self.config_key, file.key);
        }
        (plugin, files)
    }

    /// Finds and loads the plugin.
    pub(crate) fn open<'a>(
        &self,
        registry: &'a PluginRegistry,
    ) -> Result<(Source<'a>, PluginHandle), PluginProblem> {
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
        Ok((source, handle))
    }

    /// Decides how much a loaded plugin's error costs.
    fn judge(&self, error: &PluginError, source: Source<'_>, registry: &PluginRegistry) -> PluginProblem {
        let PluginError::Config(errors) = error else {
            return self.problem(Severity::Degraded, &error.to_string().into());
        };

        let mut errors = Vec::from_iter(errors.iter().map(|error| error.clone().within(&self.config_key)));
        // This plugin may be standing in for a rejected file.
        let rejected = registry.files().iter().find_map(|file| file.result.as_ref().err());
        if let Some(rejected) = rejected {
            let reason = rejection_reason(rejected).map_message(|message| {
                format!("the options may be meant for a file that isn't loaded: {message}")
            });
            errors.extend(self.problem(Severity::Degraded, &reason).errors);
        }

        // A third party's next version may reject options that the last one accepted. Ours only change with the daemon.
        let is_mistake = source.is_shipped() && rejected.is_none();
        let severity = if is_mistake { Severity::Error } else { Severity::Degraded };
        PluginProblem { severity, origin: DiagnosticOrigin::Config, errors, files: Vec::new() }
    }

    /// Creates a problem with the plugin as a whole.
    fn problem(&self, severity: Severity, reason: &Reason) -> PluginProblem {
        let key = match self.kind {
            ExportKind::Strategy => "strategy",
            ExportKind::Connector => "connect",
        };
        let mut error = ConfigError::new(key, reason.message());
        error.help = reason.help().map(str::to_owned);
        PluginProblem { severity, origin: DiagnosticOrigin::Plugin, errors: vec![error], files: Vec::new() }
    }
}

impl PluginUser {
    pub(crate) fn topology(&self) -> Option<&TopologyName> {
        if let Self::Topology(name) = self { Some(name) } else { None }
    }
}

impl fmt::Display for PluginUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topology(name) => write!(f, "topology {name}"),
            Self::Service(name) => write!(f, "service {name}"),
        }
    }
}

impl PluginProblem {
    /// Returns the errors as one message, with the first fix.
    pub(crate) fn reason(&self) -> Reason {
        let describe = |error: &ConfigError| match self.origin {
            DiagnosticOrigin::Plugin => error.message.clone(),
            _ => format!("{}: {}", error.path, error.message),
        };
        let mut message = Vec::from_iter(self.errors.iter().map(describe)).join(", ");
        message.truncate(message.floor_char_boundary(REASON_BYTES_MAX));
        let reason = Reason::new(message);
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

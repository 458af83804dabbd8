//! Checks the configuration and the plugins it needs.

use std::path::Path;

use cluster_loader::PluginRegistry;
use cluster_sdk::{Check, config::key_path};

use super::report::{Phase, Report};
use crate::io::permissions::is_world_writable;
use crate::{
    cli::stdio::start::{self, Settings},
    config::{self, Config, Diagnostic, DiagnosticOrigin, LoadedConfig},
    platform,
    text::count,
};

/// The maximum number of errors to report.
const ERRORS_MAX: usize = 16;

/// Where the configuration comes from.
pub(super) enum ConfigSource<'a> {
    File(&'a Path),
    /// The parent process of `run --stdio`.
    Parent(Settings),
}

/// Loads the configuration, or returns `None` if it has errors.
pub(super) fn check(
    source: &ConfigSource<'_>,
    registry: &mut PluginRegistry,
    report: &mut Report,
) -> Option<LoadedConfig> {
    match source {
        ConfigSource::File(path) => check_file(path, registry, report),
        ConfigSource::Parent(settings) => {
            let result = start::load(settings, registry);
            let loaded = result.inspect_err(|errors| add_all(report, errors, option_fix)).ok()?;
            add_all(report, &loaded.plugin_errors, option_fix);
            // Only the parent process can judge whether topologies are missing, because it may run some itself.
            let mut warnings = config::warnings(&loaded);
            warnings.retain(|warning| warning.path != "topologies");
            add_all(report, &warnings, option_fix);
            report
                .add(Phase::Config, Check::pass("config", count(loaded.config.topologies.len(), "topology")));
            Some(loaded)
        }
    }
}

/// Topologies whose plugins report errors are left out.
fn check_file(path: &Path, registry: &mut PluginRegistry, report: &mut Report) -> Option<LoadedConfig> {
    let mut loaded = match Config::load(path, &platform::variable) {
        Ok(loaded) => loaded,
        Err(errors) => {
            add_all(report, &errors, file_fix);
            return None;
        }
    };
    let mut errors = config::pin_and_validate(&mut loaded, registry);
    errors.extend(loaded.service_errors.iter().map(|it| it.error.clone()));
    add_all(report, &errors, file_fix);
    add_all(report, &config::warnings(&loaded), file_fix);
    check_permissions(registry, report);
    if errors.iter().all(|error| error.origin == DiagnosticOrigin::Plugin) {
        let details = format!("{}: {}", path.display(), count(loaded.config.topologies.len(), "topology"));
        report.add(Phase::Config, Check::pass("config", details));
    }
    loaded.config.topologies.retain(|name, _| {
        let table = key_path("topologies", name.as_str());
        !errors.iter().any(|error| error.path == "plugins" || error.is_within(&table))
    });
    Some(loaded)
}

/// Warns about plugins that any user could add or replace. The daemon loads them all the same, as a pod's volume is often
/// like that.
fn check_permissions(registry: &PluginRegistry, report: &mut Report) {
    let files = registry.files().iter().map(|file| &file.path);
    let exposed = registry.directories().iter().chain(files).filter(|path| is_world_writable(path));

    for path in exposed.take(ERRORS_MAX) {
        let shown = path.display();
        let details =
            format!("{shown} is world-writable, so any user who can reach it can run code in the daemon");
        let fix = format!("run 'chmod o-w {shown}', unless no other user can reach it, as in a container");
        report.add(Phase::Plugin, Check::warn("plugin", details, fix));
    }
}

/// Adds a check for each diagnostic. `default_fix` is for those that suggest none.
fn add_all(report: &mut Report, diagnostics: &[Diagnostic], default_fix: fn(&Diagnostic) -> String) {
    for diagnostic in diagnostics.iter().take(ERRORS_MAX) {
        let (phase, name) = match diagnostic.origin {
            DiagnosticOrigin::Plugin => (Phase::Plugin, "plugin"),
            _ => (Phase::Config, "config"),
        };
        let fix = diagnostic.help.clone().unwrap_or_else(|| default_fix(diagnostic));
        let details = diagnostic.without_help().to_string();
        let check = match diagnostic.severity {
            config::Severity::Error | config::Severity::Degraded => Check::fail(name, details, fix),
            config::Severity::Warning => Check::warn(name, details, fix),
        };
        report.add(phase, check);
    }
}

fn file_fix(diagnostic: &Diagnostic) -> String {
    match diagnostic.line {
        Some(line) => format!("edit line {line} of {}", diagnostic.file.display()),
        None => format!("fix {}, or name another file with --config", diagnostic.file.display()),
    }
}

fn option_fix(diagnostic: &Diagnostic) -> String {
    format!("correct `{}` in your application's options, and restart it", diagnostic.path)
}

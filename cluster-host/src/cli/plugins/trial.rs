//! Tests a change to the plugin directory against a daemon's configuration before it is applied.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use cluster_loader::{IsolationConfig, LookupErrorCause};
use cluster_sdk::{ConfigError, config::key_path};

use super::setup::Setup;
use crate::{
    cli::{print_error, sudo},
    config::{self, ConnectConfig, Diagnostic, LoadedConfig},
};

/// A pending change to the plugin directory.
pub(super) struct Change {
    /// The directory that holds the new files.
    pub(super) staging: PathBuf,
    /// Files that will be replaced or removed, with canonical directories.
    pub(super) obsolete: Vec<PathBuf>,
}

/// Which problems are excused because they aren't the change's fault.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Baseline {
    /// Those that the file already has. This process may lack the daemon's variables, files and other plugins, and a
    /// file that needs two new plugins must allow them to be installed one after the other.
    CurrentPlugins,
    /// None at all.
    Nothing,
}

impl Change {
    /// Returns the problems that a daemon would have with the config `file` after the change.
    pub(super) fn problems(
        &self,
        daemon: &Setup,
        file: &Path,
        baseline: Baseline,
    ) -> Result<Vec<Diagnostic>> {
        let unset = config::unset_variables(file, &|name| daemon.variable(name));
        let shown = file.display();
        for ConfigError { path, .. } in &unset {
            ensure!(
                !path.ends_with(".sha256") && !path.ends_with(".strategy"),
                "{shown}: {path} selects a plugin, so its variable must be set for this command"
            );
        }

        let mut loaded = match daemon.load(file) {
            Ok(loaded) => loaded,
            // That daemon can't start anyway, or its file isn't ours to read.
            Err(error) => {
                print_error(&format_args!("warning: {shown} is not validated: {error}"));
                return Ok(Vec::new());
            }
        };
        if let Some(account) = sudo::account(daemon.process.as_ref(), Some(file))? {
            run_as(&account.to_string(), &mut loaded);
        }

        let now: Vec<_> = daemon.directories.iter().filter_map(|it| it.canonicalize().ok()).collect();
        let mut later = now.clone();
        later.extend(self.staging.canonicalize());
        let mut found = validate(daemon, &mut loaded, &later, &self.obsolete)?;

        // The plugin has seen `${NAME}` in place of a value that only the daemon knows.
        for ConfigError { path, .. } in unset.iter().filter(|it| it.path.starts_with("topologies")) {
            print_error(&format_args!("warning: {shown}: {path} can't be validated without its variable"));
            found.retain(|problem| !problem.is_within(path));
        }
        if baseline == Baseline::CurrentPlugins && !found.is_empty() {
            let known = validate(daemon, &mut loaded, &now, &[])?;
            found.retain(|new| !known.iter().any(|old| old.path == new.path && old.message == new.message));
        }
        Ok(found)
    }
}

/// Validates a configuration with the plugins in these directories.
fn validate(
    daemon: &Setup,
    loaded: &mut LoadedConfig,
    directories: &[PathBuf],
    ignored: &[PathBuf],
) -> Result<Vec<Diagnostic>> {
    let mut registry = daemon.registry(directories)?.for_trial(ignored);
    let mut problems = config::pin_and_validate(loaded, &mut registry);

    // The daemon would start without a pinned plugin, but it wouldn't work.
    for (name, topology) in &loaded.config.topologies {
        for (kind, export) in topology.components() {
            if let Err(error) = registry.find(kind, export)
                && error.cause == LookupErrorCause::NotInstalled
            {
                problems.push(loaded.error(&key_path("topologies", name.as_str()), error.message));
            }
        }
    }
    Ok(problems)
}

/// Makes the plugin processes run as the daemon's user instead of as root.
fn run_as(user: &str, loaded: &mut LoadedConfig) {
    for topology in loaded.config.topologies.values_mut() {
        let mut isolations = vec![&mut topology.opts.isolation];
        if let ConnectConfig::Connector(connector) = &mut topology.connect {
            isolations.push(&mut connector.isolation);
        }

        for isolation in isolations {
            let mut process = isolation.process();
            process.user = Some(user.to_owned());
            *isolation = IsolationConfig::Process(process);
        }
    }
}

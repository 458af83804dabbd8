//! The errors or warnings that the checks of a configuration find, before they have line numbers.

use std::collections::BTreeSet;

use cluster_sdk::config::ConfigError;

/// Collects errors or warnings by key.
#[derive(Debug, Default)]
pub(super) struct Problems(pub(super) Vec<ConfigError>);

impl Problems {
    pub(super) fn add(&mut self, path: impl Into<String>, message: impl Into<String>) {
        self.0.push(ConfigError::new(path, message));
    }

    pub(super) fn add_with_help(&mut self, path: impl Into<String>, message: impl Into<String>, help: &str) {
        self.0.push(ConfigError::new(path, message).with_help(help));
    }

    /// Adds problems whose keys are relative to `table`.
    pub(super) fn add_all(&mut self, table: &str, problems: impl IntoIterator<Item = ConfigError>) {
        self.0.extend(problems.into_iter().map(|problem| problem.within(table)));
    }

    /// Returns the first problem with each key. An unset environment variable causes follow-on errors about its value.
    pub(super) fn first_of_each_key(mut self) -> Vec<ConfigError> {
        let mut paths = BTreeSet::new();
        self.0.retain(|problem| paths.insert(problem.path.clone()));
        self.0
    }

    /// Runs a check whose keys are relative to `table`.
    pub(super) fn within(&mut self, table: &str, check: impl FnOnce(&mut Self)) {
        let mut found = Self::default();
        check(&mut found);
        self.add_all(table, found.0);
    }
}

//! Startup of `run --stdio`: checking the configuration, and detecting when the first connection attempts are done.

use std::{
    fmt,
    time::{Duration, Instant},
};

use cluster_core::{ConnectionState, Health, Snapshot, TopologyStatus};
use cluster_loader::{PluginRegistry, connectors::stdio::send};
use cluster_sdk::config::key_path;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tracing::warn;

use crate::config::{self, Diagnostic, DiagnosticOrigin, LoadedConfig};

/// How long to wait for replies to `gossip`'s first heartbeat. In a small cluster, they all arrive within this time.
const HEARTBEAT_ANSWERS: Duration = Duration::from_millis(100);

/// The path to an option, such as `["topologies", "shop", "config", "port"]`.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct OptionPath(Vec<String>);

/// The part of the first line that configures the daemon. `Debug` hides it, because it contains secrets.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::cli) struct Settings {
    /// The configuration, with the same keys as the config file.
    config: Value,
    /// Options to drop if they cause an error.
    #[serde(default)]
    optional: Vec<OptionPath>,
    /// Whether the parent process is an Erlang node.
    erlang: Option<bool>,
}

/// Detects when every topology has answered and every node has had its first connection attempt.
#[derive(Debug, Default)]
pub(super) struct FirstRound {
    /// When we started waiting for a strategy's heartbeats.
    listening_since: Option<Instant>,
}

/// Checks a configuration. If an option in `optional` causes an error, it is dropped with a warning.
pub(in crate::cli) fn load(
    settings: &Settings,
    registry: &mut PluginRegistry,
) -> Result<LoadedConfig, Vec<Diagnostic>> {
    let Settings { mut config, mut optional, erlang } = settings.clone();
    let mut ignored = Vec::new();
    // Parsing stops at the first error, so one pass is not enough.
    loop {
        let result = config::check_json(config.clone(), registry);
        let errors = mistakes(&result);
        let within = |path: String| errors.iter().find(|error| error.is_within(&path));
        // An error that involves two options carries only one of their paths.
        let is_direct = optional.iter().any(|option| within(option.text()).is_some());
        let count = optional.len();
        optional.retain(|option| {
            let Some(error) = within(if is_direct { option.text() } else { option.table_text() }) else {
                return true;
            };
            option.remove_from(&mut config);
            ignored.push((option.text(), without_file(error)));
            false
        });
        if optional.len() == count {
            let mut loaded = result?;
            loaded.config.is_parent_erlang = erlang;
            for (option, details) in ignored {
                warn!(%option, %details, "option is ignored");
            }
            return Ok(loaded);
        }
    }
}

/// Sends the `checked` message with a configuration's errors.
pub(in crate::cli) fn check(settings: &Settings, registry: &mut PluginRegistry) -> std::io::Result<()> {
    let errors: Vec<_> = mistakes(&load(settings, registry)).into_iter().map(without_file).collect();
    send(&json!({ "type": "checked", "errors": errors }))
}

/// Returns the errors in the parent process's options.
///
/// A daemon starts even if a third party's plugin rejects its options, so that it can restart after that plugin was
/// upgraded. But a parent process ships its plugins together with their options, so there, a mismatch is a mistake.
fn mistakes(result: &Result<LoadedConfig, Vec<Diagnostic>>) -> Vec<&Diagnostic> {
    match result {
        Ok(loaded) => {
            loaded.plugin_errors.iter().filter(|it| it.origin == DiagnosticOrigin::Config).collect()
        }
        Err(errors) => errors.iter().collect(),
    }
}

fn without_file(error: &Diagnostic) -> String {
    let line = error.to_string();
    line.strip_prefix(&format!("{}: ", error.file.display())).unwrap_or(&line).to_owned()
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").finish_non_exhaustive()
    }
}

impl OptionPath {
    fn text(&self) -> String {
        self.0.iter().fold(String::new(), |path, key| key_path(&path, key))
    }

    /// Returns the path of the table that contains the option.
    fn table_text(&self) -> String {
        Self(self.0.split_last().map_or_else(Vec::new, |(_, table)| table.to_vec())).text()
    }

    fn remove_from(&self, config: &mut Value) {
        if let Some((key, table)) = self.0.split_last()
            && let Some(Value::Object(table)) = table.iter().try_fold(config, |value, key| value.get_mut(key))
        {
            table.remove(key);
        }
    }
}

impl FirstRound {
    /// Returns whether the first round is over. A failure also ends it, so that a lone node doesn't have to wait.
    pub(super) fn is_over(&mut self, snapshot: &Snapshot, now: Instant) -> bool {
        let is_awaited = |status: &TopologyStatus| {
            !status.answered && matches!(status.health, Health::Starting | Health::Running)
        };
        // A heartbeat-based strategy takes seconds to be sure that there are no more nodes. With seeds, the topology
        // answers as soon as the learned members have.
        for status in snapshot.topologies.values().filter(|status| is_awaited(status)) {
            if status.heartbeat_timeout_ms.is_none()
                || status.seeds_answer.is_some()
                || now < *self.listening_since.get_or_insert(now) + HEARTBEAT_ANSWERS
            {
                return false;
            }
        }
        // Only the first attempt is shown as `connecting`.
        let mut reports = snapshot.members.values().flat_map(|member| member.topologies.iter());
        !reports.any(|report| report.connection == ConnectionState::Connecting)
    }
}

//! A strategy or connector, together with the code that runs it.

use std::fmt;

use cluster_core::Isolation;
use cluster_types::{
    ExportKind, Secret,
    plugin::{Export, PluginHandle},
};
use serde_json::{Map, Value};

use crate::identity::Identity;

/// A strategy or connector whose plugin has been found, and is ready to start.
#[derive(Clone)]
pub struct ResolvedPlugin {
    /// Whether it's a strategy or a connector.
    pub kind: ExportKind,
    /// Its name within the plugin.
    pub name: String,
    /// Its options, which may contain secrets.
    pub config: Value,
    /// The plugin that exports it.
    pub handle: PluginHandle,
    /// Which code runs, and where. The instance restarts when this changes.
    pub code: Identity,
    /// Whether `handle` is expected to work. If not, it keeps failing with the reason, and as a connector, it doesn't
    /// replace a usable one.
    pub is_usable: bool,
    /// How the plugin describes it. If asking fails, the error is left for the start to report.
    pub offer: Option<Export>,
    /// The plugin's display name, if known.
    pub source: Option<String>,
    /// The plugin's version, if known.
    pub version: Option<String>,
}

impl ResolvedPlugin {
    pub(crate) fn isolation(&self) -> Isolation {
        if self.handle.is_isolated() { Isolation::Process } else { Isolation::InProcess }
    }

    /// Whether this is the same strategy or connector with the same options, in whichever version.
    pub(crate) fn has_same_options(&self, other: &Self) -> bool {
        self.name == other.name && self.config == other.config
    }
}

/// Returns the cluster's secrets as a strategy's option.
pub fn secrets_config(secrets: &[Secret]) -> Value {
    secrets.iter().cloned().map(Secret::into_config).collect()
}

/// Adds the cluster's secret, or its list of secrets, to `authenticated_gossip`'s options, unless they name their own.
pub fn inherit_secret(strategy: &str, options: &mut Map<String, Value>, secret: &Value) {
    let has_own = ["secret", "cookie_file", "cookie_env"].iter().any(|key| options.contains_key(*key));
    if strategy == "authenticated_gossip" && !has_own {
        options.insert("secret".to_owned(), secret.clone());
    }
}

impl fmt::Debug for ResolvedPlugin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

//! Gives the cluster's secret to the strategies that say they need it, and to no others.

use std::{fmt, sync::Arc, thread};

use cluster_types::{
    ConfigError, ExportKind, LocalNode, Secret,
    plugin::{Export, HostCallbacks, InstanceArgs, InstanceHandle, Plugin, PluginError, PluginHandle},
};
use parking_lot::Mutex;
use serde_json::Value;

/// Why a cluster with a secret refuses a strategy that is unauthenticated.
pub const UNPROTECTED: &str =
    "the cluster secret does not protect this strategy, so any machine on the network could add nodes";

/// The option through which a strategy gets the secret.
pub(super) const SECRET_OPTION: &str = "secret";
/// The options with which users give a strategy a key of its own.
const KEY_OPTIONS: [&str; 3] = [SECRET_OPTION, "cookie_file", "cookie_env"];

/// Stands in for a plugin that broke down before it could say how a strategy authenticates.
///
/// The strategy might fall back on another key and split the cluster, or let anybody in. So each start fails until the
/// plugin has answered, and has the question repeated on another thread.
pub(super) struct AskFirst {
    plugin: PluginHandle,
    secret: Value,
    answer: Arc<Mutex<Answer>>,
}

#[derive(Clone)]
enum Answer {
    /// The last attempt failed, and the next start makes another.
    Failed(PluginError),
    /// An attempt is in flight, after this failure.
    Awaited(PluginError),
    /// The options to start with.
    Given(Value),
}

/// Returns the cluster's secrets as a strategy's option.
pub fn secrets_config(secrets: &[Secret]) -> Value {
    match secrets {
        [secret] => secret.clone().into_config(),
        _ => secrets.iter().cloned().map(Secret::into_config).collect(),
    }
}

/// Whether a strategy's options leave room for the cluster's secret.
fn accepts_secret(config: &Value) -> bool {
    config.as_object().is_some_and(|options| KEY_OPTIONS.iter().all(|key| !options.contains_key(*key)))
}

pub(super) fn has_secret_option(strategy: &Export) -> bool {
    strategy.schema.get("properties").is_some_and(|options| options.get(SECRET_OPTION).is_some())
}

/// Returns how a plugin describes a strategy or connector. It only fails if the plugin breaks down.
pub(super) fn find_export(
    plugin: &dyn Plugin,
    kind: ExportKind,
    name: &str,
) -> Result<Option<Export>, PluginError> {
    let exports = unless_declined(plugin.describe())?;
    Ok(exports.into_iter().find(|export| export.kind == kind && export.name == name))
}

/// Adds the secret to a strategy's options if it needs that. It only fails if the plugin breaks down.
pub(super) fn supply_secret(
    plugin: &dyn Plugin,
    strategy: &Export,
    config: &mut Value,
    secret: &Value,
    local: &LocalNode,
) -> Result<(), PluginError> {
    if !has_secret_option(strategy) || !accepts_secret(config) {
        return Ok(());
    }

    let properties = unless_declined(plugin.properties(&strategy.name, config, local))?;
    // The cookie is only a stand-in for a secret that the cluster doesn't have.
    let uses_cookie = properties.cookie_file.is_some() || properties.cookie_env.is_some();
    if (properties.needs_secret || uses_cookie)
        && let Some(options) = config.as_object_mut()
    {
        options.insert(SECRET_OPTION.to_owned(), secret.clone());
    }
    Ok(())
}

/// Takes any error other than a breakdown for an empty answer.
fn unless_declined<T: Default>(answer: Result<T, PluginError>) -> Result<T, PluginError> {
    answer.or_else(|error| if error.is_breakdown() { Err(error) } else { Ok(T::default()) })
}

impl AskFirst {
    pub(super) fn new(plugin: PluginHandle, secret: Value, error: PluginError) -> Self {
        Self { plugin, secret, answer: Arc::new(Mutex::new(Answer::Failed(error))) }
    }

    /// Asks on another thread, because the controller must never wait for a plugin.
    fn ask_again(&self, start: &InstanceArgs) -> Result<(), PluginError> {
        let plugin = Arc::clone(&self.plugin);
        let secret = self.secret.clone();
        let answer = Arc::clone(&self.answer);
        let start = start.clone();
        let ask = move || {
            let config = config_for(&*plugin, start, &secret);
            *answer.lock() = config.map_or_else(Answer::Failed, Answer::Given);
        };

        let spawned = thread::Builder::new().name("plugin-check".to_owned()).spawn(ask);
        spawned.map(drop).map_err(|error| PluginError::Exhausted(format!("cannot start a thread: {error}")))
    }
}

fn config_for(plugin: &dyn Plugin, mut start: InstanceArgs, secret: &Value) -> Result<Value, PluginError> {
    if let Some(strategy) = find_export(plugin, start.kind, &start.name)? {
        supply_secret(plugin, &strategy, &mut start.config, secret, &start.local)?;
    }
    if unless_declined(plugin.properties(&start.name, &start.config, &start.local))?.is_unauthenticated {
        return Err(PluginError::Config(vec![ConfigError::new("", UNPROTECTED)]));
    }
    Ok(start.config)
}

impl Plugin for AskFirst {
    fn is_isolated(&self) -> bool {
        self.plugin.is_isolated()
    }

    fn describe(&self) -> Result<Vec<Export>, PluginError> {
        self.plugin.describe()
    }

    fn validate(
        &self,
        kind: ExportKind,
        name: &str,
        config: &Value,
        local: &LocalNode,
    ) -> Result<Vec<ConfigError>, PluginError> {
        self.plugin.validate(kind, name, config, local)
    }

    fn start(
        &self,
        start: &InstanceArgs,
        host: Arc<dyn HostCallbacks>,
    ) -> Result<InstanceHandle, PluginError> {
        let mut answer = self.answer.lock();
        match answer.clone() {
            Answer::Failed(error) => {
                self.ask_again(start)?;
                *answer = Answer::Awaited(error.clone());
                Err(error)
            }
            Answer::Awaited(error) => Err(error),
            Answer::Given(config) => {
                let mut start = start.clone();
                start.config = config;
                self.plugin.start(&start, host)
            }
        }
    }
}

impl fmt::Debug for AskFirst {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AskFirst").field("plugin", &self.plugin).finish_non_exhaustive()
    }
}

//! Gives the cluster's secret to the strategies that say they need it, and to no others.

use cluster_types::{
    ExportKind, LocalNode, Secret,
    plugin::{Export, Plugin, PluginError},
};
use serde_json::Value;

/// Why a cluster with a secret refuses a strategy that is unauthenticated.
pub const UNPROTECTED: &str =
    "the cluster secret does not protect this strategy, so any machine on the network could add nodes";

/// The option through which a strategy gets the secret.
pub(super) const SECRET_OPTION: &str = "secret";
/// The options with which users give a strategy a key of its own.
const KEY_OPTIONS: [&str; 3] = [SECRET_OPTION, "cookie_file", "cookie_env"];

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

/// Takes any error other than a breakdown for an empty answer, since the ABI lets a plugin ignore a question.
pub(super) fn unless_declined<T: Default>(answer: Result<T, PluginError>) -> Result<T, PluginError> {
    answer.or_else(|error| if error.is_breakdown() { Err(error) } else { Ok(T::default()) })
}

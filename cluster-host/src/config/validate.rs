//! Has the plugins check their strategies' and connectors' options.

use cluster_core::{Reason, TopologyName};
use cluster_plugin::{
    CONNECTOR_DEFAULT, LoadError, LookupErrorCause, PluginRegistry, RejectedPlugin, connectors::stdio,
    open_plugin,
};
use cluster_sdk::{ConfigError, ExportKind, LocalNode, Secret, config::key_path, host::PluginError};

use super::{
    Config, ConnectorConfig, Diagnostic, IsolationConfig, LoadedConfig, PluginConfig, TopologyConfig,
    failure_detector::default_cookie, secrets, topology,
};

/// Loads the plugins that a configuration needs, and returns the errors they find in their options.
///
/// No strategy or connector is started. The configuration's `[plugins]` must already have been applied with
/// [`PluginRegistry::apply_config`].
///
/// # Examples
///
/// ```
/// use cluster_host::{Config, PluginRegistry, config::{ConfigErrors, validate}, connectors};
///
/// let text = "[topologies.office]\nstrategy = 'epmd'\nconfig = { hosts = ['a'] }\nconnect = { tcp = {} }\n";
/// let loaded = Config::parse("cluster.toml".as_ref(), text, &|_| None).map_err(ConfigErrors::from)?;
/// let registry = PluginRegistry::new().with_builtin(connectors::plugin())?.with_builtin(strategy_epmd::plugin())?;
/// let errors = validate(&loaded, &registry);
/// assert_eq!(errors.iter().map(|error| error.line).collect::<Vec<_>>(), [Some(3), Some(4)]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use]
pub fn validate(loaded: &LoadedConfig, registry: &PluginRegistry) -> Vec<Diagnostic> {
    if registry.config() != &loaded.config.plugins {
        return vec![
            loaded.error("plugins", "bug: [plugins] is not applied; call PluginRegistry::apply_config first"),
        ];
    }
    let local = loaded.config.local_node(0);
    let mut validator = Validator { loaded, registry, local: &local, errors: Vec::new() };
    for (name, topology) in &loaded.config.topologies {
        validator.topology(name, topology);
    }
    validator.errors.extend(secrets::errors(loaded));
    if let Some(detector) = &loaded.config.failure_detector
        && let Err(reason) = detector.secrets()
    {
        let is_common = !detector.secret.is_empty() && detector.secret == loaded.config.secret;
        let error =
            loaded.error(if is_common { "secret" } else { "failure_detector.secret" }, reason.message());
        validator.errors.push(error.with_help(reason.help().map(str::to_owned)));
    }
    validator.errors.extend(unsupported_disconnect(loaded));
    validator.errors
}

/// Returns an error if `disconnect_after` has no effect, or if a topology would connect Erlang nodes too early.
fn unsupported_disconnect(loaded: &LoadedConfig) -> Option<Diagnostic> {
    loaded.config.failure_detector.as_ref()?.disconnect_after?;
    let topologies = || loaded.config.topologies.values();
    let (message, help) = if topologies().any(|topology| topology.connect.name() == CONNECTOR_DEFAULT) {
        (
            "the connector \"erlang\" does not support it",
            "use the package for Elixir and Erlang, or remove this option",
        )
    } else if topologies().len() == 0 && stdio::is_enabled() {
        // Applications often have no topology in their tests, but other nodes can still connect to them.
        return None;
    } else if !topologies().any(|topology| topology.connect.name() == "stdio" && topology.is_watched()) {
        (
            "closes only connections of the package for Elixir and Erlang, but the failure detector watches none",
            "remove this option, or add a topology of the package without `failure_detector = false`",
        )
    } else {
        return None;
    };
    Some(loaded.error("failure_detector.disconnect_after", message).with_help(Some(help.to_owned())))
}

/// Returns the topologies whose nodes won't receive the result of `[node.check]`.
pub(super) fn unannounced(config: &Config, registry: &PluginRegistry) -> Vec<TopologyName> {
    // Next to a watched topology, an unwatched one lists something without daemons, such as a hosted database.
    let is_watched =
        config.failure_detector.is_some() && config.topologies.values().any(TopologyConfig::is_watched);
    if is_watched || config.node.as_ref().is_none_or(|node| node.check.is_none()) {
        return Vec::new();
    }
    let silent = config.topologies.iter().filter(|(_, it)| only_lists(it, registry));
    silent.map(|(name, _)| name.clone()).collect()
}

/// Whether a topology's strategy only lists nodes, and doesn't announce the local one. A plugin that can't be asked
/// has an error of its own.
fn only_lists(topology: &TopologyConfig, registry: &PluginRegistry) -> bool {
    let Some(Ok(exports)) = topology.open_strategy(registry).map(|plugin| plugin.describe()) else {
        return false;
    };
    !exports.iter().any(|export| export.name == topology.strategy_name() && export.announces_local_node)
}

/// Warns wherever a topology doesn't get the plugin that its operator may expect.
pub(super) fn plugin_warnings(loaded: &LoadedConfig, registry: &PluginRegistry) -> Vec<Diagnostic> {
    let mut warnings = Vec::new();
    let mut warn = |path: &str, message: String, help: Option<String>| {
        warnings.push(loaded.error(path, message).with_help(help).about_plugin().into_warning());
    };

    let mut may_stand_in = false;
    for (topology_name, topology) in &loaded.config.topologies {
        let path = topology::path(topology_name);
        for (kind, name) in topology.components() {
            match (registry.find(kind, name), registry.replaced(kind, name)) {
                (Ok(source), Some(replaced)) => {
                    let message = format!("{source} replaces the {kind} {name} of {replaced}");
                    warn(
                        &path,
                        message,
                        Some("to use the one that comes with cluster-host, remove that file".to_owned()),
                    );
                }
                (Ok(source), None) => {
                    let is_shipped = source.manifest().is_shipped && !loaded.config.plugins.is_empty();
                    may_stand_in |= kind == ExportKind::Strategy && (source.path().is_none() || is_shipped);
                }
                (Err(error), _) if error.cause == LookupErrorCause::NotInstalled => {
                    warn(&path, error.message, Some(error.help));
                }
                (Err(_), _) => {}
            }
        }
    }

    // One of our strategies may be standing in for a rejected file. Otherwise, needing such a file is an error.
    if may_stand_in {
        for rejected in registry.files().iter().filter_map(|file| file.result.as_ref().err()) {
            let RejectedPlugin { path, reason } = rejected;
            let message = format!("{}: {reason}, so it replaces no built-in strategy", path.display());
            warn("plugins", message, rejected.help());
        }
    }
    warnings
}

struct Validator<'a> {
    loaded: &'a LoadedConfig,
    registry: &'a PluginRegistry,
    local: &'a LocalNode,
    errors: Vec<Diagnostic>,
}

/// A strategy or connector to validate, along with its options' key paths.
struct PluginValidation<'a> {
    kind: ExportKind,
    name: &'a str,
    config: &'a PluginConfig,
    isolation: &'a IsolationConfig,
    isolation_path: String,
    name_path: String,
    config_path: String,
}

impl Validator<'_> {
    fn topology(&mut self, name: &TopologyName, topology: &TopologyConfig) {
        let path = topology::path(name);
        let strategy = PluginValidation {
            kind: ExportKind::Strategy,
            name: topology.strategy_name(),
            config: &topology.config,
            isolation: &topology.opts.isolation,
            isolation_path: key_path(&key_path(&path, "opts"), "isolation"),
            name_path: key_path(&path, "strategy"),
            config_path: key_path(&path, "config"),
        };
        match topology.check_recipient(self.registry) {
            _ if topology.strategy.is_none() => {}
            Ok(()) => self.component(&strategy),
            Err(reason) => self.unusable(&strategy, &reason),
        }
        if let Some(error) = topology.seed_list_error()
            && only_lists(topology, self.registry)
        {
            self.report(&path, vec![error]);
        }
        if let Some(connector) = topology.connect.connector() {
            let connect = key_path(&path, "connect");
            let options = key_path(&connect, &connector.name);
            self.component(&PluginValidation {
                kind: ExportKind::Connector,
                name: &connector.name,
                config: &connector.config,
                isolation: &connector.isolation,
                isolation_path: key_path(&options, "isolation"),
                config_path: options,
                name_path: connect,
            });
            if let Some(option) = different_cookie(topology, connector) {
                let message = "differs from the connector \"erlang\", but the strategy uses the same cookie";
                let help = "write the same option in both places, or set `secret` in `config`".to_owned();
                let error = self.loaded.error(&key_path(&key_path(&path, "config"), option), message);
                self.errors.push(error.with_help(Some(help)));
            }
        }
    }

    fn component(&mut self, component: &PluginValidation<'_>) {
        let PluginValidation { kind, name, isolation, .. } = component;
        let source = match self.registry.find(*kind, name) {
            Ok(source) => source,
            // This is only a warning, so that a pin may arrive before its plugin.
            Err(error) if error.cause == LookupErrorCause::NotInstalled => return,
            Err(error) => return self.unusable(component, &Reason::new(error.message).with_help(error.help)),
        };
        let environment = isolation.process().environment().validate();
        self.report(&key_path(&component.isolation_path, "process"), environment);
        let config = component.config.to_value();
        let plugin = match open_plugin(self.registry, source, isolation, &config) {
            Ok(plugin) => plugin,
            Err(error) => return self.unusable(component, &load_reason(error)),
        };
        match plugin.validate(*kind, name, &config, self.local) {
            Ok(errors) | Err(PluginError::Config(errors)) => self.report(&component.config_path, errors),
            Err(error) => self.unusable(component, &error.to_string().into()),
        }
    }

    fn report(&mut self, path: &str, errors: Vec<ConfigError>) {
        for error in errors.into_iter().map(|error| error.within(path)) {
            self.errors.push(self.loaded.error(&error.path, error.message).with_help(error.help));
        }
    }

    fn unusable(&mut self, component: &PluginValidation<'_>, reason: &Reason) {
        let error = self.loaded.error(&component.name_path, reason.message());
        self.errors.push(error.with_help(reason.help().map(str::to_owned)).about_plugin());
    }
}

/// If a strategy uses another Erlang cookie than the `erlang` connector, returns the option that names one of them.
fn different_cookie(topology: &TopologyConfig, connector: &ConnectorConfig) -> Option<&'static str> {
    let of_strategy = topology.cookie()?;
    let option = |key| connector.config.get(key)?.as_str();
    let named = option("cookie_file").map(Secret::file).or_else(|| option("cookie_env").map(Secret::env));
    let of_connector = named.unwrap_or_else(default_cookie);
    if connector.name != CONNECTOR_DEFAULT || of_strategy == of_connector {
        return None;
    }
    Some(if of_strategy.path().is_some() && of_connector.path().is_some() {
        "cookie_file"
    } else {
        "cookie_env"
    })
}

/// Returns why a plugin cannot be loaded, and how to fix it.
pub(crate) fn load_reason(error: LoadError) -> Reason {
    let LoadError::Rejected(rejected) = error else { return error.to_string().into() };
    let reason = Reason::new(format!("{}: {}", rejected.path.display(), rejected.reason));
    match rejected.help() {
        Some(help) => reason.with_help(help),
        None => reason,
    }
}

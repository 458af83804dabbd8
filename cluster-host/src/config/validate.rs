//! Has the plugins check their strategies' and connectors' options.

use cluster_core::Reason;
use cluster_loader::{CONNECTOR_DEFAULT, PluginRegistry, Source, connectors::stdio};
use cluster_sdk::{ConfigError, ExportKind, Secret, config::key_path};

use super::{
    Config, Diagnostic, LoadedConfig, PluginProblem, PluginRef, ServiceError, ServiceFate, Severity,
    TopologyConfig, diagnostic::shortened, failure_detector::default_cookie, plugin_ref::rejection_reason,
    problems::Problems, secrets, topology,
};

/// Loads the plugins that a configuration needs, and returns the problems with them and their options. The
/// topologies get what their strategies say about themselves.
///
/// No strategy or connector is started. The configuration's `[plugins]` must already have been applied with
/// [`PluginRegistry::apply_config`].
#[must_use]
pub(crate) fn validate(loaded: &mut LoadedConfig, registry: &PluginRegistry) -> Vec<Diagnostic> {
    if registry.config() != &loaded.config.plugins {
        return vec![
            loaded.error("plugins", "bug: [plugins] is not applied; call PluginRegistry::apply_config first"),
        ];
    }

    ask_finders(loaded, registry);
    let mut errors = ask_plugins(loaded, registry);
    for (name, topology) in &loaded.config.topologies {
        let path = topology::path(name);
        let mut problems = Problems::default();

        for wanted in topology.plugins() {
            check_environment(&wanted, &mut problems);
        }
        problems.0.extend(topology.seed_list_error());
        if let Some(key) = different_cookie(topology) {
            let message = "differs from the connector \"erlang\", but the strategy uses the same cookie";
            problems.add_with_help(
                key,
                message,
                "write the same option in both places, or set `secret` in `config`",
            );
        }
        errors.extend(problems.0.into_iter().map(|problem| loaded.locate(problem.within(&path))));
    }

    for (name, reason) in registry.stray_pins(&loaded.config.plugin_names()) {
        let error = loaded.plugin_error(&key_path("plugins", name), &reason);
        errors.push(Diagnostic { severity: Severity::Degraded, ..error });
    }

    let mut problems = Problems::default();
    secrets::validate(loaded, &mut problems);
    check_detector(&loaded.config, &mut problems);
    if let Err(error) = loaded.config.api.access().load() {
        problems.add(error.option, error.why);
    }
    errors.extend(problems.0.into_iter().map(|problem| loaded.locate(problem)));
    errors
}

/// Asks each topology's plugins, and returns their problems.
fn ask_plugins(loaded: &mut LoadedConfig, registry: &PluginRegistry) -> Vec<Diagnostic> {
    let surroundings = loaded.config.surroundings();
    let mut problems = Vec::new();
    for (name, topology) in &mut loaded.config.topologies {
        for (plugin, problem) in
            Vec::from_iter(topology.plugins().map(|it| it.resolve(registry, &surroundings)))
        {
            if plugin.kind == ExportKind::Strategy {
                topology.describe(&plugin);
            }
            problems.extend(problem.map(|problem| (topology::path(name), problem)));
        }
    }

    let mut diagnostics = Vec::new();
    for (path, PluginProblem { severity, origin, errors, files }) in problems {
        for mut file in files {
            file.key = format!("{path}.{}", file.key);
            loaded.files.push(file);
        }
        for error in errors {
            diagnostics.push(Diagnostic { severity, origin, ..loaded.locate(error.within(&path)) });
        }
    }
    diagnostics
}

/// Asks the services' strategies. A problem with one only concerns its own table, whose last list stands.
fn ask_finders(loaded: &mut LoadedConfig, registry: &PluginRegistry) {
    let surroundings = loaded.config.surroundings();
    let mut found = Vec::new();
    for (name, finder) in loaded.config.finders() {
        let (_, Some(problem)) = finder.plugin().resolve_finder(registry, &surroundings) else { continue };
        let mut errors = Vec::new();
        for error in problem.errors {
            let error = loaded.locate_in_service(name, loaded.service_files.get(name), error.within("node"));
            errors.push(Diagnostic { origin: problem.origin, ..error });
        }
        let of_service = |error| ServiceError { service: Some(name.clone()), error, fate: ServiceFate::Kept };
        found.extend(shortened(errors).into_iter().map(of_service));
    }
    loaded.service_errors.extend(found);
}

/// Adds the errors in a plugin process's `env`, with keys relative to the topology.
fn check_environment(wanted: &PluginRef<'_>, errors: &mut Problems) {
    let table = if wanted.kind == ExportKind::Strategy { "opts" } else { wanted.config_key.as_str() };
    let found = wanted.isolation.process().environment().validate();
    errors.add_all(&format!("{table}.isolation.process"), found);
}

/// Checks that the failure detector can read its secrets, and that `disconnect_after` can work.
fn check_detector(config: &Config, errors: &mut Problems) {
    let Some(detector) = &config.failure_detector else { return };
    if let Err(reason) = detector.secrets() {
        let is_common = !detector.secret.is_empty() && detector.secret == config.secret;
        let path = if is_common { "secret" } else { "failure_detector.secret" };
        if errors.0.iter().all(|known| known.path != path) {
            errors.add_with_help(path, reason.message(), reason.help().unwrap_or_default());
        }
    }

    // Applications often have no topology in their tests, but other nodes can still connect to them.
    if detector.disconnect_after.is_none() || (config.topologies.is_empty() && stdio::is_enabled()) {
        return;
    }
    let path = "failure_detector.disconnect_after";
    if config.topologies.values().any(|it| it.connect.name() == CONNECTOR_DEFAULT) {
        // The `erlang` connector would connect Erlang nodes again before that's safe.
        let help = "use the package for Elixir and Erlang, or remove this option";
        errors.add_with_help(path, "the connector \"erlang\" does not support it", help);
    } else if !config.topologies.values().any(|it| it.connect.name() == "stdio" && it.is_watched()) {
        errors.add_with_help(
            path,
            "closes only connections of the package for Elixir and Erlang, but the failure detector watches none",
            "remove this option, or add a topology of the package without `failure_detector = false`",
        );
    }

    for (name, topology) in &config.topologies {
        if let Some(connector) = topology.connect.connector()
            && connector.name == "stdio"
            && connector.config.get("keep_unreachable") != Some(&true.into())
        {
            errors.add_with_help(
                path,
                format!("topology {name} would disconnect an unreachable node without waiting for it"),
                "set `connect.stdio.keep_unreachable = true` in that topology",
            );
        }
    }
}

/// Warns wherever a topology doesn't get the plugin that its operator may expect, or its strategy doesn't pass on the
/// result of `[node.check]`. [`warnings`](super::warnings) sets the severity.
pub(super) fn plugin_warnings(loaded: &LoadedConfig, registry: &PluginRegistry) -> Vec<Diagnostic> {
    let mut warnings = Vec::new();
    for (topology_name, topology) in &loaded.config.topologies {
        let path = topology::path(topology_name);
        for PluginRef { kind, name, .. } in topology.plugins() {
            match (registry.find(kind, name), registry.replaced(kind, name)) {
                (Ok(Source::File(plugin)), _)
                    if plugin.is_pinned && !loaded.config.plugins.contains_key(name) =>
                {
                    let message = format!(
                        "the {kind} {name} is pinned under another name, so an unpinned plugin could supply it if {} \
                         were deleted",
                        plugin.path.display()
                    );
                    let help = format!("add [plugins.{name}] with the same `sha256`");
                    warnings.push(loaded.plugin_error(&path, &Reason::new(message).with_help(help)));
                }
                (Ok(Source::Builtin(_)), Some(file)) => {
                    let message = format!("the {kind} {name} is built in, so that of {file} isn't used");
                    let help = format!("if you meant that file, pin it in [plugins.{name}]");
                    warnings.push(loaded.plugin_error(&path, &Reason::new(message).with_help(help)));
                }
                (Ok(source), Some(replaced)) => {
                    let message = format!("{source} replaces the {kind} {name} of {replaced}");
                    let help = "if you meant the latter, remove the former, along with any pin for it";
                    warnings.push(loaded.plugin_error(&path, &Reason::new(message).with_help(help)));
                }
                _ => {}
            }
        }
    }

    // We can't see what a rejected file offers, so another plugin or version may be standing in for it.
    if loaded.config.used_plugins().any(|plugin| registry.find(plugin.kind, plugin.name).is_ok()) {
        for rejected in registry.files().iter().filter_map(|file| file.result.as_ref().err()) {
            let reason =
                rejection_reason(rejected).map_message(|message| format!("{message}, so it isn't used"));
            warnings.push(loaded.plugin_error("plugins", &reason));
        }
    }

    // Next to a watched topology, an unwatched one lists something without daemons, such as a hosted database.
    let Config { node, topologies, failure_detector, .. } = &loaded.config;
    let is_watched = failure_detector.is_some() && topologies.values().any(TopologyConfig::is_watched);
    if !is_watched && node.as_ref().is_some_and(|node| node.check.is_some()) {
        for (name, _) in topologies.iter().filter(|(_, topology)| topology.only_lists) {
            let message = format!(
                "the nodes of topology {name} do not receive the result, because its strategy only lists nodes"
            );
            let help = "add [failure_detector] on all nodes, and do not turn it off in the topology";
            warnings.push(loaded.locate(ConfigError::new("node.check", message).with_help(help)));
        }
    }
    warnings
}

/// If a strategy uses another Erlang cookie than the `erlang` connector, returns the key that names one of them.
fn different_cookie(topology: &TopologyConfig) -> Option<&'static str> {
    let connector = topology.connect.connector()?;
    let of_strategy = topology.cookie()?;
    let option = |key| connector.config.get(key)?.as_str();
    let file = option("cookie_file").map(|file| Secret::file(connector.config.path(file)));
    let named = file.or_else(|| option("cookie_env").map(Secret::env));
    let of_connector = named.map_or_else(default_cookie, Secret::exact);
    if connector.name != CONNECTOR_DEFAULT || of_strategy == of_connector {
        return None;
    }
    Some(if of_strategy.path().is_some() && of_connector.path().is_some() {
        "config.cookie_file"
    } else {
        "config.cookie_env"
    })
}

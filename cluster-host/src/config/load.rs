//! Loads a configuration. The general settings, each topology and each hook are parsed separately.
//! Parsing a part stops at its first error, but that doesn't hide the errors of the other parts.

use std::{
    collections::BTreeMap,
    mem,
    path::{self, Path},
};

use cluster_core::TopologyName;
use cluster_loader::PluginRegistry;
use cluster_sdk::config::{ConfigError, key_path};
use libcluster_engine::limits::SECRETS_MAX;
use schemars::{JsonSchema, schema_for};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::{
    Config, ConfigErrors, Diagnostic, DiagnosticOrigin, HookConfig, LoadedConfig, PluginsConfig, Severity,
    TopologyConfig,
    address::AddressHints,
    consul,
    diagnostic::{contains, shortened},
    document::Document,
    file_rules::FileRules,
    hooks,
    problems::Problems,
    services::{self, NothingRuns, Running, ServiceFiles, Tables},
    settings::WrittenSecret,
    short_form::{self, Expansion},
    text::read,
    topology, validate,
};

/// Parses the parts of a configuration, and collects their errors.
#[derive(Debug, Default)]
struct ConfigParser {
    errors: Problems,
    /// Whether the file has the default topology's seeds at its top level, so that is where their errors belong.
    has_short_seeds: bool,
    hints: AddressHints,
    expansion: Expansion,
}

impl Config {
    /// Loads a config file. `env` looks up environment variables.
    ///
    /// # Errors
    /// Returns the errors in the file, sorted by line.
    pub(crate) fn load(
        path: &Path,
        env: &dyn Fn(&str) -> Option<String>,
    ) -> Result<LoadedConfig, ConfigErrors> {
        load_file(path, &NothingRuns, env, None).map_err(ConfigErrors)
    }

    /// Parses a config file's text. `path` names the file in errors, and relative paths are resolved against its
    /// directory.
    ///
    /// # Errors
    /// Returns the errors in the text, sorted by line.
    #[cfg(any(test, fuzzing))]
    pub(crate) fn parse(
        path: &Path,
        text: &str,
        env: &dyn Fn(&str) -> Option<String>,
    ) -> Result<LoadedConfig, ConfigErrors> {
        let document = parse_document(path, text, env).map_err(ConfigErrors)?;
        load(path, document, Some(ServiceFiles::Installed(&NothingRuns)), env, None).map_err(ConfigErrors)
    }
}

/// Loads a file and its services. A service that has errors keeps the options that it is `running` with, if there are any.
///
/// With a registry, this also checks the plugins' options, after applying the file's `[plugins]` to it. If those have
/// errors, no plugin is loaded.
pub(crate) fn load_file(
    path: &Path,
    running: &dyn Running,
    env: &dyn Fn(&str) -> Option<String>,
    registry: Option<&mut PluginRegistry>,
) -> Result<LoadedConfig, Vec<Diagnostic>> {
    load(path, read_document(path, env)?, Some(ServiceFiles::Installed(running)), env, registry)
}

/// Loads one service's `file` as the only one of a configuration at `path`, which isn't read. That one may not exist yet,
/// or need the daemon's environment.
pub(crate) fn load_service_file(
    file: &Path,
    path: &Path,
    env: &dyn Fn(&str) -> Option<String>,
    registry: &mut PluginRegistry,
) -> Result<LoadedConfig, Vec<Diagnostic>> {
    const SURROUNDINGS: &str = "cluster = 'any'\nsecret = 'no daemon uses this secret'\nseeds = ['127.0.0.1']\nstate.enabled = false";
    load(path, parse_document(path, SURROUNDINGS, env)?, Some(ServiceFiles::Only(file)), env, Some(registry))
}

/// Reads only a file's `[plugins]`. Errors elsewhere are ignored, because a command often lacks the daemon's environment.
pub(crate) fn load_pins(
    path: &Path,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<PluginsConfig, Vec<Diagnostic>> {
    let mut document = read_document(path, env)?;
    document.errors.0.retain(|error| contains("plugins", &error.path));
    if let Value::Object(tables) = &mut document.value {
        tables.retain(|key, _| key == "plugins");
    }
    Ok(load(path, document, None, env, None)?.config.plugins)
}

/// Checks a JSON configuration, as [`load_file`] does for a file. Variables aren't expanded.
pub(crate) fn check_json(
    value: Value,
    registry: &mut PluginRegistry,
) -> Result<LoadedConfig, Vec<Diagnostic>> {
    let document = Document { value, ..Document::default() };
    load("configuration".as_ref(), document, None, &|_| None, Some(registry))
}

/// Applies a configuration's `[plugins]` to the registry, and checks the plugins' options.
pub(crate) fn pin_and_validate(loaded: &mut LoadedConfig, registry: &mut PluginRegistry) -> Vec<Diagnostic> {
    if let Some(reason) = registry.static_link_error(&loaded.config.plugins) {
        return vec![loaded.plugin_error("plugins", &reason)];
    }
    registry.apply_config(&loaded.config.plugins);

    let (warnings, errors): (Vec<_>, Vec<_>) = shortened(validate(loaded, registry))
        .into_iter()
        .partition(|found| found.severity == Severity::Warning);
    loaded.plugin_warnings = [warnings, validate::plugin_warnings(loaded, registry)].concat();
    errors
}

fn read_document(path: &Path, env: &dyn Fn(&str) -> Option<String>) -> Result<Document, Vec<Diagnostic>> {
    let text = read(path).map_err(|message| vec![Diagnostic::about_file(path, None, message)])?;
    parse_document(path, &text, env)
}

fn parse_document(
    path: &Path,
    text: &str,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<Document, Vec<Diagnostic>> {
    Document::parse(text, env)
        .map_err(|(line, message)| vec![Diagnostic::about_file(path, Some(line), message)])
}

/// Creates the typed configuration. It only has services if the caller says where their files are. Given a registry, this
/// also has the plugins check their options.
fn load(
    path: &Path,
    mut document: Document,
    service_files: Option<ServiceFiles<'_>>,
    env: &dyn Fn(&str) -> Option<String>,
    registry: Option<&mut PluginRegistry>,
) -> Result<LoadedConfig, Vec<Diagnostic>> {
    let services = service_files.map(|files| (files, Tables::take(&mut document)));
    let Document { mut value, spans, mut errors, .. } = document;
    // JSON from a parent process has no lines, and follows libcluster's rules.
    let directory = path.parent().filter(|_| !spans.is_empty());
    let mut files = Vec::new();
    if let Some(directory) = directory {
        let rules = FileRules::apply(directory, true, schema_for!(Config).as_value(), &mut value);
        errors.0.extend(rules.errors.0);
        files = rules.files;
    }

    let hints = AddressHints::new(&value, path, env);
    let mut parser = ConfigParser { errors, hints, ..ConfigParser::default() };
    let config = parser.config(value);
    let is_parsed = config.is_some();
    let mut loaded = LoadedConfig::new(config.unwrap_or_default(), path, spans);
    loaded.files = files;
    if let Some(directory) = directory.and_then(|it| path::absolute(Path::new(".").join(it)).ok()) {
        loaded.config.topologies.values_mut().for_each(|topology| topology.set_directory(&directory));
    }

    let mut errors = Vec::new();
    for error in parser.distinct_errors() {
        let is_temporary = parser.expansion.lacks_address && error.path == "node.interface";
        let mut located = loaded.locate(error);
        if is_temporary {
            located.origin = DiagnosticOrigin::Network;
        }
        errors.push(located);
    }
    let mut errors = shortened(errors);
    loaded.derived_address = parser.expansion.derived;
    // The services depend on the general settings, so errors there would be reported again for each of them.
    if let Some((files, tables)) = services.filter(|_| errors.is_empty()) {
        services::load(&mut loaded, tables, files, &parser.hints, env);
    }

    // Without the general settings we don't know which plugins are pinned, so we must not load any.
    if is_parsed && let Some(registry) = registry {
        errors.extend(pin_and_validate(&mut loaded, registry));
    }

    errors.sort_by_key(|error| error.line);
    if errors.iter().any(|error| error.severity == Severity::Error) {
        return Err(errors);
    }
    loaded.plugin_errors = errors;
    Ok(loaded)
}

impl ConfigParser {
    /// Parses a configuration, leaving out the topologies that have errors. Returns `None` if the general settings
    /// can't be parsed.
    fn config(&mut self, mut value: Value) -> Option<Config> {
        if value.get("on_event").is_some_and(Value::is_object) {
            self.errors.add("on_event", "expected a list; write [[on_event]]");
        }
        self.has_short_seeds = short_form::expand_seeds(&mut value, &mut self.errors);
        self.expand_node(&mut value);

        let has_cluster = value.get("cluster").is_some();
        let secret = value.get("secret").cloned();
        let tables = take_topologies(&mut value);
        let hook_tables = value.get_mut("on_event").and_then(Value::as_array_mut).map(mem::take);

        let config = self.part::<Config>("", value);
        let hooks = self.hooks(hook_tables.unwrap_or_default());
        let topologies = tables.as_ref().map(|tables| self.topologies(tables)).unwrap_or_default();

        // An invalid `secret` is reported separately, and so are the other general settings.
        let has_detector = secret.is_some() || config.as_ref().is_none_or(|it| it.failure_detector.is_some());
        for (name, topology) in &topologies {
            self.errors.within(&topology::path(name), |errors| topology.validate(has_detector, errors));
        }

        let mut config = config?;
        config.on_event = hooks;

        if secret.is_some() {
            self.enable_detector(&mut config);
        }
        config.written_secret = WrittenSecret(secret);
        config.validate_attributes(&mut self.errors);
        if self.is_valid("attributes") {
            config.share_attributes();
        }
        self.check_settings(&config);
        if let Some(tables) = &tables {
            config.ready.validate(tables, &mut self.errors);
        }

        if !has_cluster && topologies.values().any(|it| it.seeds.are_used()) {
            let help = "write a name such as cluster = \"production\" at the top of the file, and another one in each \
                        environment, so that a wrong seed can't merge them; in Elixir, set `cluster: \"production\"`";
            self.errors.add_with_help("cluster", "is required with seeds", help);
        }

        // These decide which plugins are loaded and what they are told. If one is invalid, plugin errors would mislead.
        if ["cluster", "secret", "node", "plugins"].iter().all(|path| self.is_valid(path)) {
            config.topologies = topologies;
        }
        Some(config)
    }

    /// Reports the errors in the general settings that their types don't rule out.
    fn check_settings(&mut self, config: &Config) {
        config.api.validate(&mut self.errors);
        if let Some(dns) = &config.dns {
            dns.validate(&mut self.errors);
        }
        // Roles need the failure detector, which an invalid `secret` doesn't enable.
        if self.is_valid("secret") {
            config.validate_node(&mut self.errors);
        }
        if let Some(detector) = &config.failure_detector {
            detector.validate(&mut self.errors);
        }
    }

    /// Adds the keys that follow from `service` and `port`, or from there being no node.
    fn expand_node(&mut self, value: &mut Value) {
        if let Some(Value::Object(node)) = value.get_mut("node") {
            self.expansion = short_form::expand(node, None, &self.hints);
            self.errors.add_all("node", mem::take(&mut self.expansion.errors.0));
        }
        short_form::expand_connect(value);
    }

    /// Enables the failure detector, with `secret` as its default secret.
    fn enable_detector(&mut self, config: &mut Config) {
        if !(1..=SECRETS_MAX).contains(&config.secret.len()) {
            self.errors.add("secret", format!("must have 1 to {SECRETS_MAX} entries"));
        }
        if !self.is_valid("secret") {
            return;
        }
        let detector = config.failure_detector.get_or_insert_default();
        if detector.secret.is_empty() {
            detector.secret.clone_from(&config.secret);
        }
    }

    fn topologies(&mut self, tables: &Map<String, Value>) -> BTreeMap<TopologyName, TopologyConfig> {
        let mut topologies = BTreeMap::new();
        for (name, table) in tables {
            let path = key_path("topologies", name);
            let topology = self.part(&path, table.clone());
            match (TopologyName::try_new(name), topology) {
                (Ok(name), Some(topology)) if self.is_valid(&path) => drop(topologies.insert(name, topology)),
                (Ok(_), _) => {}
                (Err(error), _) => self.errors.add(path, error.to_string()),
            }
        }
        topologies
    }

    fn hooks(&mut self, tables: Vec<Value>) -> Vec<HookConfig> {
        hooks::validate_list(&tables, &mut self.errors);
        let mut hooks = Vec::new();
        for (index, table) in tables.into_iter().enumerate() {
            let path = format!("on_event[{index}]");
            let Some(hook) = self.part::<HookConfig>(&path, table) else { continue };
            self.errors.within(&path, |errors| hook.validate(errors));
            hooks.push(hook);
        }
        hooks
    }

    /// Parses one part, or returns `None` if it has an error.
    fn part<T: DeserializeOwned + JsonSchema>(&mut self, path: &str, value: Value) -> Option<T> {
        cluster_sdk::config::parse(value).map_err(|errors| self.errors.add_all(path, errors)).ok()
    }

    fn is_valid(&self, path: &str) -> bool {
        !self.errors.0.iter().any(|error| contains(path, &error.path))
    }

    /// Returns the errors, each at the key that the file has.
    fn distinct_errors(&self) -> Vec<ConfigError> {
        let mut errors = Problems(self.errors.0.clone());
        consul::name_counterparts(&mut errors);
        for error in &mut errors.0 {
            if self.has_short_seeds && contains("topologies.default.seeds", &error.path) {
                error.path = error.path.replacen("topologies.default.", "", 1);
            }
        }
        errors.first_of_each_key()
    }
}

/// Takes the topologies' tables out. A value of another type stays, and the type error is reported with the rest.
fn take_topologies(config: &mut Value) -> Option<Map<String, Value>> {
    config.get_mut("topologies")?.as_object_mut().map(mem::take)
}

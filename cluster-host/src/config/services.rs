//! `[services.NAME]`: several services in one file.
//!
//! Each service is still a node with its own daemon. That daemon sees the file as if its table were `[node]`, and as if
//! the other tables weren't there. So an error in one table doesn't concern the other services.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use cluster_client::Instance;
use cluster_detector::PORTS;
use cluster_loader::PluginRegistry;
use cluster_sdk::config::{ConfigError, key_path};
use serde_json::Value;

use super::{
    Config, Diagnostic, LoadedConfig,
    diagnostic::contains,
    document::Document,
    load::{load_service, read},
    settings::SYSTEM_DIRECTORY,
    warnings,
};
use crate::platform;

/// The tables that only the unnamed daemon uses.
const UNNAMED_ONLY: [&str; 4] = ["node", "api", "dns", "on_event"];
/// The options whose value can only be right for one daemon.
const UNSHARED: [(&str, &str); 2] = [("failure_detector", "advertise"), ("state", "directory")];

/// Returns the file of a systemd service: its own if it has one, and otherwise the shared one.
pub(crate) fn system_file(instance: Option<&Instance>) -> PathBuf {
    let directory = Path::new(SYSTEM_DIRECTORY);
    let own = instance.map(|name| directory.join(format!("{name}.toml")));
    own.filter(|file| file.exists()).unwrap_or_else(|| directory.join("cluster.toml"))
}

/// Returns the names of a file's `[services]`, after `None` if it has a `[node]`.
///
/// # Errors
/// Returns why the file can't be read or parsed.
pub(crate) fn file_nodes(path: &Path) -> Result<Vec<Option<String>>, String> {
    let Document { value, .. } = Document::parse(&read(path)?, &|_| None).map_err(|(_, message)| message)?;
    let tables = value.get("services").and_then(Value::as_object).into_iter().flatten();
    let names = tables.map(|(name, _)| Some(name.clone()));
    Ok(value.get("node").map(|_| None).into_iter().chain(names).collect())
}

fn service_names(path: &Path) -> Vec<String> {
    file_nodes(path).into_iter().flatten().flatten().collect()
}

/// Returns the table that an instance runs. In a file without any, it runs `[node]`.
pub(crate) fn service_of(instance: Option<&Instance>, path: &Path) -> Option<String> {
    instance.filter(|_| !service_names(path).is_empty()).map(ToString::to_string)
}

/// Returns the instance whose own [`system_file`] this is.
pub(crate) fn instance_of(path: &Path) -> Option<String> {
    let name = path.strip_prefix(SYSTEM_DIRECTORY).ok()?.to_str()?.strip_suffix(".toml")?;
    (path != system_file(None)).then(|| name.to_owned())
}

/// Checks a file as each of its daemons would. Returns the unnamed daemon's configuration, and everyone's warnings.
pub(crate) fn check_all(
    path: &Path,
    registry: &mut PluginRegistry,
) -> Result<(Config, Vec<Diagnostic>), Vec<Diagnostic>> {
    let (mut configs, mut errors, mut all_warnings) = (Vec::<Config>::new(), Vec::new(), Vec::new());
    let names = service_names(path);

    for service in [None].into_iter().chain(names.iter().map(|name| Some(name.as_str()))) {
        match load_service(path, service, &platform::variable, Some(registry)) {
            Ok(loaded) => {
                errors.extend(conflict(&loaded, &configs));
                errors.extend_from_slice(&loaded.plugin_errors);
                all_warnings.extend(warnings(&loaded));
                configs.push(loaded.config);
            }
            Err(found) => errors.extend(found),
        }
    }

    match configs.into_iter().next() {
        Some(unnamed) if errors.is_empty() => Ok((unnamed, without_repeats(all_warnings))),
        _ => Err(without_repeats(errors)),
    }
}

/// Returns why a daemon can't run next to the `earlier` ones in its file.
fn conflict(loaded: &LoadedConfig, earlier: &[Config]) -> Option<Diagnostic> {
    let node = loaded.config.node.as_ref()?;
    if earlier.len() >= PORTS.into() {
        return Some(loaded.error("node", format!("a machine can run at most {PORTS} daemons")));
    }

    let mut others = earlier.iter().filter_map(|config| config.node.as_ref());
    let other =
        others.find(|it| it.name == node.name || (node.port.is_some() && it.addresses == node.addresses))?;
    let error = ConfigError::new("node", format!("has the same name or port as {}", other.name));
    Some(loaded.locate(error.with_help("give each service its own")))
}

/// The daemons share most of the file, so they find the same problems there.
fn without_repeats(mut all: Vec<Diagnostic>) -> Vec<Diagnostic> {
    let mut lines = BTreeSet::new();
    all.retain(|diagnostic| lines.insert(diagnostic.to_string()));
    all
}

impl Document {
    /// Reduces the document to what the daemon of `service` uses, or else to what the unnamed daemon does.
    ///
    /// # Errors
    /// Returns an error if the service has no table.
    pub(super) fn select(&mut self, service: Option<&str>) -> Result<(), String> {
        let Value::Object(top) = &mut self.value else { return Ok(()) };
        let tables = top.get_mut("services").and_then(Value::as_object_mut);
        let mut tables = tables.map(std::mem::take).unwrap_or_default();
        self.services = tables.keys().cloned().collect();

        let Some(name) = service else {
            self.errors.0.retain(|error| !contains("services", &error.path));
            return Ok(());
        };
        if top.get("node").is_some_and(|node| node["service"] == name) {
            return Err(format!("{name} is the service in [node], which the daemon without --instance runs"));
        }
        let mut node = tables.remove(name).ok_or_else(|| {
            format!("there is no table [services.{name}]; add it, or stop and disable cluster-host@{name}")
        })?;

        let table = key_path("services", name);
        let is_foreign = |path: &str| {
            UNNAMED_ONLY.iter().any(|key| contains(key, path))
                || (contains("services", path) && !contains(&table, path))
        };
        self.errors.0.retain(|error| !is_foreign(&error.path));
        for error in self.errors.0.iter_mut().filter(|error| contains(&table, &error.path)) {
            error.path = error.path.replacen(&table, "node", 1);
        }

        if let Value::Object(keys) = &mut node {
            let written = keys.insert("service".to_owned(), name.into());
            if written.is_some_and(|it| it != name) {
                self.errors.add_with_help("node.service", "differs from the table's name", "remove it");
            }
        }
        for (outer, key) in UNSHARED {
            if top.get(outer).is_some_and(|table| table.get(key).is_some()) {
                let help = "remove it, or give each service a file of its own";
                self.errors.add_with_help(
                    key_path(outer, key),
                    "can't be shared by the daemons of [services]",
                    help,
                );
            }
        }

        top.retain(|key, _| !UNNAMED_ONLY.contains(&key.as_str()));
        top.insert("node".to_owned(), node);
        self.service = Some(name.to_owned());
        Ok(())
    }
}

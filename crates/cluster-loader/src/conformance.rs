//! The conformance test, which checks a plugin file against the rules in `docs/internals/abi.md`.
//!
//! The plugin runs in this process, so that a second start runs into whatever the first one left behind. A
//! faulty plugin can crash or hang the process, and the test lowers its resource limits, so give the
//! test a process of its own.

mod trial;

use std::{path::Path, sync::Arc, time::Duration};

use cluster_sdk::{
    Check, ConfigError, ExportKind, LocalNode,
    host::{Export, InstanceArgs, LoadedPlugin, PluginError},
};
use serde_json::{Value, json};

use self::trial::{FailedCheck, Trial};
use crate::{
    Plugin as _,
    inspect::{self, ExportId, InspectedPlugin, RejectReason},
    isolation::ProcessConfig,
    loader,
    source::Source,
    subprocess::{Launcher, Limits},
};

/// The longest gap between two [`Progress`] items, unless the plugin blocks in a call.
pub const CONFORMANCE_STEP_MAX: Duration = Duration::from_secs(20);

/// A progress update from [`test_conformance`].
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
pub enum Progress {
    /// The check with this name is starting.
    Begun(String),
    /// That check has finished.
    Ended(Check),
}

/// Runs the checks, and reports their progress.
struct Runner<'a>(&'a mut dyn FnMut(Progress));

/// Tests every strategy and connector in a plugin file, or only those called `name`.
///
/// Each one is given `config`. No node is announced or connected. `program` is what plugin processes execute.
pub fn test_conformance(
    program: &Path,
    path: &Path,
    name: Option<&str>,
    config: &Value,
    progress: &mut dyn FnMut(Progress),
) {
    let mut runner = Runner(progress);
    let Some((plugin, inspected)) = runner.check("file", || load(program, path)) else { return };
    let Some(exports) = runner.check("description", || describe(plugin, &inspected, name)) else { return };

    for export in exports {
        let mut start = InstanceArgs::new(export.kind, &export.name, config.clone(), "test");
        start.local = LocalNode::default().with_cluster("plugins-test".to_owned()).with_present(false);
        start.local.name = "plugins-test@127.0.0.1".parse().ok();
        runner.check_export(plugin, &export, &start);
    }
}

impl Runner<'_> {
    /// Tests one strategy or connector. Stops early if a check fails that the later ones depend on.
    fn check_export(&mut self, plugin: LoadedPlugin, export: &Export, start: &InstanceArgs) -> Option<()> {
        let name = |check: &str| format!("{}: {check}", export.name);
        self.check(&name("bad options"), || bad_options(plugin, export, start));
        self.check(&name("options"), || options(plugin, start))?;

        let trial = self.check(&name("start"), || Trial::start(plugin, start))?;
        self.check(&name("keep-alives"), || trial.count_keep_alives());
        if let Some(problem) = trial.lasting_problem() {
            let text = format!("it never worked, so the test shows little: {problem}");
            let help =
                "pass --config with a source that works; a registry must be able to list an empty store";
            self.0(Progress::Ended(Check::warn(&name("health"), text, help)));
        }

        self.check(&name("stop"), || trial.stop())?;
        self.check(&name("second start"), || {
            let (trial, text) = Trial::start(plugin, start)?;
            trial.stop().map(|_| ((), text))
        })
    }

    /// Runs one check, and reports its progress. If it passes, returns the value that it produced for the
    /// later checks. The text next to that value is shown to the user.
    fn check<T>(
        &mut self,
        name: &str,
        check: impl FnOnce() -> Result<(T, String), FailedCheck>,
    ) -> Option<T> {
        self.0(Progress::Begun(name.to_owned()));
        let (value, check) = match check() {
            Ok((value, text)) => (Some(value), Check::pass(name, text)),
            Err((text, help)) => (None, Check::fail(name, text, help)),
        };
        self.0(Progress::Ended(check));
        value
    }
}

/// Loads a copy of the file, trying it in a plugin process first, as the daemon would.
fn load(program: &Path, path: &Path) -> Result<((LoadedPlugin, InspectedPlugin), String), FailedCheck> {
    let failure = |error: &dyn std::fmt::Display| (error.to_string(), "the daemon would reject this file");
    if loader::is_static_program() {
        return Err(failure(&RejectReason::StaticProgram.at(path)));
    }

    let (copy, inspected) = inspect::open_sealed_copy(path).map_err(|reason| failure(&reason.at(path)))?;
    let process = ProcessConfig::default();
    let limits = Limits::of(&process);
    let launcher = Launcher::new(program, Source::File(&inspected), process, Arc::default());
    // Any other problem with the description is left for the next check to explain.
    if let Err(PluginError::Unknown(error)) = launcher.map_err(|error| failure(&error))?.describe() {
        return Err(failure(&error));
    }

    // Apply a plugin process's limits to this one, so that a plugin that passes also works when it's isolated.
    limits.apply().map_err(|error| failure(&error))?;
    let plugin = loader::load_open_file(Arc::new(copy), &inspected).map_err(|error| failure(&error))?;
    let manifest = &inspected.manifest;
    let text = format!("{} {}, with ABI {}", manifest.name, manifest.version, manifest.abi());
    Ok(((plugin, inspected), text))
}

/// Checks that the plugin's description matches its handshake, and returns the exports to test.
fn describe(
    plugin: LoadedPlugin,
    inspected: &InspectedPlugin,
    name: Option<&str>,
) -> Result<(Vec<Export>, String), FailedCheck> {
    let help = "let `describe` write a JSON list with kind, name and schema of each export in the handshake";
    let mut exports = plugin.describe().map_err(|error| (error.to_string(), help))?;

    let described: Vec<_> =
        exports.iter().map(|it| ExportId { kind: it.kind, name: it.name.clone() }).collect();
    let declared = &inspected.manifest.exports;
    if let Some(export) = declared.iter().find(|export| !described.contains(export)) {
        return Err((format!("the {export} is not described"), help));
    }
    if let Some(export) = described.iter().find(|export| !declared.contains(export)) {
        return Err((format!("the {export} is not in the handshake"), help));
    }
    if let Some(export) = exports.iter().find(|export| !export.schema.is_object()) {
        return Err((format!("the {} {} has no schema", export.kind, export.name), help));
    }

    let text = described.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    exports.retain(|export| name.is_none_or(|name| export.name == name));
    if exports.is_empty() {
        return Err((format!("the plugin has only: {text}"), "pass one of these names, or none"));
    }
    Ok((exports, text))
}

/// Checks that `validate` and `start` reject configs that contradict the export's schema.
fn bad_options(
    plugin: LoadedPlugin,
    export: &Export,
    start: &InstanceArgs,
) -> Result<((), String), FailedCheck> {
    let has_required =
        export.schema.get("required").and_then(Value::as_array).is_some_and(|it| !it.is_empty());
    let mut configs = vec![("a number as the config".to_owned(), json!(42))];
    configs.extend(has_required.then(|| ("a config without its required options".to_owned(), json!({}))));

    // A nested list is the wrong type for any scalar option.
    for (key, schema) in export.schema.get("properties").and_then(Value::as_object).into_iter().flatten() {
        let kind = schema.get("type").and_then(Value::as_str);
        if let (Some("string" | "integer" | "number" | "boolean"), Value::Object(mut config)) =
            (kind, start.config.clone())
        {
            config.insert(key.clone(), json!([[]]));
            configs.push((format!("a list as the option `{key}`"), config.into()));
        }
    }

    for (what, config) in &configs {
        match plugin.validate(export.kind, &export.name, config, &start.local) {
            Ok(errors) | Err(PluginError::Config(errors)) if !errors.is_empty() => {}
            Ok(_) => {
                return Err((format!("`validate` accepts {what}"), "write an error for each wrong option"));
            }
            Err(error) => {
                return Err((
                    format!("`validate` fails for {what}: {error}"),
                    "write a list of errors instead",
                ));
            }
        }
    }

    let mut bad = start.clone();
    bad.config = json!(42);
    Trial::refuse(plugin, &bad)?;
    Ok(((), format!("it rejects {} invalid configs", configs.len())))
}

/// Checks that the plugin accepts the user's config.
fn options(plugin: LoadedPlugin, start: &InstanceArgs) -> Result<((), String), FailedCheck> {
    let help = match start.kind {
        ExportKind::Strategy => "pass the name of the strategy, and valid options with --config",
        ExportKind::Connector => "pass the name of the connector, and valid options with --config",
    };
    let errors = plugin.validate(start.kind, &start.name, &start.config, &start.local);
    match errors.map_err(|error| (error.to_string(), help))?.as_slice() {
        [] => Ok(((), "the given config is valid".to_owned())),
        errors => Err((errors.iter().map(ConfigError::to_string).collect::<Vec<_>>().join("; "), help)),
    }
}

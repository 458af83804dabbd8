//! Decides which process a plugin runs in.

use std::sync::Arc;

use cluster_sdk::{
    ConfigError, ExportKind, LocalNode,
    host::{Export, HostCallbacks, InstanceArgs, PluginError, Strategies},
};
use cluster_types::Reason;
use serde_json::Value;

use crate::{
    InstanceHandle, Plugin, PluginHandle, error::LoadError, isolation::IsolationConfig,
    registry::PluginRegistry, source::Source,
};

/// Stands in for a plugin that can't be loaded. Each start fails with the reason, so only the topologies that use
/// it are degraded, and they keep their members.
#[derive(Debug)]
pub struct MissingPlugin(pub String);

impl Plugin for MissingPlugin {
    fn describe(&self) -> Result<Vec<Export>, PluginError> {
        Ok(Vec::new())
    }

    fn validate(
        &self,
        _: ExportKind,
        _: &str,
        _: &Value,
        _: &LocalNode,
    ) -> Result<Vec<ConfigError>, PluginError> {
        Err(PluginError::Unknown(self.0.clone()))
    }

    fn start(&self, _: &InstanceArgs, _: Arc<dyn HostCallbacks>) -> Result<InstanceHandle, PluginError> {
        Err(PluginError::Unknown(self.0.clone()))
    }
}

// This isn't in `registry.rs`, because it calls `open_plugin`, and the two files would import each other.
impl Strategies for PluginRegistry {
    fn open(&self, name: &str) -> Result<PluginHandle, Reason> {
        let source = self.find(ExportKind::Strategy, name).map_err(|error| {
            // For an empty directory, the lookup's own advice names the daemon's flags, which a library's user doesn't
            // have.
            let is_empty = self.sources().next().is_none() && self.files().is_empty();
            let help =
                if is_empty { "copy the plugin's file into the directory".to_owned() } else { error.help };
            Reason::new(error.message).with_help(help)
        })?;
        open_plugin(self, source, &IsolationConfig::ByPlugin).map_err(|error| error.to_string().into())
    }
}

/// Loads a plugin into this process, or prepares to run it in separate ones.
///
/// # Errors
/// [`LoadError`] if the plugin cannot be loaded, or if there is no program for plugin processes.
pub fn open_plugin(
    registry: &PluginRegistry,
    source: Source<'_>,
    isolation: &IsolationConfig,
) -> Result<PluginHandle, LoadError> {
    if let Some(path) = source.path() {
        registry.check_load_filters(path).map_err(LoadError::Forbidden)?;
    }

    let is_isolated = match isolation {
        IsolationConfig::InProcess => false,
        IsolationConfig::Process(_) => true,
        IsolationConfig::ByPlugin => {
            // An embedding program may have no way to start plugin processes. Everything then runs
            // in-process.
            registry.program.is_some() && !source.is_shipped()
        }
    };

    let program = if is_isolated { registry.program.as_deref() } else { None };
    if is_isolated && program.is_none() {
        return Err(LoadError::Isolation(format!(
            "{source}: isolation = \"process\" is not available in this program, which does not call \
             PluginRegistry::with_plugin_process; set isolation = \"in-process\""
        )));
    }

    #[cfg(feature = "loader")]
    match program {
        Some(program) => {
            let questions = registry.questions(source);
            Ok(Arc::new(crate::subprocess::Launcher::new(program, source, isolation.process(), questions)?))
        }
        None => Ok(Arc::new(crate::loader::load(source)?)),
    }
    #[cfg(not(feature = "loader"))]
    match source {
        Source::Builtin(builtin) => Ok(Arc::new(source.check_tables(builtin.entry)?)),
        Source::File(_) => Err(LoadError::Unusable(format!(
            "{source}: this program was built without the Cargo feature `loader`; enable it, or link the plugin into \
             the program"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use cluster_sdk::ExportKind;

    use super::*;
    use crate::{connectors, isolation::ProcessConfig};

    fn open_tcp(registry: &PluginRegistry, isolation: &IsolationConfig) -> Result<String, String> {
        let source = registry.find(ExportKind::Connector, "tcp").unwrap();
        let plugin = open_plugin(registry, source, isolation);
        plugin.map(|plugin| format!("{plugin:?}")).map_err(|error| error.to_string())
    }

    #[test]
    fn builtin_plugins_run_in_process_by_default() {
        let registry = PluginRegistry::new().with_builtin(connectors::plugin()).unwrap();
        assert!(open_tcp(&registry, &IsolationConfig::ByPlugin).unwrap().starts_with("LoadedPlugin"));
        let registry = registry.with_plugin_process("/none".as_ref());
        let process = IsolationConfig::Process(ProcessConfig::default());
        assert!(open_tcp(&registry, &IsolationConfig::ByPlugin).unwrap().starts_with("LoadedPlugin"));
        assert!(open_tcp(&registry, &IsolationConfig::InProcess).unwrap().starts_with("LoadedPlugin"));
        assert!(open_tcp(&registry, &process).unwrap().starts_with("Launcher"));
    }

    #[test]
    fn a_plugin_process_needs_a_program() {
        let registry = PluginRegistry::new().with_builtin(connectors::plugin()).unwrap();
        let process = IsolationConfig::Process(ProcessConfig::default());
        assert_eq!(
            open_tcp(&registry, &process).unwrap_err(),
            "the built-in cluster-loader: isolation = \"process\" is not available in this program, which does not call \
             PluginRegistry::with_plugin_process; set isolation = \"in-process\""
        );
    }
}

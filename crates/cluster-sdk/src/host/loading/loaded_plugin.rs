//! A handle to a loaded plugin.

#![allow(unsafe_code, reason = "calls the functions of a plugin")]

use std::{fmt, sync::Arc, time::Duration};

use cluster_types::{LocalNode, StrategyProperties};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::{
    answers::{decode_error, parse_answer, parse_description},
    c_table,
    host_functions::{self, HostFunctions},
    layout,
    running_instance::{RunningInstance, millis},
};
use crate::{
    host::{
        self, CallDecoder, Export, HostCallbacks, InstanceArgs, InstanceHandle, LoadError, PluginError,
        RawHostCalls,
    },
    interface::{
        encoding::encode_export_kind,
        handshake::{ExportKind, INTERFACE_ABI_STABLE, INTERFACE_C},
        table::{Bytes, Code, ExportCode, HostTable_Ref, Instance, PluginTable_Ref, Sink, StartArgs},
    },
    options::config::ConfigError,
    runtime::{
        entry::PluginEntry, export::Plugin, instance::StartContext, plugin_functions::PluginFunctions,
    },
};

/// A plugin whose function tables have been checked. None of its code has run yet.
///
/// # Examples
///
/// ```
/// # use cluster_sdk::{Context, Discover, Node, Result, View, schemars, serde};
/// # #[derive(serde::Deserialize, schemars::JsonSchema)]
/// # #[serde(crate = "cluster_sdk::serde")]
/// # #[schemars(crate = "cluster_sdk::schemars")]
/// # struct Config {}
/// # struct Here;
/// # impl Discover for Here {
/// #     const NAME: &'static str = "here";
/// #     type Config = Config;
/// #     fn new(_: &Config) -> Result<Self> { Ok(Self) }
/// #     async fn discover(&mut self, _: &Config, _: &Context) -> Result<View> {
/// #         Ok(View::complete([Node::try_new("a@h")?]))
/// #     }
/// # }
/// # cluster_sdk::plugin!(discover: [Here]);
/// use cluster_sdk::{host::{LoadedPlugin, PluginError}, LocalNode, ExportKind};
///
/// let plugin = LoadedPlugin::from_entry(plugin())?;
/// assert_eq!(plugin.describe()?[0].name, "here");
/// // The config is validated without starting the strategy.
/// let validate = |name, config| plugin.validate(ExportKind::Strategy, name, &config, &LocalNode::default());
/// let errors = validate("here", serde_json::json!({ "port": 1 }))?;
/// assert_eq!(errors[0].path, "port");
/// assert!(matches!(validate("there", serde_json::json!({})), Err(PluginError::Unknown(_))));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy)]
pub struct LoadedPlugin {
    table: PluginTable_Ref,
}

impl LoadedPlugin {
    /// Checks a plugin's function tables. The plugin may be linked into this program, or loaded with
    /// [`entry_from_symbol`](crate::abi::entry_from_symbol).
    ///
    /// # Errors
    /// Returns a [`LoadError`] if the plugin is incompatible.
    pub fn from_entry(entry: &'static PluginEntry) -> Result<Self, LoadError> {
        let handshake = entry.handshake();
        match handshake.interface {
            INTERFACE_ABI_STABLE => {}
            INTERFACE_C => {
                // SAFETY: the handshake shows that the entry was written with the C header of this major
                // version.
                let table = unsafe { c_table::table(entry.c_table()) };
                return Ok(Self { table: table.map_err(LoadError::NoTable)? });
            }
            found => return Err(LoadError::Interface { found, rust: INTERFACE_ABI_STABLE, c: INTERFACE_C }),
        }
        let library = entry.library().map_err(LoadError::AbiStable)?;
        let theirs = library.layout().ok_or(LoadError::NoLayout)?;
        layout::check(theirs, handshake.abi_minor).map_err(LoadError::Layout)?;
        // SAFETY: the layout was checked in the line above.
        let table = unsafe { library.unchecked_layout::<PluginTable_Ref>() };
        Ok(Self { table: table.map_err(|err| LoadError::NoTable(err.to_string()))? })
    }

    /// Returns a plugin from this same build, which needs no checking.
    #[cfg_attr(not(feature = "testing"), expect(dead_code, reason = "only `TestHost` needs it"))]
    pub(crate) fn of_this_build<P: Plugin>() -> Self {
        Self { table: PluginFunctions::<P>::TABLE }
    }

    /// Returns the plugin's strategies and connectors.
    ///
    /// # Errors
    /// Returns a [`PluginError`] if the plugin panics.
    pub fn describe(&self) -> Result<Vec<Export>, PluginError> {
        let mut answer = Vec::new();
        // SAFETY: the table was checked, and the sink's buffer outlives the call.
        let code = unsafe { self.table.describe()(Sink::new(&mut answer)) };
        parse_description(code, &answer)
    }

    /// Validates a config and returns the errors in it.
    ///
    /// # Errors
    /// Returns a [`PluginError`] if the plugin has no such strategy or connector, or panics.
    pub fn validate(
        &self,
        kind: ExportKind,
        name: &str,
        config: &Value,
        local: &LocalNode,
    ) -> Result<Vec<ConfigError>, PluginError> {
        self.ask(encode_export_kind(kind), name, config, local)
    }

    /// Returns a strategy's properties.
    ///
    /// # Errors
    /// [`PluginError`] if the plugin fails, or was built for ABI 2.0.
    pub fn properties(
        &self,
        name: &str,
        config: &Value,
        local: &LocalNode,
    ) -> Result<StrategyProperties, PluginError> {
        self.ask(ExportCode::PROPERTIES, name, config, local)
    }

    fn ask<T: DeserializeOwned>(
        self,
        kind: ExportCode,
        name: &str,
        config: &Value,
        local: &LocalNode,
    ) -> Result<T, PluginError> {
        let (config, local) = (to_json(config), to_json(local));
        let (name, config, local) = (Bytes::new(name.as_bytes()), Bytes::new(&config), Bytes::new(&local));
        let mut answer = Vec::new();
        // SAFETY: the table was checked. The bytes and the sink's buffer outlive the call.
        let code = unsafe { self.table.validate()(kind, name, config, local, Sink::new(&mut answer)) };
        parse_answer(code, &answer)
    }

    /// Starts a strategy or connector that reports to `callbacks`.
    ///
    /// # Errors
    /// Returns a [`PluginError`] if the config is invalid, or the plugin has no such strategy or connector.
    pub fn start(
        &self,
        start: &InstanceArgs,
        callbacks: Arc<dyn HostCallbacks>,
    ) -> Result<RunningInstance, PluginError> {
        self.start_with(start, None, Arc::new(CallDecoder::new(callbacks)))
    }

    /// Starts an instance with raw callbacks, for use in a process that forwards the calls to the host.
    ///
    /// If `keep_alive` is set, the instance sends `Call::Heartbeat` at that interval unless its thread is blocked.
    ///
    /// # Errors
    /// Same as [`LoadedPlugin::start`].
    pub fn start_with(
        &self,
        start: &InstanceArgs,
        keep_alive: Option<Duration>,
        calls: Arc<impl RawHostCalls + 'static>,
    ) -> Result<RunningInstance, PluginError> {
        let context = StartContext {
            topology: start.topology.clone(),
            local: start.local.clone(),
            log_level: start.log_level.to_string(),
            heartbeat_ms: keep_alive.map(millis),
            diagnose: start.diagnose.clone(),
            members_max: start.members_max,
        };
        let (config, context) = (to_json(&start.config), to_json(&context));
        let args = StartArgs {
            kind: encode_export_kind(start.kind),
            name: Bytes::new(start.name.as_bytes()),
            config: Bytes::new(&config),
            context: Bytes::new(&context),
            host: table_of(&calls),
            host_ctx: host_functions::lend(&calls),
        };
        let mut instance = Instance(std::ptr::null());
        let mut answer = Vec::new();
        // SAFETY: the table was checked. The arguments outlive the call. `RunningInstance` keeps the
        // callbacks until `destroy` returns OK.
        let code = unsafe { self.table.start()(&raw const args, &raw mut instance, Sink::new(&mut answer)) };
        if code == Code::OK && !instance.0.is_null() {
            return Ok(RunningInstance::new(self.table, instance, calls));
        }
        Err(decode_error(code, &answer))
    }
}

impl host::Plugin for LoadedPlugin {
    fn describe(&self) -> Result<Vec<Export>, PluginError> {
        Self::describe(self)
    }

    fn validate(
        &self,
        kind: ExportKind,
        name: &str,
        config: &Value,
        local: &LocalNode,
    ) -> Result<Vec<ConfigError>, PluginError> {
        Self::validate(self, kind, name, config, local)
    }

    fn properties(
        &self,
        name: &str,
        config: &Value,
        local: &LocalNode,
    ) -> Result<StrategyProperties, PluginError> {
        Self::properties(self, name, config, local)
    }

    fn start(
        &self,
        start: &InstanceArgs,
        host: Arc<dyn HostCallbacks>,
    ) -> Result<InstanceHandle, PluginError> {
        Ok(Box::new(Self::start(self, start, host)?))
    }
}

impl fmt::Debug for LoadedPlugin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LoadedPlugin")
    }
}

/// Returns the function table for these callbacks.
fn table_of<C: RawHostCalls>(_: &Arc<C>) -> HostTable_Ref {
    HostFunctions::<C>::TABLE
}

fn to_json<T: Serialize>(value: &T) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

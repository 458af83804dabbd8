//! A strategy or connector, together with the code that runs it.

use std::fmt;

use cluster_core::Isolation;
use cluster_types::{
    ConfigError, ExportKind, LocalNode, StrategyProperties,
    plugin::{Export, PluginError, PluginHandle},
};
use serde_json::Value;

use super::secret::{SECRET_OPTION, find_export, has_secret_option, supply_secret, unless_declined};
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
    /// Why it isn't expected to work. Unless that's a [breakdown](Self::breakdown), it still gets to start, in case
    /// the cause goes away. As a connector, it doesn't replace a usable one.
    pub problem: Option<PluginError>,
    /// How the plugin describes it, unless that failed. Its schema is left out, because each copy would take 40 kB.
    pub offer: Option<Export>,
    /// What a strategy says about its source.
    pub properties: StrategyProperties,
    /// The plugin's display name, if known.
    pub source: Option<String>,
    /// The plugin's version, if known.
    pub version: Option<String>,
}

/// What a plugin may learn about the cluster before it starts.
#[derive(Clone)]
pub struct Surroundings {
    /// The local node.
    pub local: LocalNode,
    /// The cluster's secret or list of secrets, in the form of an option.
    pub secret: Option<Value>,
}

impl ResolvedPlugin {
    /// Asks a plugin about one of its strategies or connectors, gives a strategy the cluster's secret if it needs that,
    /// and has the options checked. This blocks for as long as the plugin takes.
    pub fn new(
        handle: PluginHandle,
        kind: ExportKind,
        name: &str,
        config: Value,
        surroundings: &Surroundings,
    ) -> Self {
        Self::adapted(handle, kind, name, config, surroundings, |_, _| {})
    }

    /// Like [`new`](Self::new), but `adapt` gets the schema, and may change the options before the plugin sees them.
    pub fn adapted(
        handle: PluginHandle,
        kind: ExportKind,
        name: &str,
        config: Value,
        surroundings: &Surroundings,
        adapt: impl FnOnce(&Value, &mut Value),
    ) -> Self {
        let has_own_secret = config.get(SECRET_OPTION).is_some();
        let mut plugin = Self {
            kind,
            name: name.to_owned(),
            config,
            handle,
            code: Identity::new(()),
            problem: None,
            offer: None,
            properties: StrategyProperties::default(),
            source: None,
            version: None,
        };

        let needs = plugin.ask_for_needs(surroundings, adapt);
        if let Some(offer) = &mut plugin.offer {
            offer.schema = Value::Null;
        }
        plugin.problem = needs.and_then(|()| plugin.validate(&surroundings.local, has_own_secret)).err();
        plugin
    }

    /// Whether the plugin is expected to work.
    pub fn is_usable(&self) -> bool {
        self.problem.is_none()
    }

    /// Whether the plugin has answered our questions, even if only to refuse its options.
    pub fn has_answered(&self) -> bool {
        matches!(self.problem, None | Some(PluginError::Config(_)))
    }

    /// Returns how the plugin crashed or hung, if it did so instead of answering.
    ///
    /// It can't start until it has been resolved again. It would run with the wrong defaults, and a strategy might fall
    /// back on another key and split the cluster, or let anybody in.
    pub fn breakdown(&self) -> Option<&PluginError> {
        self.problem.as_ref().filter(|problem| problem.is_breakdown())
    }

    pub(crate) fn isolation(&self) -> Isolation {
        if self.handle.is_isolated() { Isolation::Process } else { Isolation::InProcess }
    }

    /// Whether this is the same strategy or connector with the same options, in whichever version.
    pub(crate) fn has_same_options(&self, other: &Self) -> bool {
        self.name == other.name && self.config == other.config
    }

    /// Reads the description and the properties, and supplies the secret.
    fn ask_for_needs(
        &mut self,
        surroundings: &Surroundings,
        adapt: impl FnOnce(&Value, &mut Value),
    ) -> Result<(), PluginError> {
        self.offer = find_export(&*self.handle, self.kind, &self.name)?;
        if let Some(offer) = &self.offer {
            adapt(&offer.schema, &mut self.config);
        }
        if self.kind == ExportKind::Connector {
            return Ok(());
        }

        let local = &surroundings.local;
        if let (Some(offer), Some(secret)) = (&self.offer, &surroundings.secret) {
            supply_secret(&*self.handle, offer, &mut self.config, secret, local)?;
        }
        self.properties = unless_declined(self.handle.properties(&self.name, &self.config, local))?;

        if self.properties.needs_secret && !self.offer.as_ref().is_some_and(has_secret_option) {
            let warning =
                ConfigError::new("", "the strategy needs the cluster's secret, but has no option `secret`");
            self.properties.warnings.push(warning.with_help("report it to the plugin's author"));
        }
        Ok(())
    }

    fn validate(&self, local: &LocalNode, has_own_secret: bool) -> Result<(), PluginError> {
        let mut errors = self.handle.validate(self.kind, &self.name, &self.config, local)?;

        // Users wouldn't find this option in their file.
        if !has_own_secret && self.config.get(SECRET_OPTION).is_some() {
            for error in errors.iter_mut().filter(|error| error.path == SECRET_OPTION) {
                error.message =
                    format!("the strategy asks for the cluster's secret, but refuses it: {}", error.message);
            }
        }
        if errors.is_empty() { Ok(()) } else { Err(PluginError::Config(errors)) }
    }
}

impl fmt::Debug for ResolvedPlugin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

impl fmt::Debug for Surroundings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Surroundings").field("local", &self.local).finish_non_exhaustive()
    }
}

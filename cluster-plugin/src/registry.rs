//! Lists the available plugins, and finds a strategy or connector by its name.

use std::{
    collections::BTreeSet,
    env::consts::DLL_SUFFIX,
    path::{Path, PathBuf},
};

use cluster_sdk::{ExportKind, Reason, abi::PluginEntry, config::suggestion};

use crate::{
    config::PluginsConfig,
    inspect::{ExportId, InspectedPlugin, PluginManifest, RejectReason, RejectedPlugin, STATIC_PROGRAM_HELP},
    scan::{DirectoryError, PluginFile, Scan, scan},
    source::{BuiltinPlugin, Source},
    trust::{ShippedList, TrustError, TrustPolicy},
};

/// The connector of topologies without `connect`.
pub const CONNECTOR_DEFAULT: &str = "erlang";
/// File of the plugin with the default connector, without its extension.
const CONNECTOR_DEFAULT_FILE: &str = "libstrategy_epmd";
/// Limit of the rejected files that a [`LookupError`] lists.
const REJECTED_SHOWN_MAX: usize = 3;
/// The only recipe that needs a plugin file.
const EC2_RECIPE: &str =
    "`ec2` and `ecs` are in the plugin strategy-ec2: docs/strategies/aws.md shows how to install it";

/// The available plugins: those linked into this program, and the files of a plugin directory. None of their
/// code has run.
///
/// If a file and a built-in plugin have a strategy or connector of the same name, the one in the file is
/// used.
///
/// # Examples
///
/// ```
/// use cluster_plugin::{PluginRegistry, connectors};
/// use cluster_sdk::ExportKind;
///
/// // Built-in plugins work without a plugin directory.
/// let registry = PluginRegistry::scan("/nonexistent".as_ref()).with_builtin(connectors::plugin())?;
/// assert!(registry.directory_error().is_some() && registry.files().is_empty());
/// assert!(registry.find(ExportKind::Connector, "tcp").is_ok());
/// let error = registry.find(ExportKind::Connector, "tcpp").unwrap_err();
/// assert_eq!(error.help, "did you mean `tcp`? possible: `exec`, `stdio`, `tcp`");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct PluginRegistry {
    directories: Vec<PathBuf>,
    scan: Scan,
    builtins: Vec<BuiltinPlugin>,
    policy: TrustPolicy,
    pub(crate) shipped: ShippedList,
    /// Paths with the secret of the cluster. `None` without such a secret.
    pub(crate) secret_paths: Option<Vec<PathBuf>>,
    /// Program of plugin processes.
    program: Option<PathBuf>,
    /// Whether this program is linked statically. Then it has no dynamic loader.
    is_static: bool,
}

/// Why no plugin was found for a name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}; {help}")]
#[non_exhaustive]
pub struct LookupError {
    /// Description without the fix.
    pub message: String,
    /// Suggested fix.
    pub help: String,
    /// Type of the error.
    pub cause: LookupErrorCause,
}

/// Type of a [`LookupError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LookupErrorCause {
    /// No plugin has the name.
    Unknown {
        /// Whether there is a similar name.
        has_similar: bool,
    },
    /// Several plugins have the name.
    Ambiguous,
}

impl PluginRegistry {
    /// Creates an empty registry. Add plugins with [`PluginRegistry::with_builtin`].
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Checks all files `*.so` and `*.dylib` in a directory. [`PluginRegistry::directory_error`] returns the
    /// error if the directory cannot be read.
    #[must_use]
    pub fn scan(directory: &Path) -> Self {
        Self::scan_all(&[directory.to_owned()])
    }

    /// Checks the files of several directories, as if they were in one.
    #[must_use]
    pub fn scan_all(directories: &[PathBuf]) -> Self {
        let (mut registry, mut seen) = (Self::default(), BTreeSet::new());
        for directory in directories {
            if seen.insert(directory.canonicalize().unwrap_or_else(|_| directory.clone())) {
                registry.directories.push(directory.clone());
            }
        }
        registry.check_files();
        registry
    }

    /// Checks the same directory again. The new registry has the same built-in plugins, and an empty
    /// `[plugins]`.
    #[must_use]
    pub fn rescan(&self) -> Self {
        let scanned = Self::scan_all(&self.directories);
        let shipped = ShippedList::new(self.shipped.path());
        Self { shipped, builtins: self.builtins.clone(), program: self.program.clone(), ..scanned }
    }

    /// Adds a plugin that is linked into this program.
    ///
    /// # Errors
    /// [`RejectReason`] if its handshake is invalid, which is a bug of the plugin.
    pub fn with_builtin(mut self, entry: &'static PluginEntry) -> Result<Self, RejectReason> {
        self.builtins.push(BuiltinPlugin { entry, manifest: PluginManifest::new(entry.handshake())? });
        Ok(self)
    }

    /// Enables plugin processes, and sets the program that they execute: `cluster-host`, or another program
    /// that calls [`run_plugin_process`](crate::run_plugin_process) at the beginning of `main`. Without it,
    /// all plugins run in-process.
    #[must_use]
    #[cfg(feature = "loader")]
    pub fn with_plugin_process(mut self, program: &Path) -> Self {
        self.program = Some(program.to_owned());
        self
    }

    /// Sets the file with the hashes of the plugins that were installed with this program, in the format of `sha256sum`.
    #[must_use]
    pub fn with_shipped_list(mut self, path: &Path) -> Self {
        self.shipped = ShippedList::new(Some(path));
        self
    }

    /// Keeps the secret of the cluster from other plugins: they run in processes of their own by default, which cannot
    /// read these paths.
    pub fn protect_secret(&mut self, paths: Vec<PathBuf>) {
        let known = self.secret_paths.get_or_insert_default();
        known.retain(|path| !paths.contains(path));
        known.extend(paths);
    }

    /// Checks that a plugin may receive the secret of the cluster. Call [`PluginRegistry::protect_secret`] first.
    ///
    /// # Errors
    /// The plugin is neither built in, nor in the list of [`PluginRegistry::with_shipped_list`].
    pub fn check_shipped(&self, source: Source<'_>) -> Result<(), Reason> {
        if !matches!(source, Source::File(plugin) if self.shipped.verify(plugin).is_none()) {
            return Ok(());
        }
        let list = self.shipped.path().map(|path| format!(", according to {}", path.display()));
        let message = format!(
            "{source} does not receive the secret of the cluster: it was not installed with this program{}",
            list.unwrap_or_default()
        );
        Err(Reason::new(message)
            .with_help("install cluster-host again; if you trust the plugin, set `secret` in `config`"))
    }

    /// Applies `[plugins]`: checks the directory again, and rejects the files that are not allowed.
    ///
    /// # Errors
    /// [`TrustError`] if the lock file cannot be used. The registry has no files then.
    pub fn apply_config(&mut self, config: &PluginsConfig) -> Result<(), TrustError> {
        if self.config() == config && config == &PluginsConfig::default() {
            return Ok(());
        }
        self.scan.files.clear();
        self.policy = TrustPolicy::load(config)?;
        self.check_files();
        Ok(())
    }

    /// Returns an error if this program is linked statically, and has plugin files or `[plugins]`.
    #[must_use]
    pub fn static_link_error(&self, config: &PluginsConfig) -> Option<Reason> {
        let (cause, fix) = match self.files().first() {
            _ if !self.is_static => return None,
            Some(file) => (format!("{} cannot be used", file.path.display()), "remove the plugin files"),
            None if config.requires_approval() => {
                ("the section has no effect".to_owned(), "remove [plugins]")
            }
            None => return None,
        };
        let message = format!("{cause}: {}", RejectReason::StaticProgram);
        Some(Reason::new(message).with_help(format!("{STATIC_PROGRAM_HELP}, or {fix}")))
    }

    /// Returns the `[plugins]` in effect.
    #[must_use]
    pub fn config(&self) -> &PluginsConfig {
        self.policy.config()
    }

    /// Returns the plugin directories.
    #[must_use]
    pub fn directories(&self) -> &[PathBuf] {
        &self.directories
    }

    /// Checks a file as if it were in a plugin directory.
    ///
    /// # Errors
    /// [`RejectedPlugin`] if it would not be loaded.
    pub fn verify(&self, path: &Path) -> Result<InspectedPlugin, RejectedPlugin> {
        if self.is_static {
            return Err(RejectedPlugin { path: path.to_owned(), reason: RejectReason::StaticProgram });
        }
        self.policy.verify(path, &self.shipped)
    }

    /// Returns why some or all files of the plugin directory were not checked.
    #[must_use]
    pub fn directory_error(&self) -> Option<&DirectoryError> {
        self.scan.error.as_ref()
    }

    /// Returns the files of the plugin directory, sorted by name.
    #[must_use]
    pub fn files(&self) -> &[PluginFile] {
        &self.scan.files
    }

    /// Returns the plugins that are linked into this program.
    #[must_use]
    pub fn builtins(&self) -> &[BuiltinPlugin] {
        &self.builtins
    }

    /// Returns all plugins that can be loaded, the built-in ones first.
    pub fn sources(&self) -> impl Iterator<Item = Source<'_>> {
        let files = self.files().iter().filter_map(|file| file.result.as_ref().ok());
        self.builtins.iter().map(Source::Builtin).chain(files.map(Source::File))
    }

    /// Returns all strategies and connectors with their plugins, sorted by kind and name. Several files can
    /// have the same name. Built-in ones that a file replaces are left out.
    #[must_use]
    pub fn exports(&self) -> Vec<(&ExportId, Source<'_>)> {
        let mut exports: Vec<_> = self
            .sources()
            .flat_map(|source| source.manifest().exports.iter().map(move |export| (export, source)))
            .filter(|(export, source)| self.provides(*source, export.kind, &export.name))
            .collect();
        exports.sort_by_key(|(export, _)| *export);
        exports
    }

    /// Whether a plugin has a strategy or connector, and no file replaces it.
    #[must_use]
    pub fn provides(&self, source: Source<'_>, kind: ExportKind, name: &str) -> bool {
        let has_name = |source: Source<'_>| source.manifest().exports(kind, name);
        let is_file = |source: &Source<'_>| source.path().is_some();
        has_name(source) && (is_file(&source) || !self.sources().filter(is_file).any(has_name))
    }

    /// Returns the built-in strategies and connectors that a file replaces, such as
    /// `strategy dns, connector tcp`.
    #[must_use]
    pub fn replaced_by(&self, file: &PluginFile) -> Option<String> {
        let is_builtin = |export: &&ExportId| {
            self.builtins.iter().any(|builtin| builtin.manifest.exports.contains(export))
        };
        let exports = &file.result.as_ref().ok()?.manifest.exports;
        let replaced: Vec<_> = exports.iter().filter(is_builtin).map(ToString::to_string).collect();
        (!replaced.is_empty()).then(|| replaced.join(", "))
    }

    /// Returns how to get a plugin, for a program that has no strategy.
    #[must_use]
    pub fn missing_plugin_help(&self) -> String {
        match self.directories.last() {
            Some(_) if self.is_static => {
                "use cluster-host-bundle, which contains the standard strategies".to_owned()
            }
            Some(directory) => format!(
                "add the plugin to {}, choose another directory with --plugins, or use cluster-host-bundle, which \
                 contains the standard strategies",
                directory.display()
            ),
            None => "add its plugin to the registry".to_owned(),
        }
    }

    /// Returns the plugin that has a strategy or connector.
    ///
    /// # Errors
    /// [`LookupError`] if no plugin has it, or several have it.
    pub fn find(&self, kind: ExportKind, name: &str) -> Result<Source<'_>, LookupError> {
        let found: Vec<_> = self.sources().filter(|source| self.provides(*source, kind, name)).collect();
        match found.as_slice() {
            [] => Err(self.unknown(kind, name)),
            [source] => Ok(*source),
            several => {
                let sources: Vec<_> = several.iter().map(ToString::to_string).collect();
                let message = format!("several plugins have the {kind} {name:?}: {}", sources.join(" and "));
                let help = "remove all but one of them".to_owned();
                Err(LookupError { message, help, cause: LookupErrorCause::Ambiguous })
            }
        }
    }

    pub(crate) fn program(&self) -> Option<&Path> {
        self.program.as_deref()
    }

    fn check_files(&mut self) {
        self.shipped = ShippedList::new(self.shipped.path());
        let mut all = Scan::default();
        for directory in &self.directories {
            let Scan { files, error } = scan(directory, |path| self.verify(path));
            all.files.extend(files);
            all.error = all.error.or(error);
        }
        self.scan = all;
    }

    fn unknown(&self, kind: ExportKind, name: &str) -> LookupError {
        let exports = self.exports();
        let names: BTreeSet<&str> = exports
            .iter()
            .filter(|(export, _)| export.kind == kind)
            .map(|(export, _)| export.name.as_str())
            .collect();
        let mut reasons = Vec::new();
        if let Some((other, _)) = exports.iter().find(|(export, _)| export.name == name) {
            reasons.push(format!("{name:?} is a {}", other.kind));
        }
        let similar = cluster_sdk::config::nearest(name, names.iter().copied());
        if !self.is_static || !self.files().is_empty() {
            reasons.extend(self.directory_error().map(ToString::to_string));
        } else if similar.is_none()
            && reasons.is_empty()
            && recipe(name).is_none_or(|recipe| recipe == EC2_RECIPE)
        {
            reasons.push(RejectReason::StaticProgram.to_string());
        }
        let rejected: Vec<_> = self.files().iter().filter_map(|file| file.result.as_ref().err()).collect();
        for RejectedPlugin { path, reason } in rejected.iter().take(REJECTED_SHOWN_MAX) {
            reasons.push(format!("{} is not loaded: {reason}", path.display()));
        }
        if rejected.len() > REJECTED_SHOWN_MAX {
            reasons.push(format!("{} plugin files are not loaded in total", rejected.len()));
        }
        let mut message = format!("no plugin has the {kind} {name:?}");
        if !reasons.is_empty() {
            message = format!("{message}: {}", reasons.join(", "));
        }
        let rejected_help = rejected.iter().find_map(|rejected| rejected.help());
        let help = match rejected_help {
            Some(help) if similar.is_none() => help,
            _ if kind == ExportKind::Connector && name == CONNECTOR_DEFAULT => {
                format!(
                    "add {CONNECTOR_DEFAULT_FILE}{DLL_SUFFIX} to the plugin directory, or set connect = \"none\""
                )
            }
            _ if names.is_empty() => self.missing_plugin_help(),
            _ => suggestion(name, &names.into_iter().collect::<Vec<_>>()),
        };
        let help = match recipe(name) {
            Some(recipe) if kind == ExportKind::Strategy && rejected.is_empty() => recipe.to_owned(),
            _ => help,
        };
        let cause = LookupErrorCause::Unknown { has_similar: similar.is_some() };
        LookupError { message, help, cause }
    }
}

/// Returns how to use a source that other tools have under this name.
fn recipe(strategy: &str) -> Option<&'static str> {
    Some(match strategy.to_ascii_lowercase().as_str() {
        "consul" => "use the strategy `http`, with the recipe in docs/strategies/consul.md",
        "nomad" => "use the strategy `http`, with the recipe in docs/strategies/nomad.md",
        "static" => {
            "for a fixed list, use the strategy `epmd`, with config = { hosts = [\"web@10.0.0.2\"] }; it needs no Erlang"
        }
        "ec2" | "ecs" | "aws" => EC2_RECIPE,
        "serf" | "swim" | "memberlist" | "multicast" => "use the strategy `authenticated_gossip`",
        "k8s" => "use the strategy `kubernetes`",
        _ => return None,
    })
}

#[allow(clippy::derivable_impls, reason = "`is_static` is true in a static build")]
impl Default for PluginRegistry {
    fn default() -> Self {
        Self {
            directories: Vec::new(),
            scan: Scan::default(),
            builtins: Vec::new(),
            policy: TrustPolicy::default(),
            shipped: ShippedList::default(),
            secret_paths: None,
            program: None,
            #[cfg(feature = "loader")]
            is_static: crate::loader::is_static_program(),
            #[cfg(not(feature = "loader"))]
            is_static: cfg!(target_feature = "crt-static"),
        }
    }
}

#[cfg(test)]
mod tests;

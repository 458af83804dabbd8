//! Lists the available plugins, and finds strategies and connectors by name.

use std::{
    collections::BTreeSet,
    env::consts::DLL_SUFFIX,
    path::{Path, PathBuf},
};

use cluster_sdk::{ExportKind, Reason, abi::PluginEntry, config::suggestion};

use crate::{
    config::PluginsConfig,
    inspect::{
        ExportId, InspectedPlugin, PluginManifest, RejectReason, RejectedPlugin, Writers,
        error::{STATIC_PROGRAM, STATIC_PROGRAM_HELP},
        inspect_protected, read_manifest,
    },
    pins::Selection,
    scan::{self, DirectoryError, PluginFile, is_plugin_file},
    source::{BuiltinPlugin, Source},
};

/// The connector for a node's topologies that don't set `connect`.
pub const CONNECTOR_DEFAULT: &str = "erlang";
/// The plugin file that has the default connector, without its extension.
const CONNECTOR_DEFAULT_FILE: &str = "libstrategy_epmd";
/// How many rejected files a [`LookupError`] lists.
const REJECTED_SHOWN_MAX: usize = 3;
/// The only recipe that needs a plugin file.
const EC2_RECIPE: &str =
    "`ec2` and `ecs` are in the plugin strategy-ec2: docs/strategies/aws.md shows how to install it";

/// The available plugins: those linked into this program, and the files of a plugin directory. None of their
/// code has run.
///
/// If several plugins have a strategy or connector of the same name, a pinned file comes first, then a third party's,
/// then one of ours, and last a built-in plugin. A release that ships a new name therefore breaks no installed plugin.
///
/// # Examples
///
/// ```
/// use cluster_loader::{PluginRegistry, connectors};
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
#[derive(Debug, Default)]
pub struct PluginRegistry {
    directories: Vec<PathBuf>,
    /// Files that are treated as if they didn't exist.
    ignored: Vec<PathBuf>,
    files: Vec<PluginFile>,
    directory_error: Option<DirectoryError>,
    builtins: Vec<BuiltinPlugin>,
    pins: PluginsConfig,
    selection: Selection,
    /// Who may be able to change a file that isn't pinned.
    writers: Writers,
    /// A directory that isn't searched, but in which users tend to put plugins.
    likely_directory: Option<PathBuf>,
    /// Paths that plugin processes can't read.
    pub(crate) hidden: Vec<PathBuf>,
    /// The sockets of the daemon's API.
    pub(crate) own_sockets: Vec<PathBuf>,
    /// The program that plugin processes execute.
    pub(crate) program: Option<PathBuf>,
    /// Whether this registry tries out a change: see [`PluginRegistry::for_trial`].
    pub(crate) is_trial: bool,
    /// Whether this program is statically linked, and so has no dynamic loader.
    is_static: bool,
}

/// Why no plugin was found for a name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}; {help}")]
#[non_exhaustive]
pub struct LookupError {
    /// What went wrong, without the fix.
    pub message: String,
    /// Suggested fix.
    pub help: String,
    /// The kind of error.
    pub cause: LookupErrorCause,
}

/// The kind of a [`LookupError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LookupErrorCause {
    /// No plugin has the name.
    Unknown {
        /// Whether there is a similar name.
        has_similar: bool,
    },
    /// Several plugins have the name.
    Ambiguous,
    /// The name belongs to a pinned plugin whose version is not installed. The daemon runs without it.
    NotInstalled,
}

impl PluginRegistry {
    /// Creates an empty registry. Add plugins with [`PluginRegistry::with_builtin`].
    #[must_use]
    pub fn new() -> Self {
        Self::scan_all(&[])
    }

    /// Checks every `*.so` and `*.dylib` file in a directory. If the directory can't be read,
    /// [`PluginRegistry::directory_error`] says why.
    #[must_use]
    pub fn scan(directory: &Path) -> Self {
        Self::scan_all(&[directory.to_owned()])
    }

    /// Checks the files of several directories, as if they were in one.
    #[must_use]
    pub fn scan_all(directories: &[PathBuf]) -> Self {
        #[cfg(feature = "loader")]
        let is_static = crate::loader::is_static_program();
        #[cfg(not(feature = "loader"))]
        let is_static = cfg!(target_feature = "crt-static");

        let mut registry = Self { is_static, ..Self::default() };

        // Scanning a directory twice would make each of its plugins ambiguous.
        let mut seen = BTreeSet::new();
        for directory in directories {
            if seen.insert(directory.canonicalize().unwrap_or_else(|_| directory.clone())) {
                registry.directories.push(directory.clone());
            }
        }
        registry.check_files();
        registry
    }

    /// Checks the same directory again. The new registry has the same built-in plugins, and no pins.
    #[must_use]
    pub fn rescan(&self) -> Self {
        let mut registry = Self {
            directories: self.directories.clone(),
            builtins: self.builtins.clone(),
            writers: self.writers.clone(),
            likely_directory: self.likely_directory.clone(),
            program: self.program.clone(),
            own_sockets: self.own_sockets.clone(),
            is_static: self.is_static,
            ..Self::default()
        };
        registry.check_files();
        registry
    }

    /// Prepares the registry for trying out a change before it is made. The `ignored` files count as removed, and every
    /// plugin file runs in a process of its own, because it hasn't proved itself yet.
    #[must_use]
    pub fn for_trial(mut self, ignored: &[PathBuf]) -> Self {
        self.ignored = ignored.to_vec();
        self.is_trial = true;
        self.check_files();
        self
    }

    /// Adds a plugin that is linked into this program.
    ///
    /// # Errors
    /// [`RejectReason`] if its handshake is invalid, which is a bug of the plugin.
    pub fn with_builtin(mut self, entry: &'static PluginEntry) -> Result<Self, RejectReason> {
        self.builtins.push(BuiltinPlugin { entry, manifest: PluginManifest::new(entry.handshake())? });
        Ok(self)
    }

    /// Enables plugin processes, and sets the program that they execute: `cluster-host`, or any program that
    /// calls [`run_plugin_process`](crate::run_plugin_process) at the start of `main`. Without this, all
    /// plugins run in-process.
    #[must_use]
    #[cfg(feature = "loader")]
    pub fn with_plugin_process(mut self, program: &Path) -> Self {
        self.program = Some(program.to_owned());
        self
    }

    /// Names the group that may use the daemon's socket. It never counts as a user's private group, so files that it can
    /// write to are rejected.
    #[must_use]
    pub fn with_socket_group(mut self, gid: u32) -> Self {
        self.writers.socket_group = Some(gid);
        self.check_files();
        self
    }

    /// Names a directory in which users may expect plugins to be found. Nothing is loaded from it, but if it has the
    /// plugin that [`PluginRegistry::find`] is missing, the error says so.
    #[must_use]
    pub fn with_likely_directory(mut self, directory: &Path) -> Self {
        self.likely_directory = Some(directory.to_owned());
        self
    }

    /// Keeps plugin processes from reading these paths, unless their own configuration names them.
    pub fn hide(&mut self, paths: Vec<PathBuf>) {
        self.hidden.retain(|path| !paths.contains(path));
        self.hidden.extend(paths);
    }

    /// Keeps plugin processes from connecting to a socket of the daemon, even if their configuration names it.
    pub fn protect_socket(&mut self, path: &Path) {
        self.own_sockets.push(path.to_owned());
    }

    /// Applies `[plugins]`: selects the pinned versions.
    pub fn apply_config(&mut self, pins: &PluginsConfig) {
        if self.pins != *pins {
            self.pins.clone_from(pins);
            self.check_files();
        }
    }

    /// Returns an error if this program is statically linked, but has plugin files or `[plugins]`.
    #[must_use]
    pub fn static_link_error(&self, config: &PluginsConfig) -> Option<Reason> {
        let (cause, fix) = match self.files().first() {
            _ if !self.is_static => return None,
            Some(file) => (format!("{} cannot be used", file.path.display()), "remove the plugin files"),
            None if !config.is_empty() => ("the section has no effect".to_owned(), "remove [plugins]"),
            None => return None,
        };
        let message = format!("{cause}: {STATIC_PROGRAM}");
        Some(Reason::new(message).with_help(format!("{STATIC_PROGRAM_HELP}, or {fix}")))
    }

    /// Returns the `[plugins]` in effect.
    #[must_use]
    pub fn config(&self) -> &PluginsConfig {
        &self.pins
    }

    /// Returns the pins whose version isn't installed.
    #[must_use]
    pub fn missing_pins(&self) -> &[String] {
        &self.selection.missing
    }

    /// Returns the plugin directories.
    #[must_use]
    pub fn directories(&self) -> &[PathBuf] {
        &self.directories
    }

    /// Checks a file as if it were in a plugin directory, and weren't pinned.
    ///
    /// # Errors
    /// [`RejectedPlugin`] if it would not be loaded.
    pub fn verify(&self, path: &Path) -> Result<InspectedPlugin, RejectedPlugin> {
        if self.is_static {
            return Err(RejectReason::StaticProgram.at(path));
        }
        inspect_protected(path, &self.writers)
    }

    /// Returns why some or all files in a plugin directory weren't checked.
    #[must_use]
    pub fn directory_error(&self) -> Option<&DirectoryError> {
        self.directory_error.as_ref()
    }

    /// Returns the files in the plugin directories, sorted by name.
    #[must_use]
    pub fn files(&self) -> &[PluginFile] {
        &self.files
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

    /// Returns every strategy and connector with its plugin, sorted by kind and name. A name appears more
    /// than once if it's ambiguous, but overridden ones are left out.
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

    /// Whether a plugin has a strategy or connector that no other plugin overrides.
    #[must_use]
    pub fn provides(&self, source: Source<'_>, kind: ExportKind, name: &str) -> bool {
        source.manifest().exports(kind, name)
            && self.exporters(kind, name).all(|other| precedence(other) <= precedence(source))
    }

    /// Returns the plugin whose strategy or connector of this name is overridden by another.
    #[must_use]
    pub fn replaced(&self, kind: ExportKind, name: &str) -> Option<Source<'_>> {
        self.exporters(kind, name).find(|source| !self.provides(*source, kind, name))
    }

    /// Returns advice on getting a plugin, for a program that has no strategies at all.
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
        if self.selection.awaits(kind, name) {
            return Err(LookupError {
                message: format!("the pinned plugin with the {kind} {name:?} is not installed"),
                help: "copy its file into the plugin directory, run 'cluster-host plugins install', or restore the previous pin".to_owned(),
                cause: LookupErrorCause::NotInstalled,
            });
        }

        let found: Vec<_> = self.sources().filter(|source| self.provides(*source, kind, name)).collect();
        match found.as_slice() {
            [] => Err(self.unknown(kind, name)),
            [source] => Ok(*source),
            several => {
                let sources: Vec<_> = several.iter().map(ToString::to_string).collect();
                let message = format!("several plugins have the {kind} {name:?}: {}", sources.join(" and "));
                let help = match several.first() {
                    Some(Source::File(plugin)) if plugin.is_pinned() => "pin only one of them in [plugins]",
                    _ => "remove all but one of them",
                };
                Err(LookupError { message, help: help.to_owned(), cause: LookupErrorCause::Ambiguous })
            }
        }
    }

    fn rejected(&self) -> impl Iterator<Item = &RejectedPlugin> {
        self.files.iter().filter_map(|file| file.result.as_ref().err())
    }

    fn exporters(&self, kind: ExportKind, name: &str) -> impl Iterator<Item = Source<'_>> {
        self.sources().filter(move |source| source.manifest().exports(kind, name))
    }

    /// Lists and checks the files from scratch, under the current pins.
    fn check_files(&mut self) {
        self.directory_error = None;

        let mut paths = Vec::new();
        for directory in &self.directories {
            if let Err(error) = scan::list(directory, &mut paths) {
                self.directory_error.get_or_insert(error);
            }
        }
        paths.retain(|path| !self.is_ignored(path));

        // A static program rejects every file, so its pins have nothing to select.
        if !self.is_static {
            self.selection = Selection::new(&self.pins, &paths);
        }

        self.files.clear();
        for path in paths {
            if let Some(pinned) = self.selection.pinned.iter().find(|plugin| plugin.path == path) {
                self.files.push(PluginFile { result: Ok(pinned.clone()), path });
            } else if is_plugin_file(&path) && !self.selection.versions.contains(&path) {
                self.files.push(PluginFile { result: self.verify(&path), path });
            }
        }
        scan::remove_duplicates(&mut self.files);
    }

    /// Whether a file counts as removed, or is a link to one that does.
    fn is_ignored(&self, path: &Path) -> bool {
        self.ignored
            .iter()
            .any(|ignored| ignored == path || path.canonicalize().is_ok_and(|real| real == *ignored))
    }

    /// Returns a file with this strategy or connector that is in the likely directory instead of a plugin directory.
    fn misplaced(&self, kind: ExportKind, name: &str) -> Option<PathBuf> {
        let likely = self.likely_directory.as_ref()?.canonicalize().ok()?;
        let is_searched =
            self.directories.iter().any(|it| it.canonicalize().is_ok_and(|real| real == likely));
        if is_searched || self.is_static {
            return None;
        }

        let mut paths = Vec::new();
        scan::list(&likely, &mut paths).ok()?;
        paths.retain(|path| is_plugin_file(path));
        paths
            .into_iter()
            .find(|path| read_manifest(path).is_some_and(|manifest| manifest.exports(kind, name)))
    }

    /// Returns the plugin directories for a message, such as ` (searched /usr/lib/cluster-host/plugins)`.
    fn searched(&self) -> String {
        // A trial compares its errors with those before the change, so they mustn't name its temporary directory.
        if self.directories.is_empty() || self.is_static || self.is_trial {
            return String::new();
        }

        // The daemon's working directory may not be the reader's.
        let absolute =
            self.directories.iter().map(|it| std::path::absolute(it).unwrap_or_else(|_| it.clone()));
        let shown: Vec<_> = absolute.map(|directory| directory.display().to_string()).collect();
        format!(" (searched {})", shown.join(" and "))
    }

    /// Builds the error for a name that no plugin has, with the likely causes and the most useful fix.
    fn unknown(&self, kind: ExportKind, name: &str) -> LookupError {
        let mut message = format!("no plugin has the {kind} {name:?}{}", self.searched());

        if let Some(file) = self.misplaced(kind, name)
            && let Some(directory) = self.directories.last()
        {
            return LookupError {
                message: format!("{message}: {} has it, but isn't in a plugin directory", file.display()),
                help: format!(
                    "copy it to {}, or name each directory to search with --plugins",
                    directory.display()
                ),
                cause: LookupErrorCause::Unknown { has_similar: false },
            };
        }

        let exports = self.exports();
        let names: BTreeSet<&str> = exports
            .iter()
            .filter(|(export, _)| export.kind == kind)
            .map(|(export, _)| export.name.as_str())
            .collect();

        let mut reasons = Vec::new();

        // The name may belong to a connector when a strategy was wanted, or the other way around.
        if let Some((other, _)) = exports.iter().find(|(export, _)| export.name == name) {
            reasons.push(format!("{name:?} is a {}", other.kind));
        }
        let similar = cluster_sdk::config::nearest(name, names.iter().copied());

        // A static program has no use for a plugin directory. Its linking is only worth mentioning if nothing
        // else explains the name.
        if !self.is_static || !self.files().is_empty() {
            reasons.extend(self.directory_error().map(ToString::to_string));
        } else if similar.is_none()
            && reasons.is_empty()
            && recipe(name).is_none_or(|recipe| recipe == EC2_RECIPE)
        {
            reasons.push(format!("{STATIC_PROGRAM}; to add a plugin, {STATIC_PROGRAM_HELP}"));
        }

        // One of the rejected files may be the plugin that the user is after.
        let rejected: Vec<_> = self.rejected().collect();
        for RejectedPlugin { path, reason } in rejected.iter().take(REJECTED_SHOWN_MAX) {
            reasons.push(format!("{} is not loaded: {reason}", path.display()));
        }
        if rejected.len() > REJECTED_SHOWN_MAX {
            reasons.push(format!("{} plugin files are not loaded in total", rejected.len()));
        }

        // We can't see what a plugin offers until some version of it is installed.
        for pin in self.missing_pins() {
            reasons.push(format!("the pinned plugin {pin} is not installed"));
        }

        if !reasons.is_empty() {
            message = format!("{message}: {}", reasons.join(", "));
        }

        // A similar name suggests a typo, which is likelier than a problem with some rejected file.
        let rejected_help = rejected.iter().find_map(|rejected| rejected.help());
        let help = match rejected_help {
            Some(help) if similar.is_none() => help,
            _ if kind == ExportKind::Connector && name == CONNECTOR_DEFAULT => {
                format!(
                    "add {CONNECTOR_DEFAULT_FILE}{DLL_SUFFIX} to the plugin directory, or set connect = \"none\""
                )
            }
            _ if similar.is_none() && !self.missing_pins().is_empty() => {
                "if the name is right, run 'cluster-host plugins install'".to_owned()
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

/// Ranks plugins that have the same name; the highest is used. Any plugin can claim to be shipped, but here that claim
/// only lowers its rank.
fn precedence(source: Source<'_>) -> u8 {
    match source {
        Source::Builtin(_) => 0,
        Source::File(plugin) if plugin.is_pinned() => 3,
        Source::File(plugin) if plugin.manifest.is_shipped => 1,
        Source::File(_) => 2,
    }
}

/// Returns advice for a strategy name that users know from other tools.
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

#[cfg(test)]
mod tests;

//! Lists the available plugins, and finds strategies and connectors by name.

#[cfg(feature = "loader")]
use std::collections::BTreeMap;
use std::{
    collections::BTreeSet,
    env::consts::DLL_SUFFIX,
    fmt,
    path::{Path, PathBuf},
    ptr,
    sync::Arc,
};

use cluster_sdk::{ExportKind, Reason, abi::PluginEntry, config::suggestion};
#[cfg(feature = "loader")]
use parking_lot::Mutex;

#[cfg(feature = "loader")]
use crate::subprocess::Questions;
use crate::{
    config::{PluginPin, PluginsConfig},
    connectors,
    inspect::{
        ExportId, PluginManifest, RejectReason, RejectedPlugin,
        error::{STATIC_PROGRAM, STATIC_PROGRAM_HELP},
        inspect,
    },
    pins::Selection,
    scan::{self, DirectoryError, PluginFile},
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
/// If several plugins have a strategy or connector of the same name, a pinned file comes first, then the
/// [built-in connectors](crate::connectors), a third party's file, one of ours, and last any other built-in plugin. A
/// release that ships a new name therefore breaks no installed plugin.
/// A third party's file in a later directory overrides one in an earlier directory. For ours, the earlier one wins, so
/// that a forgotten copy doesn't outlast an upgrade of the installation.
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
    /// Whether it's fine for a directory not to exist.
    are_optional: bool,
    files: Vec<PluginFile>,
    directory_error: Option<DirectoryError>,
    builtins: Vec<BuiltinPlugin>,
    pins: PluginsConfig,
    selection: Selection,
    /// What the files supplied at earlier scans, for those that are rejected now.
    lost: Vec<LostExport>,
    /// The questions to each isolated plugin, by its path.
    #[cfg(feature = "loader")]
    questions: Mutex<BTreeMap<String, Arc<Questions>>>,
    load_filters: Vec<LoadFilter>,
    /// A directory that isn't searched, but in which users tend to put plugins.
    likely_directory: Option<PathBuf>,
    /// Why a directory that would normally be searched isn't.
    skipped_directory: Option<Reason>,
    /// The program that plugin processes execute.
    pub(crate) program: Option<PathBuf>,
    /// Whether this program is statically linked, and so has no dynamic loader.
    is_static: bool,
}

/// A strategy or connector whose file has been rejected since it was in use.
#[derive(Debug, Clone)]
struct LostExport {
    export: ExportId,
    path: PathBuf,
    /// The name's pin at the time. With another one, the user has asked for another file.
    pin: Option<PluginPin>,
}

/// Decides whether the plugin file at a path may be loaded.
#[derive(Clone)]
struct LoadFilter(Arc<LoadFilterFn>);

type LoadFilterFn = dyn Fn(&Path) -> Result<(), Reason> + Send + Sync;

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
    /// No usable plugin has the name, but a rejected file or an unreadable directory may.
    Rejected,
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

    /// Checks the files of several directories.
    #[must_use]
    pub fn scan_all(directories: &[PathBuf]) -> Self {
        Self::default().with_directories(directories)
    }

    /// Like [`PluginRegistry::scan_all`], for default directories, which don't have to exist.
    #[must_use]
    pub fn scan_existing(directories: &[PathBuf]) -> Self {
        Self { are_optional: true, ..Self::default() }.with_directories(directories)
    }

    fn with_directories(self, directories: &[PathBuf]) -> Self {
        #[cfg(feature = "loader")]
        let is_static = crate::loader::is_static_program();
        #[cfg(not(feature = "loader"))]
        let is_static = cfg!(target_feature = "crt-static");

        let mut registry = Self { is_static, ..self };

        // A daemon's own directory can also be the one beside its config file.
        let mut seen = BTreeSet::new();
        for directory in directories {
            let resolved = directory.canonicalize().or_else(|_| std::path::absolute(directory));
            if seen.insert(resolved.unwrap_or_else(|_| directory.clone())) {
                registry.directories.push(directory.clone());
            }
        }
        registry.check_files();
        registry
    }

    /// Checks the same directory again. The new registry has the same built-in plugins, and no pins.
    ///
    /// If a file has been damaged since, no plugin of a lower rank takes over its names. A copy that is still in progress
    /// would otherwise switch a running strategy to another version.
    #[must_use]
    pub fn rescan(&self) -> Self {
        let mut registry = Self {
            directories: self.directories.clone(),
            builtins: self.builtins.clone(),
            are_optional: self.are_optional,
            load_filters: self.load_filters.clone(),
            likely_directory: self.likely_directory.clone(),
            skipped_directory: self.skipped_directory.clone(),
            program: self.program.clone(),
            is_static: self.is_static,
            ..Self::default()
        };
        registry.check_files();

        let supplied = self.exports().into_iter().filter_map(|(export, source)| {
            Some(LostExport {
                export: export.clone(),
                path: source.path()?.to_owned(),
                pin: self.pins.get(&export.name).cloned(),
            })
        });
        let mut lost = Vec::from_iter(self.lost.iter().cloned().chain(supplied));
        lost.retain(|lost| registry.rejected().any(|rejected| rejected.path == lost.path));
        registry.lost = lost;
        registry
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

    /// Has [`open_plugin`](crate::open_plugin) ask `filter` before it loads a file, along with any earlier load filters. This is
    /// for directories in which somebody with fewer rights could leave a file.
    #[must_use]
    pub fn with_load_filter(
        mut self,
        filter: impl Fn(&Path) -> Result<(), Reason> + Send + Sync + 'static,
    ) -> Self {
        self.load_filters.push(LoadFilter(Arc::new(filter)));
        self
    }

    /// Names a directory in which users may expect plugins to be found. Nothing is loaded from it, but if it has the
    /// plugin that [`PluginRegistry::find`] is missing, the error says so.
    #[must_use]
    pub fn with_likely_directory(mut self, directory: &Path) -> Self {
        self.likely_directory = Some(directory.to_owned());
        self
    }

    /// Says why a directory that users would expect to be searched isn't. The error for an unknown name repeats that.
    #[must_use]
    pub fn with_skipped_directory(mut self, reason: Reason) -> Self {
        self.skipped_directory = Some(reason);
        self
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
        if !self.is_static {
            return None;
        }

        let (cause, fix) = match self.files().first() {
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

    /// Returns the pins that have no effect, because no file provides their name and it isn't among the `used` ones.
    /// Such a name is probably misspelled, which leaves the intended plugin unpinned.
    #[must_use]
    pub fn stray_pins(&self, used: &[&str]) -> Vec<(&str, Reason)> {
        let mut known: BTreeSet<_> = used.iter().copied().collect();
        known.extend(self.exports().into_iter().map(|(export, _)| export.name.as_str()));

        // A plugin may be pinned under several of its names. Until its file arrives, we can only tell from equal hashes
        // that an unused name belongs to a plugin that is in use.
        let needed: Vec<_> = used.iter().filter_map(|name| self.pins.get(*name)).collect();
        let is_needed = |name: &str| self.pins.get(name).is_some_and(|pin| needed.contains(&pin));

        let mut stray = Vec::new();
        for name in self.selection.unmatched.iter().filter(|name| !is_needed(name)) {
            let message = format!(
                "the pin {name:?} matches nothing: no topology uses that name, and no plugin file has it"
            );
            let help = match cluster_sdk::config::nearest(name, known.iter().copied()) {
                Some(similar) if similar != name => format!("did you mean [plugins.{similar}]?"),
                _ => "name the table after the plugin's strategy or connector, or remove it".to_owned(),
            };
            stray.push((name.as_str(), Reason::new(message).with_help(help)));
        }
        stray
    }

    /// Returns the plugin directories.
    #[must_use]
    pub fn directories(&self) -> &[PathBuf] {
        &self.directories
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
            && self.exporters(kind, name).all(|other| self.precedence(other) <= self.precedence(source))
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
                "use the cluster-host-bundle archive, which contains the standard strategies".to_owned()
            }
            Some(directory) => format!(
                "add the plugin to {}, choose another directory with --plugins, or install cluster-host with Cargo, \
                 which builds the standard strategies in",
                directory.display()
            ),
            None => "name the plugin's directory with --plugins".to_owned(),
        }
    }

    /// Returns the plugin that has a strategy or connector.
    ///
    /// # Errors
    /// [`LookupError`] if no plugin has it, or several have it.
    pub fn find(&self, kind: ExportKind, name: &str) -> Result<Source<'_>, LookupError> {
        if self.selection.awaits(kind, name) {
            return Err(self.not_installed(kind, name));
        }

        if let Some(rejected) = self.lost_file(kind, name) {
            return Err(LookupError {
                message: format!("{} is no longer loaded: {}", rejected.path.display(), rejected.reason),
                help: rejected.help().unwrap_or_else(|| "restore the file, or remove it".to_owned()),
                cause: LookupErrorCause::Rejected,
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
                    Some(Source::File(plugin)) if plugin.is_pinned => "pin only one of them in [plugins]",
                    _ => "remove all but one of them, or choose one with a pin",
                };
                Err(LookupError { message, help: help.to_owned(), cause: LookupErrorCause::Ambiguous })
            }
        }
    }

    /// Kills the processes in which isolated plugins have answered questions. Call it when a check is over. Starting a
    /// plugin does the same for that plugin, and a later question gets a new process.
    pub fn end_questions(&self) {
        #[cfg(feature = "loader")]
        for questions in self.questions.lock().values() {
            questions.end();
        }
    }

    #[cfg(feature = "loader")]
    pub(crate) fn questions(&self, source: Source<'_>) -> Arc<Questions> {
        let mut all = self.questions.lock();
        all.retain(|_, questions| !questions.have_ended());
        Arc::clone(all.entry(source.to_string()).or_default())
    }

    /// Asks the load filters.
    pub(crate) fn check_load_filters(&self, file: &Path) -> Result<(), Reason> {
        self.load_filters.iter().try_for_each(|LoadFilter(filter)| filter(file))
    }

    /// Ranks plugins that have the same name; the highest is used. Any plugin can claim to be shipped, but here that
    /// claim only lowers its rank.
    fn precedence(&self, source: Source<'_>) -> impl Ord + use<> {
        let directory = source.path().and_then(Path::parent);
        let position =
            self.directories.iter().position(|it| Some(it.as_path()) == directory).unwrap_or_default();
        let earlier_first = self.directories.len().saturating_sub(position);

        match source {
            Source::File(plugin) if plugin.is_pinned => (4, earlier_first),
            // A config that names `tcp` means ours, so a file that is copied in for another purpose must not take over.
            Source::Builtin(plugin) if ptr::eq(plugin.entry, connectors::plugin()) => (3, 0),
            Source::Builtin(_) => (0, 0),
            Source::File(plugin) if plugin.manifest.is_shipped => (1, earlier_first),
            Source::File(_) => (2, position),
        }
    }

    /// Returns the rejected file that used to supply a strategy or connector.
    fn lost_file(&self, kind: ExportKind, name: &str) -> Option<&RejectedPlugin> {
        let is_wanted = |lost: &&LostExport| lost.export.kind == kind && lost.export.name == name;
        let lost =
            self.lost.iter().filter(is_wanted).find(|lost| lost.pin.as_ref() == self.pins.get(name))?;
        self.rejected().find(|rejected| rejected.path == lost.path)
    }

    /// Whether we know what every file in the directories offers.
    fn is_healthy(&self) -> bool {
        self.rejected().next().is_none() && self.directory_error().is_none_or(DirectoryError::is_absent)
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
            if let Err(error) = scan::list(directory, &mut paths)
                && !(self.are_optional && error.is_absent())
            {
                self.directory_error.get_or_insert(error);
            }
        }

        self.files.clear();
        for path in paths {
            let result =
                if self.is_static { Err(RejectReason::StaticProgram.at(&path)) } else { inspect(&path) };
            self.files.push(PluginFile { path, result });
        }

        scan::remove_duplicates(&mut self.files);
        self.selection = Selection::apply(&self.pins, &mut self.files);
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
        paths.into_iter().find(|path| inspect(path).is_ok_and(|plugin| plugin.manifest.exports(kind, name)))
    }

    /// Returns a file with this strategy or connector that is in a plugin directory, but lacks a plugin's extension.
    fn misnamed(&self, kind: ExportKind, name: &str) -> Option<PathBuf> {
        let mut others = self.directories.iter().flat_map(|directory| scan::ignored_files(directory));
        others.find(|path| inspect(path).is_ok_and(|plugin| plugin.manifest.exports(kind, name)))
    }

    /// Returns the plugin directories for a message, such as ` (searched /usr/lib/cluster-host/plugins)`.
    fn searched(&self) -> String {
        if self.directories.is_empty() || self.is_static {
            return String::new();
        }

        // The daemon's working directory may not be the reader's.
        let absolute =
            self.directories.iter().map(|it| std::path::absolute(it).unwrap_or_else(|_| it.clone()));
        let shown: Vec<_> = absolute.map(|directory| directory.display().to_string()).collect();
        format!(" (searched {})", shown.join(" and "))
    }

    /// Builds the error for a name whose pinned version is missing. A rejected file may be that version.
    fn not_installed(&self, kind: ExportKind, name: &str) -> LookupError {
        let message = format!("the pinned plugin with the {kind} {name:?} is not installed");
        let help = "copy its file into the plugin directory, or restore the previous pin".to_owned();

        let rejections = self.rejections();
        if rejections.is_empty() {
            return LookupError { message, help, cause: LookupErrorCause::NotInstalled };
        }
        LookupError {
            message: format!("{message}: {}", rejections.join(", ")),
            help: self.rejected().find_map(RejectedPlugin::help).unwrap_or(help),
            cause: LookupErrorCause::Rejected,
        }
    }

    /// Describes the first few rejected files.
    fn rejections(&self) -> Vec<String> {
        let mut rejections = Vec::new();
        for RejectedPlugin { path, reason } in self.rejected().take(REJECTED_SHOWN_MAX) {
            rejections.push(format!("{} is not loaded: {reason}", path.display()));
        }

        let count = self.rejected().count();
        if count > REJECTED_SHOWN_MAX {
            rejections.push(format!("{count} plugin files are not loaded in total"));
        }
        rejections
    }

    /// Builds the error for a name that no plugin has, with the likely causes and the most useful fix.
    fn unknown(&self, kind: ExportKind, name: &str) -> LookupError {
        let mut message = format!("no plugin has the {kind} {name:?}{}", self.searched());

        if self.is_healthy()
            && let Some(file) = self.misnamed(kind, name)
        {
            return LookupError {
                message: format!("{message}: {} has it, but was ignored because of its name", file.display()),
                help: format!("rename it so that it ends in {DLL_SUFFIX}"),
                cause: LookupErrorCause::Unknown { has_similar: false },
            };
        }

        if self.is_healthy()
            && self.skipped_directory.is_none()
            && let Some(file) = self.misplaced(kind, name)
        {
            let copy =
                self.directories.last().map(|directory| format!("copy it to {}, or ", directory.display()));
            return LookupError {
                message: format!("{message}: {} has it, but that directory isn't searched", file.display()),
                help: format!("{}name each directory to search with --plugins", copy.unwrap_or_default()),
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

        reasons.extend(self.skipped_directory.iter().map(|skipped| skipped.message().to_owned()));

        // One of the rejected files may be the plugin that the user is after.
        let rejected: Vec<_> = self.rejected().collect();
        reasons.extend(self.rejections());

        // We can't see what a plugin offers until some version of it is installed.
        for pin in self.missing_pins() {
            reasons.push(format!("the pinned plugin {pin} is not installed"));
        }

        if !reasons.is_empty() {
            message = format!("{message}: {}", reasons.join(", "));
        }

        // A similar name suggests a typo, which is likelier than a problem with some rejected file.
        let skipped_help = || Some(self.skipped_directory.as_ref()?.help()?.to_owned());
        let rejected_help = rejected.iter().find_map(|rejected| rejected.help()).or_else(skipped_help);
        let help = if let Some(help) = rejected_help
            && similar.is_none()
        {
            help
        } else if kind == ExportKind::Connector && name == CONNECTOR_DEFAULT {
            format!(
                "add {CONNECTOR_DEFAULT_FILE}{DLL_SUFFIX} to the plugin directory, or set connect = \"none\""
            )
        } else if similar.is_none() && !self.missing_pins().is_empty() {
            "if the name is right, copy the pinned file into the plugin directory".to_owned()
        } else if names.is_empty() {
            self.missing_plugin_help()
        } else {
            suggestion(name, &names.into_iter().collect::<Vec<_>>())
        };
        let help = match recipe(name) {
            Some(recipe) if kind == ExportKind::Strategy && rejected.is_empty() => recipe.to_owned(),
            _ => help,
        };

        let cause = if self.is_healthy() {
            LookupErrorCause::Unknown { has_similar: similar.is_some() }
        } else {
            LookupErrorCause::Rejected
        };
        LookupError { message, help, cause }
    }
}

impl fmt::Debug for LoadFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LoadFilter")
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

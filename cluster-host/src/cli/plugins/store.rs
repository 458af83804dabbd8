//! Changes a plugin directory in such a way that every daemon can still start.
//!
//! The new files are first written to a staging directory, which the daemons ignore. Each daemon's configuration is then
//! tried with them, and only then are they renamed into place. A refusal therefore has nothing to undo.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    env::consts::DLL_SUFFIX,
    fs::{self, DirBuilder, File, Permissions},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use cluster_client::{Client, Topology};
use cluster_core::Health;
use cluster_loader::{
    ContentHash, InspectedPlugin, PluginManifest, PluginRegistry, inspect, inspect_content, is_plugin_file,
    read_manifest, version_hash,
};

use super::{
    directory::entries,
    setup::{DaemonArgs, Setup},
    summary,
    trial::{Baseline, Change},
    without_path,
};
use crate::{
    cli::{machine::is_same_file, print_error, sudo},
    clock,
    config::{Config, ConfigErrors},
    io::atomic_file::{atomic_write, remove_if_present},
    text::joined,
};

/// The extension of the file that a rollback restores.
const PREVIOUS: &str = "previous";
/// How many unpinned versions and manifests to keep per plugin. That's at least four releases.
const VERSIONS_MAX: usize = 8;
const FILE_MODE: u32 = 0o644;
const DIRECTORY_MODE: u32 = 0o755;

/// The contents of a plugin file.
pub(super) struct Package {
    /// Its path or URL, for errors.
    pub(super) origin: String,
    pub(super) bytes: Vec<u8>,
    /// The release's manifest, if the file was found through one.
    pub(super) manifest: Option<Vec<u8>>,
}

/// The plugin directory that a command changes.
pub(super) struct PluginStore {
    /// Its canonical path.
    directory: PathBuf,
    is_new: bool,
    /// The file that `--config` names, or else the selected daemon's.
    pub(super) config_file: Option<PathBuf>,
    pub(super) config: Config,
    /// The plugins that this configuration has before the change.
    pub(super) registry: PluginRegistry,
    /// All daemons that use the directory.
    daemons: Vec<Setup>,
    /// The topologies of those that are running.
    topologies: Vec<Topology>,
    /// The selected daemon's current file, if `--config` names its successor.
    outgoing: Option<PathBuf>,
    change: Change,
    /// Keeps other commands out.
    _lock: File,
}

impl PluginStore {
    pub(super) fn open(args: &DaemonArgs, config_file: Option<&Path>) -> Result<Self> {
        if let Some(file) = config_file {
            sudo::check_links(file)?;
        }
        let (selected, mut daemons) = args.find(config_file)?;
        let directories =
            if args.directory.is_default() { &selected.directories } else { &args.directory.plugins };
        let directory = directories.last().context("the daemon has no plugin directory; pass --plugins")?;
        if args.directory.is_default() {
            // The error suggests passing this path, which must not look like the default again.
            selected.check_path(&std::path::absolute(directory)?, "--plugins")?;
        }
        if let (None, Some(file)) = (config_file, &selected.config) {
            selected.check_path(file, "--config")?;
        }
        let is_new = !directory.exists();
        let lock = lock_directory(directory).map_err(|error| unwritable(directory, &error))?;
        let directory = directory.canonicalize()?;
        daemons.retain(|daemon| daemon.uses(&directory));

        let mut outgoing = None;
        if let Some(file) = config_file
            && !selected.has_config(file)
        {
            outgoing.clone_from(&selected.config);
            let mut successor = selected.clone();
            successor.config = Some(file.to_owned());
            daemons.push(successor);
        }

        let config_file = config_file.or(selected.config.as_deref()).map(Path::to_owned);
        let mut config = Config::default();
        if let Some(file) = &config_file {
            writeln!(io::stderr(), "configuration: {}", file.display())?;
            config = selected.load(file)?.config;
        }
        let mut registry = selected.registry(&selected.directories)?;
        registry.apply_config(&config.plugins);
        daemons.push(selected);
        let topologies = running_topologies(&daemons)?;

        // An interrupted command may have left its files behind.
        let change = Change { staging: directory.join(".staged"), obsolete: Vec::new() };
        let _missing = fs::remove_dir_all(&change.staging);
        Ok(Self {
            directory,
            is_new,
            config_file,
            config,
            registry,
            daemons,
            topologies,
            outgoing,
            change,
            _lock: lock,
        })
    }

    /// Stages a version next to the others, where a pin can select it. The result has the path of the plugin's own file.
    pub(super) fn add_version(&mut self, package: &Package) -> Result<InspectedPlugin> {
        // We only learn the plugin's name by inspecting it as a file.
        let staged = self.stage(".unnamed".as_ref(), &package.bytes)?;
        let mut plugin = inspect_content(&staged).map_err(|rejected| {
            anyhow!(
                "cannot use {}: {}; get a build for this machine and this cluster-host",
                package.origin,
                rejected.reason
            )
        })?;
        fs::remove_file(staged)?;

        let name = &plugin.manifest.name;
        ensure!(
            is_plain_name(name),
            "the plugin's name {name:?} is not valid for a file; its author must change it"
        );
        let usual = self.directory.join(format!("lib{}{DLL_SUFFIX}", name.replace('-', "_")));
        let installed = self.installed().into_iter().find(|(_, manifest)| manifest.name == *name);
        plugin.path = installed.map_or(usual, |(path, _)| path);

        for bytes in package.manifest.iter().chain([&package.bytes]) {
            self.stage_version(&plugin.path, bytes)?;
        }
        Ok(plugin)
    }

    /// Stages a version as the plugin's own file, which daemons load unless they pin it. Returns a description.
    pub(super) fn activate(&mut self, plugin: &InspectedPlugin, bytes: &[u8]) -> Result<String> {
        let path = &plugin.path;
        let installed = format!("installed {}: {}", path.display(), summary(&plugin.manifest));
        let old = inspect_content(path).ok();
        let is_protected = inspect(path).is_ok();
        if is_protected && old.as_ref().is_some_and(|old| old.content == plugin.content) {
            // Rewriting the file would restart its strategies.
            return Ok(format!("already {installed}"));
        }

        self.check_names(plugin, old.as_ref())?;
        let staged = self.stage(path, bytes)?;
        if let Err(rejected) = self.registry.verify(&staged) {
            bail!(
                "the daemon would refuse the plugin: {}; or pin it in the config file",
                without_path(&rejected)
            );
        }
        let Some(old) = old else { return Ok(installed) };

        // A file that was copied here by hand may be pinned too, so it must stay available.
        let old_bytes = fs::read(path)?;
        // In a shared directory, it could have become a link to a secret, which the copy would expose.
        ensure!(
            old.content == Some(ContentHash::of_bytes(&old_bytes)),
            "{} has just changed; try again",
            path.display()
        );
        self.stage_version(path, &old_bytes)?;
        let previous = path.with_added_extension(PREVIOUS);
        if is_protected && (!previous.exists() || !self.has_failed(&old)) {
            self.stage(&previous, &old_bytes)?;
        }

        // An identical copy is the same plugin, so it has to stay identical. A link does that by itself.
        for other in entries(&self.directory) {
            if other != *path && is_plugin_file(&other) && !other.is_symlink() && is_copy(&other, path) {
                self.stage(&other, bytes)?;
            }
        }
        Ok(installed)
    }

    /// Whether the config file pins this plugin.
    pub(super) fn is_pinned(&self, manifest: &PluginManifest) -> bool {
        let mut loadable = self.registry.files().iter().flat_map(|file| &file.result);
        self.config.plugins.keys().any(|pin| manifest.has_name(pin))
            || loadable.any(|plugin| plugin.is_pinned() && plugin.manifest.name == manifest.name)
    }

    /// Stages the last version that ran as the plugin's own file.
    pub(super) fn rollback(&mut self, name: &str) -> Result<String> {
        let own = self.require(name)?;
        ensure!(
            !self.installed().iter().any(|(path, manifest)| *path == own && self.is_pinned(manifest)),
            "the config file pins {name}; to roll back, restore the previous `sha256` there"
        );

        let path = own.with_added_extension(PREVIOUS);
        ensure!(path.exists(), "{name} has no previous version; install the version that you need");
        inspect(&path)?;

        let package = Package { origin: path.display().to_string(), bytes: fs::read(&path)?, manifest: None };
        let plugin = self.add_version(&package)?;
        self.activate(&plugin, &package.bytes)
    }

    /// Marks a plugin and all its versions for removal.
    pub(super) fn remove(&mut self, name: &str) -> Result<String> {
        let path = self.require(name)?;
        let mut paths = BTreeSet::from([path.clone()]);

        // A file's name means just that file. Otherwise, the plugin's links and copies go too.
        if !path.ends_with(name) {
            paths
                .extend(self.installed().into_iter().map(|(other, _)| other).filter(|it| is_copy(it, &path)));
        }

        for path in &paths {
            // This also covers a daemon whose config file can't be read here.
            if let Some(topology) = self.users_of(path).first() {
                bail!(
                    "the topology {} of a running daemon uses {name}; change its config file first",
                    topology.name
                );
            }
            self.change.obsolete.extend(self.files_of(path));
        }
        Ok(format!("removed {}", joined(paths.iter().map(|path| path.display()), " and ")))
    }

    /// Applies the staged change, unless it would cause a new problem for a daemon.
    pub(super) fn commit(self) -> Result<()> {
        self.try_on_daemons()?;

        // The plugin's own file has the shortest name. It comes last, so an interruption never leaves it half upgraded.
        let mut staged = entries(&self.change.staging);
        staged.sort_by_key(|path| Reverse(path.as_os_str().len()));
        let mut removed = self.change.obsolete.clone();
        let mut plugins = BTreeSet::new();
        for file in staged {
            let path = self.directory.join(file.file_name().unwrap_or_default());
            fs::rename(&file, &path).map_err(|error| unwritable(&path, &error))?;
            removed.retain(|obsolete| *obsolete != path);
            plugins.insert(own_file(&path));
        }

        for plugin in plugins {
            removed.extend(self.surplus_versions(&plugin)?);
        }
        for path in removed {
            remove_if_present(&path).map_err(|error| unwritable(&path, &error))?;
        }
        Ok(File::open(&self.directory)?.sync_all()?)
    }

    fn try_on_daemons(&self) -> Result<()> {
        if self.change.obsolete.is_empty() {
            return Ok(());
        }

        for daemon in &self.daemons {
            let Some(file) = &daemon.config else {
                if let Some(process) = &daemon.process {
                    let address = process.address();
                    print_error(&format_args!(
                        "warning: the daemon at {address} is not validated, because it has no config file of root or this user"
                    ));
                }
                continue;
            };

            let shown = file.display();
            let mut problems = self.change.problems(daemon, file, Baseline::CurrentPlugins)?;
            if problems.is_empty() {
                continue;
            }

            // The daemon will depend on its next file, so that one has to be free of older problems too.
            if daemon.config == self.outgoing
                && let Some(next) = &self.config_file
            {
                problems = self.change.problems(daemon, next, Baseline::Nothing)?;
            }
            ensure!(
                problems.is_empty(),
                "nothing was changed, because {shown} wouldn't work any more:\n{}\nif that file has to change too, pass \
                 its next version with --config, from outside /etc/cluster-host, and the daemon's name with --instance",
                ConfigErrors(problems)
            );
            print_error(&format_args!(
                "warning: {shown} doesn't work after this change; put the new file in its place before the next restart"
            ));
        }
        Ok(())
    }

    /// Stages a file that will replace the one at `path`, and returns its path in the staging directory.
    fn stage(&mut self, path: &Path, bytes: &[u8]) -> Result<PathBuf> {
        let staged = self.change.staging.join(path.file_name().unwrap_or_default());
        create_directory(&self.change.staging)
            .and_then(|()| atomic_write(bytes, &staged, FILE_MODE))
            .map_err(|error| unwritable(&self.directory, &error))?;
        self.change.obsolete.push(self.directory.join(path));
        Ok(staged)
    }

    fn stage_version(&mut self, plugin: &Path, bytes: &[u8]) -> Result<PathBuf> {
        self.stage(&plugin.with_added_extension(ContentHash::of_bytes(bytes).to_string()), bytes)
    }

    /// Refuses a plugin that would take over another plugin's file or one of its names. A plugin keeps the names it
    /// already has, even if cluster-host has since started shipping them.
    fn check_names(&self, plugin: &InspectedPlugin, old: Option<&InspectedPlugin>) -> Result<()> {
        let InspectedPlugin { path, manifest, .. } = plugin;
        ensure!(
            manifest.is_shipped || old.is_none_or(|old| !old.manifest.is_shipped),
            "{} belongs to cluster-host; give your plugin another name",
            path.display()
        );
        if let Some(old) = old
            && old.manifest.name != manifest.name
        {
            bail!("{} is the plugin {}; remove it first", path.display(), old.manifest.name);
        }

        for (export, other) in self.registry.exports() {
            let is_other = match other.path() {
                Some(other) => !is_same_file(&own_file(other), path),
                // A file of ours is meant to replace its built-in copy.
                None => !manifest.is_shipped,
            };
            let is_new = old.is_none_or(|old| !old.manifest.exports.contains(export));
            ensure!(
                !(is_other && is_new && manifest.exports.contains(export)),
                "{other} already has the {export}; give yours another name, or select that plugin's directory with \
                 --plugins to upgrade it"
            );
        }
        Ok(())
    }

    /// Whether a running daemon reports that it hasn't picked up this version, or that the version keeps crashing.
    fn has_failed(&self, plugin: &InspectedPlugin) -> bool {
        self.users_of(&plugin.path).iter().any(|topology| {
            let is_outdated = topology.plugin_version.as_ref() != Some(&plugin.manifest.version);
            is_outdated || (topology.restarts > 0 && topology.status.health != Health::Running)
        })
    }

    /// Returns the topologies of running daemons whose strategy comes from this plugin file.
    fn users_of(&self, path: &Path) -> Vec<&Topology> {
        self.topologies
            .iter()
            .filter(|it| it.plugin.as_ref().is_some_and(|file| is_same_file(file.as_ref(), path)))
            .collect()
    }

    /// Returns a plugin's oldest versions beyond the limit, except those that a daemon pins.
    fn surplus_versions(&self, plugin: &Path) -> Result<Vec<PathBuf>> {
        let mut versions = self.files_of(plugin);
        versions.retain(|path| version_hash(path).is_some());
        versions.sort_by_key(|path| Reverse(path.metadata().and_then(|it| it.modified()).ok()));
        let mut surplus = Vec::from_iter(versions.into_iter().skip(VERSIONS_MAX));

        for daemon in &self.daemons {
            let Some(file) = &daemon.config else { continue };
            // We can't tell what this file pins, so keep everything.
            let Ok(loaded) = daemon.load(file) else { return Ok(Vec::new()) };
            let pins = loaded.config.plugins;
            let mut registry = daemon.registry(std::slice::from_ref(&self.directory))?;
            registry.apply_config(&pins);
            surplus.retain(|path| !registry.files().iter().any(|file| file.path == *path));
            surplus.retain(|path| !pins.values().any(|pin| version_hash(path) == Some(pin.sha256)));
        }
        Ok(surplus)
    }

    fn files_of(&self, plugin: &Path) -> Vec<PathBuf> {
        Vec::from_iter(entries(&self.directory).into_iter().filter(|path| own_file(path) == plugin))
    }

    /// Returns the own file of the plugin that has this name, as a strategy, a connector, a plugin or a file.
    fn require(&self, name: &str) -> Result<PathBuf> {
        // A damaged file has no other name.
        let mut files = entries(&self.directory).into_iter().map(|path| own_file(&path));
        if let Some(file) = files.find(|file| is_plugin_file(file) && file.ends_with(name)) {
            return Ok(file);
        }

        let mut found = self.installed().into_iter().filter(|(_, manifest)| manifest.has_name(name));
        let Some((path, manifest)) = found.next() else {
            bail!("{} has no plugin {name}; see 'cluster-host plugins list'", self.directory.display());
        };
        for (other_path, other) in found {
            ensure!(
                other_path == path || other.is_shipped != manifest.is_shipped || is_copy(&other_path, &path),
                "both {} and {} have {name}; pass the name of one of these files",
                path.display(),
                other_path.display()
            );
        }
        Ok(path)
    }

    /// Returns each version's manifest with the path of its plugin's own file, which may be damaged or missing.
    ///
    /// As in the config file, a name means a third party's plugin rather than ours, so those come first. Real files come
    /// before links.
    fn installed(&self) -> Vec<(PathBuf, PluginManifest)> {
        let mut installed = Vec::new();
        for path in entries(&self.directory) {
            let own = own_file(&path);
            if is_plugin_file(&own)
                && let Some(manifest) = read_manifest(&path)
            {
                installed.push((own, manifest));
            }
        }
        installed.sort_by_cached_key(|(path, manifest)| (manifest.is_shipped, path.is_symlink()));
        installed
    }
}

impl Drop for PluginStore {
    fn drop(&mut self) {
        let _missing = fs::remove_dir_all(&self.change.staging);
        if self.is_new {
            let _not_empty = fs::remove_dir(&self.directory);
        }
    }
}

/// Whether `text` is a file name with no special meaning in a path or a URL.
pub(super) fn is_plain_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "._-+".contains(it))
}

/// Maps any version of a plugin to its own file, such as `libdesks.so`. Other paths are returned unchanged.
fn own_file(path: &Path) -> PathBuf {
    let is_version = version_hash(path).is_some() || path.extension() == Some(PREVIOUS.as_ref());
    if is_version { path.with_extension("") } else { path.to_owned() }
}

fn running_topologies(daemons: &[Setup]) -> Result<Vec<Topology>> {
    let runtime = clock::runtime()?;
    let mut topologies = Vec::new();
    for process in daemons.iter().filter_map(|daemon| daemon.process.as_ref()) {
        // A daemon that has just stopped doesn't run any.
        if let Ok(answer) = runtime.block_on(Client::new(process.address()).topologies()) {
            topologies.extend(answer.topologies);
        }
    }
    Ok(topologies)
}

/// Whether two plugin files have the same content.
fn is_copy(one: &Path, other: &Path) -> bool {
    // This spares us hashing every plugin in the directory.
    if read_manifest(one) != read_manifest(other) {
        return false;
    }
    matches!((inspect_content(one), inspect_content(other)), (Ok(one), Ok(other)) if one.content == other.content)
}

fn lock_directory(directory: &Path) -> io::Result<File> {
    create_directory(directory)?;
    let file = File::open(directory)?;
    if file.try_lock().is_err() {
        writeln!(io::stderr(), "waiting for another process, which has locked {}", directory.display())?;
        file.lock()?;
    }
    Ok(file)
}

fn create_directory(directory: &Path) -> io::Result<()> {
    let missing = directory.ancestors().take_while(|it| !it.as_os_str().is_empty() && !it.exists());
    for new in Vec::from_iter(missing).into_iter().rev() {
        DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(new)?;
        // Root's umask must not hide the directory from the daemon.
        fs::set_permissions(new, Permissions::from_mode(DIRECTORY_MODE))?;
    }
    Ok(())
}

fn unwritable(path: &Path, error: &io::Error) -> anyhow::Error {
    let help = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "free some space there",
        io::ErrorKind::PermissionDenied => "use sudo, or choose another directory with --plugins",
        _ => "check the path and its file system",
    };
    anyhow!("cannot write {}: {error}; {help}", path.display())
}

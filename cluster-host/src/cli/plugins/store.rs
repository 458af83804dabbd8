//! Changes a plugin directory, so that the daemon accepts it after each step.
//!
//! A new plugin is written under another name, and checked there. Then the lock file lists both versions, the old file
//! gets a second name, and one rename replaces it.

use std::{
    env::consts::DLL_SUFFIX,
    fs::{self, DirBuilder, File, Permissions},
    io::{self, Read as _, Write as _},
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use cluster_plugin::{
    ContentHash, InspectedPlugin, LockFile, PLUGIN_BYTES_MAX, PluginFile, PluginRegistry, RejectReason,
    RejectedPlugin, Source, inspect_content, pending_path, sign_command, signature_path,
};
use cluster_sdk::ExportKind;
use rustix::fs::{Mode, OFlags, open};

use super::{registry, scope::ScopeArgs, summary, without_path};
use crate::{
    cli::{
        daemon_files::Files,
        output::{config_error, plain},
        print_error,
    },
    config::{self, Config},
    io::atomic_file::{atomic_write, remove_if_present},
};

/// Name of a new plugin until it is checked. The daemon ignores it, because of its extension.
const STAGED: &str = ".staged";
/// Suffixes of a plugin file while it is replaced, and afterwards.
const OLD: &str = ".replaced";
const PREVIOUS: &str = ".previous";
const FILE_MODE: u32 = 0o644;
const DIRECTORY_MODE: u32 = 0o755;

/// Content of a plugin file.
pub(super) struct Package {
    /// Its path or URL, for errors.
    pub(super) origin: String,
    pub(super) bytes: Vec<u8>,
    pub(super) signature: Option<Vec<u8>>,
}

/// The last plugin directory of a daemon.
pub(super) struct PluginStore {
    directory: PathBuf,
    is_new: bool,
    config: Config,
    registry: PluginRegistry,
    /// Keeps other commands out.
    _lock: File,
}

impl PluginStore {
    pub(super) async fn open(args: &ScopeArgs) -> Result<Self> {
        let Files { plugins: directories, config: file } = args.locate().await?;
        let shown = file.as_ref().map_or_else(|| "none".into(), |file| file.to_string_lossy());
        writeln!(io::stderr(), "configuration: {shown}")?;
        let config = file.map(|file| config::load_plugin_settings(&file, &|name| std::env::var(name).ok()));
        let config = config.transpose().map_err(|errors| config_error(&errors))?.unwrap_or_default();
        let directory = directories.last().context("there is no plugin directory")?.clone();
        let is_new = !directory.exists();
        let lock = lock_directory(&directory).map_err(|error| unwritable(&directory, &error))?;
        let mut store = Self { directory, is_new, config, registry: registry(&directories)?, _lock: lock };
        store.registry.apply_config(&store.config.plugins).map_err(|error| anyhow!("{error}"))?;
        Ok(store)
    }

    pub(super) fn has_trusted_keys(&self) -> bool {
        !self.config.plugins.trusted_keys.is_empty()
    }

    /// Installs or replaces a plugin, and returns a description of the change.
    pub(super) fn install(&self, package: &Package) -> Result<String> {
        let staged = self.directory.join(STAGED);
        self.remove_staged();
        write(&staged, &package.bytes)?;
        if let Some(signature) = &package.signature {
            write(&signature_path(&staged), signature)?;
        }
        let plugin = inspect_content(&staged).map_err(|rejected| refusal(package, &rejected))?;
        // In a shared directory, the file of another user must not reach the lock file.
        ensure!(
            plugin.content == Some(ContentHash::of_bytes(&package.bytes)),
            "another process has changed {}; try again",
            staged.display()
        );
        let path = self.destination(&plugin)?;
        self.settle(&path).map_err(|error| unwritable(&path, &error))?;
        let old = inspect_content(&path).ok();
        let is_same = old.as_ref().is_some_and(|old| old.content == plugin.content);
        if is_same && self.registry.verify(&path).is_ok() {
            return Ok(format!("{} is up to date: {}", path.display(), summary(&plugin.manifest)));
        }
        self.check_change(&path, Some(&plugin))?;
        self.check_libraries(&plugin, old.as_ref())?;
        let note = self.approve(package, &plugin, &path)?;
        let replaced = old.filter(|old| old.content != plugin.content);
        let (renamed, settled) = (replace(&staged, &path), self.settle(&path));
        renamed.and(settled).map_err(|error| unwritable(&path, &error))?;
        let undo = replaced.map(|InspectedPlugin { manifest: old, .. }| {
            format!("\nto return to {}, run 'cluster-host plugins rollback {}'", old.version, old.name)
        });
        Ok(format!(
            "{note}installed {}: {}{}",
            path.display(),
            summary(&plugin.manifest),
            undo.unwrap_or_default()
        ))
    }

    /// Swaps a plugin with its previous version.
    pub(super) fn rollback(&self, name: &str) -> Result<String> {
        let current = &self.require(name)?.path;
        self.settle(current).map_err(|error| unwritable(current, &error))?;
        let path = with_suffix(current, PREVIOUS);
        ensure!(path.exists(), "{name} has no previous version; install the version that you need");
        let previous = self.registry.verify(&path).map_err(|rejected| {
            anyhow!("{}: {}; install that version again", path.display(), rejected.reason)
        })?;
        let bytes = fs::read(&path).with_context(|| path.display().to_string())?;
        ensure!(
            previous.content.is_none_or(|hash| hash == ContentHash::of_bytes(&bytes)),
            "{} has just changed; try again",
            path.display()
        );
        let signature = read_without_link(&signature_path(&path)).ok();
        self.install(&Package { origin: path.display().to_string(), bytes, signature })
    }

    /// Removes a plugin and its previous version. The lock file keeps them, because other machines may share it.
    pub(super) fn remove(&self, name: &str) -> Result<String> {
        let path = &self.require(name)?.path;
        self.check_change(path, None)?;
        for file in [path.clone(), with_suffix(path, PREVIOUS), with_suffix(path, OLD), pending_path(path)] {
            let removed = remove_if_present(&file).and_then(|()| remove_if_present(&signature_path(&file)));
            removed.map_err(|error| unwritable(&file, &error))?;
        }
        Ok(format!("removed {}", path.display()))
    }

    fn require(&self, name: &str) -> Result<&PluginFile> {
        let directory = self.directory.display();
        self.find(name)
            .with_context(|| format!("{directory} has no plugin {name}; see 'cluster-host plugins list'"))
    }

    /// Finds a plugin of this directory, also a rejected one.
    fn find(&self, name: &str) -> Option<&PluginFile> {
        let mut files =
            self.registry.files().iter().filter(|file| file.path.parent() == Some(&self.directory));
        files.find(|file| {
            let plugin = file.result.as_ref().ok().cloned().or_else(|| inspect_content(&file.path).ok());
            // A damaged file has the name of its previous version.
            let plugin = plugin.or_else(|| inspect_content(&with_suffix(&file.path, PREVIOUS)).ok());
            file.path.ends_with(name) || plugin.is_some_and(|it| it.manifest.name == name)
        })
    }

    fn destination(&self, plugin: &InspectedPlugin) -> Result<PathBuf> {
        let name = &plugin.manifest.name;
        ensure!(
            is_plain_name(name),
            "the name {name:?} of the plugin is not valid for a file; its author must change it"
        );
        let usual = self.directory.join(format!("lib{}{DLL_SUFFIX}", name.replace('-', "_")));
        let path = self.find(name).map_or(usual, |file| file.path.clone());
        if let Ok(other) = inspect_content(&path) {
            ensure!(
                other.manifest.name == *name,
                "{} is the plugin {}; remove it first",
                path.display(),
                other.manifest.name
            );
        }
        Ok(path)
    }

    /// Checks that the configuration still works if a file is replaced, or removed.
    fn check_change(&self, path: &Path, new: Option<&InspectedPlugin>) -> Result<()> {
        let (old, others): (Vec<_>, Vec<_>) = self.registry.sources().partition(|it| it.path() == Some(path));
        let new_exports = new.map_or(&[][..], |new| &new.manifest.exports);
        for other in others.iter().filter(|other| other.path().is_some()) {
            if let Some(export) = new_exports.iter().find(|it| other.manifest().exports.contains(it)) {
                bail!(
                    "{other} already has the {export}; remove that plugin, or select its directory with --plugins to upgrade it"
                );
            }
        }
        let Some(&old) = old.first() else { return Ok(()) };
        ensure!(
            self.registry.check_shipped(old).is_err(),
            "{old} belongs to cluster-host; upgrade cluster-host to change it"
        );
        let remaining = Vec::from_iter(others.into_iter().chain(new.map(Source::File)));
        for (topology, config) in &self.config.topologies {
            for (kind, name) in
                [(ExportKind::Strategy, &*config.strategy), (ExportKind::Connector, config.connect.name())]
            {
                if old.manifest().exports(kind, name)
                    && !remaining.iter().any(|it| it.manifest().exports(kind, name))
                {
                    bail!(
                        "topology {topology} would lose the {kind} {name} of {old}; change the configuration first"
                    );
                }
            }
        }
        Ok(())
    }

    /// Refuses an upgrade that needs a further library which the system lacks. Otherwise, this is only a warning, because
    /// `LD_LIBRARY_PATH` of the plugin process can provide a library too.
    fn check_libraries(&self, plugin: &InspectedPlugin, old: Option<&InspectedPlugin>) -> Result<()> {
        let Ok(cache) = fs::read("/etc/ld.so.cache") else { return Ok(()) };
        let is_listed =
            |library: &String| cache.split(|byte| *byte == 0).any(|it| it.ends_with(library.as_bytes()));
        for library in plugin.libraries.iter().filter(|library| !is_listed(library)) {
            let problem = format!(
                "the plugin needs {}, which ldconfig does not list; install that library",
                plain(library)
            );
            ensure!(
                old.is_none_or(|old| old.libraries.contains(library)),
                "{problem}, or copy the plugin to {} by hand",
                self.directory.display()
            );
            print_error(&format_args!("warning: {problem}"));
        }
        Ok(())
    }

    /// Checks that the daemon accepts a staged plugin. Only an unsigned lock file is changed for that, and then this
    /// returns a line about it.
    fn approve(&self, package: &Package, plugin: &InspectedPlugin, path: &Path) -> Result<String> {
        let Err(rejected) = self.registry.verify(&plugin.path) else { return Ok(String::new()) };
        let (RejectReason::NotApproved { .. } | RejectReason::Unsigned(_), Some(lock)) =
            (&rejected.reason, &self.config.plugins.lock)
        else {
            return Err(refusal(package, &rejected));
        };
        ensure!(
            !self.has_trusted_keys(),
            "the signed lock file does not list {}; run these steps, and then this command again:\n  \
             cluster-host plugins install {} --sha256 {} --plugins new --config /dev/null\n  \
             cluster-host plugins lock --add --plugins new --output {}\n  {}",
            plugin.manifest.name,
            package.origin,
            ContentHash::of_bytes(&package.bytes),
            lock.display(),
            sign_command(lock)
        );
        let older = LockFile::parse(&fs::read_to_string(lock)?, lock)?;
        let updated = LockFile::new([plugin].into_iter().chain(&self.registry.verify(path))).add_older(older);
        write(&lock.canonicalize()?, updated.render()?.as_bytes())?;
        Ok(format!("updated {}\n", lock.display()))
    }

    /// Ends a replacement, also a failed or interrupted one. If the plugin has changed, the old one becomes the previous version.
    fn settle(&self, path: &Path) -> io::Result<()> {
        if let Ok(signature) = fs::read(signature_path(&pending_path(path)))
            && let Ok(bytes) = fs::read(path)
            && self.config.plugins.trusted_keys.iter().any(|key| key.has_signed(&bytes, &signature))
        {
            move_signature(&pending_path(path), path)?;
        }
        let (old, previous) = (with_suffix(path, OLD), with_suffix(path, PREVIOUS));
        if inspect_content(&old).is_ok() && fs::read(&old)? != fs::read(path).unwrap_or_default() {
            if signature_path(&old).exists() {
                move_signature(&old, &previous)?;
            }
            fs::rename(&old, previous)?;
        }
        remove_if_present(&old).and_then(|()| remove_if_present(&signature_path(&old)))
    }

    fn remove_staged(&self) {
        let staged = self.directory.join(STAGED);
        let _missing = (fs::remove_file(signature_path(&staged)), fs::remove_file(staged));
    }
}

impl Drop for PluginStore {
    fn drop(&mut self) {
        self.remove_staged();
        if self.is_new {
            let _not_empty = fs::remove_dir(&self.directory);
        }
    }
}

/// Whether a text is a file name without any special meaning in a path or a URL.
pub(super) fn is_plain_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "._-+".contains(it))
}

fn lock_directory(directory: &Path) -> io::Result<File> {
    let missing = directory.ancestors().take_while(|it| !it.as_os_str().is_empty() && !it.exists());
    for new in Vec::from_iter(missing).into_iter().rev() {
        DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(new)?;
        // The umask of root must not hide the directory from the daemon.
        fs::set_permissions(new, Permissions::from_mode(DIRECTORY_MODE))?;
    }
    let file = File::open(directory)?;
    if file.try_lock().is_err() {
        writeln!(io::stderr(), "waiting for another process, which has locked {}", directory.display())?;
        file.lock()?;
    }
    Ok(file)
}

/// Renames a staged plugin and its signature. The old file gets a second name first.
fn replace(staged: &Path, path: &Path) -> io::Result<()> {
    let old = with_suffix(path, OLD);
    for (file, link) in [(signature_path(path), signature_path(&old)), (path.to_owned(), old)] {
        if file.exists() {
            fs::hard_link(&file, &link)
                .or_else(|_unsupported| atomic_write(&read_without_link(&file)?, &link, FILE_MODE))?;
        }
    }
    move_signature(staged, &pending_path(path))?;
    fs::rename(staged, path)?;
    move_signature(&pending_path(path), path)
}

/// Reads a file for a copy that all users can read. In a shared directory, a link could lead to a secret.
fn read_without_link(path: &Path) -> io::Result<Vec<u8>> {
    let file =
        open(path, OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?;
    let mut bytes = Vec::new();
    File::from(file).take(PLUGIN_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn move_signature(from: &Path, to: &Path) -> io::Result<()> {
    let (from, to) = (signature_path(from), signature_path(to));
    if from.exists() { fs::rename(from, to) } else { remove_if_present(&to) }
}

fn with_suffix(plugin: &Path, suffix: &str) -> PathBuf {
    let mut path = plugin.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    atomic_write(bytes, path, FILE_MODE).map_err(|error| unwritable(path, &error))
}

fn unwritable(path: &Path, error: &io::Error) -> anyhow::Error {
    let help = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "free some space there",
        io::ErrorKind::PermissionDenied => "use sudo, or choose another directory with --plugins",
        _ => "check that place",
    };
    anyhow!("cannot write {}: {error}; {help}", path.display())
}

/// Describes a rejected plugin. Most suggested fixes are about an installed file, and do not apply.
fn refusal(package: &Package, rejected: &RejectedPlugin) -> anyhow::Error {
    let (origin, reason) = (&package.origin, &rejected.reason);
    let hash = ContentHash::of_bytes(&package.bytes);
    let pin = format!("add \"{hash}\" to `sha256` in [plugins]");
    match reason {
        RejectReason::Unsigned(_) => {
            anyhow!(
                "{origin} has no signature of a key in `trusted_keys`; if you trust it, add the key of its author, or {pin}"
            )
        }
        RejectReason::WritableDirectory { .. } | RejectReason::DirectoryOfOtherOwner { .. } => {
            anyhow!(
                "the daemon would refuse {origin}: {}; or {pin}, and pass --config",
                without_path(rejected)
            )
        }
        RejectReason::NotPinned(_) | RejectReason::NoSealedCopy(_) | RejectReason::StaticProgram => {
            anyhow!("the daemon would refuse {origin}: {}", without_path(rejected))
        }
        _ => anyhow!("cannot use {origin}: {reason}; get a build for this machine and this cluster-host"),
    }
}

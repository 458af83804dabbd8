//! Notices when the files that a reload reads have changed.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use cluster_sdk::watch::FileWatcher;
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::ConfigReloader;
use crate::{
    config::{NamedFile, services_directory},
    net::FileId,
};

/// How many files in the directories of the services and the plugins are watched for changes.
const FILES_MAX: usize = 4_096;
/// How long the files must stay unchanged before they are read, since a file is often written in several
/// steps.
const QUIET: Duration = Duration::from_millis(500);
/// The longest delay while the files keep changing.
const QUIET_WAIT_MAX: Duration = Duration::from_secs(10);
/// How often to look at the files that a reload was refused for.
const AWAITED_INTERVAL: Duration = Duration::from_secs(1);

/// The metadata of every file that a reload reads. It changes with a file's content or permissions.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FileStamps {
    files: BTreeMap<PathBuf, FileId>,
    /// The directories that exist. A new one needs a new watcher, even while it's empty.
    directories: Vec<PathBuf>,
}

impl ConfigReloader {
    /// Reloads whenever the config file, a service or a plugin changes. Only returns if watching fails.
    pub(crate) async fn reload_on_changes(&self) -> io::Result<()> {
        loop {
            let config = self.config.clone();
            let directories = self.active.registry().await.directories().to_vec();
            let mut watcher =
                spawn_blocking(move || FileWatcher::new(watched_paths(config, &directories))).await??;

            // Compare only once the watcher exists, so that no change can slip in between.
            if !self.is_outdated().await {
                tokio::select! {
                    change = watcher.changed() => drop(change?),
                    () = self.awaited_file_changed() => {}
                }
            }
            let quiet = async { while let Ok(Ok(_)) = timeout(QUIET, watcher.changed()).await {} };
            let _still_changing = timeout(QUIET_WAIT_MAX, quiet).await;

            // A reload that somebody else has begun may be reading the same change.
            drop(self.active.turn().await);
            if self.is_outdated().await {
                let _logged = self.reload().await;
            }
        }
    }

    /// Waits for a change to a file that a reload was refused for. Its directory may not exist yet, so this polls.
    async fn awaited_file_changed(&self) {
        let mut refused = self.refused();
        while refused.wait_for(|is_refused| *is_refused).await.is_ok() {
            sleep(AWAITED_INTERVAL).await;
            if self.seen.lock().await.awaited.iter().any(NamedFile::has_changed) {
                return;
            }
        }
    }

    /// Whether the files have changed since they were last read.
    pub(crate) async fn is_outdated(&self) -> bool {
        let registry = self.active.registry().await;
        let seen = self.seen.lock().await;
        seen.read != FileStamps::new(&self.config, registry.directories())
            || seen.awaited.iter().any(NamedFile::has_changed)
    }
}

impl FileStamps {
    /// Reads the metadata of the config file and of everything in the directories of the services and the plugins.
    pub(crate) fn new(config: &Path, plugin_directories: &[PathBuf]) -> Self {
        let directories = &with_services(config, plugin_directories);
        let paths = entries(directories).chain([config.to_owned()]);
        Self {
            files: paths.filter_map(|path| FileId::of(&path).map(|id| (path, id))).collect(),
            directories: directories.iter().filter(|directory| directory.is_dir()).cloned().collect(),
        }
    }
}

/// Returns the config file, the directories of the services and the plugins, and the links in them, whose targets can change on their own.
fn watched_paths(config: PathBuf, directories: &[PathBuf]) -> Vec<PathBuf> {
    // One directory that we may not read would keep us from watching any.
    let is_readable = |directory: &Path| {
        !fs::read_dir(directory).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
    };
    let has_readable_target = |link: &PathBuf| {
        link.read_link().is_ok_and(|target| link.with_file_name(target).parent().is_some_and(is_readable))
    };

    let directories = &with_services(&config, directories);
    let mut paths = vec![config];
    paths.extend(directories.iter().filter(|directory| is_readable(directory)).cloned());
    paths.extend(entries(directories).filter(|entry| !entry.is_dir()).filter(has_readable_target));
    paths
}

/// Returns the services' directory, followed by the plugins'.
fn with_services(config: &Path, plugin_directories: &[PathBuf]) -> Vec<PathBuf> {
    [&[services_directory(config)], plugin_directories].concat()
}

/// Returns the paths in some directories.
fn entries(directories: &[PathBuf]) -> impl Iterator<Item = PathBuf> {
    let listings = directories.iter().filter_map(|directory| fs::read_dir(directory).ok());
    listings.flatten().filter_map(|entry| Some(entry.ok()?.path())).take(FILES_MAX)
}

//! Notices when the files that a reload reads have changed.
//!
//! The files' stamps decide. The system's notifications only say when it's worth comparing them early, so nothing is lost
//! where those fail, or can't see a directory.

use std::{
    fs, future, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use cluster_sdk::watch::FileWatcher;
use tokio::{task::spawn_blocking, time::timeout};
use tracing::warn;

use super::ConfigReloader;
use crate::{
    config::{NamedFile, services_directory},
    net::FileId,
};

/// How many files in the directories of the services and the plugins are watched for changes.
const FILES_MAX: usize = 4_096;
/// How often the stamps are compared without a notification.
const COMPARE_INTERVAL: Duration = Duration::from_secs(4);
/// How long the files must stay unchanged before they are read, since a file is often written in several
/// steps.
const QUIET: Duration = Duration::from_millis(500);
/// The longest delay while the files keep changing.
const QUIET_WAIT_MAX: Duration = Duration::from_secs(10);

/// The metadata of every file that a reload reads. It changes with a file's content or permissions.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FileStamps(Vec<(PathBuf, Stamp)>);

#[derive(Debug, PartialEq, Eq)]
enum Stamp {
    File(FileId),
    /// Its times would also change for a temporary file that has come and gone.
    Directory {
        inode: u64,
        mode: u32,
        owner: (u32, u32),
    },
}

/// The system's notifications, if it gives us any.
struct Notifications(Option<FileWatcher>);

impl ConfigReloader {
    /// Reloads whenever the config file, a service or a plugin changes. This never returns.
    pub(crate) async fn reload_on_changes(&self) {
        let mut has_warned = false;
        loop {
            let watcher =
                self.read_files(|config, plugins| FileWatcher::new(watched_paths(config, plugins))).await;
            if let Some(Err(error)) = &watcher
                && !std::mem::replace(&mut has_warned, true)
            {
                warn!(err = %error, "cannot watch the configuration and the plugins; changes take a few seconds longer");
            }
            let mut notifications = Notifications(watcher.and_then(Result::ok));

            // Compare only once the watcher exists, so that no change can slip in between.
            while !self.is_outdated().await && timeout(COMPARE_INTERVAL, notifications.next()).await.is_err()
            {
            }
            let _still_changing = timeout(QUIET_WAIT_MAX, self.wait_quiet(&mut notifications)).await;

            // A reload that somebody else has begun may be reading the same change.
            drop(self.active.turn().await);
            if self.is_outdated().await {
                let _logged = self.reload().await;
            }
        }
    }

    async fn wait_quiet(&self, notifications: &mut Notifications) {
        loop {
            let before = self.read_files(FileStamps::new).await;
            if timeout(QUIET, notifications.next()).await.is_err()
                && self.read_files(FileStamps::new).await == before
            {
                return;
            }
        }
    }

    /// Whether the files have changed since they were last read.
    pub(crate) async fn is_outdated(&self) -> bool {
        let awaited = self.seen.lock().await.awaited.clone();
        let read = self.read_files(move |config, plugins| {
            (FileStamps::new(config, plugins), awaited.iter().any(NamedFile::has_changed))
        });
        let Some((stamps, has_arrived)) = read.await else { return false };
        has_arrived || self.seen.lock().await.read != stamps
    }

    /// Runs a function of the config file and the plugin directories on another thread, since their disk may hang. Returns
    /// `None` if the daemon is stopping.
    async fn read_files<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Path, &[PathBuf]) -> T + Send + 'static,
    ) -> Option<T> {
        let (config, registry) = (self.config.clone(), self.active.registry().await);
        spawn_blocking(move || read(&config, registry.directories())).await.ok()
    }
}

impl Notifications {
    async fn next(&mut self) {
        if let Some(watcher) = &mut self.0
            && watcher.changed().await.is_ok()
        {
            return;
        }
        future::pending::<()>().await;
    }
}

impl FileStamps {
    /// Reads the metadata of the config file and of everything in the directories of the services and the plugins.
    pub(crate) fn new(config: &Path, plugin_directories: &[PathBuf]) -> Self {
        let directories = with_services(config, plugin_directories);
        let mut paths = Vec::from_iter(entries(&directories).chain([config.to_owned()]));
        paths.extend(directories);
        paths.sort_unstable_by(|one, other| one.as_os_str().cmp(other.as_os_str()));
        Self(paths.into_iter().filter_map(|path| Stamp::of(&path).map(|stamp| (path, stamp))).collect())
    }
}

impl Stamp {
    fn of(path: &Path) -> Option<Self> {
        let metadata = fs::metadata(path).ok()?;
        Some(if metadata.is_dir() {
            Self::Directory {
                inode: metadata.ino(),
                mode: metadata.mode(),
                owner: (metadata.uid(), metadata.gid()),
            }
        } else {
            Self::File(FileId::from(&metadata))
        })
    }
}

/// Returns the config file, the directories of the services and the plugins, and the links in them, whose targets can change on their own.
fn watched_paths(config: &Path, directories: &[PathBuf]) -> Vec<PathBuf> {
    // One directory that we may not read would keep us from watching any.
    let is_readable = |directory: &Path| {
        !fs::read_dir(directory).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
    };
    let has_readable_target = |link: &PathBuf| {
        link.read_link().is_ok_and(|target| link.with_file_name(target).parent().is_some_and(is_readable))
    };

    let directories = &with_services(config, directories);
    let mut paths = vec![config.to_owned()];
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

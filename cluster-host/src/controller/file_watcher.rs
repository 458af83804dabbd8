//! Watches the configuration and the plugins for changes.

use std::{collections::BTreeSet, io, path::PathBuf, time::Duration};

use notify::{Config, RecommendedWatcher, RecursiveMode, Watcher as _};
use tokio::{sync::watch, time::timeout};

use crate::platform::FILE_CHANGES;

/// Time without a change before the files are read, because files are written in many steps.
const QUIET: Duration = Duration::from_millis(500);
/// Longest delay while files keep changing.
const QUIET_WAIT_MAX: Duration = Duration::from_secs(10);

/// Watches a set of directories.
pub(crate) struct FileWatcher {
    _watcher: RecommendedWatcher,
    changes: watch::Receiver<()>,
}

impl FileWatcher {
    /// Starts to watch these directories.
    pub(crate) fn new(directories: &BTreeSet<PathBuf>) -> io::Result<Self> {
        let (sender, changes) = watch::channel(());
        let config = Config::default().with_event_kinds(FILE_CHANGES);
        // After an error, events may be lost, so an error counts as a change.
        let on_event = move |_event| sender.send_replace(());
        let mut watcher = RecommendedWatcher::new(on_event, config).map_err(io::Error::other)?;
        for directory in directories {
            watcher.watch(directory, RecursiveMode::NonRecursive).map_err(io::Error::other)?;
        }
        Ok(Self { _watcher: watcher, changes })
    }

    /// Returns after a change, once the files have not changed again for [`QUIET`]. Returns `None` if
    /// watching has failed.
    pub(crate) async fn changed(&mut self) -> Option<()> {
        self.changes.changed().await.ok()?;
        let quiet = async { while let Ok(Ok(())) = timeout(QUIET, self.changes.changed()).await {} };
        let _still_changing = timeout(QUIET_WAIT_MAX, quiet).await;
        Some(())
    }
}

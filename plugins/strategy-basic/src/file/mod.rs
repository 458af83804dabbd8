//! The `file` strategy, which reads the nodes from a file and rereads it after every change.

mod snapshot;
#[cfg(test)]
mod tests;

use std::{path::PathBuf, time::Duration};

use cluster_sdk::{
    ConfigDuration, ConfigError, Context, LocalNode, Result, Strategy,
    watch::{Change, FileWatcher},
};
use tokio::{task::spawn_blocking, time::sleep};
use tracing::info;

use self::snapshot::{FileSnapshot, FileVersion};
use crate::{
    options::{interval_error, parser_options},
    parser::{self, Mapping},
    poll::report,
};

/// How long a file that is modified in place must go without writes before we read it. A half-written list would be
/// wrong.
const QUIET_PERIOD: Duration = Duration::from_millis(200);
/// How many quiet periods to wait before reading the file even though the writes continue.
const QUIET_PERIODS_MAX: u32 = 25;
/// How often to poll a file that can't be watched.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The largest allowed `file_bytes_max`.
const FILE_BYTES_LIMIT_MAX: u64 = 1 << 30;

/// The `file` strategy.
#[derive(Debug)]
pub struct File;

parser_options! {
    /// Watches a file that lists the nodes, as JSON or one name per line. Changes apply immediately. If the
    /// file is missing or invalid, the known nodes are kept and the topology is degraded. To update it, write
    /// a new file and rename it into place, so it is never read half-written.
    pub struct FileConfig {
        /// Absolute path, such as "/etc/cluster/nodes". Symlinks are followed and watched, as in a mounted
        /// `ConfigMap`.
        pub path: PathBuf,
        /// How often to check the file anyway, since network file systems don't report remote changes.
        #[serde(default = "default_interval")]
        pub interval: ConfigDuration,
        /// Maximum file size in bytes.
        #[serde(default = "default_file_bytes_max")]
        pub file_bytes_max: u64,
    }
}

fn default_interval() -> ConfigDuration {
    ConfigDuration::from_secs(30)
}

fn default_file_bytes_max() -> u64 {
    4 << 20
}

impl Strategy for File {
    const NAME: &'static str = "file";
    type Config = FileConfig;

    fn validate(config: &FileConfig, _: &LocalNode) -> Vec<ConfigError> {
        let mut errors = Vec::from_iter(interval_error(config.interval));
        if config.path.is_relative() {
            let message = format!("{:?} is relative; write an absolute path", config.path);
            errors.push(ConfigError::new("path", message));
        }
        if !(1..=FILE_BYTES_LIMIT_MAX).contains(&config.file_bytes_max) {
            let max = config.file_bytes_max;
            let message = format!("{max} is not between 1 and {FILE_BYTES_LIMIT_MAX}");
            errors.push(ConfigError::new("file_bytes_max", message));
        }
        errors
    }

    async fn run(config: FileConfig, ctx: Context) -> Result<()> {
        let mapping = config.mapping();
        let file = WatchedFile {
            path: config.path,
            bytes_max: config.file_bytes_max,
            interval: config.interval.get(),
        };
        file.run(&mapping, &ctx).await
    }
}

/// A file that is reread after every change.
struct WatchedFile {
    path: PathBuf,
    bytes_max: u64,
    interval: Duration,
}

impl WatchedFile {
    async fn run(&self, mapping: &Mapping, ctx: &Context) -> Result<()> {
        let mut is_watched = true;
        loop {
            // Set up a new watch before each read: the path may contain new symlinks, and this way we can't miss a
            // later change.
            let path = self.path.clone();
            let watcher = spawn_blocking(move || FileWatcher::new([path])).await?;
            if std::mem::replace(&mut is_watched, watcher.is_ok())
                && let Err(err) = &watcher
            {
                info!(path = ?self.path, %err, "cannot watch the file; checking it every 2 s");
            }
            let mut watcher = watcher.ok();
            let version = self.read(mapping, ctx).await?;
            self.wait_for_change(watcher.as_mut(), version).await?;
        }
    }

    /// Reads the file and reports its nodes. Returns the version of the file that was read.
    async fn read(&self, mapping: &Mapping, ctx: &Context) -> Result<Option<FileVersion>> {
        let (path, bytes_max) = (self.path.clone(), self.bytes_max);
        let read = spawn_blocking(move || FileSnapshot::read(&path, bytes_max)).await?;
        ctx.count("reads", 1);
        let version = read.as_ref().ok().map(|snapshot| snapshot.version);
        let nodes = read.and_then(|snapshot| {
            let nodes = parser::parse(&snapshot.bytes, mapping).map_err(|error| error.reason())?;
            // A single invalid item invalidates the whole file. Its author can fix it, and we keep the previous
            // list until then.
            nodes.item_errors().map_or(Ok(nodes), Err)
        });
        match nodes {
            Ok(nodes) => report(ctx, Some(nodes), None),
            Err(reason) => {
                ctx.count("failed_reads", 1);
                report(ctx, None, Some(reason.context(self.path.display()).into()));
            }
        }
        Ok(version)
    }

    /// Waits until the file differs from `version` and has been fully written.
    async fn wait_for_change(
        &self,
        mut watcher: Option<&mut FileWatcher>,
        version: Option<FileVersion>,
    ) -> Result<()> {
        let interval = if watcher.is_some() { self.interval } else { self.interval.min(POLL_INTERVAL) };
        let change = loop {
            let change = match watcher.as_mut() {
                Some(watcher) => tokio::select! {
                    change = watcher.changed() => Some(change?),
                    () = sleep(interval) => None,
                },
                None => {
                    sleep(interval).await;
                    None
                }
            };
            match change {
                Some(change) => break change,
                None if self.version().await? != version => break Change::Written,
                None => {}
            }
        };
        if change == Change::Written {
            self.wait_until_complete(watcher.as_deref()).await?;
        }
        Ok(())
    }

    /// Waits until the writes to the file stop.
    async fn wait_until_complete(&self, watcher: Option<&FileWatcher>) -> Result<()> {
        let mut last = self.version().await?;
        for _ in 0..QUIET_PERIODS_MAX {
            sleep(QUIET_PERIOD).await;
            if watcher.is_some_and(FileWatcher::is_replaced) {
                return Ok(());
            }
            let version = self.version().await?;
            if std::mem::replace(&mut last, version) == version {
                return Ok(());
            }
        }
        Ok(())
    }

    async fn version(&self) -> Result<Option<FileVersion>> {
        let path = self.path.clone();
        Ok(spawn_blocking(move || FileVersion::of(&path)).await?)
    }
}

//! The `file` strategy, which reads the nodes from a file and rereads it after every change.

mod snapshot;
#[cfg(test)]
mod tests;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use cluster_sdk::{
    ConfigDuration, ConfigError, Context, LocalNode, Result, Strategy,
    watch::{Change, FileWatcher},
};
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tracing::info;

use self::snapshot::{FileSnapshot, FileVersion};
use crate::{
    options::{interval_error, parser_options, range_error},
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
    /// Watches a file that lists the nodes, as JSON or one per line. Replace it by renaming, so it's never read
    /// half-written.
    #[non_exhaustive]
    pub struct FileConfig {
        /// Path, which must be absolute except in a config file. Symlinks are followed and watched.
        #[schemars(extend("format" = "path"))]
        pub path: PathBuf,
        /// How often to check anyway, for network file systems.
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
    16 << 20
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
        errors.extend(range_error("file_bytes_max", config.file_bytes_max, 1, FILE_BYTES_LIMIT_MAX));
        errors
    }

    async fn run(config: FileConfig, ctx: Context) -> Result<()> {
        let mut is_watched = true;
        loop {
            // Set up a new watch before each read: the path may contain new symlinks, and this way we can't miss a
            // later change.
            let path = config.path.clone();
            let watcher = spawn_blocking(move || FileWatcher::new([path])).await?;
            if is_watched && let Err(err) = &watcher {
                info!(path = ?config.path, %err, "cannot watch the file; checking it every 2 s");
            }
            is_watched = watcher.is_ok();

            let version = read(&config, &ctx).await?;
            wait_for_change(&config, watcher.ok(), version).await?;
        }
    }
}

/// Reads the file and reports its nodes. Returns the version of the file that was read.
async fn read(config: &FileConfig, ctx: &Context) -> Result<Option<FileVersion>> {
    let path = config.path.clone();
    let bytes_max = config.file_bytes_max;
    let read = spawn_blocking(move || FileSnapshot::read(&path, bytes_max)).await?;
    ctx.count("reads", 1);
    let version = read.as_ref().ok().map(|snapshot| snapshot.version);
    let staleness = read.as_ref().ok().and_then(FileSnapshot::staleness);
    let mapping = Mapping { limit: ctx.list_limit(), ..config.mapping() };
    let nodes = read.and_then(|snapshot| {
        let nodes = parser::parse(&snapshot.bytes, &mapping).map_err(|error| error.reason())?;
        // A single invalid item invalidates the whole file. Its author can fix it, and we keep the previous
        // list until then.
        nodes.item_errors().map_or(Ok(nodes), Err)
    });
    match nodes {
        Ok(nodes) => report(ctx, Some(nodes), staleness.map(|it| it.context(config.path.display()).into())),
        Err(reason) => {
            ctx.count("failed_reads", 1);
            report(ctx, None, Some(reason.context(config.path.display()).into()));
        }
    }
    Ok(version)
}

/// Waits until the file differs from `version` and has been fully written.
async fn wait_for_change(
    config: &FileConfig,
    mut watcher: Option<FileWatcher>,
    version: Option<FileVersion>,
) -> Result<()> {
    let interval = config.interval.get();
    let change = loop {
        if let Some(watcher) = &mut watcher {
            if let Ok(change) = timeout(interval, watcher.changed()).await {
                break change?;
            }
        } else {
            sleep(interval.min(POLL_INTERVAL)).await;
        }
        if current_version(&config.path).await? != version {
            break Change::Written;
        }
    };
    if change == Change::Written {
        wait_until_complete(&config.path, watcher.as_ref()).await?;
    }
    Ok(())
}

/// Waits until the writes to the file stop.
async fn wait_until_complete(path: &Path, watcher: Option<&FileWatcher>) -> Result<()> {
    let mut last = current_version(path).await?;
    for _ in 0..QUIET_PERIODS_MAX {
        sleep(QUIET_PERIOD).await;
        let version = current_version(path).await?;
        if version == last || watcher.is_some_and(FileWatcher::is_replaced) {
            break;
        }
        last = version;
    }
    Ok(())
}

/// Returns the file's version, if it can be read.
async fn current_version(path: &Path) -> Result<Option<FileVersion>> {
    let path = path.to_owned();
    let metadata = spawn_blocking(move || std::fs::metadata(path)).await?;
    Ok(metadata.as_ref().ok().map(FileVersion::from))
}

//! Gives the engine a log that continues the saved one, and that is saved in turn.

use std::{path::PathBuf, time::Duration};

use cluster_core::{Cursor, Epoch, EventLog, LogOptions, Snapshot};
use futures_util::future::BoxFuture;
use libcluster_engine::{EventStore, EventWriter, LogSettings};
use tokio::time::timeout;
use tracing::{info, warn};

use super::{
    StateError,
    crashes::Crashes,
    journal::{HeaderState, Journal, Saved},
    load::{JournalContent, RestoredState},
    saver::{Assignment, SaveStatus, Saver},
};

/// The event log, and what the daemon knows about its past.
#[derive(Debug)]
pub(crate) struct History {
    pub(crate) events: EventWriter,
    pub(crate) crashes: Crashes,
    /// The last saved revision, if the daemon crashed and its clients may have seen later ones.
    pub(crate) crashed_after: Option<u64>,
    /// The state directory, if there is one.
    pub(crate) directory: Option<PathBuf>,
    pub(crate) status: SaveStatus,
}

#[derive(Debug)]
struct Disk {
    saver: Saver,
    close_max: Duration,
}

impl History {
    /// Starts a log with these members, and saves nothing.
    pub(crate) fn without_disk(snapshot: Snapshot) -> Self {
        Self {
            events: EventWriter::starting_with(snapshot),
            crashes: Crashes::default(),
            crashed_after: None,
            directory: None,
            status: SaveStatus::default(),
        }
    }

    /// Starts a log with the restored events, in `new_epoch` unless the saved one can continue. In the end, the disk gets
    /// up to `close_max` to record a clean stop.
    pub(crate) fn with_disk(
        restored: RestoredState,
        new_epoch: Epoch,
        close_max: Duration,
    ) -> Result<Self, StateError> {
        let RestoredState { directory, key, content } = restored;
        let path = directory.path().to_owned();

        // The mark has to be gone before the epoch gets another event, or the next crash would look like a clean stop.
        let journal = Journal { directory, key, crashes: Crashes::default(), open: None };
        let (saver, is_cleared) = Saver::start(journal, &content).map_err(StateError::Thread)?;

        let JournalContent { snapshot, sources, events, mut crashes, retention, has_stopped, .. } = content;
        let revision = snapshot.revision;
        let members = snapshot.members.len();
        let epoch = match content.epoch {
            Some(epoch) if is_cleared => {
                info!(members, revision, %epoch, "state restored");
                epoch
            }
            Some(epoch) => {
                let reason = if has_stopped { "the disk is slow or failing" } else { "no clean stop" };
                info!(members, revision, epoch = %new_epoch, reason, "state restored in a new epoch");
                crashes.push(Cursor { epoch, revision });
                new_epoch
            }
            None => new_epoch,
        };

        // After a reboot, new events need a header with the new boot ID.
        let is_current = is_cleared && content.is_same_boot;
        let saved = Saved {
            length: content.length,
            revision,
            members: snapshot.members.clone(),
            events: content.file_events,
            sources: sources.clone(),
            header: if is_current { HeaderState::Current } else { HeaderState::Outdated },
        };

        let oldest = revision.saturating_sub(events.len() as u64);
        let options = LogOptions { epoch, revision: oldest, retention_events_max: retention.events_max() };
        let log = EventLog::new(options, Snapshot::default());
        log.publish(events, snapshot);
        saver.assign(Assignment { log: log.clone(), crashes: crashes.clone(), saved });

        Ok(Self {
            crashes,
            crashed_after: (content.epoch.is_some() && !has_stopped).then_some(revision),
            directory: Some(path),
            status: saver.status(),
            events: EventWriter::new(log)
                .with_store(Disk { saver, close_max }, LogSettings { sources, retention }),
        })
    }
}

impl EventStore for Disk {
    fn save(&self, settings: LogSettings) {
        self.saver.save(settings);
    }

    fn close(self: Box<Self>, settings: LogSettings) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if timeout(self.close_max, self.saver.close(settings)).await.is_err() {
                warn!("the disk did not respond before the stop; clients may get a resync after the restart");
            }
        })
    }
}

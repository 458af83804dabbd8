//! Publishes events, and has them saved afterwards.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use cluster_core::{Cursor, Epoch, Event, EventLog, LogOptions, Snapshot};
use tokio::time::timeout;
use tracing::{info, warn};

use super::{
    Sources, StateError,
    crashes::Crashes,
    journal::{Journal, OpenJournal, Settings},
    load::{Content, RestoredState},
    saver::{Assignment, SaveStatus, Saver},
};
use crate::endpoints::Followers;

/// Publishes events to the log, without ever waiting for the disk.
#[derive(Debug)]
pub(crate) struct EventWriter {
    log: EventLog,
    pub(crate) followers: Arc<Followers>,
    pub(crate) crashes: Crashes,
    /// The last saved revision, if the daemon crashed and its clients may have seen later ones.
    pub(crate) crashed_after: Option<u64>,
    /// The last snapshot that was published.
    latest: Snapshot,
    settings: Settings,
    disk: Option<Disk>,
}

#[derive(Debug)]
struct Disk {
    directory: PathBuf,
    saver: Saver,
}

impl EventWriter {
    /// Creates a writer that saves nothing.
    pub(crate) fn without_disk(log: EventLog) -> Self {
        Self {
            followers: Followers::new(log.clone()),
            crashes: Crashes::default(),
            crashed_after: None,
            latest: log.snapshot().1,
            settings: Settings::default(),
            disk: None,
            log,
        }
    }

    /// Creates a writer whose log starts with the restored events, in `new_epoch` unless the saved one can continue.
    pub(crate) fn with_disk(restored: RestoredState, new_epoch: Epoch) -> Result<Self, StateError> {
        let RestoredState { directory, key, content } = restored;
        let Content { snapshot, sources, events, mut crashes, retention, mark_offset, .. } = content;
        let revision = snapshot.revision;
        let path = directory.path().to_owned();

        // The mark has to be gone before the epoch gets another event, or the next crash would look like a clean stop.
        let journal = Journal { directory, key, crashes: Crashes::default(), open: None };
        let (saver, cleared) = Saver::start(journal, revision, mark_offset).map_err(StateError::Thread)?;

        let members = snapshot.members.len();
        let epoch = match content.epoch {
            Some(epoch) if cleared.is_some() => {
                info!(members, revision, %epoch, "state restored");
                epoch
            }
            Some(epoch) => {
                let reason =
                    if mark_offset.is_some() { "the disk is slow or failing" } else { "no clean stop" };
                info!(members, revision, epoch = %new_epoch, reason, "state restored in a new epoch");
                crashes.push(Cursor { epoch, revision });
                new_epoch
            }
            None => new_epoch,
        };

        let oldest = revision.saturating_sub(events.len() as u64);
        let options = LogOptions { epoch, revision: oldest, retention_events_max: retention.events_max() };
        let log = EventLog::new(options, Snapshot::default());
        log.publish(events, snapshot);

        // After a reboot, new events need a header with the new boot ID.
        let file = if content.is_same_boot { cleared } else { None };
        let open = file.map(|file| OpenJournal {
            file,
            revision,
            events: content.file_events,
            sources: sources.clone(),
        });
        saver.assign(Assignment { log: log.clone(), crashes: crashes.clone(), open });

        Ok(Self {
            crashes,
            crashed_after: (content.epoch.is_some() && mark_offset.is_none()).then_some(revision),
            settings: Settings { sources, retention },
            disk: Some(Disk { directory: path, saver }),
            ..Self::without_disk(log)
        })
    }

    pub(crate) fn log(&self) -> &EventLog {
        &self.log
    }

    /// Returns the state directory, if there is one.
    pub(crate) fn directory(&self) -> Option<&Path> {
        self.disk.as_ref().map(|disk| disk.directory.as_path())
    }

    pub(crate) fn save_status(&self) -> SaveStatus {
        self.disk.as_ref().map(|disk| disk.saver.status()).unwrap_or_default()
    }

    /// Publishes events and the resulting snapshot. If there are no events, the snapshot's members must be unchanged.
    pub(crate) fn publish(&mut self, events: Vec<Event>, snapshot: Snapshot) {
        let has_events = !events.is_empty();
        let Snapshot { topologies, unconfirmed, unwatched, is_isolated, .. } = &self.latest;
        if !has_events
            && self.latest.reach == snapshot.reach
            && (topologies, unconfirmed, unwatched, is_isolated)
                == (&snapshot.topologies, &snapshot.unconfirmed, &snapshot.unwatched, &snapshot.is_isolated)
        {
            return;
        }

        self.latest = snapshot.clone();
        self.settings.retention.record(&events, &snapshot);
        self.log.set_retention(self.settings.retention.events_max());
        self.log.publish(events, snapshot);
        self.followers.notify();

        if has_events && let Some(disk) = &self.disk {
            disk.saver.save(self.settings.clone());
        }
    }

    /// Publishes the restored members, combined with the parts of the current snapshot that events don't carry.
    pub(crate) fn publish_restored(&mut self, mut current: Snapshot) {
        current.revision = self.latest.revision;
        current.members = self.latest.members.clone();
        self.publish(Vec::new(), current);
    }

    /// Sets the fingerprint of each topology's source. It's saved with the next event.
    pub(crate) fn set_sources(&mut self, sources: &Sources) {
        self.settings.sources.clone_from(sources);
    }

    /// Closes the log, and gives the disk up to `wait_max` to record a clean stop.
    pub(crate) async fn close(self, wait_max: Duration) {
        self.log.close();
        self.followers.close();

        if let Some(disk) = self.disk
            && timeout(wait_max, disk.saver.close(self.settings)).await.is_err()
        {
            warn!("the disk did not respond before the stop; clients may get a resync after the restart");
        }
    }
}

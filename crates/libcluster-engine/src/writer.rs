//! Publishes events, and has them saved afterwards.

use std::{collections::BTreeMap, fmt, sync::Arc};

use cluster_core::{Batch, Epoch, Event, EventLog, LogOptions, Snapshot, TopologyName};
use cluster_detector::SavedPeers;
use futures_util::future::BoxFuture;

use crate::{
    desired::Sources,
    endpoints::Followers,
    retention::{ByteBudget, RETENTION_EVENTS_MIN, Retention},
};

/// Saves the event log, which it reads like any other subscriber. The engine calls it, so it must never block.
pub trait EventStore: fmt::Debug + Send + Sync {
    /// Starts catching up with the log, which has new events.
    fn save(&self, settings: LogSettings);

    /// Saves the rest of the log, which is closed, and records a clean stop. The engine waits for this.
    fn close(self: Box<Self>, settings: LogSettings) -> BoxFuture<'static, ()>;
}

/// Saves the recent peers, through which a node can rejoin without its seeds. It must never block either.
pub trait PeerStore: fmt::Debug + Send + Sync {
    /// Returns the peers that were saved before this start.
    fn saved(&self) -> BTreeMap<TopologyName, SavedPeers>;

    /// Starts saving the peers. The engine calls this every few seconds, even if they haven't changed.
    fn save(&mut self, peers: BTreeMap<TopologyName, SavedPeers>);

    /// Saves the peers one last time. The engine waits up to half a second for this.
    fn save_last(self: Box<Self>, peers: BTreeMap<TopologyName, SavedPeers>) -> BoxFuture<'static, ()>;
}

/// What has to be saved besides the log.
#[derive(Debug, Clone, Default)]
pub struct LogSettings {
    /// The sources that the members came from.
    pub sources: Sources,
    /// How large the log has had to be lately.
    pub retention: Retention,
}

/// Publishes events to the log, without ever waiting for its store.
#[derive(Debug)]
pub struct EventWriter {
    log: EventLog,
    pub(crate) followers: Arc<Followers>,
    /// The last snapshot that was published.
    latest: Snapshot,
    settings: LogSettings,
    budget: ByteBudget,
    store: Option<Box<dyn EventStore>>,
}

impl EventWriter {
    /// Creates a writer that continues a log, and saves nothing.
    pub fn new(log: EventLog) -> Self {
        let (_, latest, batches) = log.retained();
        Self {
            followers: Followers::new(log.clone()),
            budget: ByteBudget::new(&latest, batches.iter().flat_map(Batch::events)),
            latest,
            settings: LogSettings::default(),
            store: None,
            log,
        }
    }

    /// Creates a writer for a log in a new epoch, which begins with these members and no events.
    pub fn starting_with(snapshot: Snapshot) -> Self {
        let options = LogOptions {
            epoch: Epoch(fastrand::u64(..)),
            revision: snapshot.revision,
            retention_events_max: RETENTION_EVENTS_MIN,
        };
        Self::new(EventLog::new(options, snapshot))
    }

    /// Has the log saved from now on. `settings` are those that were restored with it.
    #[must_use]
    pub fn with_store(mut self, store: impl EventStore + 'static, settings: LogSettings) -> Self {
        self.store = Some(Box::new(store));
        self.settings = settings;
        self
    }

    /// Returns the log.
    pub fn log(&self) -> &EventLog {
        &self.log
    }

    /// Publishes events and the resulting snapshot. If there are no events, the snapshot's members must be unchanged.
    pub fn publish(&mut self, events: Vec<Event>, snapshot: Snapshot) {
        let has_events = !events.is_empty();
        let Snapshot { topologies, unconfirmed, unwatched, is_isolated, .. } = &self.latest;
        if !has_events
            && self.latest.reach == snapshot.reach
            && Arc::ptr_eq(&self.latest.local_statuses, &snapshot.local_statuses)
            && (topologies, unconfirmed, unwatched, is_isolated)
                == (&snapshot.topologies, &snapshot.unconfirmed, &snapshot.unwatched, &snapshot.is_isolated)
        {
            return;
        }

        let before = std::mem::replace(&mut self.latest, snapshot.clone());
        let retention = &mut self.settings.retention;
        retention.record(&events, &snapshot);
        let fitting = self.budget.record(&before, &events, &snapshot, retention.events_max());
        if let Some(fitting) = fitting {
            retention.limit(fitting);
        }
        self.log.set_retention(fitting.unwrap_or_else(|| retention.events_max()));
        self.log.publish(events, snapshot);
        self.followers.notify();

        if has_events && let Some(store) = &self.store {
            store.save(self.settings.clone());
        }
    }

    /// Publishes the restored members, combined with the parts of the current snapshot that events don't carry.
    pub(crate) fn publish_restored(&mut self, mut current: Snapshot) {
        current.revision = self.latest.revision;
        current.members = self.latest.members.clone();
        self.publish(Vec::new(), current);
    }

    /// Sets the fingerprint of each topology's source. It's saved with the next event.
    pub fn set_sources(&mut self, sources: &Sources) {
        self.settings.sources.clone_from(sources);
    }

    /// Closes the log, and waits for the store to record a clean stop.
    pub async fn close(mut self) {
        let store = self.store.take();
        let settings = self.settings.clone();
        drop(self);

        if let Some(store) = store {
            store.close(settings).await;
        }
    }
}

/// Ends all streams and waits. That has to happen even if a bug ends the engine, or its last list would look current.
impl Drop for EventWriter {
    fn drop(&mut self) {
        self.log.close();
        self.followers.close();
    }
}

//! Lets the hooks share a resync, which holds all members and is kept for as long as a receiver is down.

use std::{
    sync::{Arc, Weak},
    time::SystemTime,
};

use cluster_core::{Cursor, Snapshot};
use parking_lot::Mutex;

use super::cloud_event::{CloudEvent, EventOrigin};

/// The resyncs that some hook is still delivering.
#[derive(Debug, Default)]
pub(super) struct Resyncs(Mutex<Vec<(ResyncContent, Weak<CloudEvent>)>>);

/// Everything that tells two resyncs apart, except their time. The cursor stands for the members.
#[derive(Debug, PartialEq, Eq)]
struct ResyncContent {
    cursor: Cursor,
    is_complete: bool,
    is_isolated: bool,
    reason: String,
    cluster: String,
}

impl Resyncs {
    /// Returns the same document as [`CloudEvent::resync`], but with the time of an equal one if there is any.
    pub(super) fn share(
        &self,
        cursor: Cursor,
        snapshot: &Snapshot,
        reason: &str,
        origin: EventOrigin<'_>,
        time: SystemTime,
    ) -> Result<Arc<CloudEvent>, serde_json::Error> {
        let content = ResyncContent {
            cursor,
            is_complete: snapshot.is_complete(),
            is_isolated: snapshot.is_isolated,
            reason: reason.to_owned(),
            cluster: origin.cluster.to_owned(),
        };
        let mut resyncs = self.0.lock();
        resyncs.retain(|(_, event)| event.strong_count() > 0);
        let equal = resyncs.iter().find(|(known, _)| *known == content);
        if let Some(event) = equal.and_then(|(_, event)| event.upgrade()) {
            return Ok(event);
        }

        let event = Arc::new(CloudEvent::resync(cursor, snapshot, reason, origin, time)?);
        resyncs.push((content, Arc::downgrade(&event)));
        Ok(event)
    }
}

//! Updates of the member list.

use std::sync::Arc;

use cluster_core::{Event, Snapshot};

use crate::{error::Error, json::Resync};

/// Update of the member list: one event, or the complete list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Update {
    /// The complete member list. It replaces all earlier updates.
    Resync(Resync),
    /// One event.
    Event(Event),
}

/// Server-sent event of `/v1/events`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Message {
    /// Cursor of the event: `EPOCH:REVISION`.
    pub id: String,
    /// Type of the event, such as `node_up` or `resync`.
    pub kind: String,
    /// The event as JSON.
    pub data: String,
}

impl Message {
    /// Parses the message.
    ///
    /// # Errors
    /// [`ErrorKind::UnexpectedResponse`](crate::ErrorKind::UnexpectedResponse)
    pub fn parse(&self) -> Result<Update, Error> {
        let data = self.data.as_bytes();
        let update = if self.kind == "resync" {
            serde_json::from_slice(data).map(Update::Resync)
        } else {
            serde_json::from_slice(data).map(Update::Event)
        };
        update.map_err(Error::unexpected_response)
    }
}

impl Update {
    /// Applies the update to a local copy of the members.
    pub fn apply_to(&self, snapshot: &mut Snapshot) {
        match self {
            Self::Event(event) => snapshot.apply(event),
            Self::Resync(resync) => {
                (snapshot.revision, snapshot.is_isolated) = (resync.revision, resync.isolated);
                snapshot.members =
                    resync.members.iter().map(|member| (member.name.clone(), Arc::clone(member))).collect();
            }
        }
    }
}

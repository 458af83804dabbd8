//! Updates to the member list.

use cluster_core::Event;

use crate::{error::Error, json::Resync};

/// An update to the member list: either one event or the complete list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Update {
    /// The complete member list. It replaces all earlier updates.
    Resync(Resync),
    /// One event.
    Event(Event),
}

/// A server-sent event from `/v1/events`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Message {
    /// The event's cursor, `EPOCH:REVISION`.
    pub id: String,
    /// The event type, such as `node_up` or `resync`.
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

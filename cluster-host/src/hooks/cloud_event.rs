//! Events as hooks receive them: `CloudEvents` 1.0 in structured mode, and environment variables for
//! commands.

use std::time::SystemTime;

use axum::body::Bytes;
use cluster_client::{EventMessage, Resync, encode};
use cluster_core::{Cursor, Event, Member, NodeName, Reason, ReasonCode, Rfc3339, Snapshot};
use serde::Serialize;

/// The event type that replaces events which the log no longer has.
pub(super) const RESYNC: &str = "resync";
/// The length limit for a reason in an environment variable. The JSON has the full reason.
const VARIABLE_CHARS_MAX: usize = 1_000;

/// One event for a hook.
#[derive(Debug)]
pub(super) struct CloudEvent {
    /// The hook's position once the event is delivered.
    pub(super) cursor: Cursor,
    /// The event kind, such as `node_up`, or [`RESYNC`].
    pub(super) kind: &'static str,
    /// The JSON document.
    pub(super) body: Bytes,
    /// Environment variables for a command.
    pub(super) variables: Vec<(&'static str, String)>,
}

/// The cluster and node that an event comes from.
#[derive(Debug, Clone, Copy)]
pub(super) struct EventOrigin<'a> {
    pub(super) cluster: &'a str,
    pub(super) node: Option<&'a NodeName>,
}

#[derive(Serialize)]
struct Envelope<'a, T> {
    specversion: &'static str,
    id: String,
    source: String,
    #[serde(rename = "type")]
    kind: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'a str>,
    #[serde(with = "Rfc3339")]
    time: SystemTime,
    datacontenttype: &'static str,
    data: T,
}

/// Attributes of the `CloudEvent`.
struct EventAttributes<'a> {
    cursor: Cursor,
    kind: &'static str,
    origin: EventOrigin<'a>,
    subject: Option<&'a str>,
    time: SystemTime,
}

impl CloudEvent {
    /// Creates the document for an event.
    pub(super) fn new(
        cursor: Cursor,
        event: &Event,
        origin: EventOrigin<'_>,
    ) -> Result<Self, serde_json::Error> {
        let mut event = event.clone();
        if let Some(member) = event.member.take() {
            event.reason = event.reason.map(|reason| member.without_check_output(reason));
            event.member = Some(published(&member).into());
        }

        let node = event.node.as_ref().map(NodeName::as_str);
        let topology = event.topology.as_ref().map(|topology| topology.as_str());
        let (kind, time) = (event.kind.as_str(), event.at);
        let attributes = EventAttributes { cursor, kind, origin, subject: node.or(topology), time };
        let variables = [
            ("CLUSTER_NODE", node),
            ("CLUSTER_TOPOLOGY", topology),
            ("CLUSTER_STATE", event.member.as_ref().map(|member| member.state.as_str())),
            ("CLUSTER_REASON", event.reason.as_ref().map(Reason::message)),
            ("CLUSTER_REASON_CODE", event.reason.as_ref().and_then(Reason::code).map(ReasonCode::as_str)),
        ];
        attributes.into_event(EventMessage::new(cursor.epoch, &event), &variables)
    }

    /// Creates the document that replaces missed events. It lists all members.
    pub(super) fn resync(
        cursor: Cursor,
        snapshot: &Snapshot,
        reason: &str,
        origin: EventOrigin<'_>,
        time: SystemTime,
    ) -> Result<Self, serde_json::Error> {
        let members = snapshot.members.values().map(|member| published(member).into()).collect();
        let data = Resync::new(cursor, members, Some(reason.to_owned()), time).with_status(snapshot);
        let attributes = EventAttributes { cursor, kind: RESYNC, origin, subject: None, time };
        attributes.into_event(data, &[("CLUSTER_REASON", Some(reason))])
    }
}

impl EventAttributes<'_> {
    fn into_event(
        self,
        data: impl Serialize,
        details: &[(&'static str, Option<&str>)],
    ) -> Result<CloudEvent, serde_json::Error> {
        let Self { cursor, kind, origin, subject, time } = self;
        // A resync needs its own id, or a receiver that deduplicates by id would skip one at an event's revision.
        let id = if kind == RESYNC { format!("{cursor}:{RESYNC}") } else { cursor.to_string() };
        let mut variables = vec![
            ("CLUSTER_EVENT", kind.to_owned()),
            ("CLUSTER_ID", id.clone()),
            ("CLUSTER_TIME", Rfc3339::format(time).to_string()),
            ("CLUSTER_NAME", variable(origin.cluster)),
        ];
        variables.extend(origin.node.map(|node| ("CLUSTER_SELF", node.to_string())));
        variables.extend(details.iter().filter_map(|(name, value)| Some((*name, variable((*value)?)))));
        let envelope = Envelope {
            specversion: "1.0",
            id,
            source: origin.uri(),
            kind: format!("libcluster.{kind}"),
            subject,
            time,
            datacontenttype: "application/json",
            data,
        };
        Ok(CloudEvent { cursor, kind, body: serde_json::to_vec(&envelope)?.into(), variables })
    }
}

/// Returns a member as a hook may pass it on to another machine.
fn published(member: &Member) -> Member {
    let mut published = member.published();
    published.reason = published.reason.map(|reason| member.without_check_output(reason));
    published
}

/// Replaces control characters and limits the length, because a reason may contain text from other machines.
fn variable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(VARIABLE_CHARS_MAX).collect()
}

impl EventOrigin<'_> {
    /// Returns `libcluster:CLUSTER/NODE`, or `libcluster:CLUSTER` without a local node.
    fn uri(self) -> String {
        let cluster = encode(self.cluster);
        match self.node {
            Some(node) => format!("libcluster:{cluster}/{}", encode(node.as_str())),
            None => format!("libcluster:{cluster}"),
        }
    }
}

//! Writes member lists in chunks, so that even a list of 100,000 members is never serialized in memory all at once.

use std::{
    convert::Infallible,
    io::{self, Write as _},
};

use axum::body::{Body, Bytes};
use cluster_client::{Members, Resync};
use cluster_core::{Cursor, Member, NodeName, Snapshot};
use futures_util::stream;
use serde::Serialize;

use super::{response::CHUNK_BYTES, selection::Listed};

/// Members, wrapped in a head and a tail.
pub(super) struct MemberList {
    format: ListFormat,
    /// The text before the first member. Empty once written.
    head: Vec<u8>,
    members: Listed,
    /// The last member written so far.
    last: Option<NodeName>,
    tail: Vec<u8>,
}

#[derive(Debug, Clone, Copy)]
enum ListFormat {
    /// JSON objects, separated by commas.
    Json,
    /// One `STATE NAME` line per member.
    Text,
}

impl MemberList {
    /// Creates the response to `/v1/members`.
    pub(super) fn json(
        cursor: Cursor,
        snapshot: &Snapshot,
        members: Listed,
        local_node: Option<NodeName>,
    ) -> Self {
        // No event says that a member is confirmed, so a client has to poll `unconfirmed`. A filter doesn't apply to it,
        // so that the client can do that without receiving every member.
        let unconfirmed = snapshot.unconfirmed.iter().cloned().collect();
        let unwatched = snapshot.unwatched.iter().filter(|name| members.contains(name));
        let list = Members::builder()
            .epoch(cursor.epoch)
            .revision(cursor.revision)
            .local_node(local_node)
            .complete(snapshot.is_complete())
            .isolated(snapshot.is_isolated)
            .unconfirmed(unconfirmed)
            .unwatched(unwatched.cloned().collect())
            .members(Vec::new())
            .build();
        Self::between(&list, members)
    }

    /// Creates a list with one line per member.
    pub(super) fn text(members: Listed) -> Self {
        Self { format: ListFormat::Text, head: Vec::new(), members, last: None, tail: Vec::new() }
    }

    /// Creates a server-sent event with all members.
    pub(super) fn resync(resync: &Resync, members: Listed) -> Self {
        let mut list = Self::between(resync, members);
        let fields = format!("id: {}\nevent: resync\ndata: ", resync.cursor);
        list.head.splice(..0, fields.into_bytes());
        list.tail.extend_from_slice(b"\n\n");
        list
    }

    /// Splits a value's JSON at its empty `members` list, so that the members can be written there.
    fn between(value: &impl Serialize, members: Listed) -> Self {
        const MEMBERS: &str = r#""members":["#;
        let text = serde_json::to_string(value).unwrap_or_default();
        // The first match is the key: quotes inside strings are escaped.
        let (head, tail) = text.split_once(MEMBERS).unwrap_or((&text, ""));
        let head = [head, MEMBERS].concat().into_bytes();
        Self { format: ListFormat::Json, head, members, last: None, tail: tail.as_bytes().to_vec() }
    }

    pub(super) fn into_body(self) -> Body {
        Body::from_stream(stream::unfold(Some(self), async |list| {
            let mut list = list?;
            let mut chunk = Vec::new();
            let is_complete = list.write_chunk(&mut chunk);
            Some((Ok::<_, Infallible>(Bytes::from(chunk)), if is_complete { None } else { Some(list) }))
        }))
    }

    /// Writes the next chunk. Returns whether the list is complete.
    pub(super) fn write_chunk(&mut self, chunk: &mut Vec<u8>) -> bool {
        chunk.append(&mut self.head);
        let mut last = self.last.take();
        for member in self.members.after(last.as_ref()) {
            if chunk.len() >= CHUNK_BYTES {
                self.last = last;
                return false;
            }
            if let Err(error) = self.format.write(chunk, member, last.is_none()) {
                tracing::error!(err = %error, "bug: cannot write a member");
            }
            last = Some(member.name.clone());
        }
        chunk.append(&mut self.tail);
        true
    }
}

impl ListFormat {
    fn write(self, chunk: &mut Vec<u8>, member: &Member, is_first: bool) -> io::Result<()> {
        match self {
            Self::Json => {
                if !is_first {
                    chunk.push(b',');
                }
                Ok(serde_json::to_writer(chunk, &member.published())?)
            }
            Self::Text => writeln!(chunk, "{} {}", member.state, member.name),
        }
    }
}

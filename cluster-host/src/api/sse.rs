//! The event stream, as server-sent events.
//!
//! A chunk is written when the connection has room for it. A client's position in the log is just a cursor, so a slow
//! client costs one chunk of memory and doesn't hold up the others.

use std::{
    convert::Infallible,
    io::Write as _,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use axum::body::{Body, Bytes};
use cluster_client::{EventMessage, Resync};
use cluster_core::{Batch, Cursor, Delivery, Epoch, Event, EventLog, Snapshot, Start, Subscription};
use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::{
    backend::BoxFuture,
    connections::Shutdown,
    counters::SubscriberGuard,
    member_list::MemberList,
    response::CHUNK_BYTES,
    selection::{Listed, StreamSelection},
};
use crate::clock;

/// An SSE comment, which lets both sides detect a lost connection. No blank line follows it, because some
/// clients, such as httpx-sse, would dispatch an empty event there.
pub(super) const KEEP_ALIVE: &[u8] = b":\n";

/// The response to `/v1/events`.
pub(super) struct EventStream {
    /// Completes when the first event may be sent.
    begin: Option<BoxFuture<'static, ()>>,
    subscription: Subscription<Event, Snapshot>,
    end: StreamEnd,
    unsent: Unsent,
    encoder: EventEncoder,
    selection: Option<StreamSelection>,
    subscriber: SubscriberGuard,
}

/// When an [`EventStream`] ends.
pub(super) enum StreamEnd {
    /// After the event at this cursor.
    At(Cursor),
    /// When the server or the log stops.
    Shutdown { shutdown: Shutdown, keep_alive: Interval },
}

/// What remains to be sent of the last delivery.
enum Unsent {
    Nothing,
    /// The batch's events after the cursor `after`, up to revision `last`.
    Events {
        batch: Batch<Event>,
        after: Cursor,
        last: u64,
    },
    Resync {
        list: MemberList,
        revision: u64,
    },
}

impl StreamEnd {
    /// Keeps the stream open until the server stops, sending a comment every `keep_alive`.
    pub(super) fn shutdown(shutdown: Shutdown, keep_alive: Duration) -> Self {
        let mut keep_alive = interval_at(Instant::now() + keep_alive, keep_alive);
        keep_alive.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self::Shutdown { shutdown, keep_alive }
    }
}

/// Encodes events for all clients. Clients that keep up need the same chunk, so the latest chunk is cached.
#[derive(Debug, Clone, Default)]
pub(super) struct EventEncoder(Arc<Mutex<Option<EncodedEvents>>>);

#[derive(Debug)]
struct EncodedEvents {
    after: Cursor,
    /// Revision of the last event.
    last: u64,
    chunk: Bytes,
}

impl EventStream {
    /// Creates a stream of the events after `since`. Without a cursor, the stream begins with a resync.
    pub(super) fn new(
        log: &EventLog,
        since: Option<Cursor>,
        end: StreamEnd,
        subscriber: SubscriberGuard,
        encoder: EventEncoder,
    ) -> Self {
        let subscription = log.subscribe(since.map_or(Start::Snapshot, Start::After));
        Self { begin: None, subscription, end, unsent: Unsent::Nothing, encoder, selection: None, subscriber }
    }

    pub(super) fn with_selection(self, selection: Option<StreamSelection>) -> Self {
        Self { selection, ..self }
    }

    /// Holds back all events until `begin` completes.
    pub(super) fn after(mut self, begin: BoxFuture<'static, ()>) -> Self {
        self.begin = Some(begin);
        self
    }

    pub(super) fn into_body(mut self) -> Body {
        Body::from_stream(stream::poll_fn(move |cx| self.poll_chunk(cx)).map(Ok::<_, Infallible>))
    }

    /// Polls for the next chunk; `None` at the end of the stream.
    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        if let Some(begin) = &mut self.begin {
            if begin.as_mut().poll(cx).is_pending() {
                let StreamEnd::Shutdown { keep_alive, .. } = &mut self.end else { return Poll::Pending };
                return keep_alive.poll_tick(cx).map(|_| Some(KEEP_ALIVE.into()));
            }
            self.begin = None;
        }
        loop {
            if let Some((chunk, revision)) = self.unsent.next_chunk(&self.encoder, self.selection.as_mut()) {
                self.subscriber.sent(revision);
                if chunk.is_empty() {
                    continue;
                }
                return Poll::Ready(Some(chunk));
            }
            let delivery = match &mut self.end {
                StreamEnd::At(end) if self.subscription.cursor() == *end => None,
                StreamEnd::At(_) => self.subscription.try_next(),
                // This check needs no waker: `Connection::serve` waits for the shutdown, and then polls this
                // stream.
                StreamEnd::Shutdown { shutdown, .. } if shutdown.has_changed().is_err() => None,
                StreamEnd::Shutdown { keep_alive, .. } => match self.subscription.poll_next(cx) {
                    Poll::Ready(delivery) => delivery,
                    Poll::Pending => return keep_alive.poll_tick(cx).map(|_| Some(KEEP_ALIVE.into())),
                },
            };
            let Some(delivery) = delivery else { return Poll::Ready(None) };
            let revision_max = if let StreamEnd::At(end) = self.end { end.revision } else { u64::MAX };
            self.unsent =
                Unsent::new(delivery, self.subscription.cursor(), revision_max, self.selection.as_mut());
        }
    }
}

impl Unsent {
    /// Wraps a delivery that ends at `end`, leaving out events after `revision_max`.
    fn new(
        delivery: Delivery<Event, Snapshot>,
        end: Cursor,
        revision_max: u64,
        selection: Option<&mut StreamSelection>,
    ) -> Self {
        match delivery {
            Delivery::Events(batch) => {
                let revision = batch.last().saturating_sub(batch.len() as u64);
                let last = batch.last().min(revision_max);
                let after = Cursor { revision, ..end };
                if revision < last { Self::Events { batch, after, last } } else { Self::Nothing }
            }
            Delivery::Resync { snapshot, reason, .. } => {
                let reason = reason.map(|reason| reason.to_string());
                let resync = Resync::new(end, Vec::new(), reason, clock::now().wall).with_status(&snapshot);
                let members = match selection {
                    Some(selection) => selection.resync(&snapshot),
                    None => Listed::All(snapshot.members),
                };
                Self::Resync { list: MemberList::resync(&resync, members), revision: end.revision }
            }
        }
    }

    /// Returns the next chunk and the revision of the last event in it, or `None` if everything is sent.
    fn next_chunk(
        &mut self,
        encoder: &EventEncoder,
        selection: Option<&mut StreamSelection>,
    ) -> Option<(Bytes, u64)> {
        let (chunk, revision, is_complete) = match self {
            Self::Nothing => return None,
            Self::Resync { list, revision } => {
                let mut chunk = Vec::new();
                let is_complete = list.write_chunk(&mut chunk);
                (chunk.into(), *revision, is_complete)
            }
            Self::Events { batch, after, last } => {
                let chunk = match selection {
                    Some(selection) => write_events(batch, after, *last, |event| selection.admits(event)),
                    None => encoder.encode(batch, after, *last),
                };
                (chunk, after.revision, after.revision == *last)
            }
        };
        if is_complete {
            *self = Self::Nothing;
        }
        Some((chunk, revision))
    }
}

impl EventEncoder {
    /// Returns a chunk of events after the cursor, up to revision `last` at most, and advances the cursor.
    fn encode(&self, batch: &Batch<Event>, after: &mut Cursor, last: u64) -> Bytes {
        let mut latest = self.0.lock();
        latest.take_if(|encoded| encoded.after != *after || encoded.last > last);
        let encoded = latest.get_or_insert_with(|| {
            let mut end = *after;
            let chunk = write_events(batch, &mut end, last, |_| true);
            EncodedEvents { after: *after, last: end.revision, chunk }
        });
        after.revision = encoded.last;
        encoded.chunk.clone()
    }
}

/// Writes the admitted events after the cursor until the chunk is full, and advances the cursor.
fn write_events(
    batch: &Batch<Event>,
    after: &mut Cursor,
    last: u64,
    mut admits: impl FnMut(&Event) -> bool,
) -> Bytes {
    let (mut chunk, sent) = (Vec::new(), after.revision);
    for (revision, event) in batch.iter().filter(|(revision, _)| (sent + 1..=last).contains(revision)) {
        if chunk.len() >= CHUNK_BYTES {
            break;
        }
        if admits(event) {
            write_event(&mut chunk, after.epoch, event);
        }
        after.revision = revision;
    }
    chunk.shrink_to_fit();
    chunk.into()
}

fn write_event(chunk: &mut Vec<u8>, epoch: Epoch, event: &Event) {
    let published = event.published();
    let message = EventMessage::new(epoch, &published);
    let written = write!(chunk, "id: {}\nevent: {}\ndata: ", message.cursor, event.kind)
        .and_then(|()| Ok(serde_json::to_writer(&mut *chunk, &message)?));
    chunk.extend_from_slice(b"\n\n");
    if let Err(error) = written {
        tracing::error!(err = %error, "bug: cannot write an event");
    }
}

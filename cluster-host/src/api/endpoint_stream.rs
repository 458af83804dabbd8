//! A service's endpoints, as server-sent events.
//!
//! There's no consensus on the list, so each side of a network partition has its own. A client that shards by the
//! endpoints can then have two owners for one key, even if it waits out `isolated` and `stale`.

use std::{convert::Infallible, future::ready, sync::Arc, task::Poll, time::Duration};

use axum::body::{Body, Bytes};
use cluster_client::Endpoints;
use cluster_core::Unknown;
use futures_util::{Stream, StreamExt as _, stream};
use libcluster_engine::EndpointUpdate;
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{MissedTickBehavior, interval},
};

use super::{connections::Shutdown, problem::Problem, sse::KEEP_ALIVE};

/// Sends each update as an `endpoints` or `unknown` event, with keep-alives in between, until the server stops.
pub(super) fn body(
    updates: impl Stream<Item = Arc<EndpointUpdate>> + Send + 'static,
    shutdown: Shutdown,
    keep_alive: Duration,
    permit: OwnedSemaphorePermit,
) -> Body {
    let mut events = events(updates).boxed();
    let mut keep_alive = interval(keep_alive);
    keep_alive.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let chunks = stream::poll_fn(move |cx| {
        let _held_until_the_end = &permit;
        // No waker is needed: `Connection::serve` waits for the shutdown, and then polls this stream.
        if shutdown.has_changed().is_err() {
            return Poll::Ready(None);
        }
        match events.poll_next_unpin(cx) {
            Poll::Pending => keep_alive.poll_tick(cx).map(|_| Some(Bytes::from_static(KEEP_ALIVE))),
            event @ Poll::Ready(_) => event,
        }
    });
    Body::from_stream(chunks.map(Ok::<_, Infallible>))
}

/// Encodes the updates. One that only has another incarnation looks the same as the last in JSON, and is skipped.
fn events(updates: impl Stream<Item = Arc<EndpointUpdate>>) -> impl Stream<Item = Bytes> {
    let mut last = Bytes::new();
    updates.filter_map(move |update| {
        let encoded = update.encoded.get_or_init(|| event(&update.result));
        let is_new = *encoded != last;
        last = encoded.clone();
        ready(is_new.then(|| encoded.clone()))
    })
}

fn event(result: &Result<Endpoints, Unknown>) -> Bytes {
    let (kind, data) = match result {
        Ok(endpoints) => ("endpoints", serde_json::to_string(endpoints)),
        Err(unknown) => ("unknown", serde_json::to_string(&Problem::from(unknown.clone()).json(None))),
    };
    format!("event: {kind}\ndata: {}\n\n", data.unwrap_or_default()).into()
}

#[cfg(test)]
mod tests {
    use cluster_core::{Attributes, Endpoint};

    use super::*;

    fn update(address: &str, incarnation: u64) -> Arc<EndpointUpdate> {
        let endpoint = Endpoint::builder()
            .node("web@h".parse().unwrap())
            .incarnation(Some(incarnation))
            .address(address.to_owned())
            .attributes(Attributes::default())
            .build();
        let list =
            Endpoints::builder().stale(false).isolated(false).incomplete(false).endpoints(vec![endpoint]);
        Arc::new(Ok(list.build()).into())
    }

    #[tokio::test]
    async fn a_restart_alone_sends_no_event() {
        let updates = [update("h:80", 1), update("h:80", 2), update("h:81", 3)];
        let sent: Vec<_> = events(stream::iter(updates)).collect().await;

        assert_eq!(sent.len(), 2, "{sent:?}");
        assert!(String::from_utf8_lossy(&sent[1]).contains("h:81"));
    }
}

//! Follows a service's endpoints.

use std::{
    fmt,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use cluster_core::Endpoints;
use futures_util::{Stream, StreamExt as _, stream::BoxStream};
use libcluster_engine::EndpointUpdate;

/// A service's endpoints: first the current list, and then the complete list after each change.
///
/// While the endpoints are [`Unknown`](crate::Unknown), as they are just after the start, this yields nothing, so that you
/// keep using the last list. A slow reader skips to the latest one. It's also a [`Stream`], and any executor can poll it.
#[must_use]
pub struct Watch(pub(crate) BoxStream<'static, Arc<EndpointUpdate>>);

impl Watch {
    /// Waits for the next list, or returns `None` once the node has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<Endpoints> {
        poll_fn(|cx| self.poll_next_unpin(cx)).await
    }
}

impl Stream for Watch {
    type Item = Endpoints;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Endpoints>> {
        while let Some(update) = ready!(self.0.poll_next_unpin(cx)) {
            if let Ok(endpoints) = &update.result {
                return Poll::Ready(Some(endpoints.clone()));
            }
        }
        Poll::Ready(None)
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Watch")
    }
}

//! Follows a service's endpoints across daemon restarts.

use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use cluster_core::{Endpoints, ServiceQuery};
use futures_util::{
    Stream, StreamExt as _,
    stream::{self, BoxStream},
};
use hyper::StatusCode;
use tokio::time::sleep;

use crate::{
    error::Error,
    http::{EventStream, HttpClient, lost, rejected},
    url::endpoints_path,
};

/// The delay before reconnecting. There is no backoff, because the caller is using old endpoints in the meantime.
const RETRY: Duration = Duration::from_millis(500);

/// A stream of a service's endpoints, returned by [`Client::follow`](crate::Client::follow).
///
/// Each list is complete and replaces the previous one. **After an error, keep the last list.** An error means that the
/// endpoints are unknown or the daemon is restarting. The stream ends only after an error that is not
/// [transient](Error::is_transient).
pub struct Follower(BoxStream<'static, Result<Endpoints, Error>>);

struct Connection {
    http: HttpClient,
    path: String,
    stream: Option<EventStream>,
    wait: Duration,
}

impl Follower {
    pub(crate) fn new(http: HttpClient, query: &ServiceQuery) -> Self {
        let connection =
            Connection { http, path: endpoints_path(query, true), stream: None, wait: Duration::ZERO };
        let lists = stream::unfold(Some(connection), |connection| async {
            let mut connection = connection?;
            let result = connection.next().await;
            let continues = result.as_ref().err().is_none_or(Error::is_transient);
            Some((result, continues.then_some(connection)))
        });
        Self(lists.fuse().boxed())
    }
}

impl Connection {
    async fn next(&mut self) -> Result<Endpoints, Error> {
        let mut stream = if let Some(stream) = self.stream.take() {
            stream
        } else {
            sleep(std::mem::replace(&mut self.wait, RETRY)).await;
            self.http.open_stream(&self.path).await?
        };
        while let Some(message) = stream.next_message().await? {
            let result = match message.kind.as_str() {
                "endpoints" => serde_json::from_str(&message.data).map_err(Error::unexpected_response),
                "unknown" => Err(rejected(StatusCode::SERVICE_UNAVAILABLE, message.data.as_bytes())),
                // A newer daemon may send other event types.
                _ => continue,
            };
            self.stream = Some(stream);
            return result;
        }
        Err(lost(&self.http.address).because("the daemon stopped"))
    }
}

impl Stream for Follower {
    type Item = Result<Endpoints, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(cx)
    }
}

impl fmt::Debug for Follower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follower").finish_non_exhaustive()
    }
}

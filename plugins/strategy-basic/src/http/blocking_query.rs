//! Consul and Nomad blocking queries, where the server holds its response until the list changes.

use std::time::Duration;

use cluster_sdk::{
    Reason,
    http::{HttpError, Request, Response},
};
use tokio::time::Instant;

use crate::options::INTERVAL_MIN;

/// The longest that a server may hold its response.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(300);

/// Our position in a server's sequence of changes.
#[derive(Debug)]
pub(super) struct BlockingQuery {
    header: String,
    wait: Duration,
    /// The last response's index. A failure clears it, so that we notice a recovery right away instead of blocking.
    index: Option<u64>,
    next_request_at: Instant,
}

impl BlockingQuery {
    pub(super) fn new(header: String, wait: Duration) -> Self {
        Self { header, wait, index: None, next_request_at: Instant::now() }
    }

    /// Sends a request that waits for a change since the last response.
    pub(super) async fn send(&mut self, mut request: Request) -> Result<Response, HttpError> {
        let previous = self.index.take();
        if let Some(index) = previous {
            let wait = format!("{}ms", self.wait.as_millis());
            request = request.query("index", &index.to_string()).query("wait", &wait);
        }
        let sent_at = Instant::now();
        let response = request.send().await?;
        self.index = Some(self.index_of(&response)?);
        // Rate-limit the requests, in case the server doesn't block or the list changes constantly.
        self.next_request_at = sent_at + if self.index == previous { self.wait } else { INTERVAL_MIN };
        Ok(response)
    }

    /// Returns the time until the next request may be sent.
    pub(super) fn pause(&self) -> Duration {
        self.next_request_at.duration_since(Instant::now())
    }

    fn index_of(&self, response: &Response) -> Result<u64, HttpError> {
        let Some(Ok(index)) = response.header(&self.header).map(str::parse::<u64>) else {
            let reason = Reason::new(format!("the header {} is missing or is not a number", self.header));
            return Err(response.unexpected(reason.with_help("correct or remove index_header")));
        };
        // A request with index 0 wouldn't block.
        Ok(index.max(1))
    }
}

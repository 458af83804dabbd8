//! Reads a response line by line as it arrives.

use std::fmt;

use bytes::BytesMut;

use super::{
    error::{Failure, HttpError, HttpErrorKind},
    response::Response,
};

/// A streaming response with one message per line, such as an etcd or Kubernetes watch.
///
/// Created by [`Request::lines`](super::Request::lines). Dropping it closes the connection.
///
/// # Examples
///
/// ```
/// use cluster_sdk::http::HttpClient;
/// # use test_support::server::{Reply, Server};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let server = Server::http(|_| Reply::ok("[\"a@h\"]\n[]\n"));
/// let mut watch = HttpClient::default().get(server.url("/watch")).lines().await?;
/// let mut lists: Vec<Vec<String>> = Vec::new();
/// while let Some(line) = watch.next().await? {
///     lists.push(line.json()?);
/// }
/// assert_eq!(lists, [vec!["a@h"], vec![]]);
/// # Ok(())
/// # }
/// ```
pub struct Lines {
    /// The status and headers, without a body.
    head: Response,
    stream: reqwest::Response,
    /// Bytes that have been received but not yet returned.
    buffer: BytesMut,
    /// How many bytes at the start of `buffer` are known to contain no newline.
    searched: usize,
    line_bytes_max: u64,
}

impl Lines {
    pub(super) fn new(head: Response, stream: reqwest::Response, line_bytes_max: u64) -> Self {
        Self { head, stream, buffer: BytesMut::new(), searched: 0, line_bytes_max }
    }

    /// Waits for the next line, with no timeout. Returns `None` at the end of the stream.
    ///
    /// The line is returned as the body of a response, with trailing whitespace trimmed. Empty lines, which servers
    /// send as keep-alives, are skipped.
    ///
    /// This method is cancel safe: if its future is dropped, no line is lost.
    ///
    /// # Errors
    /// Returns an [`HttpError`] if the connection breaks, the response ends mid-line, or a line is longer than
    /// [`body_bytes_max`](super::HttpOptions::body_bytes_max) bytes. After an error, send the request again.
    pub async fn next(&mut self) -> Result<Option<Response>, HttpError> {
        loop {
            let end = self.buffer.iter().skip(self.searched).position(|byte| *byte == b'\n');
            self.searched = end.map_or(self.buffer.len(), |end| self.searched + end);
            if self.searched as u64 > self.line_bytes_max {
                let message = format!("a line has more than {} bytes", self.line_bytes_max);
                let failure = Failure::new(HttpErrorKind::Response, message);
                return Err(self.head.error(failure.with_help("raise body_bytes_max")));
            }
            if end.is_some() {
                let line = self.buffer.split_to(std::mem::take(&mut self.searched) + 1).freeze();
                let body = line.slice_ref(line.trim_ascii_end());
                if !body.is_empty() {
                    return Ok(Some(Response { body, ..self.head.clone() }));
                }
                continue;
            }
            match self.stream.chunk().await.map_err(|err| self.head.error(Failure::of_client(err)))? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk),
                None if self.buffer.is_empty() => return Ok(None),
                None => {
                    let failure = Failure::new(HttpErrorKind::Interrupted, "the response ends within a line");
                    return Err(self.head.error(failure));
                }
            }
        }
    }
}

/// Omits the stream, whose URL may contain secrets.
impl fmt::Debug for Lines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lines").field("head", &self.head).finish_non_exhaustive()
    }
}

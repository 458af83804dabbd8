//! Recorded responses of a real server. `tests/fixtures/kubernetes/README.md` describes how they were made.

use std::{
    convert::Infallible,
    fs,
    future::{Ready, ready},
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll},
};

use futures_util::stream;
use http::Request;
use serde_json::Value;
use tower::Service;

use crate::{
    request::SeenRequest,
    response::{Response, complete, response, streamed},
};

/// A request to a real server, and its response.
#[derive(Debug, Clone)]
pub struct Recording {
    /// Request, without a token.
    pub request: Request<()>,
    /// HTTP status of the response.
    pub status: u16,
    /// Body of the response.
    pub body: String,
}

impl Recording {
    /// Reads a file of `tests/fixtures/kubernetes`, and its entry in `requests.json`.
    #[must_use]
    pub fn open(file: &str) -> Self {
        let index: Value = serde_json::from_str(&fixture("requests.json")).expect("requests.json is JSON");
        let uri = index[file]["request"].as_str().and_then(|line| line.strip_prefix("GET "));
        let status = index[file]["status"].as_u64().and_then(|status| status.try_into().ok());
        let (uri, status) = uri.zip(status).unwrap_or_else(|| panic!("requests.json lacks {file}"));
        Self { request: Request::get(uri).body(()).expect("a valid URI"), status, body: fixture(file) }
    }

    pub(crate) fn response(self) -> Response {
        response(self.status, complete(self.body))
    }
}

/// A service that responds with recordings, each one once.
///
/// A request receives the first remaining recording with its path and verb. Without one, the body of the
/// response has no data and no end.
#[derive(Debug, Clone)]
pub struct Replay(Arc<Mutex<Vec<Recording>>>);

impl Replay {
    /// Creates a service that responds with these files.
    #[must_use]
    pub fn new(files: &[&str]) -> Self {
        Self(Arc::new(Mutex::new(files.iter().map(|file| Recording::open(file)).collect())))
    }

    /// Whether all recordings were requested.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }
}

impl<B> Service<Request<B>> for Replay {
    type Response = Response;
    type Error = Infallible;
    type Future = Ready<Result<Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let request = SeenRequest::new(&request);
        let mut remaining = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut recorded = remaining.iter().map(|recording| SeenRequest::new(&recording.request));
        ready(Ok(match recorded.position(|one| one.path == request.path && one.verb == request.verb) {
            Some(index) => remaining.remove(index).response(),
            None => response(200, streamed(stream::pending())),
        }))
    }
}

/// Returns the content of a file below `tests/fixtures/kubernetes`.
pub(crate) fn fixture(file: &str) -> String {
    let path = format!("{}/../fixtures/kubernetes/{file}", env!("CARGO_MANIFEST_DIR"));
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("cannot read {path}: {error}"))
}

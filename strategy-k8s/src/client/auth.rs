//! Middleware for requests to the API server. It adds the token, applies a timeout, rate-limits watches, and
//! reports each outcome.

use std::{
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use http::{
    Request, Response, StatusCode,
    header::{AUTHORIZATION, RETRY_AFTER},
    request::Parts,
};
use kube::client::Body;
use parking_lot::Mutex;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until, timeout},
};
use tower::{BoxError, Service, ServiceExt as _};

use super::token::TokenFile;

/// Timeout for the response headers. Even a watch sends those immediately.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Minimum time between starting two watches, so that we don't flood a server or proxy that ends each one at
/// once.
const WATCH_INTERVAL_MIN: Duration = Duration::from_millis(500);

/// Middleware around an HTTP service.
#[derive(Debug, Clone)]
pub(crate) struct AuthService<S> {
    inner: S,
    token: Option<Arc<TokenFile>>,
    outcomes: OutcomeSender,
    last_watch: Arc<Mutex<Option<Instant>>>,
}

/// Channel for the outcome of each request.
pub(crate) type OutcomeSender = mpsc::UnboundedSender<RequestOutcome>;

/// What became of a request. kube's watcher renews watches silently, so this is the only way to see them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RequestOutcome {
    pub(crate) is_watch: bool,
    /// HTTP status. `None` without a response.
    pub(crate) status: Option<StatusCode>,
    /// The server's `Retry-After`.
    pub(crate) retry_after: Option<Duration>,
}

/// The API server accepted the request, but sent no response.
#[derive(Debug, thiserror::Error)]
#[error("no response within {RESPONSE_TIMEOUT:?}")]
pub(crate) struct ResponseTimeout;

impl<S> AuthService<S> {
    pub(crate) fn new(inner: S, token: Option<TokenFile>, outcomes: OutcomeSender) -> Self {
        Self { inner, token: token.map(Arc::new), outcomes, last_watch: Arc::default() }
    }
}

impl<S, B> Service<Request<Body>> for AuthService<S>
where
    S: Service<Request<Body>, Response = Response<B>> + Clone + Send + 'static,
    S::Error: Into<BoxError>,
    S::Future: Send,
    B: Send,
{
    type Response = Response<B>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Response<B>, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        // `send_once` waits for the inner service to be ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (parts, _body) = request.into_parts();
        let is_watch =
            parts.uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "watch=true"));
        let service = self.clone();
        Box::pin(async move {
            if is_watch {
                limit_rate(&service.last_watch).await;
            }
            let outcomes = service.outcomes.clone();
            let response = service.send(parts).await;

            let headers = response.as_ref().ok().map(Response::headers);
            let retry_after =
                headers.and_then(|headers| headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok());
            let outcome = RequestOutcome {
                is_watch,
                status: response.as_ref().ok().map(Response::status),
                retry_after: retry_after.map(Duration::from_secs),
            };
            // The receiver is closed when the strategy ends.
            outcomes.send(outcome).unwrap_or_default();
            response
        })
    }
}

impl<S, B> AuthService<S>
where
    S: Service<Request<Body>, Response = Response<B>> + Clone + Send + 'static,
    S::Error: Into<BoxError>,
    S::Future: Send,
{
    /// Sends a request without a body. If the token is rejected and has been rotated in the meantime, retries
    /// once with the new one.
    async fn send(self, mut parts: Parts) -> Result<Response<B>, BoxError> {
        let Some(token) = self.token else {
            return send_once(self.inner, parts).await;
        };
        let first = token.header()?;
        parts.headers.insert(AUTHORIZATION, first.clone());
        let response = send_once(self.inner.clone(), parts.clone()).await?;

        if response.status() == StatusCode::UNAUTHORIZED {
            let second = token.header()?;
            if second != first {
                parts.headers.insert(AUTHORIZATION, second);
                return send_once(self.inner, parts).await;
            }
        }
        Ok(response)
    }
}

async fn send_once<S, B>(service: S, parts: Parts) -> Result<Response<B>, BoxError>
where
    S: Service<Request<Body>, Response = Response<B>>,
    S::Error: Into<BoxError>,
{
    let request = Request::from_parts(parts, Body::empty());
    match timeout(RESPONSE_TIMEOUT, service.oneshot(request)).await {
        Ok(outcome) => outcome.map_err(Into::into),
        Err(_elapsed) => Err(ResponseTimeout.into()),
    }
}

async fn limit_rate(last_watch: &Mutex<Option<Instant>>) {
    // Reserve a slot under the lock, but sleep outside it.
    let earliest = {
        let mut last = last_watch.lock();
        let now = Instant::now();
        let earliest = last.map_or(now, |last| now.max(last + WATCH_INTERVAL_MIN));
        *last = Some(earliest);
        earliest
    };
    sleep_until(earliest).await;
}

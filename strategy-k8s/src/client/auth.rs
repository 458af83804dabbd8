//! Middleware for requests to the API server. It adds the token, applies a timeout, rate-limits watches, and
//! reports each outcome.

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::BoxFuture;
use http::{
    Request, Response, StatusCode,
    header::{AUTHORIZATION, RETRY_AFTER},
    request::Parts,
};
use kube::client::Body;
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
    /// When the next watch may start. kube's client sends all requests through one instance of its service.
    next_watch_at: Instant,
}

/// Channel for the outcome of each request.
pub(crate) type OutcomeSender = mpsc::UnboundedSender<RequestOutcome>;

/// What became of a request. kube's watcher renews watches silently, so this is the only way to see them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RequestOutcome {
    pub(crate) is_watch: bool,
    /// Whether the request was a watch, and the server accepted it.
    pub(crate) is_watching: bool,
    /// The server's `Retry-After`.
    pub(crate) retry_after: Option<Duration>,
}

impl<S> AuthService<S> {
    pub(crate) fn new(inner: S, token: Option<TokenFile>, outcomes: OutcomeSender) -> Self {
        Self { inner, token: token.map(Arc::new), outcomes, next_watch_at: Instant::now() }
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
    type Future = BoxFuture<'static, Result<Response<B>, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        // `send_once` waits for the inner service to be ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (parts, _body) = request.into_parts();
        let is_watch =
            parts.uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "watch=true"));
        let watch_at = self.next_watch_at.max(Instant::now());
        if is_watch {
            self.next_watch_at = watch_at + WATCH_INTERVAL_MIN;
        }

        let service = self.clone();
        Box::pin(async move {
            if is_watch {
                sleep_until(watch_at).await;
            }
            let outcomes = service.outcomes.clone();
            let response = service.send(parts).await;

            let headers = response.as_ref().ok().map(Response::headers);
            let retry_after =
                headers.and_then(|headers| headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok());
            let outcome = RequestOutcome {
                is_watch,
                is_watching: is_watch && response.as_ref().is_ok_and(|it| it.status() == StatusCode::OK),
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
            return Self::send_once(self.inner, parts).await;
        };
        let first = token.header()?;
        parts.headers.insert(AUTHORIZATION, first.clone());
        let response = Self::send_once(self.inner.clone(), parts.clone()).await?;

        if response.status() == StatusCode::UNAUTHORIZED {
            let second = token.header()?;
            if second != first {
                parts.headers.insert(AUTHORIZATION, second);
                return Self::send_once(self.inner, parts).await;
            }
        }
        Ok(response)
    }

    async fn send_once(service: S, parts: Parts) -> Result<Response<B>, BoxError> {
        let request = Request::from_parts(parts, Body::empty());
        match timeout(RESPONSE_TIMEOUT, service.oneshot(request)).await {
            Ok(outcome) => outcome.map_err(Into::into),
            Err(_elapsed) => Err(format!("no response within {RESPONSE_TIMEOUT:?}").into()),
        }
    }
}

//! Creates successful responses.

use axum::{
    body::Body,
    http::{
        HeaderName, HeaderValue,
        header::{CACHE_CONTROL, CONTENT_TYPE},
    },
    response::{IntoResponse, Response},
};
use serde::Serialize;

use super::problem::{Problem, ProblemKind};

pub(super) const JSON: &str = "application/json";
const EVENT_STREAM: &str = "text/event-stream";
pub(super) const TEXT: &str = "text/plain; charset=utf-8";

/// The size at which a chunk of a long response is sent. Its last event or member may take it over this size.
pub(super) const CHUNK_BYTES: usize = 8 * 1024;

/// Creates a response that must not be cached.
pub(super) fn respond(content_type: &'static str, body: impl Into<Body>) -> Response {
    let headers = [
        (CONTENT_TYPE, HeaderValue::from_static(content_type)),
        (CACHE_CONTROL, HeaderValue::from_static("no-store")),
    ];
    (headers, body.into()).into_response()
}

/// Creates a stream of server-sent events.
pub(super) fn respond_events(body: Body) -> Response {
    // Otherwise, nginx holds the events back until they fill a buffer:
    // https://nginx.org/en/docs/http/ngx_http_proxy_module.html#proxy_buffering
    let unbuffered = [(HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"))];
    (unbuffered, respond(EVENT_STREAM, body)).into_response()
}

pub(super) fn is_event_stream(response: &Response) -> bool {
    response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == EVENT_STREAM)
}

/// Creates a JSON response.
pub(super) fn respond_json(value: &impl Serialize) -> Result<Response, Problem> {
    let body = serde_json::to_vec(value).map_err(|error| Problem::of(ProblemKind::InternalError, error))?;
    Ok(respond(JSON, body))
}
